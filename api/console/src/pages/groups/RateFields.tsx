import type { VNode } from "preact";
import type { DeliveryRate, Group } from "../../api/types";
import { useText } from "../../i18n";
import { NumberField, SelectField } from "../../ui";

const PERIODS = [1, 60, 3_600, 86_400];

/** A delivery rate in a form. An empty count: no limit. */
export interface RateDraft {
  count: number | null;
  period_s: number;
}

export const rateDraft = (group: Group | null): RateDraft => group?.max_rate ?? { count: null, period_s: 1 };

export const rateOf = (draft: RateDraft): DeliveryRate => ({ count: draft.count ?? 0, period_s: draft.count ? draft.period_s : 1 });

/** The number of deliveries, and their period. */
export function RateFields(props: { draft: RateDraft; onChange: (draft: RateDraft) => void; error: string }): VNode {
  const t = useText().groups;
  const { draft, onChange } = props;
  // The command line can set any period.
  const periods = [...new Set([...PERIODS, draft.period_s])];
  return (
    <div class="field-row">
      <NumberField label={t.rateLabel} min={0} value={draft.count} onChange={(count) => onChange({ ...draft, count })} hint={t.rateHint} error={props.error} />
      <SelectField
        label={t.periodLabel}
        value={String(draft.period_s)}
        onChange={(period) => onChange({ ...draft, period_s: Number(period) })}
        options={periods.map((period) => ({ value: String(period), label: t.per(period) }))}
      />
    </div>
  );
}
