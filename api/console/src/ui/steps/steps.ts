// Actions of several calls, with progress, which can be stopped between two calls.
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../../api/client";
import { number } from "../../format";
import { text } from "../../i18n";
import { toast } from "../Toast";

/** The progress of an action. */
export interface StepsProgress {
  done: number;
  /** Unset: the total is unknown. */
  of?: number;
  /** The current step, for people. */
  what?: string;
}

/** The interface between a running action and its caller. */
export interface StepsControl {
  /** Whether the user stopped the action: make no further call. */
  readonly stopped: boolean;
  tell: (progress: StepsProgress) => void;
  /** Waits; returns earlier if the action is stopped. */
  wait: (ms: number) => Promise<void>;
}

export type StepsState =
  | { state: "idle" }
  | ({ state: "running" | "stopping" | "done" | "stopped" } & StepsProgress)
  | ({ state: "failed"; error: unknown } & StepsProgress);

export interface Steps {
  now: StepsState;
  /** Starts an action unless one is running. Does not throw: the result is in `now`, and in the returned promise. */
  start: (action: (control: StepsControl) => Promise<unknown>) => Promise<"done" | "stopped" | "failed">;
  /** Lets the current call finish, and makes no further one. */
  stop: () => void;
  /** Clears the result. */
  reset: () => void;
}

/** The number of completed steps, as text. */
export function countOf({ done, of }: StepsProgress): string {
  return of === undefined ? (done ? number(done) : "") : text().ui.stepsOf(done, of);
}

/** An action of several calls. It stops when the component is removed. A toast then says how far it came, or why it failed. */
export function useSteps(): Steps {
  const [now, setNow] = useState<StepsState>({ state: "idle" });
  const running = useRef<Running | null>(null);
  const isShown = useRef(true);
  const start = useCallback(async (action: (control: StepsControl) => Promise<unknown>) => {
    if (running.current) return "failed" as const;
    const run = new Running((progress) => setNow((s) => ({ ...progress, state: s.state === "stopping" ? "stopping" : "running" })));
    running.current = run;
    run.tell({ done: 0 });
    try {
      await action(run);
      const state = run.stopped ? "stopped" : "done";
      setNow({ ...run.progress, state });
      if (!isShown.current && isPart(run.progress)) toast.failed(text().ui.stepsStopped(countOf(run.progress)));
      return state;
    } catch (error) {
      setNow({ ...run.progress, state: "failed", error });
      if (!isShown.current) toast.failed(error);
      return "failed" as const;
    } finally {
      running.current = null;
    }
  }, []);
  const stop = useCallback(() => {
    if (!running.current) return;
    running.current.stop();
    setNow((s) => (s.state === "running" ? { ...s, state: "stopping" } : s));
  }, []);
  const reset = useCallback(() => !running.current && setNow({ state: "idle" }), []);
  useEffect(() => () => {
    isShown.current = false;
    running.current?.stop();
  }, []);
  return { now, start, stop, reset };
}

/** Whether steps are left. Without a total, those of a single call are not counted. */
function isPart({ done, of }: StepsProgress): boolean {
  return of === undefined ? done > 0 : done < of;
}

/** Whether an action is running. */
export function isRunning(steps: Steps): boolean {
  return steps.now.state === "running" || steps.now.state === "stopping";
}

class Running implements StepsControl {
  stopped = false;
  progress: StepsProgress = { done: 0 };
  private wake: (() => void) | null = null;

  constructor(private readonly told: (progress: StepsProgress) => void) {}

  tell(progress: StepsProgress): void {
    this.progress = progress;
    this.told(progress);
  }

  stop(): void {
    this.stopped = true;
    this.wake?.();
  }

  wait(ms: number): Promise<void> {
    if (this.stopped) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = window.setTimeout(resolve, ms);
      this.wake = () => {
        window.clearTimeout(timer);
        resolve();
      };
    });
  }
}

/**
 * Calls `act` for each step, one after the other. Stops at the first error. `act` returns null if it was stopped before its
 * end.
 */
export async function runSteps<S>(
  control: StepsControl,
  steps: readonly S[],
  act: (step: S, at: number) => Promise<unknown>,
  what?: (step: S) => string,
): Promise<void> {
  for (const [at, step] of steps.entries()) {
    control.tell({ done: at, of: steps.length, what: what?.(step) });
    if (control.stopped || (await act(step, at)) === null) return;
  }
  control.tell({ done: steps.length, of: steps.length });
}

const AGAIN_MS = 500;
// An election takes less time. Repeating a call does no harm.
const PATIENCE_MS = 20_000;

/**
 * Repeats a call until the response has `done`, or until it is stopped (returns null). Also repeats if a node is busy or down
 * for a moment.
 */
export async function untilDone<R extends { done: boolean }>(
  control: StepsControl,
  ask: () => Promise<R>,
  progress?: (answer: R) => StepsProgress,
): Promise<R | null> {
  let failing = 0;
  while (!control.stopped) {
    try {
      const answer = await ask();
      failing = 0;
      if (progress) control.tell(progress(answer));
      if (answer.done) return answer;
    } catch (error) {
      failing ||= Date.now();
      if (!isPassing(error) || Date.now() - failing > PATIENCE_MS) throw error;
    }
    await control.wait(AGAIN_MS);
  }
  return null;
}

/** Whether the same call may succeed a moment later. */
export function isPassing(error: unknown): boolean {
  return error instanceof ApiError && [0, 429, 503, 504].includes(error.status);
}
