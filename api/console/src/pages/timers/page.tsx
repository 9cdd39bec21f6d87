import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { timers } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { Timer } from "../../api/types";
import { number } from "../../format";
import { useText } from "../../i18n";
import { setQuery, usePlace, useQueryState } from "../../router";
import { Time } from "../../time";
import { Await, Badge, Button, Card, Confirm, Empty, Foreign, Form, isRunning, Link, Page, runSteps, StepsView, Table, TextField, TimeField, toast, TopicLink, useSteps, visible, type Column } from "../../ui";
import { TopicField } from "../parts/names";
import { PageSteps } from "../parts/Steps";
import { CancelTimer, MoveTimer } from "./keyed";

const LIMIT = 100;
const LIMIT_MAX = 1_000;

interface Listed {
  timers: Timer[];
  total: number | null;
  next: string;
  /** More timers may be due at the time of these, and the next page starts after that time. */
  isCut: boolean;
}

/** Loads a page of timers, starting at a time. If more than a page is due at the same time, the page is longer. */
async function list(topic: string, key: string, from: number, signal: AbortSignal): Promise<Listed> {
  let answer = await timers.list({ topic, key, from_unix_ms: from, limit: LIMIT }, signal);
  if (answer.more && answer.timers.at(-1)?.due_unix_ms === answer.timers[0]?.due_unix_ms) {
    answer = await timers.list({ topic, from_unix_ms: from, limit: LIMIT_MAX }, signal);
  }
  const last = answer.timers.at(-1)?.due_unix_ms ?? 0;
  const stuck = answer.timers[0]?.due_unix_ms === last;
  const next = answer.more ? String(stuck ? last + 1 : last) : "";
  return { timers: answer.timers, total: answer.total ?? null, next, isCut: answer.more && stuck };
}

export default function TimersPage(): VNode {
  const t = useText().timers;
  const { query } = usePlace();
  const topic = query.get("topic") ?? "";
  const key = query.get("key") ?? "";
  // A key has at most one timer, which is found whenever it is due.
  const from = !key && /^\d{1,16}$/.test(query.get("from") ?? "") ? (query.get("from") ?? "") : "";
  const listed = useLoad((signal) => list(topic, key, Number(from) || 0, signal), [topic, key, from]);
  return (
    <Page title={t.title} lead={t.lead} actions={<Button onClick={listed.reload} busy={listed.loading}>{t.reload}</Button>}>
      <Card title={t.filters}><Filters key={`${topic} ${from} ${key}`} from={from} /></Card>
      <Await of={listed}>{(data) => <Waiting listed={data} from={from} byKey={key !== ""} onChanged={listed.reload} />}</Await>
    </Page>
  );
}

function Filters(props: { from: string }): VNode {
  const t = useText().timers;
  const [topic] = useQueryState("topic");
  const [typed, setTyped] = useState(topic);
  const [from, setFrom] = useState(props.from ? Number(props.from) : null);
  const [key, setKey] = useState(useQueryState("key")[0]);
  const [tried, setTried] = useState(false);
  const lacksTopic = key !== "" && !typed.trim();
  const submit = async () => {
    setTried(true);
    if (!lacksTopic) setQuery({ topic: typed.trim(), key, from: key ? null : from }, { push: true });
    return !lacksTopic;
  };
  return (
    <Form onSubmit={submit} submit={t.show}>
      <div class="field-row">
        <TopicField label={t.topic} value={typed} onChange={setTyped} hint={t.topicHint} error={tried && lacksTopic ? t.keyNeedsTopic : ""} />
        <TextField label={t.key} value={key} onChange={setKey} hint={t.keyHint} />
        <TimeField label={t.from} value={from} onChange={setFrom} />
      </div>
    </Form>
  );
}

