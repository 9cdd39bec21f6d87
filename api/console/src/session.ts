import { lastCluster, lastSession, startEvents, stopEvents } from "./api/events";
import { session as calls } from "./api/calls";
import { ApiError, refusedSessions } from "./api/client";
import type { Defaults, Limits, ProviderReturn, Role, Session } from "./api/types";
import { BASE, href, navigate, place, queryText } from "./router";
import { createStore, useStore } from "./store";

/** The login state, as far as it is known. */
export type SessionState =
  | { state: "loading" }
  | { state: "in"; session: Session }
  | { state: "out" }
  | { state: "failed"; error: unknown };

export const sessionState = createStore<SessionState>({ state: "loading" });

const ROLES: readonly Role[] = ["see", "operate", "administer"];

/** Loads the session from the node. Called at the start, and to try again. */
export async function loadSession(): Promise<void> {
  sessionState.set({ state: "loading" });
  try {
    enter(await calls.get());
  } catch (error) {
    if (error instanceof ApiError && error.status === 401) leave();
    else sessionState.set({ state: "failed", error });
  }
}

/** Logs in, and returns to the previous page. */
export async function login(user: string, secret: string): Promise<void> {
  enter(await calls.login({ user, secret }));
  navigate(BASE + (place.get().query.get("to") ?? "").replace(/^\/+/, ""), { replace: true });
}

/** Finishes a sign-in at the identity provider, and returns to the page at which it began. */
export async function finishSignIn(returned: ProviderReturn): Promise<void> {
  const { session, to } = await calls.finishSignIn(returned);
  enter(session);
  navigate(BASE + to.replace(/^\/+/, ""), { replace: true });
}

/** Logs out. */
export async function logout(): Promise<void> {
  await calls.logout();
  stopEvents();
  sessionState.set({ state: "out" });
  navigate(href("login"));
}

/** Starts to watch for the end of the session. Called once. */
export function watchSession(): void {
  refusedSessions.subscribe(leave);
  lastSession.subscribe(() => {
    const session = lastSession.get();
    if (session && sessionState.get().state === "in") keep(session);
  });
  // After a logout, the back button must not show a page.
  place.subscribe(() => sessionState.get().state === "out" && leave());
}

// They stay after the session: a form may still be drawn while the page changes to the login.
let entered: Session | null = null;

function own(): Session {
  if (!entered) throw new Error("no session yet");
  return entered;
}

/** The limits of the node, for checking forms. */
export const limits = (): Limits => own().limits;
/** The values that unset settings get. */
export const defaults = (): Defaults => own().defaults;

function enter(session: Session): void {
  keep(session);
  startEvents();
}

function keep(session: Session): void {
  entered = session;
  sessionState.set({ state: "in", session });
}

function leave(): void {
  stopEvents();
  sessionState.set({ state: "out" });
  const { path, query } = place.get();
  if (path === "login") return;
  navigate(href("login", {}, { to: path + queryText(Object.fromEntries(query)) }), { replace: true });
}

/** The session; null if no user is logged in. */
export function useSession(): Session | null {
  const now = useStore(sessionState);
  return now.state === "in" ? now.session : null;
}

/** Whether the user has this role. */
export function useCan(need: Role): boolean {
  const session = useSession();
  return session !== null && ROLES.indexOf(session.role) >= ROLES.indexOf(need);
}

/** Returns a node's name for its id, from the last event. */
export function useNodeName(): (id: number) => string {
  const cluster = useStore(lastCluster);
  return (id) => cluster?.nodes.find((node) => node.id === id)?.name || String(id);
}
