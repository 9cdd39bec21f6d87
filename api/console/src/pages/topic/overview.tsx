import type { ComponentChildren, VNode } from "preact";
import { observe } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { DescribeTopicResponse, Topic } from "../../api/types";
import { byteRate, bytes, compact, number, rate, span } from "../../format";
import { useText } from "../../i18n";
import { useQueryState } from "../../router";
import { defaults } from "../../session";
import { Time } from "../../time";
import { Button, Card, Facts, Link, Stat, Stats } from "../../ui";
import { HistoryCard } from "../parts/History";
import { acknowledgedKeptMs, draftOf, kindOf, OF_COMPACTION, plainSettings, textsOf, type Setting } from "../topics/settings";
import { TypeBadges } from "../topics/TypeBadges";
import { ChangeTopic } from "./change";
import { Jobs } from "./Jobs";
import { hasMessageGroups, isCounted, messagesIn } from "./parts";
import type { QueueRates } from "./rates";
import { SpreadCard } from "./spread";
import { NewestValue } from "./value";

const LAGS_MS = 5_000;
const USAGE_MS = 5_000;
const DELETES_KEPT_MS = 24 * 3_600_000;

/** The state and settings of a topic, with buttons to change it. */
export function TopicOverview(props: { data: DescribeTopicResponse; isCopy: boolean; rates: QueueRates; reload: () => void; poll: () => void }): VNode {
  const t = useText();
  const { topic } = props.data;
  const [doing, act] = useQueryState("do");
  const ordered: [string, ComponentChildren][] = hasMessageGroups(topic.type)
    ? [[t.topic.ordered, topic.ordered_queues < topic.queues ? t.topic.orderedSome(topic.ordered_queues) : t.topic.orderedAll]]
    : [];
  const change = <Button need="operate" onClick={() => act("change")}>{t.topic.change}</Button>;
  return (
    <>
      <Figures {...props} />
      <HistoryCard of={{ topic: topic.name }} />
      <Card title={t.topic.facts}>
        <Facts
          facts={[
            [t.topic.type, <TypeBadges topic={topic} isCopy={props.isCopy} />],
            [t.topics.queues, number(topic.queues)],
            ...ordered,
            [t.topic.created, <Time ms={topic.created_unix_ms} />],
            [t.topic.id, String(topic.id)],
          ]}
        />
      </Card>
      <Card title={t.topics.settings.title} actions={change}>
        <Settings topic={topic} />
      </Card>
      {topic.settings?.compact && <NewestValue topic={topic.name} />}
      {!topic.settings?.compact && <SpreadCard data={props.data} reload={props.reload} poll={props.poll} />}
      {doing === "change" && <ChangeTopic topic={topic} onClose={() => act("")} onDone={props.reload} />}
    </>
  );
}

function Figures(props: { data: DescribeTopicResponse; rates: QueueRates }): VNode {
  const t = useText().topic;
  const { topic, queues } = props.data;
  const lags = useLoad((signal) => observe.lags({ topic: topic.name }, signal), [topic.name], LAGS_MS);
  const used = useLoad((signal) => observe.usage({ topic: topic.name }, signal), [topic.name], USAGE_MS);
  const usage = used.data?.topics[0];
  // Messages of lite topics are in none of these queues.
  const counted = isCounted(topic.type);
  const messages = counted ? messagesIn(queues) : usage?.messages;
  const coming = (counted ? props.rates.total : null) ?? usage?.messages_in_per_s;
  const shown = (n: number | null | undefined, format: (n: number) => string) => (n === null || n === undefined ? "–" : format(n));
  return (
    <>
      <Stats label={t.overview}>
        <Stat label={t.messages} value={shown(messages, compact)} hint={t.messagesHint} />
        <Stat label={t.size} value={messages === 0 ? bytes(0) : shown(usage?.bytes, bytes)} hint={t.sizeHint} />
        <Stat label={t.rateIn} value={shown(coming, rate)} hint={usage ? t.rateOut(rate(usage.messages_out_per_s)) : t.rateInHint} />
        <Stat label={t.newest} value={<Time ms={usage?.newest_unix_ms} show="relative" />} hint={<Time ms={usage?.newest_unix_ms} show="absolute" />} />
        <Stat label={t.lag} value={shown(lags.data?.total?.messages, compact)} hint={lags.data ? t.lagHint(lags.data.lags.length) : ""} />
      </Stats>
      <Jobs jobs={used.error ? undefined : used.data?.jobs[0]} />
    </>
  );
}

/** The settings as they apply: also those that are not set. */
function Settings(props: { topic: Topic }): VNode {
  const t = useText().topics.settings;
  const settings = props.topic.settings ?? {};
  const { retention_ms, log_bytes, dedup_window_ms } = defaults();
  const unset = (value: string, note = ""): ComponentChildren => <>{value} <span class="muted">{note}</span></>;
  const keeps = settings.keep_unacknowledged === true;
  const ifUnset: Partial<Record<Setting, ComponentChildren>> = {
    retention_ms: settings.compact ? t.newestStays : unset(span(retention_ms), t.nodeDefault),
    retention_bytes: log_bytes && !keeps ? unset(bytes(log_bytes), t.ofLogs) : t.noLimit,
    ttl_ms: t.noLimit,
    max_messages_per_s: t.noLimit,
    max_bytes_per_s: t.noLimit,
    dedup_window_ms: unset(span(dedup_window_ms), t.byDefault),
    dedup_property: t.messageId,
    lite_idle_ms: t.onceEmpty,
    max_backlog: t.noLimit,
    broker_group: t.distributed,
    compact_after_ms: t.atOnce,
    deletes_kept_ms: unset(span(DELETES_KEPT_MS), t.byDefault),
  };
  const shown = (key: Setting): ComponentChildren => {
    const value = settings[key];
    if (key === "read_only") return value ? t.readOnly : t.writable;
    if (key === "keep_unacknowledged") return value ? t.keeps : t.expires;
    if (key === "retention_ms" && keeps) return unset(span(settings.retention_ms ?? acknowledgedKeptMs(draftOf(settings))), t.ofAcknowledged);
    if (typeof value !== "number") return value?.toString() ?? ifUnset[key] ?? t.byDefault;
    if (key === "broker_group") return <Link to="cluster/groups/:group" params={{ group: `g${value}` }}>g{value}</Link>;
    if (key.endsWith("_per_s")) return kindOf(key) === "size" ? byteRate(value) : t.perSecond(number(value));
    return kindOf(key) === "time" ? span(value) : kindOf(key) === "size" ? bytes(value) : number(value);
  };
  const ofKeeping: Setting[] = keeps ? ["keep_unacknowledged", "max_backlog"] : ["keep_unacknowledged"];
  const keys = [...plainSettings(props.topic.type), ...ofKeeping, ...(settings.compact ? OF_COMPACTION : [])];
  const facts = keys.map((key): [string, ComponentChildren] => [textsOf(key, t).label, shown(key)]);
  if (settings.tier) facts.push([t.oldMessages, <Link to="old-messages">{t.inObjectStore}</Link>]);
  return <Facts facts={facts} />;
}
