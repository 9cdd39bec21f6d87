import type { Lag } from "../../api/types";
import { duration } from "../../format";
import { useText } from "../../i18n";
import { Badge, type Column } from "../../ui";

// Between two receives a consumer processes the messages.
const RECEIVES_WITHIN_MS = 10_000;

/** Columns that show how a lag grows, and whether consumers receive. `lagOf`: the row's lag in the list of stuck messages. */
export function useTrendColumns<R>(lagOf: (row: R) => Lag | undefined): { growth: Column<R>; receives: Column<R> } {
  const t = useText().stuck;
  const growth = (row: R) => {
    const { grown, grown_over_ms: over = 0 } = lagOf(row) ?? {};
    return grown === null || grown === undefined ? "–" : t.grown(grown, rough(over));
  };
  const receives = (row: R) => {
    const idle = lagOf(row)?.idle_ms;
    if (idle === null || idle === undefined) return "–";
    return idle < RECEIVES_WITHIN_MS ? t.receives : <Badge tone="neutral">{t.receivesNot(rough(idle))}</Badge>;
  };
  return {
    growth: { key: "growth", title: t.growth, cell: growth, value: (row) => lagOf(row)?.grown, text: () => "", end: true },
    receives: { key: "receives", title: t.receiving, cell: receives, value: (row) => lagOf(row)?.idle_ms, text: () => "" },
  };
}

/** A time in whole seconds or minutes. */
function rough(ms: number): string {
  const unit = ms < 60_000 ? 1_000 : 60_000;
  return duration(Math.floor(ms / unit) * unit);
}
