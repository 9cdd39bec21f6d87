import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import type { DeliveryEvent, FoundMessage, TracedMessage } from "../../api/types";
import { useText } from "../../i18n";
import { useNodeName } from "../../session";
import { Time, useClock } from "../../time";
import { Button, Foreign, GroupLink, Icon, type Tone } from "../../ui";
import { REASON_MAX } from "../parts/Failures";

/** The history of one copy of a message: how it was stored, and then its deliveries to each consumer group. */
export function Story(props: { traced: TracedMessage; alone: boolean }): VNode | null {
  const t = useText().message;
  const { message: m, events } = props.traced;
  if (!m) return null;
  const groups = [...new Set(events.map((event) => event.group))];
  return (
    <section class="story" aria-label={t.storyIn(m.topic)}>
      {!props.alone && <h3>{t.storyIn(m.topic)}</h3>}
      <Beginning traced={props.traced} />
      {groups.map((group) => (
        <GroupStory key={group} group={group} level={props.alone ? "h3" : "h4"} events={events.filter((event) => event.group === group)} />
      ))}
      {groups.length === 0 && isVisible(m) && <p class="muted">{t.noDeliveries}</p>}
      {props.traced.events_since_unix_ms && props.traced.events_since_unix_ms > m.stored_unix_ms ? (
        <p class="muted">{t.knownSince} <Time ms={props.traced.events_since_unix_ms} show="absolute" />.</p>
      ) : null}
    </section>
  );
}

/** Whether consumer groups may get the message. Dead letters have no deliveries. */
function isVisible(m: FoundMessage): boolean {
  return !m.due_unix_ms && !m.in_transaction && !m.given_up && m.topic === m.original_topic;
}

function Beginning(props: { traced: TracedMessage }): VNode | null {
  const t = useText().message;
  const node = useNodeName();
  const { message: m, term, index, leader_node, committed_unix_ms, original } = props.traced;
  if (!m) return null;
  const waits = Boolean(m.due_unix_ms);
  const buried = m.topic !== m.original_topic;
  const by = (leader: number | null | undefined) => (leader ? node(leader) : "?");
  return (
    <ol class="timeline">
      <Moment ms={m.born_unix_ms} title={t.events.sent} tone="neutral">{t.from} <Foreign text={m.born_host} max={80} /></Moment>
      {original && (
        <Moment ms={original.committed_unix_ms} title={t.events.original} tone="neutral">
          {t.committedBy(by(original.leader_node), original.term, original.index, m.broker_group)}
        </Moment>
      )}
      {!waits && !m.in_transaction && (
        <Moment ms={m.stored_unix_ms} title={buried ? t.events.buried : t.events.stored} tone={buried ? "bad" : "neutral"}>
          {t.onQueue(m.store_host, m.queue, m.offset ?? null)}
        </Moment>
      )}
      {index ? (
        <Moment ms={committed_unix_ms} title={t.events.committed} tone="ok">
          {t.committedBy(by(leader_node), term ?? 0, index, m.broker_group)}
        </Moment>
      ) : (
        <Moment title={t.events.committed} tone="neutral">{t.logGoneLong}</Moment>
      )}
      {waits && <Moment ms={m.due_unix_ms} title={t.events.due} tone="info">{t.dueText}</Moment>}
      {m.in_transaction && <Moment title={t.events.inTransaction} tone="info">{t.inTransactionText}</Moment>}
      {m.given_up && <Moment title={t.events.givenUp} tone="warn">{t.givenUpText}</Moment>}
    </ol>
  );
}

// The number of events to show first: a message may have thousands of deliveries.
const SHOWN = 30;

function GroupStory(props: { group: string; level: "h3" | "h4"; events: DeliveryEvent[] }): VNode {
  const t = useText().message;
  const [all, showAll] = useState(false);
  const { events, group, level: Heading } = props;
  const attempts = events.reduce((most, event) => Math.max(most, event.attempt), 0);
  const hidden = all ? 0 : Math.max(0, events.length - SHOWN);
  return (
    <div class="story-group">
      <Heading>
        {t.inGroup} <GroupLink name={group} />
        {attempts > 0 && <span class="muted"> · {t.attempts(attempts)}</span>}
      </Heading>
      {hidden > 0 && <p><Button size="small" onClick={() => showAll(true)}>{t.showEarlier(hidden)}</Button></p>}
      <ol class="timeline">
        {events.slice(hidden).map((event, i) => (
          <Event key={i} event={event} last={hidden + i === events.length - 1} />
        ))}
      </ol>
    </div>
  );
}

const TONES: Record<string, Tone> = {
  leased: "info",
  settled: "ok",
  dead_lettered: "bad",
  changed: "info",
  given_back: "warn",
  released: "warn",
};

function Event(props: { event: DeliveryEvent; last: boolean }): VNode {
  const t = useText().message;
  const { event, last } = props;
  const until = event.until_unix_ms ?? 0;
  const over = useClock((now) => until > 0 && until < now);
  const titles: Record<string, string> = t.events;
  const what = event.reason && event.what === "changed" ? "given_back" : event.what;
  return (
    <Moment ms={event.unix_ms} title={titles[what] ?? what} tone={TONES[what] ?? "neutral"}>
      {event.client && <>{t.client} <Foreign text={event.client} max={120} /> </>}
      {event.attempt > 0 && <span class="muted">· {t.attempt(event.attempt)} </span>}
      {event.reason && <span>· <Foreign text={event.reason} max={REASON_MAX} /> </span>}
      {until > 0 && <span>· {over && last ? t.ranOut : t.until} <Time ms={until} show={last ? "both" : "absolute"} /></span>}
    </Moment>
  );
}

const MARKS = { ok: "ok", warn: "warn", bad: "bad", info: "info", neutral: "none" } as const;

function Moment(props: { ms?: number | null; title: string; tone: Tone; children?: ComponentChildren }): VNode {
  return (
    <li class={`moment ${props.tone}`}>
      <Icon name={MARKS[props.tone]} />
      <span class="moment-time">{props.ms ? <Time ms={props.ms} show="absolute" millis /> : "–"}</span>
      <div><strong>{props.title}</strong> {props.children}</div>
    </li>
  );
}
