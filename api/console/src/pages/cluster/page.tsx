import type { VNode } from "preact";
import { cluster } from "../../api/calls";
import { useCluster } from "../../api/events";
import { useLatest } from "../../api/load";
import type { ClusterStatusResponse } from "../../api/types";
import { duration, number } from "../../format";
import { useText } from "../../i18n";
import { Await, Button, Card, Copyable, Page, Stat, Stats, TopicLink } from "../../ui";
import { openAction } from "./actions";
import { ActionDialog } from "./dialogs";
import { Groups } from "./groups";
import { Nodes } from "./nodes";
import { Replicas } from "./replicas";
import { Zones } from "./zones";

export default function ClusterPage(): VNode {
  const t = useText().cluster;
  const status = useLatest(useCluster(), cluster.status);
  return (
    <Page title={t.title} lead={t.lead} actions={<Actions />}>
      <Await of={status}>{(now) => <Content status={now} />}</Await>
    </Page>
  );
}

function Actions(): VNode {
  const t = useText().cluster;
  return (
    <>
      <Button need="operate" onClick={() => openAction("rebalance")}>{t.rebalance.open}</Button>
      <Button need="administer" onClick={() => openAction("add-groups")}>{t.addGroups.open}</Button>
      <Button need="administer" onClick={() => openAction("feature-level")}>{t.featureLevel.open}</Button>
    </>
  );
}

function Content(props: { status: ClusterStatusResponse }): VNode {
  const t = useText().cluster;
  const { status } = props;
  return (
    <>
      <Figures status={status} />
      {status.cluster_id && <p class="muted">{t.id} <Copyable value={status.cluster_id} name={t.id} /></p>}
      <Card title={t.nodes.title}><Nodes status={status} /></Card>
      {status.zones.length > 0 && <Card title={t.zones.title} lead={t.zones.lead}><Zones status={status} /></Card>}
      <Card title={t.groups.title} lead={t.groups.lead}><Groups status={status} /></Card>
      <Card title={t.replicas.title} lead={t.replicas.lead}><Replicas status={status} /></Card>
      {status.spreading.length > 0 && <Spreading status={status} />}
      <ActionDialog status={status} />
    </>
  );
}

function Figures(props: { status: ClusterStatusResponse }): VNode {
  const t = useText().cluster.figures;
  const { nodes, groups, feature_level } = props.status;
  const alive = nodes.filter((node) => node.alive).length;
  const led = groups.filter((group) => group.leader !== 0).length;
  const versions = [...new Set(nodes.map((node) => node.version).filter(Boolean))].sort();
  const reads = nodes.map((node) => node.max_feature_level).filter((level) => level > 0);
  const possible = reads.length ? Math.min(...reads) : feature_level;
  return (
    <Stats label={t.label}>
      <Stat label={t.nodes} value={`${number(alive)}/${number(nodes.length)}`} hint={t.alive} tone={alive < nodes.length ? "bad" : "ok"} />
      <Stat label={t.groups} value={`${number(led)}/${number(groups.length)}`} hint={t.led} tone={led < groups.length ? "bad" : "ok"} />
      <Stat label={t.version} value={versions.length === 1 ? versions[0] : number(versions.length)} hint={versions.length > 1 ? versions.join(", ") : t.same} tone={versions.length > 1 ? "warn" : "ok"} />
      <Stat label={t.level} value={number(feature_level)} hint={possible > feature_level ? t.possible(possible) : t.highest} />
    </Stats>
  );
}

function Spreading(props: { status: ClusterStatusResponse }): VNode {
  const t = useText().cluster;
  return (
    <Card title={t.spreading} lead={t.spreadingLead}>
      <ul class="plain-list">
        {props.status.spreading.map((topic) => (
          <li key={topic.name}><TopicLink name={topic.name} /> {t.spreadingFor(duration(topic.for_ms))}</li>
        ))}
      </ul>
    </Card>
  );
}
