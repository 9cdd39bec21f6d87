import type { VNode } from "preact";
import { bytes } from "../../../format";
import { useText } from "../../../i18n";
import { Time } from "../../../time";
import { Link, Table, visible, type Column } from "../../../ui";
import { queryOf } from "../../message/place";
import { PreviewText } from "../../parts/PreviewText";
import type { Row } from "./search";

/** Messages with one line each. The time links to the page of the message. */
export function MessageTable(props: { rows: Row[] }): VNode {
  const { messages: t, newest, ui } = useText();
  const columns: Column<Row>[] = [
    {
      key: "time",
      title: t.time,
      cell: ({ message: m }) => (
        <Link to="messages/:id" params={{ id: m.message_id }} query={queryOf(m)}>
          <Time ms={m.stored_unix_ms} show="absolute" millis />
        </Link>
      ),
    },
    { key: "place", title: t.place, cell: ({ message: m }) => `${m.queue} / ${m.offset ?? "–"}`, end: true },
    { key: "tag", title: t.tag, cell: ({ message: m }) => <Clipped text={m.tag ?? ""} /> },
    { key: "keys", title: t.keys, cell: ({ message: m }) => <Clipped text={m.keys.join(" ")} /> },
    { key: "size", title: t.size, cell: ({ message: m }) => bytes(m.body_bytes), end: true },
    { key: "body", title: ui.body, cell: ({ body }) => <PreviewText of={{ kind: body.kind === "json" ? "text" : body.kind, text: body.line }} /> },
  ];
  return (
    <div class="one-line">
      <Table caption={newest.title} rows={props.rows} columns={columns} rowKey={(row) => row.key} pageSize={props.rows.length} />
    </div>
  );
}

const CLIPPED_CHARACTERS = 200;

/** An untrusted text in a narrow cell. The tooltip has more of it. */
function Clipped(props: { text: string }): VNode | null {
  const text = visible(props.text.slice(0, CLIPPED_CHARACTERS));
  return text === "" ? null : <bdi class="clipped" title={text}>{text}</bdi>;
}
