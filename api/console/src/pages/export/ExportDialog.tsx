import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useText } from "../../i18n";
import { NumberField, SelectField, StepsDialog } from "../../ui";
import { Prose } from "../parts/findings";
import { FORMATS } from "./formats";
import { save, type Saved } from "./save";
import type { Source } from "./sources";

type FormatName = keyof typeof FORMATS;

// A topic may have far more messages than a browser can save.
const NEWEST_AT_FIRST = 1_000;

/** Asks for a format, and downloads messages as a file. `what` says which messages these are. */
export function ExportDialog(props: { source: Source; what: string; onClose: () => void }): VNode {
  const t = useText().exporting;
  const { source } = props;
  const [format, setFormat] = useState<FormatName>("jsonl");
  const [most, setMost] = useState(source.isNewestFirst ? NEWEST_AT_FIRST : null);
  const [saved, setSaved] = useState<Saved>({ messages: 0, isWhole: true });
  const isValid = most === null || (Number.isSafeInteger(most) && most > 0);
  return (
    <StepsDialog
      title={t.title}
      submit={t.action}
      label={t.running}
      done={saved.isWhole ? t.done(saved.messages) : t.incomplete(saved.messages)}
      check={() => isValid}
      action={async (control) => setSaved(await save(control, source, FORMATS[format], most ?? Infinity))}
      onClose={props.onClose}
    >
      <p>{props.what}</p>
      <SelectField
        label={t.format}
        value={format}
        onChange={setFormat}
        hint={<Prose text={format === "jsonl" ? t.jsonlHint : t.csvHint} />}
        options={(Object.keys(FORMATS) as FormatName[]).map((value) => ({ value, label: t.formats[value] }))}
      />
      {source.isNewestFirst && <NumberField label={t.most} value={most} onChange={setMost} min={1} hint={t.mostHint} error={isValid ? "" : t.mostWrong} />}
    </StepsDialog>
  );
}
