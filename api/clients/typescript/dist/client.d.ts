import { type Duration } from './duration.js';
import { ClientError } from './errors.js';
import { type Message, type Sent } from './messages.js';
import { Worker, type WorkerOptions } from './worker.js';
export interface ClientOptions {
    accessKey?: string;
    secretKey?: string;
    /** A PEM file with the certificates to trust instead of those of Node.js. */
    tlsCa?: string;
    /** The name in the certificates of the nodes, if it differs from their hosts. */
    tlsServerName?: string;
    /** How long a call is repeated. Default: 30s. */
    timeout?: Duration;
}
/** A client of one cluster. It connects at its first call, and its idle connections do not keep the process alive. */
export declare class Client {
    #private;
    /** `urls` are the HTTP ports of the nodes, as a list or with commas. */
    constructor(urls?: string | readonly string[], options?: ClientOptions);
    /** Reads LEDGERMQ_URL, and the command line's variables for the user and for TLS. Without any, it finds `ledgermq dev`. */
    static fromEnv(options?: Pick<ClientOptions, 'timeout'>): Client;
    /** Resolves when the message is on the disks of a majority. After an unknown outcome, send the same object again. */
    send(message: Message): Promise<Sent>;
    /**
     * Sends in few requests, and returns a result for each message, in order. It is not atomic. After a request has failed for a
     * passing cause, the later ones for its topic are not sent: they would break the order, and each would wait for the timeout.
     */
    sendAll(messages: Iterable<Message>): Promise<(Sent | ClientError)[]>;
    /** Cancels the delayed message with a timer key. False: no such message waits. */
    cancelTimer(topic: string, key: string): Promise<boolean>;
    /** Gives the delayed message with a timer key another due time. False: no such message waits. */
    moveTimer(topic: string, key: string, to: Date): Promise<boolean>;
    /** A worker of a consumer group. */
    worker(group: string, topic: string, options?: WorkerOptions): Worker;
    /** Closes the idle connections. A later call opens new ones. */
    close(): void;
}
