import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { deadLetters } from "../../api/calls";
import type { FoundMessage } from "../../api/types";
import { useText } from "../../i18n";
import { Button } from "../../ui";
import { ConfirmHandling } from "../dead-letters/ConfirmHandling";
import { PREFIX } from "../dead-letters/counts";
import { kindOf, type Handling, type Outcome } from "../dead-letters/handle";
import { OutcomeView } from "../dead-letters/OutcomeView";

/** Gives a dead letter to its own consumer group again. Nothing for any other message. */
export function RetryLetter(props: { message: FoundMessage; onChanged: () => void }): VNode | null {
  const t = useText().deadLettersGroup;
  const { topic, queue, offset, message_id } = props.message;
  const [isAsked, ask] = useState(false);
  const [done, setDone] = useState<{ handling: Handling; outcome: Outcome } | null>(null);
  if (!topic.startsWith(PREFIX) || typeof offset !== "number") return null;
  const group = topic.slice(PREFIX.length);
  const places = [{ queue, offset, message_id }];
  const handle = async (handling: Handling) => {
    const { results } = await deadLetters[handling](group, { places });
    setDone({ handling, outcome: Object.fromEntries(results.map((result) => [kindOf(result), 1])) });
    props.onChanged();
  };
  return (
    <>
      {done && <OutcomeView {...done} />}
      <Button kind="primary" need="operate" onClick={() => ask(true)}>{t.retry.action}</Button>
      {isAsked && <ConfirmHandling group={group} asked={{ handling: "retry", letters: places }} filter={{}} onConfirm={handle} onClose={() => ask(false)} />}
    </>
  );
}
