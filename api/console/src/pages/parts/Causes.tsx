import type { VNode } from "preact";
import { groups } from "../../api/calls";
import type { ListStuckResponse, Stuck } from "../../api/types";
import { number } from "../../format";
import { useText } from "../../i18n";
import { useSay } from "../../said";
import { Time } from "../../time";
import { Badge, Button, Copyable, Empty, Foreign, GroupLink, Link, Notice, Table, toast, TopicLink, type Column } from "../../ui";

export const STUCK_EVERY_MS = 10_000;
export const STUCK_LIMIT = 100;

/** Whether all nodes have reported, so that the list lacks no cause. */
export const isKnown = (found: ListStuckResponse): boolean => found.silent_groups.length === 0 && !found.readers_unknown && found.holds_known;

interface Props {
  /** The consumer group whose page this is. Its name is left out, and links lead to parts of that page. */
  shownGroup?: string;
  reload: () => void;
}

/** The causes that hold up messages, each with the next step. It says so if the list may be incomplete. */
export function Causes(props: Props & { found: ListStuckResponse }): VNode {
  const t = useText().stuck;
  const { stuck, left_out: leftOut, silent_groups: silent, readers_unknown: readersUnknown } = props.found;
  return (
    <>
      {silent.length > 0 && <Notice tone="warn" title={t.silent(silent.join(", "))}><p>{t.silentHint}</p></Notice>}
      {readersUnknown && <Notice tone="warn" title={t.readersUnknown} />}
      {!props.found.holds_known && silent.length === 0 && <Notice tone="warn" title={t.holdsUnknown} />}
      {isKnown(props.found) || stuck.length > 0 ? <CauseTable {...props} rows={stuck} /> : <Empty title={t.unknown} />}
      {leftOut > 0 && <p class="muted">{t.leftOut(leftOut)} <code>ledgermq stuck --limit 1000</code></p>}
    </>
  );
}

function CauseTable(props: Props & { rows: Stuck[] }): VNode {
  const t = useText().stuck;
  const say = useSay();
  const cause = (s: Stuck) => say(s.said, s.cause);
  const columns: Column<Stuck>[] = [
    props.shownGroup
      ? { key: "where", title: t.topic, cell: (s) => <Where stuck={{ ...s, group: "" }} />, value: (s) => s.topic }
      : { key: "where", title: t.where, cell: (s) => <Where stuck={s} />, value: (s) => s.group || s.topic, text: (s) => `${s.group}\n${s.topic}` },
    {
      key: "cause",
      title: t.cause,
      cell: (s) => <span class="prose"><Badge tone={s.urgent ? "warn" : "neutral"}>{t.reasons[s.reason] ?? s.reason}</Badge> <Foreign text={cause(s)} max={1_000} /></span>,
      text: cause,
    },
    { key: "messages", title: t.messages, cell: (s) => number(s.messages), value: (s) => s.messages, text: () => "", end: true },
    { key: "since", title: t.since, cell: (s) => <Time ms={s.since_unix_ms} show="relative" />, value: (s) => s.since_unix_ms || null, text: () => "" },
    { key: "next", title: t.next, cell: (s) => <Next {...props} stuck={s} />, text: (s) => s.next },
  ];
  return (
    <Table
      caption={t.causes}
      name={props.shownGroup && "stuck"}
      rows={props.rows}
      columns={columns}
      rowKey={(s) => JSON.stringify([s.reason, s.group, s.topic, s.next])}
      filter={props.rows.length > 10}
      cards
      empty={<Empty title={t.nothing} hint={t.nothingHint} />}
    />
  );
}

/** Links to the consumer group and the topic. */
function Where(props: { stuck: Stuck }): VNode {
  const { group, topic } = props.stuck;
  return (
    <span>
      {group && <GroupLink name={group} />}
      {group && topic && <br />}
      {topic && <TopicLink name={topic} />}
    </span>
  );
}

/** What can be done about it on a page of the console, and the command for a shell. */
function Next(props: Props & { stuck: Stuck }): VNode {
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
      ) : <Target stuck={stuck} isOnGroupPage={Boolean(props.shownGroup)} />}
      <br />
      <Copyable value={stuck.next} name={stuck.next} />
    </span>
  );
}

function Target(props: { stuck: Stuck; isOnGroupPage: boolean }): VNode {
  const t = useText().stuck.go;
  const { reason, group, topic, message_id: id } = props.stuck;
  if (id) return <Link to="messages/:id" params={{ id }} query={{ topic, group }}>{t.message}</Link>;
  if (reason === "dead_letters") return <Link to="dead-letters/:group" params={{ group }}>{t.deadLetters}</Link>;
  if (reason === "transaction_open") return <Link to="transactions">{t.transactions}</Link>;
  if (["timers_overdue", "disk_full", "no_leader"].includes(reason) || !(group || topic)) return <Link to="cluster">{t.cluster}</Link>;
  if (!group) return <Link to="topics/:name" params={{ name: topic }}>{t.topic}</Link>;
  if (!props.isOnGroupPage) return <Link to="groups/:name" params={{ name: group }}>{t.group}</Link>;
  if (reason === "rate_limit") return <Link to="groups/:name" params={{ name: group }} query={{ do: "change" }}>{t.limits}</Link>;
  if (reason === "object_store") return <Link to="old-messages">{t.oldMessages}</Link>;
  return <Link to="groups/:name" params={{ name: group }} query={{ tab: "clients" }}>{t.clients}</Link>;
}
