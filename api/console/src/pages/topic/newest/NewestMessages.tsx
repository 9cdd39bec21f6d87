import type { VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import type { Topic } from "../../../api/types";
import { useText } from "../../../i18n";
import { usePlace, useQueryState } from "../../../router";
import { absolute } from "../../../time";
import { Await, Button, Card, Empty, Link } from "../../../ui";
import { ExportDialog } from "../../export/ExportDialog";
import { newestOf } from "../../export/sources";
import { FilterForm } from "./FilterForm";
import { MessageItem } from "./MessageItem";
import { MessageTable } from "./MessageTable";
import type { Filter, Found } from "./search";
import { useNewest } from "./useNewest";

const POLL_MS = 2_000;
// The node looks at every lite topic.
const POLL_LITE_MS = 15_000;

/** The newest messages of a topic. New ones appear by themselves, but never move the messages that the user reads. */
export function NewestMessages(props: { topic: Topic }): VNode {
  const { newest: t, exporting } = useText();
  const [view, setView] = useQueryState("view", "table");
  const [isExporting, setExporting] = useState(false);
  const { name, type } = props.topic;
  const { query } = usePlace();
  const filter = { key: query.get("key") ?? "", tag: query.get("tag") ?? "", contains: query.get("text") ?? "" };
  const list = useRef<HTMLDivElement>(null);
  const every = type === "TOPIC_TYPE_LITE" ? POLL_LITE_MS : POLL_MS;
  const newest = useNewest(name, filter, every, () => isBeingRead(list.current));
  const showFresh = () => {
    newest.showFresh();
    window.scrollTo(0, 0);
  };
  const actions = (
    <>
      <div class="segments" role="group" aria-label={t.view}>
        <button type="button" aria-pressed={view !== "bodies"} onClick={() => setView("table")}>{t.asTable}</button>
        <button type="button" aria-pressed={view === "bodies"} onClick={() => setView("bodies")}>{t.withBodies}</button>
      </div>
      <Button onClick={() => setExporting(true)}>{exporting.open}</Button>
    </>
  );
  return (
    <Card title={t.title} lead={t.lead} actions={actions}>
      <FilterForm filter={filter} />
      <Await of={newest.shown}>
        {(found) => (
          <div class="newest" ref={list}>
            <div class="newest-fresh" role="status">
              {newest.fresh > 0 && <Button kind="primary" onClick={showFresh}>{t.fresh(newest.fresh)}</Button>}
            </div>
            {found.rows.length > 0 && view !== "bodies" && <MessageTable rows={found.rows} />}
            {found.rows.length > 0 && view === "bodies" && (
              <ol aria-label={t.title}>{found.rows.map((row) => <MessageItem key={row.key} row={row} />)}</ol>
            )}
            <End topic={name} filter={filter} found={found} onOlder={newest.showOlder} />
          </div>
        )}
      </Await>
      {isExporting && <ExportDialog source={newestOf(name, filter)} what={exporting.ofTopic} onClose={() => setExporting(false)} />}
    </Card>
  );
}

/** Whether the user reads the list now: it is scrolled, pointed at, used by keyboard, or a part of it is selected. */
function isBeingRead(list: HTMLElement | null): boolean {
  if (list === null) return false;
  const selection = document.getSelection();
  const selected = selection !== null && !selection.isCollapsed && list.contains(selection.anchorNode);
  return window.scrollY > 0 || list.matches(":hover") || list.contains(document.activeElement) || selected;
}

/** Says how far the list reaches, and how to see more. */
function End(props: { topic: string; filter: Filter; found: Found; onOlder: () => Promise<void> }): VNode {
  const t = useText().newest;
  const { topic, filter, found } = props;
  const filtered = filter.key !== "" || filter.tag !== "" || filter.contains !== "";
  const none = found.rows.length === 0;
  return (
    <div class="newest-end">
      {none && <Empty title={filtered ? t.noMatch : t.empty} hint={filtered ? undefined : t.emptyHint} />}
      {found.incomplete && <p>{t.incomplete}</p>}
      {found.compressed > 0 && <p>{t.compressed(found.compressed)}</p>}
      {filtered && found.from !== null && <p>{t.searched(found.searched, absolute(found.from))}</p>}
      {found.next !== "" && <Button onClick={props.onOlder}>{filtered ? t.searchOlder : t.older}</Button>}
      {found.next !== "" && filter.key !== "" && (
        <Link to="messages" query={{ topic, by: "key", key: filter.key }}>{t.everywhere}</Link>
      )}
      {found.next === "" && !(none && !filtered) && <p class="muted">{t.all}</p>}
    </div>
  );
}
