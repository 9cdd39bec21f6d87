import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { topics as calls } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { DescribeTopicResponse } from "../../api/types";
import { number } from "../../format";
import { useText } from "../../i18n";
import { type PageProps, useQueryState } from "../../router";
import { Await, Button, Link, Page, Tabs, visible } from "../../ui";
import { useCopies } from "../topics/copies";
import { TopicClients } from "./clients";
import { DeleteTopic } from "./delete";
import { EMPTY } from "./draft";
import { NewestMessages } from "./newest/NewestMessages";
import { TopicOverview } from "./overview";
import { isSystemTopic } from "./parts";
import { PurgeTopic } from "./purge";
import { TopicQueues } from "./queues";
import { useQueueRates, type QueueRates } from "./rates";
import { SendMessage } from "./send";

const POLL_MS = 3_000;

export default function TopicPage(props: PageProps): VNode {
  const t = useText();
  const name = props.params["name"] ?? "";
  const [doing, act] = useQueryState("do");
  const loaded = useLoad((signal) => calls.describe(name, signal), [name], POLL_MS);
  const rates = useQueueRates(loaded.data);
  const mirror = useCopies().get(name);
  const copy = mirror && (
    <>{t.topic.copyOf(mirror.name, visible(mirror.source || mirror.from.join(", ")))} <Link to="mirrors">{t.topic.toMirrors}</Link></>
  );
  const actions = loaded.data && (
    <>
      {loaded.data.topic.type !== "TOPIC_TYPE_LITE" && <Button need="operate" onClick={() => act("purge")}>{t.topic.purging.action}</Button>}
      <Button kind="danger" need="operate" onClick={() => act("delete")}>{t.topic.remove}</Button>
    </>
  );
  return (
    <Page
      title={name}
      crumbs={[{ title: t.topics.title, to: "topics" }]}
      lead={isSystemTopic(name) ? t.topic.system : copy}
      actions={actions}
    >
      <Await of={loaded}>{(data) => <Parts data={data} isCopy={mirror !== undefined} rates={rates} reload={loaded.reload} poll={loaded.poll} />}</Await>
      {loaded.data && doing === "delete" && <DeleteTopic data={loaded.data} onClose={() => act("")} />}
      {loaded.data && doing === "purge" && <PurgeTopic data={loaded.data} onClose={() => act("")} onDone={loaded.reload} />}
    </Page>
  );
}

function Parts(props: { data: DescribeTopicResponse; isCopy: boolean; rates: QueueRates; reload: () => void; poll: () => void }): VNode {
  const { topic: t, newest } = useText();
  // Keep a half-written message while the user opens other tabs.
  const [draft, setDraft] = useState(EMPTY);
  const { data } = props;
  return (
    <Tabs
      label={t.tabs}
      tabs={[
        { id: "overview", title: t.overview, content: () => <TopicOverview {...props} /> },
        { id: "queues", title: t.queues, count: number(data.topic.queues), content: () => <TopicQueues {...props} /> },
        { id: "messages", title: newest.tab, content: () => <NewestMessages topic={data.topic} /> },
        { id: "clients", title: t.clients, content: () => <TopicClients topic={data.topic.name} /> },
        { id: "send", title: t.send, content: () => <SendMessage topic={data.topic} draft={draft} setDraft={setDraft} /> },
      ]}
    />
  );
}
