// Bounds and times. All times are in milliseconds. The Python package has the same values.
/** A node that owes an answer and has sent nothing for this long is asked whether it lives. */
export const QUIET = 500;
/** Time for that answer, and for opening a connection. It doubles with each miss of a call, because all nodes may be slow. */
export const PATIENCE = 1_000;
/** A silent node is the last choice for this long. */
export const AVOID = 10_000;
/** Time limit of one request, not counting its wait and its upload. A node's own time limit is ten seconds. */
export const REQUEST_MAX = 15_000;
/** A larger body is written in pieces of this size, which show the progress of its upload. */
export const UPLOAD_PIECE_BYTES = 64 << 10;
/** The pause between repeats doubles from the first value to the second. */
export const PAUSE_MIN = 50;
export const PAUSE_MAX = 1_000;
/** Older idle connections are not used again: proxies close them after a minute. */
export const IDLE_MAX = 30_000;
export const IDLE_CONNECTIONS_MAX = 64;
/** Sends of a client that run at once. Each has a connection. */
export const SENDS_MAX = 64;
/** Requests about leases that a worker has open at once. A node accepts 256 connections from one address. */
export const LEASE_REQUESTS_MAX = 64;
/** After its handlers have blocked the event loop for this long, a worker starts no other before the due lease calls. */
export const BLOCKED_MAX = 50;
/** One request of `sendAll`. It stays below the 16 MiB of a request. */
export const BATCH_MESSAGES_MAX = 256;
export const BATCH_BYTES_MAX = 4 << 20;
/** The wait of a receive. A worker waits for its answer, or its jobs would lose an attempt. So a shutdown takes up to this long. */
// It must stay below 5 seconds for `untilIdle`: only then does an empty answer need every broker group.
export const POLL = 1_000;
export const RECEIVE_MAX = 1024;
export const LEASE_MIN = 1_000;
export const LEASE_MAX = 12 * 3_600_000;
/** The shortest lease of older nodes. */
export const OLDER_LEASE_MIN = 10_000;
/** A call about a lease gets at least this long, also if the lease seems to be over: only the broker knows. */
export const LEASE_CALL_MIN = 2_000;
/** After its grace, a worker waits this long for the broker. */
export const AFTER_GRACE_MAX = 4_000;
/** A worker logs an outage after this long, and then after each REQUEST_MAX. */
export const OUTAGE_UNLOGGED = 2_000;
/** The same signal within this time is a copy: `timeout` and `npm` pass on a signal that the whole process group has got. */
export const SIGNAL_COPY = 500;
/** The broker keeps no more of a reason. */
export const REASON_CHARS_MAX = 1_024;
/** Node.js runs a longer timer at once. */
export const TIMER_MAX = 2 ** 31 - 1;
