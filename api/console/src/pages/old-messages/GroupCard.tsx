import type { VNode } from "preact";
import type { TierGroup, TierTopic } from "../../api/types";
import { bytes, duration, number } from "../../format";
import { useText } from "../../i18n";
import { useNodeName } from "../../session";
import { Time } from "../../time";
import { Badge, Button, Card, Facts, Foreign, Notice, Table, TopicLink, type Column } from "../../ui";

/** The uploads of a broker group, and its tiered topics. */
export function GroupCard(props: { group: TierGroup; onCompare: () => void }): VNode {
  const { oldMessages: t, clusterGroup } = useText();
  const nodeName = useNodeName();
  const { group } = props;
  const { fault, unreadable, overdue_ms: late } = group;
  const actions = (
    <>
      <Badge tone={fault || unreadable ? "bad" : late > 0 || group.unchecked ? "warn" : "ok"}>
        {late > 0 ? t.late(duration(late)) : fault || unreadable ? t.failing : group.unchecked ? t.unchecked : t.onTime}
      </Badge>
      <Button onClick={props.onCompare}>{t.compare}</Button>
    </>
  );
  return (
    <Card title={clusterGroup.title(group.group)} lead={t.uploadedBy(nodeName(group.node))} actions={actions}>
      {unreadable && (
        <Notice tone="bad" title={t.unreadable}>
          <p><Foreign text={unreadable.text} max={1_000} /></p>
          <p>{t.since} <Time ms={unreadable.since_unix_ms} /></p>
        </Notice>
      )}
      {fault && (
        <Notice tone="bad" title={t.failed}>
          <p><Foreign text={fault.text} max={1_000} /></p>
          <p>{t.since} <Time ms={fault.since_unix_ms} /></p>
          <p>{t.nothingLost}</p>
        </Notice>
      )}
      {!fault && late > 0 && <Notice tone="warn" title={t.slow}><p>{t.nothingLost}</p></Notice>}
      <Facts
        facts={[
          [t.objects, group.ending > 0 ? t.objectsEnding(group.objects, group.ending) : number(group.objects)],
          [t.size, bytes(group.bytes)],
          [t.waiting, bytes(group.behind_bytes)],
          [t.lastCheck, <Time ms={group.checked_unix_ms} />],
          [t.lastUpload, <Time ms={group.uploaded_unix_ms} />],
        ]}
      />
      <Topics group={group} />
    </Card>
  );
}

function Topics(props: { group: TierGroup }): VNode {
  const t = useText().oldMessages;
  const { group, topics } = props.group;
  const columns: Column<TierTopic>[] = [
    { key: "topic", title: t.topic, cell: (it) => <TopicLink name={it.topic} />, value: (it) => it.topic },
    { key: "objects", title: t.objects, cell: (it) => number(it.objects), value: (it) => it.objects, text: () => "", end: true },
    { key: "size", title: t.size, cell: (it) => bytes(it.bytes), value: (it) => it.bytes, text: () => "", end: true },
    { key: "waiting", title: t.waiting, cell: (it) => bytes(it.behind_bytes), value: (it) => it.behind_bytes, text: () => "", end: true },
  ];
  return (
    <Table
      caption={t.topicsOf(group)}
      name={group}
      rows={topics}
      columns={columns}
      rowKey={(it) => it.topic}
      sort="topic"
      filter={topics.length > 10}
      cards
      empty={<p class="muted">{t.topicsDeleted}</p>}
    />
  );
}