function Waiting(props: { listed: Listed; from: string; byKey: boolean; onChanged: () => void }): VNode {
  const t = useText().timers;
  const { listed, from } = props;
  const [keys, setKeys] = useState<ReadonlySet<string>>(new Set());
  const [asked, ask] = useState<Timer[]>([]);
  const [moved, move] = useState<Timer | null>(null);
  const [cancelled, cancel] = useState<Timer | null>(null);
  const steps = useSteps();
  useLayoutEffect(() => setKeys(new Set()), [listed]);
  const chosen = useMemo(() => listed.timers.filter((timer) => keys.has(timer.recall_handle)), [listed, keys]);
  const recall = (all: Timer[]) => async () => {
    const ended = steps.start((control) => runSteps(control, all, recallOne, (timer) => timer.message_id));
    void ended.then((how) => {
      if (how === "done") toast.done(t.recalled(all.length));
      props.onChanged();
    });
  };
  return (
    <Card
      title={listed.total === null ? t.waitingYours : t.waiting(number(listed.total))}
      lead={props.byKey ? t.byKeyHint : listed.total === null ? t.yoursHint : t.totalHint}
      actions={
        <Button
          need="operate"
          kind="danger"
          unusable={isRunning(steps) ? t.recalling : chosen.length === 0 ? t.selectFirst : ""}
          onClick={() => ask(chosen)}
        >
          {t.recallSelected(chosen.length)}
        </Button>
      }
    >
      <StepsView steps={steps} label={t.recalling} />
      {listed.isCut && <p role="status"><Badge tone="warn">{t.cut}</Badge> {t.cutText}</p>}
      <TimerTable
        timers={listed.timers}
        selection={{ keys, set: setKeys }}
        onRecall={(timer) => ask([timer])}
        onMove={move}
        onCancel={cancel}
        empty={props.byKey ? <Empty title={t.noneWithKey} hint={t.noneWithKeyHint} /> : from ? <Empty title={t.noneFrom} hint={t.noneFromHint} /> : <Empty title={t.none} hint={t.noneHint} />}
      />
      <PageSteps param="from" at={from} next={listed.next} />
      {asked.length > 0 && (
        <Confirm title={t.recallTitle(asked.length)} action={t.recall} onConfirm={recall(asked)} onClose={() => ask([])}>
          <p>{t.recallText}</p>
          {asked.length === 1 && <p class="mono"><Foreign text={asked[0]?.message_id ?? ""} /></p>}
        </Confirm>
      )}
      {moved && <MoveTimer timer={moved} onDone={props.onChanged} onClose={() => move(null)} />}
      {cancelled && <CancelTimer timer={cancelled} onDone={props.onChanged} onClose={() => cancel(null)} />}
    </Card>
  );
}

const recallOne = (timer: Timer) => timers.recall({ topic: timer.topic, recall_handle: timer.recall_handle });

function TimerTable(props: {
  timers: Timer[];
  selection: { keys: ReadonlySet<string>; set: (keys: ReadonlySet<string>) => void };
  onRecall: (timer: Timer) => void;
  onMove: (timer: Timer) => void;
  onCancel: (timer: Timer) => void;
  empty: VNode;
}): VNode {
  const t = useText().timers;
  const columns: Column<Timer>[] = [
    { key: "due", title: t.due, cell: (r) => <Time ms={r.due_unix_ms} />, value: (r) => r.due_unix_ms, text: () => "" },
    { key: "topic", title: t.topic, cell: (r) => <TopicLink name={r.topic} />, value: (r) => r.topic },
    {
      key: "id",
      title: t.id,
      cell: (r) => (
        <>
          <Link to="messages/:id" params={{ id: r.message_id }} query={{ topic: r.topic, due: r.due_unix_ms }} class="mono"><Foreign text={r.message_id} max={64} /></Link>
          {r.key && <div><span class="muted">{t.key}</span> <Foreign text={r.key} max={64} /></div>}
        </>
      ),
      text: (r) => `${r.message_id} ${r.key}`,
    },
    { key: "born", title: t.born, cell: (r) => <Time ms={r.born_unix_ms} show="absolute" />, value: (r) => r.born_unix_ms, text: () => "" },
    {
      key: "actions",
      title: t.actions,
      cell: (r) =>
        r.key ? (
          <span class="row-tools">
            <Button size="small" need="operate" label={t.moveOne(visible(r.key))} onClick={() => props.onMove(r)}>{t.move}</Button>
            <Button size="small" need="operate" label={t.cancelOne(visible(r.key))} onClick={() => props.onCancel(r)}>{t.cancel}</Button>
          </span>
        ) : (
          <Button size="small" need="operate" label={t.recallOne(r.message_id)} onClick={() => props.onRecall(r)}>{t.recall}</Button>
        ),
      text: () => "",
    },
  ];
  return (
    <Table
      caption={t.title}
      rows={props.timers}
      columns={columns}
      rowKey={(r) => r.recall_handle}
      selection={props.selection}
      filter={props.timers.length > 10}
      pageSize={200}
      cards
      empty={props.empty}
    />
  );
}
