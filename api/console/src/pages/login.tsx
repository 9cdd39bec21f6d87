import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError } from "../api/client";
import { useText } from "../i18n";
import { BASE, navigate, usePlace } from "../router";
import { login, useSession } from "../session";
import { Form, Page, TextField } from "../ui";
import { isReturn, ProviderSignIn } from "./ProviderSignIn";

export default function LoginPage(): VNode {
  const t = useText();
  const [user, setUser] = useState("");
  const [secret, setSecret] = useState("");
  const [tried, setTried] = useState(false);
  const session = useSession();
  const { query } = usePlace();
  const to = query.get("to") ?? "";
  const [finishing, setFinishing] = useState(isReturn(query));
  useEffect(() => {
    // Leave the page if the user is logged in, or if there is no access control.
    if (session && !finishing) navigate(BASE + to.replace(/^\/+/, ""), { replace: true });
  }, [session, finishing]);

  const missing = (value: string) => (tried && !value ? t.ui.fillIn : "");
  const submit = async () => {
    setTried(true);
    if (!user || !secret) return false;
    try {
      await login(user, secret);
    } catch (error) {
      if (error instanceof ApiError && error.status === 401) throw new Error(error.message || t.login.wrong);
      throw error;
    }
    return true;
  };
  return (
    <Page title={t.login.title} lead={t.login.lead}>
      <ProviderSignIn to={to} finishing={finishing} onFailed={() => setFinishing(false)} />
      <Form onSubmit={submit} submit={t.login.submit}>
        <TextField label={t.login.user} hint={t.login.userHint} value={user} onChange={setUser} error={missing(user)} autocomplete="username" />
        <TextField
          label={t.login.secret}
          type="password"
          value={secret}
          onChange={setSecret}
          error={missing(secret)}
          autocomplete="current-password"
        />
      </Form>
    </Page>
  );
}
