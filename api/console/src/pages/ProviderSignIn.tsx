import type { VNode } from "preact";
import { useEffect, useLayoutEffect, useState } from "preact/hooks";
import { session as calls } from "../api/calls";
import { useText } from "../i18n";
import { href, navigate, place } from "../router";
import { finishSignIn } from "../session";
import { Button, Loading, Notice } from "../ui";
import { errorText } from "../ui/States";

/** Whether the identity provider has sent the browser to this address. */
export const isReturn = (query: URLSearchParams): boolean => query.has("state") && (query.has("code") || query.has("error"));

/** The button that leads to the identity provider, and the end of the sign-in after the return. Nothing without a provider. */
export function ProviderSignIn(props: { to: string; finishing: boolean; onFailed: () => void }): VNode {
  const t = useText().login;
  const [provider, setProvider] = useState("");
  const [error, setError] = useState<unknown>(null);
  useEffect(() => {
    // If this fails, the login by secret remains, and shows why the node does not answer.
    calls.provider().then((answer) => setProvider(answer.provider), () => {});
  }, []);
  useLayoutEffect(() => {
    if (!props.finishing) return;
    const value = (name: string) => place.get().query.get(name) ?? "";
    const returned = { state: value("state"), code: value("code"), error: value("error") };
    // The code must not stay in the browser's history.
    navigate(href("login"), { replace: true });
    finishSignIn(returned).catch((failure: unknown) => {
      setError(failure);
      props.onFailed();
    });
  }, []);

  const start = async () => {
    setError(null);
    try {
      window.location.assign((await calls.startSignIn({ origin: window.location.origin, to: props.to })).url);
    } catch (failure) {
      setError(failure);
    }
  };
  if (props.finishing) return <Loading what={t.finishing} />;
  return (
    <>
      {error !== null && <Notice tone="bad" title={t.failed}><p>{errorText(error)}</p></Notice>}
      {provider && (
        <div class="provider">
          <Button kind="primary" onClick={start}>{t.withProvider(provider)}</Button>
          <p class="muted">{t.orSecret}</p>
        </div>
      )}
    </>
  );
}
