import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { timers } from "../api/calls";
import { useLoad } from "../api/load";
import type { Transaction } from "../api/types";
import { number } from "../format";
import { useText } from "../i18n";
import { setQuery, useQueryState } from "../router";
import { limits } from "../session";
import { Time } from "../time";
import {
  Await, Button, Card, Confirm, Copy, Empty, Foreign, isRunning, Link, Page, runSteps, SelectField, StepsView, Table, Tabs, toast, TopicLink,
  useSteps, type Column, type Selection,
} from "../ui";

const SHOWN = 100;
const ENDS = ["TRANSACTION_END_COMMIT", "TRANSACTION_END_ROLLBACK"] as const;
type TransactionEnd = (typeof ENDS)[number];

const keyOf = (one: Transaction): string => one.transaction_id || one.message_id;
const isOpen = (one: Transaction): boolean => one.given_up_unix_ms === null || one.given_up_unix_ms === undefined;

export default function TransactionsPage(): VNode {
  const t = useText().transactions;
  const [limit] = useQueryState("limit", String(SHOWN));
  const loaded = useLoad(async (signal) => (await timers.transactions({ limit: Number(limit) || SHOWN }, signal)).transactions, [limit]);
  return (
    <Page title={t.title} lead={t.lead} actions={<Button onClick={loaded.reload} busy={loaded.loading}>{t.reload}</Button>}>
      <Await of={loaded}>{(all) => <Both all={all} limit={limit} reload={loaded.reload} />}</Await>
    </Page>
  );
}

function Both(props: { all: Transaction[]; limit: string; reload: () => void }): VNode {
  const t = useText().transactions;
  const open = props.all.filter(isOpen);
  const givenUp = props.all.filter((one) => !isOpen(one));
  const choice = <LimitField limit={props.limit} />;
  return (
    <Tabs
      label={t.title}
      tabs={[
        { id: "open", title: t.open, count: number(open.length), content: () => <Open rows={open} choice={choice} reload={props.reload} /> },
        { id: "given-up", title: t.givenUp, count: number(givenUp.length), content: () => <Card title={t.givenUp} lead={t.givenUpLead} actions={choice}><Rows rows={givenUp} open={false} /></Card> },
      ]}
    />
  );
}

interface Asked {
  rows: Transaction[];
  end: TransactionEnd;
}

/** The open transactions, with buttons to end one or several. */
function Open(props: { rows: Transaction[]; choice: VNode; reload: () => void }): VNode {
  const t = useText().transactions;
  const [keys, setKeys] = useState<ReadonlySet<string>>(new Set());
  const [asked, ask] = useState<Asked | null>(null);
  const steps = useSteps();
  const chosen = props.rows.filter((row) => keys.has(keyOf(row)));
  const end = ({ rows, end: how }: Asked) => async () => {
    const one = ({ topic, message_id, transaction_id }: Transaction) => timers.endTransaction({ topic, message_id, transaction_id, end: how });
    const ended = steps.start((control) => runSteps(control, rows, one, (row) => row.message_id));
    void ended.then((result) => {
      if (result === "done") toast.done(t.ends[how].done(rows.length));
      setKeys(new Set());
      props.reload();
    });
  };
  const unusable = isRunning(steps) ? t.ending : chosen.length === 0 ? t.selectFirst : "";
  const actions = (
    <>
      {ENDS.map((how) => (
        <Button key={how} need="operate" unusable={unusable} onClick={() => ask({ rows: chosen, end: how })}>{t.ends[how].selected(chosen.length)}</Button>
      ))}
      {props.choice}
    </>
  );
  return (
    <Card title={t.open} lead={t.openLead} actions={actions}>
      <StepsView steps={steps} label={t.ending} />
      <Rows rows={props.rows} open selection={{ keys, set: setKeys }} onEnd={(row, how) => ask({ rows: [row], end: how })} />
      {asked && (
        <Confirm title={t.ends[asked.end].title(asked.rows.length)} action={t.ends[asked.end].verb} onConfirm={end(asked)} onClose={() => ask(null)}>
          <p>{t.ends[asked.end].what(asked.rows.length)}</p>
          <p>{t.endedForGood}</p>
          {asked.rows.length === 1 && <p class="mono"><Foreign text={asked.rows[0]?.message_id ?? ""} /></p>}
        </Confirm>
      )}
    </Card>
  );
}

function LimitField(props: { limit: string }): VNode {
  const t = useText().transactions;
  return (
    <SelectField
      label={t.limit}
      bare
      value={props.limit}
      onChange={(limit) => setQuery({ limit: limit === String(SHOWN) ? null : limit }, { push: true })}
      options={[SHOWN, limits().listed_transactions].map((n) => ({ value: String(n), label: t.atMost(n) }))}
    />
  );
}

function Rows(props: { rows: Transaction[]; open: boolean; selection?: Selection; onEnd?: (row: Transaction, end: TransactionEnd) => void }): VNode {
  const t = useText().transactions;
  const { open, onEnd } = props;
  const columns: Column<Transaction>[] = [
    { key: "begun", title: t.begun, cell: (r) => <Time ms={r.stored_unix_ms} show={open ? "relative" : "both"} />, value: (r) => r.stored_unix_ms, text: () => "" },
    { key: "topic", title: t.topic, cell: (r) => <TopicLink name={r.topic} />, value: (r) => r.topic },
    {
      key: "id",
      title: t.id,
      cell: (r) => (
        <Link to="messages/:id" params={{ id: r.message_id }} query={{ topic: r.topic }} class="mono"><Foreign text={r.message_id} max={64} /></Link>
      ),
      text: (r) => `${r.message_id} ${r.transaction_id}`,
    },
    { key: "checks", title: t.checks, cell: (r) => number(r.checks), value: (r) => r.checks, text: () => "", end: true },
    open
      ? { key: "next", title: t.next, cell: (r) => <Time ms={r.next_check_unix_ms} show="relative" />, value: (r) => r.next_check_unix_ms, text: () => "" }
      : { key: "given-up", title: t.givenUpAt, cell: (r) => <Time ms={r.given_up_unix_ms} />, value: (r) => r.given_up_unix_ms, text: () => "" },
    { key: "transaction", title: t.transaction, cell: (r) => <Copy value={r.transaction_id} name={`${t.transaction} ${r.message_id}`} />, text: () => "" },
  ];
  if (onEnd) {
    columns.push({
      key: "actions",
      title: t.actions,
      cell: (r) => (
        <span class="actions">
          {ENDS.map((end) => (
            <Button key={end} size="small" need="operate" label={`${t.ends[end].verb}: ${r.message_id}`} onClick={() => onEnd(r, end)}>{t.ends[end].verb}</Button>
          ))}
        </span>
      ),
      text: () => "",
    });
  }
  return (
    <Table
      caption={open ? t.open : t.givenUp}
      rows={props.rows}
      columns={columns}
      rowKey={keyOf}
      sort={open ? "begun" : "-given-up"}
      selection={props.selection}
      filter
      cards
      empty={<Empty title={open ? t.noOpen : t.noGivenUp} hint={open ? t.noOpenHint : t.noGivenUpHint} />}
    />
  );
}
