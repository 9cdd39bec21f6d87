import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { bytes } from "../../../format";
import { useText } from "../../../i18n";
import { Time } from "../../../time";
import { Badge, Button, Foreign, Link, type BodyStart } from "../../../ui";
import { queryOf } from "../../message/place";
import { Keys } from "../../messages/Results";
import type { Row } from "./search";

// The part of a body that is shown at first.
const LINES = 12;
const CHARACTERS = 1_000;

/** A message: its place, id, tag and keys, and the start of its body. */
export function MessageItem(props: { row: Row }): VNode {
  const t = useText().newest;
  const { message: m, body } = props.row;
  return (
    <li class="newest-message">
      <div class="newest-head">
        <Time ms={m.stored_unix_ms} show="absolute" millis />
        <Link to="messages/:id" params={{ id: m.message_id }} query={queryOf(m)} class="mono">
          <Foreign text={m.message_id} max={64} />
        </Link>
        <span class="muted">{t.place(m.queue, m.offset ?? 0)}</span>
        {m.tag && <Badge tone="neutral"><Foreign text={m.tag} max={60} /></Badge>}
        {m.keys.length > 0 && <Keys keys={m.keys} />}
        {m.message_group && <span class="muted">{t.messageGroup} <Foreign text={m.message_group} max={60} /></span>}
        <span class="muted">{bytes(m.body_bytes)}{body.packed && ` (${t.packed})`}</span>
      </div>
      <Start of={body} />
    </li>
  );
}

function Start(props: { of: BodyStart }): VNode {
  const { newest: t, ui } = useText();
  const [all, showAll] = useState(false);
  const { kind, text, more } = props.of;
  if (kind === "empty") return <p class="muted">{ui.bodyEmpty}</p>;
  const short = text.split("\n", LINES).join("\n").slice(0, CHARACTERS);
  const cut = !all && short.length < text.length;
  return (
    <>
      {kind === "hex" && <p class="muted">{t.binary}</p>}
      <pre class="newest-body" dir="auto">{cut ? short : text}</pre>
      {cut && <p><Button size="small" onClick={() => showAll(true)}>{ui.more}</Button></p>}
      {!cut && more && <p class="muted">{t.whole}</p>}
    </>
  );
}
