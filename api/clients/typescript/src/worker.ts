// The worker: its options, and its start.

import { type Duration, milliseconds } from './duration.js';
import { ClientError } from './errors.js';
import * as limits from './limits.js';
import { type Job, type Message, type Outcome, refuseUnknown } from './messages.js';
import type { Nodes } from './nodes.js';
import { Run, type Settings } from './run.js';

// biome-ignore lint/suspicious/noConfusingVoidType: a handler without results may be declared as void.
type Results = Message | readonly Message[] | null | undefined | void;

/** Returns the results of a job, if it has any. An exception fails the job. It must not block the event loop, which extends its lease. */
export type Handler = (job: Job) => Results | Promise<Results>;

export interface WorkerOptions {
  /** Jobs that the worker leases at once, including those that wait for their turn in a message group. Default: 1. */
  concurrency?: number;
  /** Is extended after each third, while a handler runs. The job of a killed worker comes again after this time. Default: 30s. */
  lease?: Duration;
  /** A filter. */
  tags?: string;
  /** A filter. */
  sql?: string;
  /** Once it aborts, the worker starts no more jobs. See `shutdownSignal`. */
  shutdown?: AbortSignal;
  /** Time for running handlers after the shutdown. Then their jobs are given back. Default: 25s. */
  grace?: Duration;
  /** The worker ends when it has started and finished so many jobs. */
  maxJobs?: number;
  /** The worker ends when no job has run or come for so long. Retries, or jobs that a rate holds back, may still wait. */
  untilIdle?: Duration;
  /** Is called for each job, after the broker has answered. */
  onOutcome?: (job: Job, outcome: Outcome) => unknown;
  /** Gets a line about each failure and outage. Default: `console.warn`. */
  log?: (text: string) => void;
}

/** The number of deliveries with each outcome. */
export interface Summary {
  done: number;
  failed: number;
  givenBack: number;
  lost: number;
  unknown: number;
}

/** The listeners of this package for SIGHUP. */
const hangupListeners = new WeakSet<object>();

/**
 * Aborts at SIGINT or SIGTERM. A second signal has its usual effect, unless it repeats the first within half a second.
 * SIGHUP can be the first signal, unless the program listens for it. It is never the second. Node.js undoes the effect of `nohup`.
 */
export function shutdownSignal(): AbortSignal {
  const controller = new AbortController();
  const abort = (name: string): void => {
    for (const stop of ['SIGINT', 'SIGTERM']) {
      if (stop === name) setTimeout(() => process.off(stop, abort), limits.SIGNAL_COPY).unref();
      else process.off(stop, abort);
    }
    controller.abort();
  };
  // It stays, because both the shell and the kernel report a closed terminal.
  const hangUp = (): void => {
    if (!controller.signal.aborted && process.listeners('SIGHUP').every((it) => hangupListeners.has(it))) abort('SIGHUP');
  };
  hangupListeners.add(hangUp);
  process.on('SIGINT', abort).on('SIGTERM', abort).prependListener('SIGHUP', hangUp);
  return controller.signal;
}

export class Worker {
  readonly #settings: Settings;

  /** @internal */
  constructor(nodes: Nodes, group: string, topic: string, options: WorkerOptions) {
    refuseUnknown(options, ['concurrency', 'lease', 'tags', 'sql', 'shutdown', 'grace', 'maxJobs', 'untilIdle', 'onOutcome', 'log']);
    const { concurrency = 1, maxJobs = Infinity, log = (text: string) => console.warn(`ledgermq: ${text}`) } = options;
    const lease = milliseconds(options.lease ?? '30s');
    if (!Number.isInteger(concurrency) || concurrency < 1 || !(maxJobs >= 0)) {
      throw new ClientError('config', 'concurrency must be a whole number from 1, and maxJobs at least 0');
    }
    if (lease < limits.LEASE_MIN || lease > limits.LEASE_MAX) {
      throw new ClientError('config', `a lease lasts from 1 second to 12 hours, not ${options.lease}`);
    }
    const grace = milliseconds(options.grace ?? '25s');
    const untilIdle = options.untilIdle === undefined ? Infinity : milliseconds(options.untilIdle);
    this.#settings = { ...options, nodes, group, topic, concurrency, maxJobs: Math.floor(maxJobs), log, lease, grace, untilIdle };
  }

  /**
   * Works until the shutdown, `maxJobs` or `untilIdle`, through outages of any length. Rejects only with an error that no repeat
   * mends and that every job would get, such as a missing permission. Also then, running handlers get their grace.
   */
  run(handler: Handler): Promise<Summary> {
    return new Run(this.#settings, handler).toEnd();
  }
}
