import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { useText } from "../../i18n";
import { Button, Icon, TextField } from "../../ui";
import type { Property } from "./draft";

/** The fields for the names and values of properties. */
export function PropertyFields(props: { properties: Property[]; onChange: (properties: Property[]) => void; errors: string[] }): VNode {
  const s = useText().topic.sending;
  const box = useRef<HTMLFieldSetElement>(null);
  const { properties, onChange } = props;
  const change = (at: number, part: Partial<Property>) => onChange(properties.map((one, i) => (i === at ? { ...one, ...part } : one)));
  // The control that gets the focus when a row has come or gone, counted from the end.
  const focusFromEnd = useRef(0);
  useLayoutEffect(() => {
    const inputs = box.current?.querySelectorAll<HTMLElement>("li input, .add button");
    if (inputs && focusFromEnd.current > 0) inputs[inputs.length - focusFromEnd.current]?.focus();
    focusFromEnd.current = 0;
  }, [properties.length]);
  const add = () => {
    onChange([...properties, { row: (properties.at(-1)?.row ?? 0) + 1, name: "", value: "" }]);
    // Focus the name field of the new row. The value field and the button follow it.
    focusFromEnd.current = 3;
  };
  const drop = (at: number) => {
    onChange(properties.filter((_, i) => i !== at));
    focusFromEnd.current = 1;
  };
  return (
    <fieldset class="fields" ref={box}>
      <legend>{s.properties}</legend>
      {properties.length > 0 && (
        <ul class="pairs">
          {properties.map((one, i) => (
            <li key={one.row}>
              <TextField
                bare
                label={s.propertyName(i + 1)}
                placeholder={s.namePlaceholder}
                value={one.name}
                onChange={(name) => change(i, { name })}
                error={props.errors[i] ?? ""}
              />
              <TextField bare label={s.propertyValue(i + 1)} placeholder={s.valuePlaceholder} value={one.value} onChange={(value) => change(i, { value })} />
              <Button kind="plain" label={s.dropProperty(i + 1)} onClick={() => drop(i)}><Icon name="close" /></Button>
            </li>
          ))}
        </ul>
      )}
      <div class="add"><Button size="small" onClick={add}>{s.addProperty}</Button></div>
    </fieldset>
  );
}
