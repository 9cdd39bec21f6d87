import type { VNode } from "preact";
import type { FailedAttempt } from "../../api/types";
import { useText } from "../../i18n";
import { Time } from "../../time";
import { Foreign } from "../../ui";

/** A node keeps no more of a reason. */
export const REASON_MAX = 1_024;

/** The attempts for which a worker gave a reason. The reasons are untrusted text. */
export function Failures(props: { failures: readonly FailedAttempt[] }): VNode | null {
  const t = useText().message;
  if (props.failures.length === 0) return null;
  return (
    <ul aria-label={t.failures}>
      {props.failures.map((failure, i) => (
        <li key={i}>
          <span class="muted">{t.attempt(failure.attempt)} · <Time ms={failure.unix_ms} show="absolute" /> · </span>
          <Foreign text={failure.reason} max={REASON_MAX} />
        </li>
      ))}
    </ul>
  );
}
