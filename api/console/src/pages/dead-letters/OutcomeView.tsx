import type { VNode } from "preact";
import { number } from "../../format";
import { useText } from "../../i18n";
import { Badge, type Tone } from "../../ui";
import type { Handling, Kind, Outcome } from "./handle";

const TONES: Record<Kind, Tone> = {
  KIND_RESENT: "ok",
  IN_RETRIES: "warn",
  KIND_ALREADY: "info",
  KIND_DISCARDED: "info",
  KIND_FULL: "warn",
  KIND_UNKNOWN: "warn",
  KIND_TOPIC_GONE: "bad",
  KIND_COMPACTED: "bad",
  KIND_NOT_SUBSCRIBED: "bad",
  KIND_EXPIRED: "bad",
  KIND_REFUSED: "bad",
  KIND_THROTTLED: "warn",
  KIND_UNSPECIFIED: "neutral",
};

/** The number of dead letters that were handled, and the reasons for the others. */
export function OutcomeView(props: { handling: Handling; outcome: Outcome }): VNode | null {
  const t = useText().deadLettersGroup;
  const kinds = (Object.keys(TONES) as Kind[]).filter((kind) => props.outcome[kind]);
  if (kinds.length === 0) return null;
  const success = props.handling === "discard" ? "KIND_DISCARDED" : "KIND_RESENT";
  return (
    <p class="outcome" role="status">
      {kinds.map((kind) => (
        <span key={kind}>
          <Badge tone={kind === success ? "ok" : TONES[kind]}>{number(props.outcome[kind] ?? 0)}</Badge>{" "}
          {kind === success ? t[props.handling].done : t.outcome[kind](props.outcome[kind] ?? 0)}
        </span>
      ))}
    </p>
  );
}
