//! Shared by the broker and its clients: message ids, times, sizes, localized texts, old names, words for a shell.

pub mod edge_limits;
pub mod flags;
pub mod health;
pub mod hex;
pub mod limits;
pub mod localized;
pub mod message_id;
pub mod moment;
pub mod old_names;
pub mod packed;
pub mod packed_message;
pub mod plural;
pub mod printable;
pub mod properties;
pub mod ranges;
pub mod shell;
pub mod stored_message;
pub mod table;
pub mod tags;
pub mod values;

/// Header of a pull that any replica may answer: its value is `replica`.
pub const READ_HEADER: &str = "x-ledgermq-read";
/// Header of a pull that only looks. Its consumer group counts for the permission, and for nothing else.
pub const LOOK_HEADER: &str = "x-ledgermq-look";
/// Header of a client that shows the text of a good status to people.
pub const REMARKS_HEADER: &str = "x-ledgermq-remarks";
/// Header of the response to a send by such a client: the queue of each message, separated by commas. The protocol has only the
/// offsets.
pub const QUEUES_HEADER: &str = "x-ledgermq-queues";
/// Header of the same response: the indexes of the messages that the broker took for repeats: see [`ranges`].
pub const REPEATS_HEADER: &str = "x-ledgermq-repeats";
/// Header of the response to a route: the feature level of the cluster. Older nodes send none.
pub const LEVEL_HEADER: &str = "x-ledgermq-level";
/// Header of the response to a `DescribeTopic`: a number for each broker group of the topic, such as `g1=0,g2=1`. It changes with
/// each recovery of that broker group. Older nodes send none.
pub const RECOVERIES_HEADER: &str = "x-ledgermq-recoveries";
/// Header of a send with exported messages. They may have everything that a producer of RocketMQ 4 can send, except reserved
/// properties. Their `store_host` has their [`flags`].
pub const EXPORTED_HEADER: &str = "x-ledgermq-exported";
/// Header of LedgerMQ's own clients, over gRPC and HTTP. They know several nodes, and their receives wait exactly as long as they ask.
pub const WORKER_HEADER: &str = "x-ledgermq-worker";
/// Header of a `ChangeInvisibleDuration` that says what it means: [`CHANGE_EXTEND`], [`CHANGE_RETRY`] or [`CHANGE_RETRY_AFTER`].
pub const CHANGE_HEADER: &str = "x-ledgermq-change";
/// The worker is still at work on the message.
pub const CHANGE_EXTEND: &str = "extend";
/// The message has failed, and comes again after the pause of the retry policy. Only older nodes use the duration of the request.
pub const CHANGE_RETRY: &str = "retry";
/// The message has failed, and comes again after the duration of the request.
pub const CHANGE_RETRY_AFTER: &str = "retry-after";
/// Binary header of a `ChangeInvisibleDuration` or a `ForwardMessageToDeadLetterQueue`: why the message has failed, in UTF-8.
pub const REASON_HEADER: &str = "x-ledgermq-reason-bin";
/// The name in gRPC's health service that is serving only while the node is ready, as in `/readyz`.
pub const READY_SERVICE: &str = "ready";
