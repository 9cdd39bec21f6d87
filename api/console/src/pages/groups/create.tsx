import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { groups as calls } from "../../api/calls";
import type { StartFrom } from "../../api/types";
import { useText } from "../../i18n";
import { href, navigate } from "../../router";
import { defaults, limits } from "../../session";
import { CheckField, Dialog, Form, NumberField, SelectField, TextField, TimeField, toast } from "../../ui";
import { isName } from "../parts/names";
import { attemptsWrong, limitWrong } from "./numbers";
import { rateDraft, RateFields, rateOf } from "./RateFields";
import { retryDraft, retryErrors, retryOf } from "./retry";
import { RetryFields } from "./RetryFields";

const STARTS = ["START_FROM_FIRST", "START_FROM_LAST", "START_FROM_TIME"] as const;

/** Creates a consumer group, and opens its page. */
export function CreateGroup(props: { onClose: () => void }): VNode {
  const t = useText();
  const tt = t.groups;
  const [name, setName] = useState("");
  const [fifo, setFifo] = useState(false);
  const [attempts, setAttempts] = useState<number | null>(null);
  const [inFlight, setInFlight] = useState<number | null>(null);
  const [rate, setRate] = useState(rateDraft(null));
  const [start, setStart] = useState<StartFrom>(() => STARTS.find((start) => start === defaults().start_from) ?? "START_FROM_FIRST");
  const [time, setTime] = useState<number | null>(null);
  const [retry, setRetry] = useState(retryDraft(null));
  const [ifNotExists, setIfNotExists] = useState(false);
  const [tried, setTried] = useState(false);
  const most = limits();
  const wrong = {
    name: !name ? t.ui.fillIn : isName(name, most.group_name_bytes) ? "" : tt.nameWrong(most.group_name_bytes),
    attempts: attempts !== null && attemptsWrong(attempts) ? tt.attemptsWrong(most.attempts) : "",
    inFlight: limitWrong(inFlight) ? tt.limitWrong : "",
    rate: limitWrong(rate.count) ? tt.limitWrong : "",
    time: start === "START_FROM_TIME" && time === null ? t.ui.fillIn : "",
  };
  const wrongRetry = retryErrors(retry, tt.retry);

  const submit = async () => {
    setTried(true);
    if ([wrong, wrongRetry].some((errors) => Object.values(errors).some(Boolean))) return false;
    await calls.create({
      name,
      fifo,
      max_attempts: attempts ?? 0,
      start_from: start,
      start_unix_ms: start === "START_FROM_TIME" ? (time ?? 0) : 0,
      if_not_exists: ifNotExists,
      retry: retryOf(retry),
      in_flight_max: inFlight ?? 0,
      max_rate: rateOf(rate),
    });
    toast.done(tt.created(name));
    return true;
  };
  const open = () => navigate(href("groups/:name", { name }));
  return (
    <Dialog title={tt.create} onClose={props.onClose} wide>
      <Form submit={tt.create} onSubmit={submit} onDone={open} onCancel={props.onClose} need="operate">
        <TextField label={tt.name} required mono value={name} onChange={setName} hint={tt.nameHint(most.group_name_bytes)} error={tried ? wrong.name : ""} />
        <CheckField label={tt.fifoLabel} hint={tt.fifoHint} value={fifo} onChange={setFifo} />
        <div class="field-row">
          <SelectField
            label={tt.start}
            value={start}
            onChange={setStart}
            hint={tt.startHint}
            options={STARTS.map((value) => ({ value, label: tt.starts[value] }))}
          />
          {start === "START_FROM_TIME" && <TimeField label={tt.startTime} required value={time} onChange={setTime} error={tried ? wrong.time : ""} />}
        </div>
        <div class="field-row">
          <NumberField
            label={tt.attemptsLabel}
            min={1}
            max={most.attempts}
            value={attempts}
            onChange={setAttempts}
            placeholder={String(defaults().attempts)}
            hint={tt.attemptsHint(most.attempts, defaults().attempts)}
            error={tried ? wrong.attempts : ""}
          />
          <NumberField label={tt.inFlightLabel} min={1} value={inFlight} onChange={setInFlight} hint={tt.inFlightHint} error={tried ? wrong.inFlight : ""} />
        </div>
        <RateFields draft={rate} onChange={setRate} error={tried ? wrong.rate : ""} />
        <RetryFields draft={retry} onChange={setRetry} errors={tried ? wrongRetry : null} modes={["default", "levels", "exponential"]} />
        <CheckField label={tt.ifNotExists} hint={tt.ifNotExistsHint} value={ifNotExists} onChange={setIfNotExists} />
      </Form>
    </Dialog>
  );
}
