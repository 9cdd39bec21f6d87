/** A node that owes an answer and has sent nothing for this long is asked whether it lives. */
export declare const QUIET = 500;
/** Time for that answer, and for opening a connection. It doubles with each miss of a call, because all nodes may be slow. */
export declare const PATIENCE = 1000;
/** A silent node is the last choice for this long. */
export declare const AVOID = 10000;
/** Time limit of one request, not counting its wait and its upload. A node's own time limit is ten seconds. */
export declare const REQUEST_MAX = 15000;
/** A larger body is written in pieces of this size, which show the progress of its upload. */
export declare const UPLOAD_PIECE_BYTES: number;
/** The pause between repeats doubles from the first value to the second. */
export declare const PAUSE_MIN = 50;
export declare const PAUSE_MAX = 1000;
/** Older idle connections are not used again: proxies close them after a minute. */
export declare const IDLE_MAX = 30000;
export declare const IDLE_CONNECTIONS_MAX = 64;
/** Sends of a client that run at once. Each has a connection. */
export declare const SENDS_MAX = 64;
/** Requests about leases that a worker has open at once. A node accepts 256 connections from one address. */
export declare const LEASE_REQUESTS_MAX = 64;
/** After its handlers have blocked the event loop for this long, a worker starts no other before the due lease calls. */
export declare const BLOCKED_MAX = 50;
/** One request of `sendAll`. It stays below the 16 MiB of a request. */
export declare const BATCH_MESSAGES_MAX = 256;
export declare const BATCH_BYTES_MAX: number;
/** The wait of a receive. A worker waits for its answer, or its jobs would lose an attempt. So a shutdown takes up to this long. */
export declare const POLL = 1000;
export declare const RECEIVE_MAX = 1024;
export declare const LEASE_MIN = 1000;
export declare const LEASE_MAX: number;
/** The shortest lease of older nodes. */
export declare const OLDER_LEASE_MIN = 10000;
/** A call about a lease gets at least this long, also if the lease seems to be over: only the broker knows. */
export declare const LEASE_CALL_MIN = 2000;
/** After its grace, a worker waits this long for the broker. */
export declare const AFTER_GRACE_MAX = 4000;
/** A worker logs an outage after this long, and then after each REQUEST_MAX. */
export declare const OUTAGE_UNLOGGED = 2000;
/** The same signal within this time is a copy: `timeout` and `npm` pass on a signal that the whole process group has got. */
export declare const SIGNAL_COPY = 500;
/** The broker keeps no more of a reason. */
export declare const REASON_CHARS_MAX = 1024;
/** Node.js runs a longer timer at once. */
export declare const TIMER_MAX: number;
