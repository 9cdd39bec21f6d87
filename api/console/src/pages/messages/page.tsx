import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { messages, observe } from "../../api/calls";
import { useLoad, type Loaded } from "../../api/load";
import { useText } from "../../i18n";
import { usePlace, useQueryState, setQuery } from "../../router";
import { Await, Badge, Button, Card, Empty, Link, Page, SelectField } from "../../ui";
import { ExportDialog } from "../export/ExportDialog";
import { resultsOf } from "../export/sources";
import { isSystemTopic } from "../topic/parts";
import { NothingFound, Results, rowOf, type Row } from "./Results";
import { readSearch, requestOf, type Search } from "./search";
import { SearchForm } from "./SearchForm";
import { PageSteps } from "../parts/Steps";

const LIMITS = ["20", "50", "100", "200"] as const;
const USAGE_MS = 10_000;
const TOPICS_SHOWN = 5;

interface Found {
  rows: Row[];
  next: string;
  cut: boolean;
}

export default function MessagesPage(): VNode {
  const { messages: t, exporting } = useText();
  const [isExporting, setExporting] = useState(false);
  const { query } = usePlace();
  const search = readSearch(query);
  const [limit] = useQueryState("limit");
  const found = useFound(search, query.get("at") ?? "", Number(limit) || 50);
  const request = requestOf(search);
  return (
    <Page title={t.title} lead={t.lead}>
      <Card title={t.searchTitle}>
        <SearchForm search={search} limit={limit} onAgain={found.reload} />
      </Card>
      <Card title={t.results} actions={<><LimitField />{request && <Button onClick={() => setExporting(true)}>{exporting.open}</Button>}</>}>
        {request === null ? <Empty title={t.notYet} hint={t.notYetHint} action={<NewestOf />} /> : <FoundMessages found={found} />}
      </Card>
      {request && isExporting && <ExportDialog source={resultsOf(request)} what={exporting.ofSearch} onClose={() => setExporting(false)} />}
    </Page>
  );
}

/** Links to the newest messages of the topics that got a message last: they need no search. */
function NewestOf(): VNode | null {
  const t = useText().messages;
  const used = useLoad((signal) => observe.usage({}, signal), [], USAGE_MS).data?.topics ?? [];
  const topics = used.filter(({ topic, newest_unix_ms }) => newest_unix_ms && !isSystemTopic(topic));
  if (topics.length === 0) return null;
  topics.sort((a, b) => (b.newest_unix_ms ?? 0) - (a.newest_unix_ms ?? 0));
  return (
    <p>
      {t.newestOf}{" "}
      {topics.slice(0, TOPICS_SHOWN).map(({ topic }, i) => (
        <span key={topic}>
          {i > 0 && ", "}
          <Link to="topics/:name" params={{ name: topic }} query={{ tab: "messages" }}>{topic}</Link>
        </span>
      ))}
    </p>
  );
}

function useFound(search: Search, at: string, limit: number): Loaded<Found | null> {
  const request = requestOf(search);
  return useLoad(
    async (signal) => {
      if (!request) return null;
      const answer = await messages.query({ ...request, limit, continuation: at }, signal);
      return { rows: answer.messages.map(rowOf), next: answer.continuation ?? "", cut: answer.incomplete };
    },
    [JSON.stringify(request), at, limit],
  );
}

function FoundMessages(props: { found: Loaded<Found | null> }): VNode {
  const t = useText().messages;
  const at = usePlace().query.get("at") ?? "";
  return (
    <Await of={props.found}>
      {(data) => data && (
        <>
          {data.cut && <p role="status"><Badge tone="warn">{t.cut}</Badge> {t.cutText}</p>}
          <Results rows={data.rows} empty={<NothingFound further={at !== ""} cut={data.cut} />} />
          <PageSteps param="at" at={at} next={data.rows.length > 0 || data.cut ? data.next : ""} />
        </>
      )}
    </Await>
  );
}

function LimitField(): VNode {
  const t = useText().messages;
  const [limit] = useQueryState("limit", "50");
  return (
    <SelectField
      label={t.limit}
      bare
      value={limit}
      onChange={(to) => setQuery({ limit: to === "50" ? null : to, at: null }, { push: true })}
      options={LIMITS.map((n) => ({ value: n as string, label: t.perPage(Number(n)) }))}
    />
  );
}
