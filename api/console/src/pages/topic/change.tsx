import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { acts, topics as calls } from "../../api/calls";
import type { Act, Topic, UpdateTopicRequest } from "../../api/types";
import { useText } from "../../i18n";
import { limits } from "../../session";
import { Confirm, Dialog, Form, NumberField, toast } from "../../ui";
import { Ended } from "../parts/Ended";
import { changedSettings, draftOf, settingsErrors } from "../topics/settings";
import { SettingsFields } from "../topics/SettingsFields";
import { TypeField } from "../topics/TypeField";

/** Changes a topic. Sends only the fields that were changed here, and asks first if they end the keeping of messages. */
export function ChangeTopic(props: { topic: Topic; onClose: () => void; onDone: () => void }): VNode {
  const t = useText();
  const tt = t.topics;
  // The values when the form was opened. Fields that others change in the meantime are not overwritten.
  const [before] = useState(props.topic);
  const [type, setType] = useState(before.type);
  const [queues, setQueues] = useState<number | null>(before.queues);
  const [settings, setSettings] = useState(() => draftOf(before.settings));
  const [tried, setTried] = useState(false);
  const [asked, ask] = useState<UpdateTopicRequest | null>(null);
  const errors = settingsErrors(draftOf(before.settings), settings, type, tt.settings);
  const isFixed = before.settings?.compact === true;
  const most = isFixed ? before.queues : limits().queues;

  const actOf = (change: UpdateTopicRequest): Partial<Act> => ({ kind: "KIND_UPDATE_TOPIC", topic: before.name, settings: change.settings });
  const save = async (change: UpdateTopicRequest) => {
    await calls.update(before.name, change);
    toast.done(t.topic.changed);
    props.onDone();
  };
  const submit = async () => {
    setTried(true);
    if (queuesError(queues, before.queues, most, tt) || Object.keys(errors).length) return false;
    const change: UpdateTopicRequest = {};
    if (type !== before.type) change.type = type;
    if (queues !== before.queues) change.queues = queues ?? before.queues;
    const set = changedSettings(draftOf(before.settings), settings, type);
    if (Object.keys(set).length) change.settings = set;
    if (Object.keys(change).length === 0) throw new Error(t.topic.nothingChanged);
    const mayKeep = before.settings?.keep_unacknowledged || /^%(DLQ|RETRY)%/.test(before.name);
    // Without an answer it may end some.
    if (mayKeep && change.settings && (await acts.preview(actOf(change)).then((ended) => ended.length > 0, () => true))) {
      ask(change);
      return false;
    }
    await save(change);
    return true;
  };
  if (asked) {
    return (
      <Confirm title={t.topic.changeTitle(before.name)} action={t.ui.save} onConfirm={() => save(asked)} onDone={props.onClose} onClose={() => ask(null)}>
        <Ended act={actOf(asked)} />
      </Confirm>
    );
  }
  return (
    <Dialog title={t.topic.changeTitle(before.name)} onClose={props.onClose} wide>
      <Form submit={t.ui.save} onSubmit={submit} onDone={props.onClose} onCancel={props.onClose} need="operate">
        <div class="field-row">
          <TypeField value={type} onChange={setType} />
          <NumberField
            label={tt.queues}
            required
            value={queues}
            onChange={setQueues}
            min={before.queues}
            max={most}
            hint={isFixed ? tt.queuesFixed : undefined}
            error={tried ? queuesError(queues, before.queues, most, tt) : ""}
          />
        </div>
        <SettingsFields draft={settings} onChange={setSettings} errors={tried ? errors : {}} type={type} lead={tt.settings.leadChange} topic={before} />
      </Form>
    </Dialog>
  );
}

function queuesError(queues: number | null, least: number, most: number, t: ReturnType<typeof useText>["topics"]): string {
  if (least === most && queues !== least) return t.queuesFixed;
  if (queues === null || !Number.isInteger(queues) || queues > most) return t.queuesWrong(most);
  return queues < least ? t.queuesFewer(least) : "";
}
