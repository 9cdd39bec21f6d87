import type { VNode } from "preact";
import { useText } from "../../i18n";
import { useSession } from "../../session";
import { Card, Copy } from "../../ui";
import { Prose } from "../parts/findings";
import { isSystemTopic } from "../topic/parts";

/** A text as one word of a shell, in which nothing is expanded. */
const quoted = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;

/** Commands with which `curl` is a consumer of the group. They name the first topic that the group reads. */
export function OverHttp(props: { group: string; topics: readonly string[] }): VNode {
  const t = useText().group.overHttp;
  const session = useSession();
  // A person from an identity provider has no secret for `curl`.
  const user = session?.person ? "USER" : session?.user;
  const topic = props.topics.find((name) => !isSystemTopic(name)) ?? "TOPIC";
  const command = (name: string, route: string, body: object) => {
    const url = `${location.origin}/api/v1/groups/${encodeURIComponent(props.group)}/${route}`;
    const text = `curl ${user ? `--user ${quoted(user)} ` : ""}${quoted(url)} -d ${quoted(JSON.stringify(body))}`;
    return (
      <div class="body-view">
        <div class="body-tools"><strong>{name}</strong><Copy value={text} name={name} labelled /></div>
        <pre class="body" tabIndex={0} aria-label={name}>{text}</pre>
      </div>
    );
  };
  return (
    <Card title={t.title} lead={<Prose text={t.lead} />}>
      {command(t.receive, "receive", { topic, lease: "1m" })}
      {command(t.acknowledge, "acknowledge", { topic, receipts: ["RECEIPT"] })}
    </Card>
  );
}
