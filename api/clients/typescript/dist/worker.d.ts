import { type Duration } from './duration.js';
import { type Job, type Message, type Outcome } from './messages.js';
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
/**
 * Aborts at SIGINT or SIGTERM. A second signal has its usual effect, unless it repeats the first within half a second.
 * SIGHUP can be the first signal, unless the program listens for it. It is never the second. Node.js undoes the effect of `nohup`.
 */
export declare function shutdownSignal(): AbortSignal;
export declare class Worker {
    #private;
    /**
     * Works until the shutdown, `maxJobs` or `untilIdle`, through outages of any length. Rejects only with an error that no repeat
     * mends and that every job would get, such as a missing permission. Also then, running handlers get their grace.
     */
    run(handler: Handler): Promise<Summary>;
}
export {};
