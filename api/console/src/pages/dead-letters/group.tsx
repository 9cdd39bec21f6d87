import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useState } from "preact/hooks";
import { deadLetters } from "../../api/calls";
import { useLoad } from "../../api/load";
import { useText } from "../../i18n";
import { type PageProps, setQuery, usePlace } from "../../router";
import { Await, Button, Card, CheckField, isRunning, Link, Page, StepsView, useSteps } from "../../ui";
import { ExportDialog } from "../export/ExportDialog";
import { deadLettersOf } from "../export/sources";
import { ConfirmHandling, type Asked } from "./ConfirmHandling";
import { handleAll, handlePlaces, type Bounds, type Filter, type Handling, type Outcome } from "./handle";
import { Letters, placeKey } from "./Letters";
import { OutcomeView } from "./OutcomeView";
import { PageSteps } from "../parts/Steps";
import { TimeRange } from "../parts/TimeRange";

const PAGE = 50;

export default function DeadLettersGroupPage(props: PageProps): VNode {
  const t = useText().deadLettersGroup;
  const group = props.params["group"] ?? "";
  return (
    <Page
      title={t.title(group)}
      crumbs={[{ title: t.all, to: "dead-letters" }]}
      lead={<>{t.lead} <Link to="groups/:name" params={{ name: group }}>{t.toGroup}</Link></>}
    >
      <GroupLetters key={group} group={group} />
    </Page>
  );
}

/** Reads the filter from the address. */
function readFilter(query: URLSearchParams): Filter & { resent: boolean; at: string } {
  const ms = (key: string) => (/^\d{1,16}$/.test(query.get(key) ?? "") ? Number(query.get(key)) : undefined);
  return { from_unix_ms: ms("from"), to_unix_ms: ms("to"), resent: query.get("resent") === "true", at: query.get("at") ?? "" };
}

function GroupLetters(props: { group: string }): VNode {
  const { deadLettersGroup: t, exporting } = useText();
  const { group } = props;
  const { resent, at, ...filter } = readFilter(usePlace().query);
  const [keys, setKeys] = useState<ReadonlySet<string>>(new Set());
  const [outcome, setOutcome] = useState<Outcome>({});
  const [doing, setDoing] = useState<Handling>("retry");
  const [isExporting, setExporting] = useState(false);
  const [asked, ask] = useState<Asked | null>(null);
  const steps = useSteps();
  const deps = [group, resent, at, filter.from_unix_ms, filter.to_unix_ms];
  const page = useLoad((signal) => deadLetters.list(group, { ...filter, resent, cursor: at, limit: PAGE }, signal), deps);
  // The selection belongs to the shown page.
  useLayoutEffect(() => setKeys(new Set()), deps);
  const letters = useMemo(() => page.data?.dead_letters ?? [], [page.data]);
  const chosen = letters.filter((letter) => keys.has(placeKey(letter)));

  const handle = async (handling: Handling, which: Asked["letters"], bounds: Bounds) => {
    const job = { group, handling, report: setOutcome };
    setDoing(handling);
    setOutcome({});
    await steps.start((control) => (which === "all" ? handleAll(control, job, bounds) : handlePlaces(control, job, which)));
    setKeys(new Set());
    page.reload();
  };
  const busy = isRunning(steps) ? t[doing].running : "";
  const buttons = (handling: Asked["handling"], kind: "primary" | "normal") => (
    <>
      <Button need="operate" kind={kind} unusable={busy || (chosen.length === 0 ? t.selectFirst : "")} onClick={() => ask({ handling, letters: chosen })}>
        {t[handling].selected(chosen.length)}
      </Button>
      <Button need="operate" kind={handling === "discard" ? "danger" : kind} unusable={busy} onClick={() => ask({ handling, letters: "all" })}>
        {t[handling].all}
      </Button>
    </>
  );
  return (
    <>
      <Filters filter={filter} resent={resent} />
      <Card
        title={t.letters}
        actions={
          <>
            <Button onClick={page.reload} busy={page.loading}>{t.reload}</Button>
            <Button unusable={busy} onClick={() => setExporting(true)}>{t.export(chosen.length)}</Button>
            {buttons("discard", "normal")}
            {buttons("retry", "primary")}
          </>
        }
      >
        <StepsView steps={steps} label={t[doing].running} done={t.finished} />
        <OutcomeView handling={doing} outcome={outcome} />
        <Await of={page}>
          {(data) => (
            <>
              <Letters
                group={group}
                letters={data.dead_letters}
                selection={{ keys, set: setKeys }}
                withState={resent}
                further={at !== "" || data.cursor !== ""}
                busy={busy}
                onRetry={(letter) => ask({ handling: "retry", letters: [letter] })}
              />
              <PageSteps param="at" at={at} next={data.cursor} />
            </>
          )}
        </Await>
      </Card>
      {isExporting && (
        <ExportDialog
          source={deadLettersOf(group, chosen, { ...filter, resent })}
          what={chosen.length > 0 ? exporting.ofChosen(chosen.length) : exporting.ofDeadLetters}
          onClose={() => setExporting(false)}
        />
      )}
      {asked && (
        <ConfirmHandling
          group={group}
          asked={asked}
          filter={filter}
          onConfirm={(handling, bounds) => void handle(handling, asked.letters, bounds)}
          onClose={() => ask(null)}
        />
      )}
    </>
  );
}

function Filters(props: { filter: Filter; resent: boolean }): VNode {
  const t = useText().deadLettersGroup;
  const { filter, resent } = props;
  const { from_unix_ms: from = null, to_unix_ms: to = null } = filter;
  const wrong = from !== null && to !== null && from >= to ? t.order : "";
  return (
    <Card title={t.filters} actions={<Button size="small" unusable={from === null && to === null ? t.noFilter : ""} onClick={() => setQuery({ from: null, to: null, at: null })}>{t.clear}</Button>}>
      <TimeRange
        value={{ from, to }}
        toError={wrong}
        fromLabel={t.from}
        toLabel={t.to}
        onChange={(range) => setQuery({ from: range.from, to: range.to, at: null })}
      />
      <CheckField label={t.withResent} value={resent} onChange={(on) => setQuery({ resent: on, at: null }, { push: true })} hint={t.withResentHint} />
    </Card>
  );
}
