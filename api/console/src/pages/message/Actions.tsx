import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { messages, timers } from "../../api/calls";
import type { FoundMessage } from "../../api/types";
import { useText } from "../../i18n";
import { Button, Confirm, Link, toast } from "../../ui";
import { placeOf } from "./place";
import { RetryLetter } from "./RetryLetter";

/** The actions on a message: retry it if it is a dead letter, send it again, or recall it while it waits. */
export function Actions(props: { message: FoundMessage; onChanged: () => void }): VNode {
  const t = useText().message;
  const { message: m } = props;
  const [asked, ask] = useState<"" | "resend" | "recall">("");
  const [sent, setSent] = useState("");
  const close = () => ask("");
  const resend = async () => setSent((await messages.resend(m.message_id, { topic: m.topic, place: placeOf(m) })).message_id);
  const recall = async () => {
    const listed = await timers.list({ topic: m.topic, message_id: m.message_id });
    const timer = listed.timers.find((one) => one.due_unix_ms === m.due_unix_ms);
    if (!timer) throw new Error(listed.more ? t.timerNotFound : t.noTimer);
    await timers.recall({ topic: timer.topic, recall_handle: timer.recall_handle });
    toast.done(t.recalled);
    props.onChanged();
  };
  return (
    <>
      {sent && (
        <p role="status" class="resent">
          {t.resentAs} <Link to="messages/:id" params={{ id: sent }} query={{ topic: m.original_topic }} class="mono">{sent}</Link>
        </p>
      )}
      <RetryLetter message={m} onChanged={props.onChanged} />
      {m.due_unix_ms ? <Button need="operate" kind="danger" onClick={() => ask("recall")}>{t.recall}</Button> : null}
      {/* A copy would be delivered at once, and the original later. */}
      {!m.due_unix_ms && !m.in_transaction && <Button need="operate" onClick={() => ask("resend")}>{t.resend}</Button>}
      {asked === "resend" && (
        <Confirm title={t.resend} action={t.resend} onConfirm={resend} onClose={close}>
          <p>{t.resendText(m.original_topic)}</p>
        </Confirm>
      )}
      {asked === "recall" && (
        <Confirm title={t.recall} action={t.recall} onConfirm={recall} onClose={close}>
          <p>{t.recallText}</p>
        </Confirm>
      )}
    </>
  );
}
