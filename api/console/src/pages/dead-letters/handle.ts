import { deadLetters } from "../../api/calls";
import { nodeTime } from "../../api/clock";
import type { DeadLetterPlace, ResendResult, ResendResultKind } from "../../api/types";
import type { StepsControl } from "../../ui";

/** IN_RETRIES: the message waits in the topic of retries, which only clients of RocketMQ 4 read by themselves. */
export type Kind = ResendResultKind | "IN_RETRIES";

/** The number of results, by kind. */
export type Outcome = Partial<Record<Kind, number>>;

/** A success has a reason only if its message waits in the topic of retries. */
export const kindOf = ({ kind, reason }: ResendResult): Kind => (kind === "KIND_RESENT" && reason ? "IN_RETRIES" : kind);

/** retry: for their own consumer group alone. resend: for every consumer group of their topics. */
export type Handling = "retry" | "resend" | "discard";

/** One handling of a consumer group's dead letters. */
export interface Job {
  group: string;
  handling: Handling;
  /** Gets the results so far, after each call. */
  report: (outcome: Outcome) => void;
}

/** Selects dead letters of a group. */
export interface Filter {
  from_unix_ms?: number;
  to_unix_ms?: number;
}

/** A filter with an end. Without one, a retry of all would not end if messages failed again as fast as they are retried. */
export type Bounds = Filter & { to_unix_ms: number };

export const untilNow = (filter: Filter): Bounds => ({ ...filter, to_unix_ms: Math.min(filter.to_unix_ms ?? Infinity, nodeTime()) });

// The largest number in one call.
const PLACES_MAX = 1_024;
const PAGE = 1_000;

export const total = (outcome: Outcome): number => Object.values(outcome).reduce((all, n) => all + n, 0);

/** Handles dead letters by their queue and offset. The time keeps an old page from handling those of a newer consumer group. */
export async function handlePlaces(control: StepsControl, job: Job, letters: readonly DeadLetterPlace[], outcome: Outcome = {}): Promise<void> {
  for (let at = 0; at < letters.length && !control.stopped; at += PLACES_MAX) {
    const places = letters.slice(at, at + PLACES_MAX).map(({ queue, offset, dead_lettered_unix_ms }) => ({ queue, offset, dead_lettered_unix_ms }));
    const { results } = await deadLetters[job.handling](job.group, { places });
    for (const kind of results.map(kindOf)) outcome[kind] = (outcome[kind] ?? 0) + 1;
    job.report({ ...outcome });
  }
}

/** Handles all matching dead letters that were not handled yet, page by page. */
export async function handleAll(control: StepsControl, job: Job, bounds: Bounds): Promise<void> {
  const outcome: Outcome = {};
  let cursor = "";
  do {
    const page = await deadLetters.list(job.group, { ...bounds, limit: PAGE, cursor, places_only: true, resent: false });
    cursor = page.cursor;
    await handlePlaces(control, job, page.dead_letters, outcome);
    control.tell({ done: total(outcome) });
  } while (cursor && !control.stopped);
}

/** The number of dead letters that `handleAll` would handle now. */
export async function countAll(group: string, bounds: Bounds, signal: AbortSignal): Promise<number> {
  let [count, cursor] = [0, ""];
  do {
    const page = await deadLetters.list(group, { ...bounds, limit: PAGE, cursor, places_only: true, resent: false }, signal);
    [count, cursor] = [count + page.dead_letters.length, page.cursor];
  } while (cursor);
  return count;
}
