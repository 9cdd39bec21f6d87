import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { DeadLetter } from "../../api/types";
import { useText } from "../../i18n";
import { CheckField, Confirm } from "../../ui";
import type { Handling } from "./handle";

/** The action that a user has chosen, and its dead letters. */
export interface Asked {
  handling: "retry" | "discard";
  letters: DeadLetter[] | "all";
}

/** Asks before dead letters are handled. Other consumer groups get them only if the user chooses that here. */
export function ConfirmHandling(props: {
  group: string;
  asked: Asked;
  isFiltered: boolean;
  onConfirm: (handling: Handling) => void;
  onClose: () => void;
}): VNode {
  const t = useText().deadLettersGroup;
  const { group, asked } = props;
  const { letters } = asked;
  const [toEveryGroup, setToEveryGroup] = useState(false);
  const handling = toEveryGroup ? "resend" : asked.handling;
  const words = t[handling];
  const isAll = letters === "all";
  return (
    <Confirm
      title={isAll ? words.allOf(group) : words.title(letters.length)}
      name={isAll ? group : undefined}
      action={isAll ? words.all : words.action}
      onConfirm={async () => props.onConfirm(handling)}
      onClose={props.onClose}
    >
      <div class="form">
        {isAll && <p>{props.isFiltered ? t.allFiltered : t.allUnfiltered}</p>}
        <p>{words.text}</p>
        {asked.handling === "retry" && <CheckField label={t.toEveryGroup} hint={t.toEveryGroupHint} value={toEveryGroup} onChange={setToEveryGroup} />}
      </div>
    </Confirm>
  );
}
