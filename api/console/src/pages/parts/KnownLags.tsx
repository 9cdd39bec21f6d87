import type { VNode } from "preact";
import type { Loaded } from "../../api/load";
import type { ListLagsResponse } from "../../api/types";
import { useText } from "../../i18n";
import { Await, Notice } from "../../ui";

/** Whether the lags lack the answer of a broker group. */
export const lacksGroups = (lags: ListLagsResponse | null): boolean => Boolean(lags?.silent_groups.length);

/** As `Await`, but shows a warning in place of lags that lack a broker group. */
export function KnownLags(props: { of: Loaded<ListLagsResponse>; children: (lags: ListLagsResponse) => VNode }): VNode {
  const t = useText();
  const unknown = (groups: string[]) => <Notice tone="warn" title={t.stuck.silent(groups.join(", "))}><p>{t.groups.lagsFailed}</p></Notice>;
  return <Await of={props.of}>{(lags) => (lacksGroups(lags) ? unknown(lags.silent_groups) : props.children(lags))}</Await>;
}
