import type { VNode } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { groups as calls } from "../../api/calls";
import type { DescribeGroupResponse } from "../../api/types";
import { number } from "../../format";
import { useText } from "../../i18n";
import { Button, Card, Confirm, Notice, Table, toast, type Column } from "../../ui";
import { Ended } from "../parts/Ended";
import { movesOf, type Move, type Moves } from "./moves";
import { ResetForm, type ResetRequest } from "./ResetForm";

interface Preview {
  request: ResetRequest;
  moves: Moves;
}

/** Resets a consumer group in a topic: shows a preview, and resets after a confirmation. */
export function ResetTab(props: { data: DescribeGroupResponse; reload: () => void; skip?: boolean }): VNode {
  const t = useText().group;
  const { group, queues } = props.data;
  const skip = props.skip === true;
  const [preview, setPreview] = useState<Preview | null>(null);
  const [confirming, confirm] = useState(false);
  const topics = [...new Set(queues.map((queue) => queue.topic))];

  // The number of changes of the form. A preview from before a change shows another reset than the form.
  const changes = useRef(0);
  const change = () => {
    changes.current += 1;
    setPreview(null);
  };
  // A preview can be hours old, so the confirmation gets a new one.
  const look = async (request: ResetRequest, thenConfirm = false) => {
    const before = changes.current;
    const [now, then] = await Promise.all([
      calls.offsets(group.name, request.topic),
      calls.reset(group.name, { ...request, preview: true }),
    ]);
    if (changes.current !== before) return;
    confirm(thenConfirm);
    setPreview({ request, moves: movesOf(now.queues, then, group.start_from === "START_FROM_FIRST") });
  };
  const move = async () => {
    if (!preview) return;
    await calls.reset(group.name, preview.request);
    toast.done(t.to.done(preview.request.topic));
    setPreview(null);
    props.reload();
  };
  return (
    <>
      <Card title={skip ? t.skip : t.reset} lead={skip ? t.to.skipLead : t.to.lead}>
        <ResetForm topics={topics} skip={skip} onPreview={look} onChange={change} />
      </Card>
      {preview && (
        <Card title={t.to.previewTitle} lead={t.to.previewLead}>
          <Shown moves={preview.moves} />
          <div class="actions">
            <Button kind="danger" need="operate" onClick={() => look(preview.request, true)} unusable={isNothing(preview.moves) ? t.to.sumNone : ""}>
              {skip ? t.to.doSkip : t.to.do}
            </Button>
          </div>
        </Card>
      )}
      {confirming && preview && (
        <Confirm
          title={t.to.confirmTitle(group.name, preview.request.topic)}
          name={group.name}
          action={skip ? t.to.doSkip : t.to.do}
          onConfirm={move}
          onClose={() => confirm(false)}
        >
          <Summary moves={preview.moves} />
          <Ended act={{ ...preview.request, kind: "KIND_RESET_OFFSET", group: group.name }} />
        </Confirm>
      )}
    </>
  );
}

function isNothing(moves: Moves): boolean {
  return moves.again + moves.skipped + moves.begins === 0 && !moves.moves.some((move) => move.rewinds);
}

/** The total effect of the reset. */
function Summary(props: { moves: Moves }): VNode {
  const t = useText().group.to;
  const { again, skipped, begins, in_flight, moves } = props.moves;
  return (
    <>
      {isNothing(props.moves) && <p>{t.sumNone}</p>}
      {again > 0 && <p><strong>{t.sumAgain(again)}</strong></p>}
      {skipped > 0 && <p><strong>{t.sumSkipped(skipped)}</strong></p>}
      {moves.some((move) => move.atMost && move.again + move.skipped > 0) && <p>{t.sumAtMost}</p>}
      {again === 0 && moves.some((move) => move.rewinds) && <p>{t.sumRewinds}</p>}
      {begins > 0 && <p>{t.sumBegins(begins)}</p>}
      {in_flight > 0 && <p>{t.inFlight(in_flight)}</p>}
    </>
  );
}

function From(props: { move: Move }): VNode {
  const t = useText().group.to;
  const { from, begun } = props.move;
  if (begun) return <>{number(from ?? 0)}</>;
  return <span>{from !== null && `${number(from)} `}<span class="muted">{from === null ? t.notBegun : `(${t.notBegun})`}</span></span>;
}

function Effect(props: { move: Move }): VNode {
  const t = useText().group.to;
  const { again, skipped, atMost, begun, rewinds } = props.move;
  const counts = [again > 0 && t.again(again), skipped > 0 && t.skipped(skipped)].filter(Boolean).join(", ");
  if (counts) return <>{atMost ? t.atMost(counts) : counts}</>;
  return <span class="muted">{rewinds ? t.rewinds : begun ? t.same : t.begins}</span>;
}

function Shown(props: { moves: Moves }): VNode {
  const t = useText().group;
  const [shown, show] = useState(false);
  // The preview appears below the form: this makes screen readers announce it.
  useEffect(() => show(true), []);
  const columns: Column<Move>[] = [
    { key: "queue", title: t.queue, cell: (m) => String(m.queue), value: (m) => m.queue },
    { key: "from", title: t.to.from, cell: (m) => <From move={m} />, value: (m) => m.from ?? -1, end: true },
    { key: "to", title: t.to.toOffset, cell: (m) => number(m.to), value: (m) => m.to, end: true },
    {
      key: "effect",
      title: t.to.effect,
      cell: (m) => <Effect move={m} />,
      value: (m) => m.skipped - m.again,
      end: true,
    },
  ];
  return (
    <>
      <div role="status">{shown && <Notice tone="warn" title={t.to.inAll}><Summary moves={props.moves} /></Notice>}</div>
      <Table caption={t.to.previewTitle} name="moves" rows={props.moves.moves} columns={columns} rowKey={(m) => String(m.queue)} cards />
    </>
  );
}
