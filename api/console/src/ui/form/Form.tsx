import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import type { Role } from "../../api/types";
import { useText } from "../../i18n";
import { Button } from "../Button";
import { Icon } from "../Icon";
import { errorText } from "../States";

export interface FormProps {
  children: ComponentChildren;
  /** Submits the form. `false` means that a field is wrong: the first wrong one gets the focus. A thrown error is shown. */
  onSubmit: () => Promise<unknown>;
  /**
   * Closes the dialog, or opens another page, after the form was submitted. Not called if the user closed the form meanwhile: it
   * would then close another dialog, or leave the page that the user has opened.
   */
  onDone?: () => void;
  /** The text of the button: the action. */
  submit: string;
  kind?: "primary" | "danger";
  need?: Role;
  onCancel?: () => void;
}

/** A form that cannot be submitted twice at the same time, and shows errors. */
export function Form(props: FormProps): VNode {
  const t = useText();
  const form = useRef<HTMLFormElement>(null);
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>(null);
  const isOpen = useRef(true);
  useEffect(() => () => { isOpen.current = false; }, []);
  const [refusals, setRefusals] = useState(0);
  useLayoutEffect(() => {
    if (refusals > 0) form.current?.querySelector<HTMLElement>("[aria-invalid=true]")?.focus();
  }, [refusals]);
  const send = async (event: Event) => {
    event.preventDefault();
    if (busy) return;
    // A number without its unit has no value yet, and would be submitted as an empty field.
    const unchosen = [...(form.current?.querySelectorAll("select") ?? [])].filter((select) => !select.checkValidity());
    if (unchosen[0]) return unchosen[0].focus();
    setBusy(true);
    setError(null);
    try {
      if ((await props.onSubmit()) === false) setRefusals((count) => count + 1);
      else if (isOpen.current) props.onDone?.();
    } catch (failure) {
      setError(failure);
    } finally {
      setBusy(false);
    }
  };
  return (
    <form ref={form} class="form" onSubmit={send} noValidate>
      {props.children}
      <div role="alert">
        {error !== null && <p class="form-error"><Icon name="bad" />{errorText(error)}</p>}
      </div>
      <div class="form-actions">
        {props.onCancel && <Button onClick={props.onCancel}>{t.ui.cancel}</Button>}
        <Button type="submit" kind={props.kind ?? "primary"} need={props.need} busy={busy}>{props.submit}</Button>
      </div>
    </form>
  );
}
