import type { VNode } from "preact";
import { messages } from "../../api/calls";
import { useLoad } from "../../api/load";
import type { FoundMessage, TraceMessageResponse, TracedMessage } from "../../api/types";
import { useText } from "../../i18n";
import { type PageProps, usePlace } from "../../router";
import { Await, Badge, Body, Card, Empty, Link, Page } from "../../ui";
import { PREFIX } from "../dead-letters/counts";
import { Actions } from "./Actions";
import { Copies } from "./Copies";
import { MessageFacts, Properties } from "./MessageFacts";
import { placeIn } from "./place";
import { Story } from "./Story";
import { Why } from "./Why";

export default function MessagePage(props: PageProps): VNode {
  const t = useText().message;
  const id = props.params["id"] ?? "";
  const { query } = usePlace();
  const topic = query.get("topic") ?? "";
  const place = topic ? placeIn(query) : undefined;
  const due = Number(query.get("due"));
  const traced = useLoad((signal) => messages.trace(id, topic, place, signal), [id, topic, place?.queue, place?.offset, due]);
  const shown = traced.data && choose(traced.data, topic, due);
  return (
    <Page
      title={t.title}
      lead={<code class="message-id">{id.slice(0, 200)}</code>}
      crumbs={[{ title: t.all, to: "messages" }]}
      actions={shown && <Actions message={shown.message} onChanged={traced.reload} />}
    >
      <Await of={traced}>
        {(data) => (shown ? <Details id={id} topic={topic} traced={data} shown={shown} /> : <NotFound id={id} topic={topic} cut={data.incomplete} />)}
      </Await>
    </Page>
  );
}

export interface Shown {
  traced: TracedMessage;
  message: FoundMessage;
}

/** The copy that the page shows: the one with the due time or in the topic of the address, else the one that was sent. */
function choose(data: TraceMessageResponse, topic: string, due: number): Shown | null {
  const all = data.messages.flatMap((traced) => (traced.message ? [{ traced, message: traced.message }] : []));
  const timer = all.find(({ message }) => message.due_unix_ms === due);
  if (timer) return timer;
  // Another timer with this id must not take the place of one that is gone: Recall would act on it.
  const copies = due ? all.filter(({ message }) => !message.due_unix_ms) : all;
  // Of the dead letters of a message that failed again, only the newest can be open.
  if (topic.startsWith(PREFIX)) return copies.at(-1) ?? null;
  return copies.find(({ message }) => message.topic === topic) ?? copies.find(({ message }) => message.topic === message.original_topic) ?? copies[0] ?? null;
}

function Details(props: { id: string; topic: string; traced: TraceMessageResponse; shown: Shown }): VNode {
  const t = useText().message;
  const { id, traced, shown } = props;
  const { message } = shown;
  return (
    <>
      {traced.incomplete && <p role="status"><Badge tone="warn">{t.cut}</Badge> {t.cutText}</p>}
      <Card title={t.facts}><MessageFacts shown={shown} /></Card>
      <Card title={t.body}><Body base64={message.body} gzip={message.gzip} name={id.slice(0, 64)} /></Card>
      <Properties properties={message.properties} />
      <Card title={t.story} lead={t.storyLead}>
        {traced.messages.map((one, i) => <Story key={i} traced={one} alone={traced.messages.length === 1} />)}
      </Card>
      <Why id={id} message={message} />
      {/* With a topic in the address only that topic was searched. */}
      {props.topic !== "" && <Copies id={id} shown={message} />}
    </>
  );
}

function NotFound(props: { id: string; topic: string; cut: boolean }): VNode {
  const t = useText().message;
  const { id, topic, cut } = props;
  return (
    <Card title={t.notFound}>
      <Empty
        title={cut ? t.notFoundCut : topic ? t.notFoundIn(topic) : t.notFoundText}
        hint={t.notFoundHint}
        action={
          topic
            ? <Link to="messages/:id" params={{ id }}>{t.everywhere}</Link>
            : <Link to="messages" query={{ by: "id", id }}>{t.toSearch}</Link>
        }
      />
    </Card>
  );
}
