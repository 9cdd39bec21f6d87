import type { VNode } from "preact";
import { messages } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { FoundMessage } from "../../api/types";
import { useText } from "../../i18n";
import { Time } from "../../time";
import { Await, Badge, Card, Empty, Link, Table } from "../../ui";
import { queryOf } from "./place";

/** The copies of a message in all topics: the original, dead letters, and those that were sent again with the same id. */
export function Copies(props: { id: string; shown: FoundMessage }): VNode {
  const t = useText().message;
  const traced = useLoad((signal) => messages.trace(props.id, "", undefined, signal), [props.id]);
  return (
    <Card title={t.copies} lead={t.copiesLead}>
      <Await of={traced}>
        {(data) => (
          <>
            {data.incomplete && <p><Badge tone="warn">{t.cut}</Badge> {t.cutText}</p>}
            <CopyTable shown={props.shown} rows={data.messages.flatMap((one) => one.message ?? [])} />
          </>
        )}
      </Await>
    </Card>
  );
}

const keyOf = (m: FoundMessage) => `${m.topic} ${m.broker_group} ${m.queue} ${m.offset ?? ""} ${m.due_unix_ms ?? ""}`;

function CopyTable(props: { shown: FoundMessage; rows: FoundMessage[] }): VNode {
  const t = useText().message;
  return (
    <Table
      caption={t.copies}
      name="copies"
      rows={props.rows}
      rowKey={keyOf}
      cards
      empty={<Empty title={t.noCopies} />}
      columns={[
        {
          key: "topic",
          title: t.topic,
          cell: (m) => keyOf(m) === keyOf(props.shown)
            ? <span>{m.topic} <span class="muted">{t.shownAbove}</span></span>
            : <Link to="messages/:id" params={{ id: m.message_id }} query={queryOf(m)}>{m.topic}</Link>,
        },
        { key: "kind", title: t.kind, cell: (m) => (m.topic === m.original_topic ? t.kinds.original : m.topic.startsWith("%DLQ%") ? t.kinds.deadLetter : t.kinds.retry) },
        { key: "place", title: t.place, cell: (m) => `${m.queue} / ${m.offset ?? "–"}`, end: true },
        { key: "stored", title: t.stored, cell: (m) => <Time ms={m.due_unix_ms ? null : m.stored_unix_ms} /> },
      ]}
    />
  );
}
