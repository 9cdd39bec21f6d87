import { ClientError } from './errors.js';
import { type Job, type Message, type Sent } from './messages.js';
export interface ErrorDetails {
    code: string;
    reason?: string;
    message: string;
    localized?: {
        code: string;
    };
}
export interface Stored {
    message_id: string;
    queue: number;
    offset: number | null;
    repeat?: boolean;
}
export type Entry = Stored | {
    error: ErrorDetails;
};
export interface Delivered {
    message_id: string;
    receipt: string;
    attempt: number;
    topic: string;
    queue: number;
    offset: number;
    stored_unix_ms: number;
    tag?: string;
    message_group?: string;
    lite_topic?: string;
    queue_order?: boolean;
    keys: string[];
    properties: Record<string, string>;
    body?: string;
    body_base64?: string;
    compressed?: boolean;
}
export type MessageJson = {
    body_base64: string;
} & Record<string, unknown>;
/** An error that a node has answered. */
export declare class Refusal extends ClientError {
    results: readonly Entry[];
    readonly sentence: string | undefined;
    /** Whether another try of the call may have done what `results` deny. */
    hasUnknownTry: boolean;
    constructor(details: ErrorDetails, results?: readonly Entry[]);
}
export declare function route(kind: 'topics' | 'groups', name: string, verb: string): string;
export declare function messageJson({ id, body, options }: Message): MessageJson;
/** A handler can return one object for many jobs. With one id, the broker would store only the first of these results. */
export declare function resultJson(message: Message): MessageJson;
export declare function sentOf(stored: Stored): Sent;
export declare function jobOf(delivered: Delivered, leaseLost: AbortSignal): Job;
