import type { VNode } from "preact";
import { observe } from "../api/calls";
import { useLoad } from "../api/load";
import type { Lag, ListStuckResponse } from "../api/types";
import { number } from "../format";
import { useText } from "../i18n";
import { Time } from "../time";
import { Await, Button, Card, Empty, GroupLink, Link, Page, Table, TopicLink, type Column } from "../ui";
import { Causes, STUCK_EVERY_MS, STUCK_LIMIT } from "./parts/Causes";
import { useTrendColumns } from "./parts/trend";

/** What holds up messages: the list of `ledgermq stuck`. */
export default function StuckPage(): VNode {
  const t = useText().stuck;
  const loaded = useLoad((signal) => observe.stuck({ limit: STUCK_LIMIT }, signal), [], STUCK_EVERY_MS);
  return (
    <Page title={t.title} lead={t.lead} actions={<Button onClick={loaded.reload}>{t.reload}</Button>}>
      <Await of={loaded}>{(found) => <Found found={found} reload={loaded.reload} />}</Await>
    </Page>
  );
}

function Found(props: { found: ListStuckResponse; reload: () => void }): VNode {
  const t = useText().stuck;
  const { timers, lags } = props.found;
  return (
    <>
      <Card title={t.causes} lead={t.causesLead}><Causes found={props.found} reload={props.reload} /></Card>
      <Card title={t.lags} lead={t.lagsLead} actions={<Link to="groups">{t.allGroups}</Link>}><Lags rows={lags} /></Card>
      {timers ? <p class="muted">{t.timers(timers)} <Link to="timers">{t.toTimers}</Link></p> : null}
    </>
  );
}

/** The largest lags: how they grow, and whether consumers receive. */
function Lags(props: { rows: Lag[] }): VNode {
  const t = useText().stuck;
  const trend = useTrendColumns<Lag>((lag) => lag);
  const columns: Column<Lag>[] = [
    { key: "group", title: t.group, cell: (l) => <GroupLink name={l.group} />, value: (l) => l.group },
    { key: "topic", title: t.topic, cell: (l) => <TopicLink name={l.topic} />, value: (l) => l.topic },
    { key: "lag", title: t.lag, cell: (l) => number(l.messages), value: (l) => l.messages, text: () => "", end: true },
    trend.growth,
    { key: "oldest", title: t.oldest, cell: (l) => <Time ms={l.oldest_unix_ms} show="relative" />, value: (l) => l.oldest_unix_ms, text: () => "" },
    trend.receives,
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
