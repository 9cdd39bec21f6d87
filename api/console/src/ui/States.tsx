import type { ComponentChildren, VNode } from "preact";
import type { Loaded } from "../api/load";
import { ApiError } from "../api/client";
import { text, useText } from "../i18n";
import { translated } from "../said";
import { Button } from "./Button";
import { Icon } from "./Icon";

/** Shown while data is loading. */
export function Loading(props: { what?: string }): VNode {
  const t = useText();
  return (
    <div class="state" role="status">
      <span class="spinner" aria-hidden="true" />
      <p>{props.what ?? t.ui.loading}</p>
    </div>
  );
}

/** Shown when there is no data. `hint` or `action` should say what the user can do. */
export function Empty(props: { title: string; hint?: ComponentChildren; action?: ComponentChildren }): VNode {
  return (
    <div class="state">
      <Icon name="none" />
      <p>{props.title}</p>
      {props.hint && <p class="muted">{props.hint}</p>}
      {props.action}
    </div>
  );
}

/** An error as text, with a button to try again. */
export function ErrorState(props: { error: unknown; retry?: () => void }): VNode {
  const t = useText();
  return (
    <div class="state bad" role="alert">
      <Icon name="bad" />
      <p><strong>{t.ui.failed}</strong></p>
      <p>{errorText(props.error)}</p>
      {props.retry && <Button onClick={props.retry}>{t.ui.retry}</Button>}
    </div>
  );
}

/** The text of an error. */
export function errorText(error: unknown): string {
  const t = text().ui;
  if (!(error instanceof ApiError)) return error instanceof Error ? error.message : String(error);
  if (error.code === "NETWORK") return t.network;
  if (error.code === "UNANSWERED") return `${t.unanswered} ${t.outcomeUnknown}`;
  const own = error.message || t.unknownError(error.status);
  const kind = t.errorKinds[error.code];
  const said = translated(error.said) ?? (kind ? t.saidOf(kind, own) : own);
  return error.code === "DEADLINE_EXCEEDED" ? t.timedOut(said.replace(/[.。]$/, "")) : said;
}

/** The loaded data, or a loading state, or an error. Old data stays visible below a later error. */
export function Await<T>(props: { of: Loaded<T>; children: (data: T) => ComponentChildren }): VNode {
  const { data, error, reload } = props.of;
  if (data === null) return error ? <ErrorState error={error} retry={reload} /> : <Loading />;
  return (
    <>
      {error ? <ErrorState error={error} retry={reload} /> : null}
      {props.children(data)}
    </>
  );
}
