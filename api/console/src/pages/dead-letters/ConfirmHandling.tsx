import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useLoad } from "../../api/load";
import type { DeadLetter, DeadLetterPlace } from "../../api/types";
import { useText } from "../../i18n";
import { CheckField, Confirm, errorText } from "../../ui";
import { countAll, untilNow, type Bounds, type Filter, type Handling } from "./handle";

/** The action that a user has chosen, and its dead letters. */
export interface Asked {
  handling: "retry" | "discard";
  letters: DeadLetter[] | "all";
}

/** Asks before dead letters are handled. Other consumer groups get them only if the user chooses that here. */
export function ConfirmHandling(props: {
  group: string;
  asked: Pick<Asked, "handling"> & { letters: readonly DeadLetterPlace[] | "all" };
  filter: Filter;
  onConfirm: (handling: Handling, bounds: Bounds) => void | Promise<void>;
  onClose: () => void;
}): VNode {
  const t = useText().deadLettersGroup;
  const { group, asked, filter } = props;
  const { letters } = asked;
  const [toEveryGroup, setToEveryGroup] = useState(false);
  // The count and the action share these bounds: dead letters that arrive while the dialog is open are in neither.
  const [bounds] = useState(() => untilNow(filter));
  const handling = toEveryGroup ? "resend" : asked.handling;
  const words = t[handling];
  const isAll = letters === "all";
  return (
    <Confirm
      title={isAll ? words.allOf(group) : words.title(letters.length)}
      name={isAll ? group : undefined}
      action={isAll ? words.all : words.action}
      onConfirm={async () => props.onConfirm(handling, bounds)}
      onClose={props.onClose}
    >
      <div class="form">
        {isAll && <p>{filter.from_unix_ms || filter.to_unix_ms ? t.allFiltered : t.allUnfiltered}</p>}
        {isAll && <Count group={group} bounds={bounds} />}
        <p>{words.text}</p>
        {asked.handling === "retry" && <CheckField label={t.toEveryGroup} hint={t.toEveryGroupHint} value={toEveryGroup} onChange={setToEveryGroup} />}
      </div>
    </Confirm>
  );
}

function Count(props: { group: string; bounds: Bounds }): VNode {
  const t = useText().deadLettersGroup;
  const { data, error } = useLoad((signal) => countAll(props.group, props.bounds, signal), []);
  return <p aria-live="polite"><strong>{error ? t.uncounted(errorText(error)) : data === null ? t.counting : t.counted(data)}</strong></p>;
}
