import type { VNode } from "preact";
import { tier } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { GetTierResponse, TierGroup, TierNode } from "../../api/types";
import { bytes, duration, number } from "../../format";
import { useText } from "../../i18n";
import { useQueryState } from "../../router";
import { Await, Button, Card, Empty, Link, Notice, Page, Stat, Stats } from "../../ui";
import { Prose } from "../parts/findings";
import { Comparison } from "./Comparison";
import { GroupCard } from "./GroupCard";
import { NodesCard } from "./NodesCard";

export default function OldMessagesPage(): VNode {
  const t = useText().oldMessages;
  const loaded = useLoad(tier.get, []);
  const [compared, compare] = useQueryState("compare");
  return (
    <Page title={t.title} lead={t.lead} actions={<Button onClick={loaded.reload} busy={loaded.loading}>{t.reload}</Button>}>
      <Await of={loaded}>{(found) => <Uploads of={found} onCompare={compare} />}</Await>
      {compared && <Comparison group={compared} onClose={() => compare("")} />}
    </Page>
  );
}

function Uploads(props: { of: GetTierResponse; onCompare: (group: string) => void }): VNode {
  const t = useText().stuck;
  const { groups, nodes, silent_groups: silent } = props.of;
  const hasPlace = nodes.some((node) => node.place !== "");
  if (groups.length === 0 && silent.length === 0 && !hasPlace) return <Beginning hasPlace={false} />;
  return (
    <>
      <Unready nodes={nodes} />
      {silent.length > 0 && <Notice tone="warn" title={t.silent(silent.join(", "))} />}
      {silent.length === 0 && (groups.length === 0 ? <Beginning hasPlace /> : <Figures groups={groups} />)}
      {groups.map((group) => <GroupCard key={group.group} group={group} onCompare={() => props.onCompare(group.group)} />)}
      <NodesCard nodes={nodes} />
    </>
  );
}

/** Says what to do, so that old messages are in an object store. */
function Beginning(props: { hasPlace: boolean }): VNode {
  const { oldMessages: t, topics } = useText();
  const { hasPlace } = props;
  const setting = topics.settings.tier;
  return (
    <Card title={t.begin}>
      <Empty
        title={hasPlace ? t.noTopics : t.noPlace}
        hint={<Prose text={hasPlace ? t.noTopicsHint(setting) : t.noPlaceHint(setting)} />}
        action={hasPlace && <Link to="topics">{t.toTopics}</Link>}
      />
    </Card>
  );
}

/** The nodes that cannot reach old messages. */
function Unready(props: { nodes: TierNode[] }): VNode | null {
  const t = useText().oldMessages;
  const names = props.nodes.filter((node) => node.place === "").map((node) => node.name || String(node.node));
  if (names.length === 0) return null;
  return <Notice tone="warn" title={t.unready(names.join(", "))}><p><Prose text={t.unreadyHint} /></p></Notice>;
}

function Figures(props: { groups: TierGroup[] }): VNode {
  const t = useText().oldMessages;
  const { groups } = props;
  const sum = (of: (group: TierGroup) => number) => groups.reduce((all, group) => all + of(group), 0);
  const late = Math.max(...groups.map((group) => group.overdue_ms));
  const isFailing = groups.some((group) => group.fault);
  return (
    <Stats label={t.title}>
      <Stat label={t.objects} value={number(sum((group) => group.objects))} />
      <Stat label={t.size} value={bytes(sum((group) => group.bytes))} />
      <Stat label={t.waiting} value={bytes(sum((group) => group.behind_bytes))} hint={t.waitingHint} />
      <Stat
        label={t.uploads}
        value={late > 0 ? t.late(duration(late)) : isFailing ? t.failing : t.onTime}
        tone={isFailing ? "bad" : late > 0 ? "warn" : "ok"}
      />
    </Stats>
  );
}
