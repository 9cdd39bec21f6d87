import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { mirrors } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { Mirror, MirroredTopic } from "../../api/types";
import { duration } from "../../format";
import { useText } from "../../i18n";
import { Time } from "../../time";
import { Await, Badge, Button, Card, CheckField, Confirm, Empty, Foreign, Notice, Page, Table, toast, TopicLink, type Column, type Tone } from "../../ui";
import { CreateMirror } from "./create";

const TONES: Record<Mirror["state"] | MirroredTopic["state"], Tone> = {
  copying: "ok", paused: "warn", promoting: "info", promoted: "neutral", deleted: "warn",
};

const EVERY_MS = 10_000;

/** The state of a mirror or a copy. It is green only if the health is good. */
function State(props: { of: Mirror | MirroredTopic }): VNode {
  const t = useText().mirrors;
  const { state, health } = props.of;
  if (state !== "copying" || health === "good") return <Badge tone={TONES[state]}>{t.states[state]}</Badge>;
  return <Badge tone="warn">{health === "bad" ? t.incomplete : t.unknown}</Badge>;
}

export default function MirrorsPage(): VNode {
  const t = useText().mirrors;
  const loaded = useLoad(async (signal) => (await mirrors.list(signal)).mirrors, [], EVERY_MS);
  const [creating, create] = useState(false);
  const actions = (
    <>
      <Button onClick={loaded.reload} busy={loaded.loading}>{t.reload}</Button>
      <Button kind="primary" need="operate" onClick={() => create(true)}>{t.create}</Button>
    </>
  );
  return (
    <Page title={t.title} lead={t.lead} actions={actions}>
      <Await of={loaded}>
        {(all) => (
          <>
            {all.length === 0 && <Card title={t.title}><Empty title={t.none} hint={t.noneHint} /></Card>}
            {all.map((mirror) => <MirrorCard key={mirror.name} mirror={mirror} onChanged={loaded.reload} />)}
          </>
        )}
      </Await>
      {creating && <CreateMirror onClose={() => create(false)} onMade={loaded.reload} />}
    </Page>
  );
}

function MirrorCard(props: { mirror: Mirror; onChanged: () => void }): VNode {
  const t = useText().mirrors;
  const { mirror, onChanged } = props;
  const [asked, ask] = useState<"promote" | "delete" | null>(null);
  const [now, setNow] = useState(false);
  const close = () => ask(null);
  const isPaused = mirror.state === "paused";
  const isCounted = mirror.copies.every((copy) => copy.health === "good");
  const pause = async () => {
    await mirrors.pause(mirror.name, { resume: isPaused });
    toast.done(isPaused ? t.resumed(mirror.name) : t.paused(mirror.name));
    onChanged();
  };
  const promote = async () => {
    await mirrors.promote(mirror.name, { now });
    toast.done(t.promoting);
    onChanged();
  };
  const remove = async () => {
    await mirrors.remove(mirror.name);
    toast.done(t.deleted(mirror.name));
    onChanged();
  };
  const actions = (
    <>
      <State of={mirror} />
      {mirror.state !== "promoted" && <Button need="operate" onClick={pause}>{isPaused ? t.resume : t.pause}</Button>}
      {mirror.state !== "promoted" && <Button need="operate" kind="danger" onClick={() => ask("promote")}>{t.promote}</Button>}
      <Button need="operate" kind="danger" onClick={() => ask("delete")}>{t.delete}</Button>
    </>
  );
  const source = [mirror.source || mirror.source_id, `(${mirror.from.join(", ")})`].join(" ");
  return (
    <Card title={mirror.name} lead={t.copiesFrom(source)} actions={actions}>
      {mirror.health === "unknown" && (
        <Notice tone="bad" title={t.notKnown}>
          <p><Foreign text={mirror.health_reason} max={1_000} /></p>
          {!!mirror.read_unix_ms && <p>{t.lastAnswer} <Time ms={mirror.read_unix_ms} show="relative" /></p>}
        </Notice>
      )}
      {mirror.refused.length > 0 && (
        <Notice tone="warn" title={t.notCopied}>
          <ul>{mirror.refused.map((it) => <li key={it.why}><Foreign text={it.why} max={1_000} /></li>)}</ul>
        </Notice>
      )}
      {mirror.left_behind.length > 0 && (
        <Notice tone="warn" title={t.leftBehind}>
          <ul>{mirror.left_behind.map((it) => <li key={it.text}><Foreign text={it.text} max={1_000} /></li>)}</ul>
        </Notice>
      )}
      <Copies mirror={mirror} />
      {isCounted && !!mirror.read_unix_ms && <p class="muted">{t.lossNow(mirror.behind)} <Time ms={mirror.read_unix_ms} /></p>}
      {mirror.state !== "promoted" && <p class="muted">{t.lossUncounted} <code>ledgermq mirror promote {mirror.name} --dry-run</code></p>}
      {!!mirror.waiting && <p class="muted">{t.waiting(mirror.waiting)}</p>}
      {asked === "promote" && (
        <Confirm title={t.promote} name={mirror.name} action={t.promote} onConfirm={promote} onClose={close}>
          <p>{t.promoteText}</p>
          <CheckField label={t.promoteNow} value={now} onChange={setNow} />
        </Confirm>
      )}
      {asked === "delete" && (
        <Confirm title={t.delete} action={t.delete} onConfirm={remove} onClose={close}><p>{t.deleteText}</p></Confirm>
      )}
    </Card>
  );
}

