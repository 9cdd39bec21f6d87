import { type Duration } from './duration.js';
import type { ClientError, Failure } from './errors.js';
export interface MessageOptions {
    id?: string;
    tag?: string;
    keys?: readonly string[];
    /** An object, or pairs such as those of a `Map` or of `Headers`. */
    properties?: Readonly<Record<string, string>> | Iterable<readonly [string, string]>;
    messageGroup?: string;
    priority?: number;
    liteTopic?: string;
    delay?: Duration;
    deliverAt?: Date;
    /** Replaces the waiting message of the topic that has this key. Needs `delay` or `deliverAt`. */
    timerKey?: string;
}
/**
 * A message to send, with copies of its body and options.
 *
 * It gets its id here, so a second send of the same object is a repeat, and is stored once. As the result of a handler it gets a new id
 * for each job, unless you chose the id.
 */
export declare class Message {
    readonly topic: string;
    readonly id: string;
    readonly body: Uint8Array | string;
    readonly options: Readonly<Omit<MessageOptions, 'properties'> & {
        properties?: Readonly<Record<string, string>>;
    }>;
    /** Text is sent as UTF-8. */
    constructor(topic: string, body: Uint8Array | string, options?: Readonly<MessageOptions>);
}
/** A stored message. */
export interface Sent {
    readonly id: string;
    readonly queue: number;
    /** Null for a delayed message. */
    readonly offset: number | null;
    /** The message was stored before, perhaps by an earlier try of this send. */
    readonly isRepeat: boolean;
}
/** One delivery of a message. */
export interface Job {
    readonly id: string;
    readonly topic: string;
    readonly body: Uint8Array;
    /** The body as UTF-8. Throws a TypeError for other bytes. */
    readonly text: string;
    /** Counts from 1. */
    readonly attempt: number;
    readonly tag: string | undefined;
    readonly keys: readonly string[];
    readonly properties: Readonly<Record<string, string>>;
    readonly messageGroup: string | undefined;
    readonly queue: number;
    readonly offset: number;
    readonly storedAt: Date;
    /** The producer compressed the body, and the broker could not unpack it. */
    readonly isCompressed: boolean;
    /** Aborts when the worker no longer has the job. The handler should then stop: its results will not be stored. */
    readonly leaseLost: AbortSignal;
    readonly isLeaseLost: boolean;
}
/** The end of one delivery. After `lease_lost` and `unknown` the job comes again, unless it is done or has no attempt left. */
export type Outcome = {
    readonly kind: 'done';
    readonly sent: readonly Sent[];
} | {
    readonly kind: 'failed';
    readonly failure: Failure;
} | {
    readonly kind: 'given_back';
} | {
    readonly kind: 'lease_lost';
} | {
    readonly kind: 'unknown';
    readonly error: ClientError;
};
