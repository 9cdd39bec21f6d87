import type { VNode } from "preact";
import { topics as calls } from "../../api/calls";
import type { DescribeTopicResponse } from "../../api/types";
import { useText } from "../../i18n";
import { Confirm, toast } from "../../ui";
import { Ended } from "../parts/Ended";
import { messagesIn } from "./parts";

/** Deletes the messages in the queues of a topic. The user must type the topic's name. */
export function PurgeTopic(props: { data: DescribeTopicResponse; onClose: () => void; onDone: () => void }): VNode {
  const t = useText().topic.purging;
  const { name } = props.data.topic;
  const purge = async () => {
    const { messages, delayed } = await calls.purge(name);
    toast.done(t.done(messages, delayed));
    props.onDone();
  };
  return (
    <Confirm title={t.title(name)} name={name} action={t.action} onConfirm={purge} onClose={props.onClose}>
      <p>{t.messages(messagesIn(props.data.queues))}</p>
      <p>{t.stays}</p>
      <Ended act={{ kind: "KIND_PURGE_TOPIC", topic: name }} />
    </Confirm>
  );
}
