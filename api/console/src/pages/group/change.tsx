import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { groups as calls } from "../../api/calls";
import type { Group, UpdateGroupRequest } from "../../api/types";
import { useText } from "../../i18n";
import { limits } from "../../session";
import { Dialog, Form, NumberField, toast } from "../../ui";
import { attemptsWrong, limitWrong } from "../groups/numbers";
import { rateDraft, RateFields, rateOf } from "../groups/RateFields";
import { retryDraft, retryErrors, retryOf } from "../groups/retry";
import { RetryFields } from "../groups/RetryFields";

/** Changes a consumer group. Sends only the fields that were changed here. */
export function ChangeGroup(props: { group: Group; onClose: () => void; onDone: () => void }): VNode {
  const t = useText();
  const tt = t.groups;
  // The values when the form was opened. Fields that others change in the meantime are not overwritten.
  const [before] = useState(props.group);
  const [attempts, setAttempts] = useState<number | null>(before.max_attempts);
  const [inFlight, setInFlight] = useState<number | null>(before.in_flight_max || null);
  const [rate, setRate] = useState(rateDraft(before));
  const [retry, setRetry] = useState(() => retryDraft(before.retry));
  const [tried, setTried] = useState(false);
  const wrongRetry = retryErrors(retry, tt.retry);

  const submit = async () => {
    setTried(true);
    if (attemptsWrong(attempts) || limitWrong(inFlight) || limitWrong(rate.count) || Object.values(wrongRetry).some(Boolean)) return false;
    const change: UpdateGroupRequest = {};
    if (attempts !== null && attempts !== before.max_attempts) change.max_attempts = attempts;
    if ((inFlight ?? 0) !== before.in_flight_max) change.in_flight_max = inFlight ?? 0;
    if (JSON.stringify(rateOf(rate)) !== JSON.stringify(rateOf(rateDraft(before)))) change.max_rate = rateOf(rate);
    const policy = retryOf(retry);
    if (policy && JSON.stringify(policy) !== JSON.stringify(retryOf(retryDraft(before.retry)))) change.retry = policy;
    if (Object.keys(change).length === 0) throw new Error(t.group.nothingChanged);
    await calls.update(before.name, change);
    toast.done(t.group.changed);
    props.onDone();
    return true;
  };
  return (
    <Dialog title={t.group.changeTitle(before.name)} onClose={props.onClose} wide>
      <Form submit={t.ui.save} onSubmit={submit} onDone={props.onClose} onCancel={props.onClose} need="operate">
        <div class="field-row">
          <NumberField
            label={tt.attemptsLabel}
            required
            min={1}
            max={limits().attempts}
            value={attempts}
            onChange={setAttempts}
            hint={tt.attemptsHintChange(limits().attempts)}
            error={tried && attemptsWrong(attempts) ? tt.attemptsWrong(limits().attempts) : ""}
          />
          <NumberField
            label={tt.inFlightLabel}
            min={0}
            value={inFlight}
            onChange={setInFlight}
            hint={tt.inFlightHint}
            error={tried && limitWrong(inFlight) ? tt.limitWrong : ""}
          />
        </div>
        <RateFields draft={rate} onChange={setRate} error={tried && limitWrong(rate.count) ? tt.limitWrong : ""} />
        <RetryFields draft={retry} onChange={setRetry} errors={tried ? wrongRetry : null} modes={["levels", "exponential"]} />
      </Form>
    </Dialog>
  );
}