function Copies(props: { mirror: Mirror }): VNode {
  const t = useText().mirrors;
  const behind = (copy: MirroredTopic) => {
    if (copy.state === "promoted" || copy.state === "deleted") return "–";
    if (copy.health !== "good" || copy.behind === undefined || copy.behind === null) return t.unknown;
    return copy.behind === 0 ? t.upToDate : t.behindBy(copy.behind, duration(copy.behind_ms));
  };
  const columns: Column<MirroredTopic>[] = [
    { key: "topic", title: t.topics, cell: (c) => <TopicLink name={c.topic} />, value: (c) => c.topic },
    { key: "state", title: t.state, cell: (c) => <State of={c} />, value: (c) => c.state, text: (c) => t.states[c.state] },
    { key: "behind", title: t.behind, cell: behind, value: (c) => c.behind ?? 0, text: () => "" },
    { key: "nodes", title: t.nodes, cell: (c) => c.nodes.join(", ") || "–", text: () => "" },
    { key: "note", title: t.note, cell: (c) => <Note mirror={props.mirror} copy={c} />, text: (c) => c.error },
  ];
  return (
    <Table
      caption={props.mirror.name}
      rows={props.mirror.copies}
      columns={columns}
      rowKey={(c) => c.topic}
      sort="topic"
      filter={props.mirror.copies.length > 10}
      cards
      empty={<Empty title={t.noCopies} hint={t.noCopiesHint} />}
    />
  );
}

function Note(props: { mirror: Mirror; copy: MirroredTopic }): VNode | null {
  const t = useText().mirrors;
  const { copy } = props;
  if (copy.error) return <Foreign text={copy.error} />;
  if (copy.promoted_unix_ms) {
    const isComplete = copy.source_answered && copy.missing === 0;
    const isFromRocketMq = props.mirror.from.some((address) => address.startsWith("rocketmq://"));
    const brokers = copy.compared_brokers.join(", ") || t.knownBrokers;
    const complete = !isFromRocketMq ? t.nothingMissing : copy.timers_compared ? t.nothingMissingFrom(brokers) : t.queuesCopied(brokers);
    const missing = copy.missing ? t.wereMissing(copy.missing) : isComplete ? complete : copy.source_answered ? t.incomplete : "";
    return <span><Time ms={copy.promoted_unix_ms} /> {missing} {!copy.source_answered && t.maybeMissing}</span>;
  }
  return copy.missed > 0 ? <span>{t.missed(copy.missed)}</span> : null;
}
