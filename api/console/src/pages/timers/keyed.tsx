// Actions by timer key. They apply to the message that has the key now, which may have replaced the listed one.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { timers } from "../../api/calls";
import type { Timer } from "../../api/types";
import { span } from "../../format";
import { useText } from "../../i18n";
import { limits } from "../../session";
import { absolute, Time } from "../../time";
import { Confirm, Dialog, DurationField, Facts, Foreign, Form, SelectField, TimeField, toast } from "../../ui";

interface Props {
  timer: Timer;
  onDone: () => void;
  onClose: () => void;
}

/** Cancels the delayed message that has a timer key. */
export function CancelTimer(props: Props): VNode {
  const t = useText().timers;
  const { topic, key } = props.timer;
  const cancel = async () => {
    await timers.cancel({ topic, key });
    toast.done(t.cancelled);
    props.onDone();
  };
  return (
    <Confirm title={t.cancel} action={t.cancel} onConfirm={cancel} onClose={props.onClose}>
      <div class="form">
        <p>{t.cancelText}</p>
        <TimerFacts timer={props.timer} />
      </div>
    </Confirm>
  );
}

/** Gives the delayed message that has a timer key another due time. */
export function MoveTimer(props: Props): VNode {
  const { timers: t, topic: { sending }, ui } = useText();
  const { topic, key } = props.timer;
  const [by, setBy] = useState<"delay" | "time">("delay");
  const [delay, setDelay] = useState<number | null>(null);
  const [time, setTime] = useState<number | null>(props.timer.due_unix_ms);
  const [tried, setTried] = useState(false);
  const most = limits().delay_ms;
  const value = by === "delay" ? delay : time;
  const error = value === null ? ui.fillIn : by === "delay" && (value <= 0 || value > most) ? sending.delayWrong(span(most, true)) : "";
  const submit = async () => {
    setTried(true);
    if (value === null || error) return false;
    const { due_unix_ms } = await timers.move(by === "delay" ? { topic, key, delay_ms: value } : { topic, key, due_unix_ms: value });
    toast.done(t.moved(absolute(due_unix_ms)));
    props.onDone();
    return true;
  };
  const common = { required: true, error: tried ? error : "" };
  return (
    <Dialog title={t.moveTitle} onClose={props.onClose}>
      <Form submit={t.move} onSubmit={submit} onDone={props.onClose} onCancel={props.onClose} need="operate">
        <TimerFacts timer={props.timer} />
        <SelectField label={t.moveBy} value={by} onChange={setBy} options={[{ value: "delay", label: t.afterDelay }, { value: "time", label: t.atTime }]} />
        {by === "delay" && <DurationField {...common} label={sending.delay} value={delay} onChange={setDelay} hint={sending.delayHint(span(most, true))} />}
        {by === "time" && <TimeField {...common} label={t.time} value={time} onChange={setTime} />}
      </Form>
    </Dialog>
  );
}

function TimerFacts(props: { timer: Timer }): VNode {
  const t = useText().timers;
  const { topic, key, due_unix_ms } = props.timer;
  return <Facts facts={[[t.topic, topic], [t.key, <Foreign text={key} max={256} />], [t.due, <Time ms={due_unix_ms} />]]} />;
}
