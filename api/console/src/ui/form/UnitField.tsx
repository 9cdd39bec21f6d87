import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useText } from "../../i18n";
import { Field, type FieldProps } from "./Field";
import { useTypedNumber } from "./typed";

const TIMES = { ms: 1, s: 1_000, min: 60_000, h: 3_600_000, d: 86_400_000 };
const SIZES = { B: 1, KiB: 1024, MiB: 1024 ** 2, GiB: 1024 ** 3, TiB: 1024 ** 4 };

type Props = FieldProps & { value: number | null; onChange: (value: number | null) => void };

/** A duration in milliseconds, typed in any unit; null while the number or the unit is missing. */
export const DurationField = (props: Props): VNode => <UnitField {...props} units={TIMES} />;

/** A size in bytes, typed in any unit; null while the number or the unit is missing. */
export const BytesField = (props: Props): VNode => <UnitField {...props} units={SIZES} />;

/** The largest unit in which a value is a whole number. An empty field has no unit. */
function fitting<U extends string>(value: number | null, units: Record<U, number>): U | "" {
  const names = Object.keys(units) as U[];
  return value === null ? "" : (names.reverse().find((name) => value % units[name] === 0) ?? "");
}

/**
 * A number and its unit. The user must choose the unit: a guess could make seven seconds of a retention of seven days. Until then
 * the choice is invalid, and its `Form` is not submitted.
 */
function UnitField<U extends keyof typeof TIMES | keyof typeof SIZES>(props: Props & { units: Record<U, number> }): VNode {
  const t = useText();
  const { units, value } = props;
  const [chosen, choose] = useState(() => fitting(value, units));
  const [wasRefused, setRefused] = useState(false);
  const unit = chosen || fitting(value, units);
  const [amount, type] = useTypedNumber(value, (whole) => (unit ? String(Number((whole / units[unit]).toPrecision(12))) : ""));
  // With another unit the typed number stays, and its value changes.
  const change = (text: string, of: U | "") => {
    const typed = Number(text);
    const next = text === "" || of === "" || Number.isNaN(typed) ? null : Math.round(typed * units[of]);
    choose(of);
    type(text, next);
    props.onChange(next);
  };
  const lacksUnit = amount !== "" && unit === "";
  const asks = lacksUnit && (wasRefused || Boolean(props.error));
  return (
    <Field {...props} error={asks ? t.ui.unitMissing : props.error}>
      {(control) => (
        <div class="joined">
          <input {...control} type="number" min={0} step="any" value={amount} onInput={(event) => change(event.currentTarget.value, unit)} />
          <select
            aria-label={t.ui.unitOf(props.label)}
            aria-invalid={asks || undefined}
            aria-describedby={asks ? control["aria-describedby"] : undefined}
            required={lacksUnit}
            value={unit}
            onInvalid={() => setRefused(true)}
            onChange={(event) => change(amount, event.currentTarget.value as U)}
          >
            {unit === "" && <option value="">{t.ui.unitPick}</option>}
            {(Object.keys(units) as U[]).map((name) => (
              <option key={name} value={name} selected={name === unit}>{t.ui.unit[name]}</option>
            ))}
          </select>
        </div>
      )}
    </Field>
  );
}
