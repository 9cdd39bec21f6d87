import { ClientError } from './errors.js';
import type { Message, Sent } from './messages.js';
import type { Nodes } from './nodes.js';
export declare function sendAll(nodes: Nodes, messages: readonly Message[]): Promise<(Sent | ClientError)[]>;
