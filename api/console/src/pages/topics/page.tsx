import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { observe, topics as calls } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { Topic, TopicUsage } from "../../api/types";
import { bytes, number, rate } from "../../format";
import { useText } from "../../i18n";
import { useQueryState } from "../../router";
import { Time } from "../../time";
import { Await, Button, CheckField, Empty, GroupLink, Page, Table, TopicLink, type Column } from "../../ui";
import { lacksGroups } from "../parts/KnownLags";
import { useCopies } from "./copies";
import { CreateTopic } from "./create";
import { lagsBy, type LagSum } from "./lags";
import { marksOf, TypeBadges } from "./TypeBadges";

const TOPICS_MS = 10_000;
const LAGS_MS = 10_000;
const USAGE_MS = 10_000;
const READERS_SHOWN = 3;

export default function TopicsPage(): VNode {
  const t = useText().topics;
  const [doing, act] = useQueryState("do");
  const [all, setAll] = useQueryState("all");
  const listed = useLoad((signal) => calls.list({ all: all === "1" }, signal), [all], TOPICS_MS);
  const create = <Button kind="primary" need="operate" onClick={() => act("create")}>{t.create}</Button>;
  return (
    <Page title={t.title} actions={create}>
      <Await of={listed}>
        {({ topics }) => <TopicTable topics={topics} all={all === "1"} setAll={(on) => setAll(on ? "1" : "")} create={create} />}
      </Await>
      {doing === "create" && <CreateTopic onClose={() => act("")} />}
    </Page>
  );
}

interface Row {
  topic: Topic;
  isCopy: boolean;
  lag: LagSum | undefined;
  /** null: unknown. */
  usage: TopicUsage | null;
  waiting: number | undefined;
}

// A topic without messages and traffic is not among the answered ones.
const NOTHING: TopicUsage = { topic: "", messages: 0, bytes: 0, newest_unix_ms: null, messages_in_per_s: 0, messages_out_per_s: 0 };

function TopicTable(props: { topics: Topic[]; all: boolean; setAll: (all: boolean) => void; create: VNode }): VNode {
  const t = useText().topics;
  const lags = useLoad((signal) => observe.lags({}, signal), [], LAGS_MS);
  const usage = useLoad((signal) => observe.usage({}, signal), [], USAGE_MS);
  const copies = useCopies();
  const hasLags = lags.data !== null && !lacksGroups(lags.data);
  const rows = useMemo<Row[]>(() => {
    const sums = lagsBy("topic", lags.data && !lacksGroups(lags.data) ? lags.data.lags : []);
    const used = usage.data && new Map(usage.data.topics.map((one) => [one.topic, one]));
    const waiting = new Map(usage.data?.jobs.map((jobs) => [jobs.topic, jobs.waiting]));
    const otherwise = usage.data?.silent_groups.length ? null : NOTHING;
    return props.topics.map((topic) => {
      const { name } = topic;
      return { topic, isCopy: copies.has(name), lag: sums.get(name), usage: used && (used.get(name) ?? otherwise), waiting: waiting.get(name) };
    });
  }, [props.topics, copies, lags.data, usage.data]);
  const figure = (key: string, title: string, of: (used: TopicUsage) => number, show: (n: number) => string): Column<Row> => ({
    key,
    title,
    cell: (row) => (row.usage ? show(of(row.usage)) : "–"),
    value: (row) => row.usage && of(row.usage),
    text: () => "",
    end: true,
  });
  const typeText = ({ topic, isCopy }: Row) => [t.types[topic.type], ...marksOf(topic, isCopy, t).map(({ name }) => name)].join(" ");
  const columns: Column<Row>[] = [
    { key: "name", title: t.name, cell: ({ topic }) => <TopicLink name={topic.name} />, value: ({ topic }) => topic.name },
    { key: "type", title: t.type, cell: ({ topic, isCopy }) => <TypeBadges topic={topic} isCopy={isCopy} />, value: typeText },
    { key: "queues", title: t.queues, cell: ({ topic }) => number(topic.queues), value: ({ topic }) => topic.queues, text: () => "", end: true },
    figure("messages", t.messages, (used) => used.messages, number),
    figure("size", t.size, (used) => used.bytes, bytes),
    figure("rate", t.rate, (used) => used.messages_in_per_s, rate),
    { key: "lag", title: t.lag, cell: ({ lag }) => (lag ? number(lag.messages) : "–"), value: ({ lag }) => lag?.messages, text: () => "", end: true },
    { key: "waiting", title: t.waiting, cell: ({ waiting }) => (waiting === undefined ? "–" : number(waiting)), value: ({ waiting }) => waiting, text: () => "", end: true },
    { key: "newest", title: t.newest, cell: ({ usage: used }) => <Time ms={used?.newest_unix_ms} show="relative" />, value: ({ usage: used }) => used?.newest_unix_ms, text: () => "" },
    { key: "readers", title: t.readers, cell: ({ lag }) => (hasLags ? <Readers names={lag?.names ?? []} /> : "–"), value: ({ lag }) => lag?.names.length ?? 0, text: ({ lag }) => lag?.names.join(" ") ?? "" },
  ];
  return (
    <>
      {lags.error || lacksGroups(lags.data) ? <p class="muted" role="status">{t.lagsFailed}</p> : null}
      {usage.error || usage.data?.silent_groups.length ? <p class="muted" role="status">{t.usageFailed}</p> : null}
      <Table
        caption={t.title}
        rows={rows}
        columns={columns}
        rowKey={({ topic }) => topic.name}
        sort="name"
        filter
        cards
        empty={<Empty title={t.empty} hint={t.emptyHint} action={props.create} />}
        tools={<CheckField label={t.all} value={props.all} onChange={props.setAll} />}
      />
    </>
  );
}

function Readers(props: { names: readonly string[] }): VNode {
  const t = useText().topics;
  const { names } = props;
  if (names.length === 0) return <span class="muted">{t.nobody}</span>;
  return (
    <span class="readers">
      {names.slice(0, READERS_SHOWN).map((name, i) => (
        <span key={name}>
          {i > 0 && ", "}
          <GroupLink name={name} />
        </span>
      ))}
      {names.length > READERS_SHOWN && <span class="muted"> {t.more(names.length - READERS_SHOWN)}</span>}
    </span>
  );
}
