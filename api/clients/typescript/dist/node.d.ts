import { type SecureContext } from 'node:tls';
import { Latch } from './latch.js';
export interface Tls {
    context: SecureContext;
    serverName: string | undefined;
}
export interface Answer {
    status: number;
    content: string;
}
/** A request without an answer. */
export interface Miss {
    cause: 'silent' | 'late' | 'closed' | 'distrusted' | 'unreachable';
    text: string;
    /** False if the node cannot have got the request. */
    wasSent: boolean;
}
/** Is called while nothing moves on a connection, with the time of the upload's last progress. A result ends the request. */
export type Watch = (uploaded: number) => Promise<Omit<Miss, 'wasSent'> | undefined>;
export declare const SILENT: {
    readonly cause: 'silent';
    readonly text: 'the node is silent';
};
export declare const LATE: {
    readonly cause: 'late';
    readonly text: 'no answer in time';
};
export declare class Node {
    #private;
    readonly url: string;
    constructor(url: string, tls: Tls | undefined);
    get avoidedUntil(): number;
    /** Whether a recent probe has found that the node lacks a leader or entries, as when it is cut off from its peers. */
    get isUnready(): boolean;
    /** `patience` is the time for opening a connection. `abandoned` ends the request in any state. */
    request(path: string, body: Buffer | undefined, headers: Record<string, string>, patience: number, watch: Watch, abandoned?: Latch): Promise<Answer | Miss>;
    /** Whether the node shows that it lives. */
    lives(patience: number, abandoned?: Latch): Promise<boolean>;
    /** Whether the node is silent, or says that it is not ready. A recent answer does not show that it is ready. */
    provesUnready(patience: number, abandoned?: Latch): Promise<boolean>;
    /** Closes the idle connections. */
    close(): void;
}
