import { ClientError } from './errors.js';
import { type Node } from './node.js';
export interface CallOptions {
    /** Ends the call at once. */
    timeout?: number;
    /** The time that the node may take by design. */
    wait?: number;
    clientId?: string;
    /** Ends the call between two tries. */
    goesOn?: () => boolean;
}
/** The nodes of a cluster. Calls stay with one node until it fails. */
export declare class Nodes {
    #private;
    readonly timeout: number;
    constructor(nodes: readonly Node[], headers: Record<string, string>, timeout: number);
    /** The answer, or the last error. */
    call<T extends object>(path: string, request: object, options?: CallOptions): Promise<T | ClientError>;
    close(): void;
}
