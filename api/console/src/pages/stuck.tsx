import type { VNode } from "preact";
import { groups, observe } from "../api/calls";
import { useLoad } from "../api/load";
import type { Lag, ListStuckResponse, Stuck } from "../api/types";
import { duration, number } from "../format";
import { useText } from "../i18n";
import { useSay } from "../said";
import { Time } from "../time";
import { Await, Badge, Button, Card, Copyable, Empty, Foreign, Link, Notice, Page, Table, toast, type Column } from "../ui";

const EVERY_MS = 10_000;
const LIMIT = 100;
// Between two receives a consumer processes the messages.
const RECEIVES_WITHIN_MS = 10_000;

/** What holds up messages: the list of `ledgermq stuck`. */
export default function StuckPage(): VNode {
  const t = useText().stuck;
  const loaded = useLoad((signal) => observe.stuck({ limit: LIMIT }, signal), [], EVERY_MS);
  return (
    <Page title={t.title} lead={t.lead} actions={<Button onClick={loaded.reload}>{t.reload}</Button>}>
      <Await of={loaded}>{(found) => <Found found={found} reload={loaded.reload} />}</Await>
    </Page>
  );
}

function Found(props: { found: ListStuckResponse; reload: () => void }): VNode {
  const t = useText().stuck;
  const { stuck, left_out: leftOut, silent_groups: silent, readers_unknown: readersUnknown, timers, lags } = props.found;
  const isKnown = silent.length === 0 && !readersUnknown;
  return (
    <>
      {silent.length > 0 && <Notice tone="warn" title={t.silent(silent.join(", "))}><p>{t.silentHint}</p></Notice>}
      {readersUnknown && <Notice tone="warn" title={t.readersUnknown} />}
      <Card title={t.causes} lead={t.causesLead}>
        {isKnown || stuck.length > 0 ? <Causes rows={stuck} reload={props.reload} /> : <Empty title={t.unknown} />}
        {leftOut > 0 && <p class="muted">{t.leftOut(leftOut)} <code>ledgermq stuck --limit 1000</code></p>}
      </Card>
      <Card title={t.lags} lead={t.lagsLead} actions={<Link to="groups">{t.allGroups}</Link>}><Lags rows={lags} /></Card>
      {timers ? <p class="muted">{t.timers(timers)} <Link to="timers">{t.toTimers}</Link></p> : null}
    </>
  );
}

function Causes(props: { rows: Stuck[]; reload: () => void }): VNode {
  const t = useText().stuck;
  const say = useSay();
  const cause = (s: Stuck) => say(s.said, s.cause);
  const columns: Column<Stuck>[] = [
    { key: "where", title: t.where, cell: (s) => <Where stuck={s} />, value: (s) => s.group || s.topic, text: (s) => `${s.group}\n${s.topic}` },
    {
      key: "cause",
      title: t.cause,
      cell: (s) => <span class="prose"><Badge tone={s.urgent ? "warn" : "neutral"}>{t.reasons[s.reason] ?? s.reason}</Badge> <Foreign text={cause(s)} max={1_000} /></span>,
      text: cause,
    },
    { key: "messages", title: t.messages, cell: (s) => number(s.messages), value: (s) => s.messages, text: () => "", end: true },
    { key: "since", title: t.since, cell: (s) => <Time ms={s.since_unix_ms} show="relative" />, value: (s) => s.since_unix_ms || null, text: () => "" },
    { key: "next", title: t.next, cell: (s) => <Next stuck={s} reload={props.reload} />, text: (s) => s.next },
  ];
  return (
    <Table
      caption={t.causes}
      rows={props.rows}
      columns={columns}
      rowKey={(s) => JSON.stringify([s.reason, s.group, s.topic, s.next])}
      filter={props.rows.length > 10}
      cards
      empty={<Empty title={t.nothing} hint={t.nothingHint} />}
    />
  );
}

/** The largest lags: how they grow, and whether consumers receive. */
function Lags(props: { rows: Lag[] }): VNode {
  const t = useText().stuck;
  const growth = ({ grown, grown_over_ms: over }: Lag) => (grown === null || grown === undefined ? "–" : t.grown(grown, rough(over)));
  const receives = ({ idle_ms: idle }: Lag) => {
    if (idle === null || idle === undefined) return "–";
    return idle < RECEIVES_WITHIN_MS ? t.receives : <Badge tone="neutral">{t.receivesNot(rough(idle))}</Badge>;
  };
  const columns: Column<Lag>[] = [
    { key: "group", title: t.group, cell: (l) => <Link to="groups/:name" params={{ name: l.group }}>{l.group}</Link>, value: (l) => l.group },
    { key: "topic", title: t.topic, cell: (l) => <Link to="topics/:name" params={{ name: l.topic }}>{l.topic}</Link>, value: (l) => l.topic },
    { key: "lag", title: t.lag, cell: (l) => number(l.messages), value: (l) => l.messages, text: () => "", end: true },
    { key: "growth", title: t.growth, cell: growth, value: (l) => l.grown, text: () => "", end: true },
    { key: "oldest", title: t.oldest, cell: (l) => <Time ms={l.oldest_unix_ms} show="relative" />, value: (l) => l.oldest_unix_ms, text: () => "" },
    { key: "receives", title: t.receiving, cell: receives, value: (l) => l.idle_ms, text: () => "" },
  ];
  return (
    <Table
      caption={t.lags}
      name="lags"
      rows={props.rows}
      columns={columns}
      rowKey={(l) => JSON.stringify([l.group, l.topic])}
      filter={props.rows.length > 10}
      cards
      empty={<Empty title={t.noLags} />}
    />
  );
}

/** A time in whole seconds or minutes. */
function rough(ms: number): string {
  const unit = ms < 60_000 ? 1_000 : 60_000;
  return duration(Math.floor(ms / unit) * unit);
}

/** Links to the consumer group and the topic. */
function Where(props: { stuck: Stuck }): VNode {
  const { group, topic } = props.stuck;
  return (
    <span>
      {group && <Link to="groups/:name" params={{ name: group }}>{group}</Link>}
      {group && topic && <br />}
      {topic && <Link to="topics/:name" params={{ name: topic }}>{topic}</Link>}
    </span>
  );
}

/** What can be done about it on a page of the console, and the command for a shell. */
function Next(props: { stuck: Stuck; reload: () => void }): VNode {
  const t = useText();
  const { stuck } = props;
  const resume = async () => {
    await groups.update(stuck.group, { paused: false });
    toast.done(t.group.resumedDone(stuck.group));
    props.reload();
  };
  return (
    <span class="prose">
      {stuck.reason === "group_paused" ? (
        <Button size="small" need="operate" label={`${t.group.resume}: ${stuck.group}`} onClick={resume}>{t.group.resume}</Button>
      ) : <Target stuck={stuck} />}
      <br />
      <Copyable value={stuck.next} name={stuck.next} />
    </span>
  );
}

function Target(props: { stuck: Stuck }): VNode {
  const t = useText().stuck.go;
  const { reason, group, topic, message_id: id } = props.stuck;
  if (id) return <Link to="messages/:id" params={{ id }} query={{ topic, group }}>{t.message}</Link>;
  if (reason === "dead_letters") return <Link to="dead-letters/:group" params={{ group }}>{t.deadLetters}</Link>;
  if (reason === "transaction_open") return <Link to="transactions">{t.transactions}</Link>;
  if (reason === "timers_overdue") return <Link to="cluster">{t.cluster}</Link>;
  return <Link to="groups/:name" params={{ name: group }}>{t.group}</Link>;
}
