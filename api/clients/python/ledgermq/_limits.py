"""Bounds and times. All times are in seconds. The TypeScript package has the same values."""

# A node that owes an answer and has sent nothing for this long is asked whether it lives.
QUIET = 0.5
# Time for that answer, and for each step of opening a connection. It doubles with each miss of a call, because all nodes may be slow.
PATIENCE = 1.0
# A silent node is the last choice for this long.
AVOID = 10.0
# Time limit of one request, not counting its wait and its upload. A node's own time limit is ten seconds.
REQUEST_MAX = 15.0
# The pause between repeats doubles from the first value to the second.
PAUSE_MIN, PAUSE_MAX = 0.05, 1.0
# Older idle connections are not used again: proxies close them after a minute.
IDLE_MAX = 30.0
IDLE_CONNECTIONS_MAX = 64
# Requests about leases that a worker has open at once. A node accepts 256 connections from one address.
LEASE_REQUESTS_MAX = 64

# One request of `send_all`. With base64 it stays below the 16 MiB of a request.
BATCH_MESSAGES_MAX = 256
BATCH_BYTES_MAX = 4 << 20

# The wait of a receive. A worker waits for its answer, or its jobs would lose an attempt. So a shutdown takes up to this long.
# It must stay below 5 seconds for `until_idle`: only then does an empty answer need every broker group.
POLL = 1.0
RECEIVE_MAX = 1024
LEASE_MIN, LEASE_MAX = 1.0, 12 * 3600.0
# The shortest lease of older nodes.
OLDER_LEASE_MIN = 10.0
# A call about a lease gets at least this long, also if the lease seems to be over: only the broker knows.
LEASE_CALL_MIN = 2.0
# After its grace, a worker waits this long for the broker.
AFTER_GRACE_MAX = 4.0
# A worker logs an outage after this long, and then after each REQUEST_MAX.
OUTAGE_UNLOGGED = 2.0
# The same signal within this time is a copy: `timeout` and `npm` pass on a signal that the whole process group has got.
SIGNAL_COPY = 0.5
# A worker looks this often whether it must shut down.
SHUTDOWN_CHECK = 0.1
# The broker keeps no more of a reason.
REASON_CHARS_MAX = 1024
