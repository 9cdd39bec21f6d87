import type { VNode } from "preact";
import type { Topic } from "../../api/types";
import { useText } from "../../i18n";
import { Badge } from "../../ui";

/** The type of a topic, with marks if it keeps unacknowledged messages, or has old messages in an object store. */
export function TypeBadges(props: { topic: Topic }): VNode {
  const t = useText().topics;
  const { type, settings } = props.topic;
  return (
    <span class="inline-list">
      <Badge tone="neutral">{t.types[type]}</Badge>
      {settings?.keep_unacknowledged && <Badge tone="neutral" title={t.keptHint}>{t.kept}</Badge>}
      {settings?.tier && <Badge tone="neutral" title={t.tieredHint}>{t.tiered}</Badge>}
    </span>
  );
}
