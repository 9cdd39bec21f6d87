import type { ComponentChildren, VNode } from "preact";
import { useId } from "preact/hooks";
import { useText } from "../../i18n";
import { Icon } from "../Icon";
import { useTypedNumber } from "./typed";

/** The attributes that connect a control with its label, hint and error. */
export interface ControlProps {
  id: string;
  "aria-describedby": string | undefined;
  "aria-invalid": boolean | undefined;
  "aria-required": boolean | undefined;
}

export interface FieldProps {
  label: string;
  hint?: ComponentChildren;
  /** Empty: no error. */
  error?: string;
  required?: boolean;
  /** Whether only screen readers get the label. */
  bare?: boolean;
}

/** A label, a control, a hint and an error. Screen readers read them together. */
export function Field(props: FieldProps & { children: (control: ControlProps) => ComponentChildren }): VNode {
  const t = useText();
  const id = useId();
  const hint = props.hint ? `${id}-hint` : "";
  const error = props.error ? `${id}-error` : "";
  const control: ControlProps = {
    id,
    "aria-describedby": [hint, error].filter(Boolean).join(" ") || undefined,
    "aria-invalid": error ? true : undefined,
    "aria-required": props.required || undefined,
  };
  return (
    <div class="field">
      <label for={id} class={props.bare ? "hidden" : ""}>
        {props.label}
        {props.required && <span class="muted"> ({t.ui.required})</span>}
      </label>
      {props.children(control)}
      {hint && <p id={hint} class="hint">{props.hint}</p>}
      {error && <p id={error} class="field-error"><Icon name="bad" />{props.error}</p>}
    </div>
  );
}

type Control<T> = FieldProps & { value: T; onChange: (value: T) => void };

/** One line of text. */
export function TextField(
  props: Control<string> & { type?: "text" | "password" | "search"; mono?: boolean; placeholder?: string; autocomplete?: string; list?: string[] },
): VNode {
  const listId = useId();
  // A password has no suggestions.
  const kind = props.type === "password" ? { type: props.type } : { type: props.type ?? "text", list: props.list ? listId : undefined };
  return (
    <Field {...props}>
      {(control) => (
        <>
          <input
            {...control}
            {...kind}
            class={props.mono ? "mono" : ""}
            value={props.value}
            placeholder={props.placeholder}
            autocomplete={props.autocomplete ?? "off"}
            spellcheck={false}
            onInput={(event) => props.onChange(event.currentTarget.value)}
          />
          {props.list && <datalist id={listId}>{props.list.map((item) => <option key={item} value={item} />)}</datalist>}
        </>
      )}
    </Field>
  );
}

/** A number; null while the field is empty. */
export function NumberField(props: Control<number | null> & { min?: number; max?: number; step?: number; placeholder?: string }): VNode {
  const [text, type] = useTypedNumber(props.value, String);
  return (
    <Field {...props}>
      {(control) => (
        <input
          {...control}
          type="number"
          inputMode="numeric"
          value={text}
          min={props.min}
          max={props.max}
          step={props.step}
          placeholder={props.placeholder}
          onInput={(event) => {
            const { value, valueAsNumber } = event.currentTarget;
            const next = Number.isNaN(valueAsNumber) ? null : valueAsNumber;
            type(value, next);
            props.onChange(next);
          }}
        />
      )}
    </Field>
  );
}

/** Several lines of text. */
export function AreaField(props: Control<string> & { rows?: number; mono?: boolean }): VNode {
  return (
    <Field {...props}>
      {(control) => (
        <textarea
          {...control}
          rows={props.rows ?? 6}
          class={props.mono ? "mono" : ""}
          spellcheck={false}
          value={props.value}
          onInput={(event) => props.onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

/** A choice from a few options. */
export function SelectField<T extends string>(props: Control<T> & { options: readonly { value: T; label: string }[] }): VNode {
  return (
    <Field {...props}>
      {(control) => (
        <select {...control} value={props.value} onChange={(event) => props.onChange(event.currentTarget.value as T)}>
          {props.options.map((option) => (
            <option key={option.value} value={option.value} selected={option.value === props.value}>{option.label}</option>
          ))}
        </select>
      )}
    </Field>
  );
}

/** A checkbox. `fixed`: it cannot be changed, and the hint says why. It can still be focused. */
export function CheckField(props: Control<boolean> & { fixed?: boolean }): VNode {
  const id = useId();
  return (
    <div class="field check">
      <input
        id={id}
        type="checkbox"
        checked={props.value}
        aria-disabled={props.fixed || undefined}
        aria-describedby={props.hint ? `${id}-hint` : undefined}
        onClick={(event) => props.fixed && event.preventDefault()}
        onChange={(event) => props.onChange(event.currentTarget.checked)}
      />
      <label for={id}>{props.label}</label>
      {props.hint && <p id={`${id}-hint`} class="hint">{props.hint}</p>}
    </div>
  );
}
