import type { VNode } from "preact";
import type { Loaded } from "../../api/load";
import type { ListStuckResponse } from "../../api/types";
import { useText } from "../../i18n";
import { Calm, Card, errorText, Link, Notice } from "../../ui";
import { Causes, isKnown } from "../parts/Causes";

/** The causes that hold up messages of a consumer group, as the page Stuck lists them. */
export function GroupStuck(props: { group: string; stuck: Loaded<ListStuckResponse>; reload: () => void }): VNode | null {
  const t = useText().stuck;
  const { data, error } = props.stuck;
  if (error) return <Notice tone="warn" title={t.unknown}><p>{errorText(error)}</p></Notice>;
  if (!data) return null;
  const all = <Link to="stuck">{t.ofAllGroups}</Link>;
  if (data.stuck.length === 0 && isKnown(data)) return <Calm title={t.title} text={t.nothingOfGroup} action={all} />;
  return <Card title={t.title} actions={all}><Causes found={data} shownGroup={props.group} reload={props.reload} /></Card>;
}
