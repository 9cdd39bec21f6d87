import type { ComponentChildren, VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Role } from "../../api/types";
import { useText } from "../../i18n";
import { Button } from "../Button";
import { Dialog } from "../Dialog";
import { TextField } from "../form/Field";
import { Form } from "../form/Form";
import { isRunning, useSteps, type StepsControl } from "./steps";
import { StepsView } from "./StepsView";

export interface StepsDialogProps {
  title: string;
  /** The description of the action, and the fields for its choices. */
  children: ComponentChildren;
  /** The text of the button: the action. */
  submit: string;
  /** The texts while the action runs, and after it. */
  label: string;
  done: string;
  action: (control: StepsControl) => Promise<unknown>;
  /** Returns false if a field is wrong. The field then shows its error. */
  check?: () => boolean;
  need?: Role;
  kind?: "primary" | "danger";
  /** The object that is destroyed: the user must type its name. */
  name?: string;
  wide?: boolean;
  onClose: () => void;
}

/** Describes an action of several calls, runs it, and shows its progress. Closing it stops after the current call. */
export function StepsDialog(props: StepsDialogProps): VNode {
  const t = useText().ui;
  const steps = useSteps();
  const [typed, setTyped] = useState("");
  const [tried, setTried] = useState(false);
  const shown = useRef<HTMLDivElement>(null);
  const { state } = steps.now;
  // The form that had the focus is removed.
  useLayoutEffect(() => {
    if (state !== "idle") shown.current?.focus();
  }, [state === "idle"]);
  const wrong = props.name !== undefined && typed !== props.name;
  const submit = async () => {
    setTried(true);
    const fine = props.check?.() ?? true;
    if (wrong || !fine) return false;
    void steps.start(props.action);
    return true;
  };
  return (
    <Dialog title={props.title} onClose={props.onClose} wide={props.wide}>
      {state === "idle" ? (
        <Form onSubmit={submit} submit={props.submit} kind={props.kind} need={props.need} onCancel={props.onClose}>
          {props.children}
          {props.name !== undefined && (
            <TextField label={t.typeName(props.name)} value={typed} onChange={setTyped} error={tried && wrong ? t.typeNameWrong : ""} mono />
          )}
        </Form>
      ) : (
        <div class="form" ref={shown} tabIndex={-1}>
          <StepsView steps={steps} label={props.label} done={props.done} />
          {isRunning(steps) ? <p class="hint">{t.closingStops}</p> : (
            <div class="form-actions">
              {state !== "done" && <Button onClick={steps.reset}>{t.back}</Button>}
              <Button kind="primary" onClick={props.onClose}>{t.close}</Button>
            </div>
          )}
        </div>
      )}
    </Dialog>
  );
}
