import type { VNode } from "preact";
import type { Topic } from "../../api/types";
import { useText } from "../../i18n";
import type { Texts } from "../../i18n/en";
import { Badge } from "../../ui";

/** The marks of a topic: how it differs from others of its type. */
export function marksOf({ settings }: Topic, isCopy: boolean, t: Texts["topics"]): { name: string; hint: string }[] {
  const marks = [
    isCopy && { name: t.copy, hint: t.copyHint },
    settings?.compact && { name: t.compacted, hint: t.compactedHint },
    settings?.keep_unacknowledged && { name: t.kept, hint: t.keptHint },
    settings?.tier && { name: t.tiered, hint: t.tieredHint },
  ];
  return marks.flatMap((mark) => mark || []);
}

/** The type of a topic, and its marks. */
export function TypeBadges(props: { topic: Topic; isCopy: boolean }): VNode {
  const t = useText().topics;
  return (
    <span class="inline-list">
      <Badge tone="neutral">{t.types[props.topic.type]}</Badge>
      {marksOf(props.topic, props.isCopy, t).map(({ name, hint }) => <Badge key={name} tone="neutral" title={hint}>{name}</Badge>)}
    </span>
  );
}
