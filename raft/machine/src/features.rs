//! The *feature level*: the newest format that the cluster may write. It only rises.
//!
//! During an upgrade, nodes of two versions run side by side. A log must contain nothing that the older version cannot
//! read, until all nodes run the newer one and none will run the older one again. The operator confirms that by raising
//! the cluster's level. Each new format has its own level, and a node does not write it below that level. A new cluster
//! starts at the highest level that all of its nodes support.

use std::fmt;

use serde::{Deserialize, Serialize};
use store::record::RecordVersion;

/// A feature level. Data without one has the first level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// Every build can read it.
    pub const FIRST: FeatureLevel = FeatureLevel(1);
    /// Message groups can be spread over more queues ([`crate::catalog::Mapping`]).
    pub const SPREAD: FeatureLevel = FeatureLevel(2);
    /// Broker groups can be placed on chosen nodes ([`crate::catalog::Catalog::placements`]).
    pub const PLACEMENT: FeatureLevel = FeatureLevel(2);
    /// The receipt handle of a traced delivery can contain its span.
    pub const TRACED_RECEIPTS: FeatureLevel = FeatureLevel(2);
    /// Users and rules ([`crate::access`]).
    pub const ACCESS: FeatureLevel = FeatureLevel(3);
    /// A redelivered message is delivered before the rest of its message group
    /// ([`crate::request::TopicRules::lone_retries`]), a postponed one keeps its attempts, and a message can become a
    /// dead letter after its lease has ended.
    pub const RETRIES: FeatureLevel = FeatureLevel(4);
    /// The cluster has an id ([`crate::names::ClusterId`]).
    pub const CLUSTER_ID: FeatureLevel = FeatureLevel(5);
    /// Mirrors of other clusters ([`crate::mirrors`]). A source needs it, too.
    pub const MIRRORS: FeatureLevel = FeatureLevel(5);
    /// Copies follow the settings of their source, and get its delayed messages, retries and starts ([`crate::mirrors::handover`]).
    pub const HANDOVER: FeatureLevel = FeatureLevel(9);
    /// Mirrors continue after a message that they cannot store ([`crate::mirrors::LeftOut`]).
    pub const LEFT_OUT: FeatureLevel = FeatureLevel(9);
    /// Nodes can have a zone ([`crate::catalog::NodeInfo::zone`]).
    pub const ZONES: FeatureLevel = FeatureLevel(5);
    /// Compacted topics ([`crate::settings::TopicSettings::compact`]).
    pub const COMPACTION: FeatureLevel = FeatureLevel(5);
    /// A message that failed its last attempt at a client of RocketMQ 4 is a dead letter like others
    /// ([`crate::command::Command::Abandon`]).
    pub const ABANDONED: FeatureLevel = FeatureLevel(5);
    /// Tiered topics ([`crate::settings::TopicSettings::tier`]).
    pub const TIER: FeatureLevel = FeatureLevel(6);
    /// A restored cluster forgets the removed nodes and the placements of the original
    /// ([`crate::MetaAction::Restored`]).
    pub const FRESH_RESTORE: FeatureLevel = FeatureLevel(7);
    /// The index has the ids of one producer side by side ([`crate::hash::id_hash`]).
    pub const ID_HASH: FeatureLevel = FeatureLevel(8);
    /// A message has the value of its topic's deduplication property beside its id ([`crate::request::BusinessKey`]).
    pub const BUSINESS_KEYS: FeatureLevel = FeatureLevel(9);
    /// A topic knows when it got more queues ([`crate::catalog::Mapping::growths`]).
    pub const GROWTHS: FeatureLevel = FeatureLevel(9);
    /// The commands that end a failure for good: giving up a broker group, continuing from one node, correcting the log time.
    pub const LIFE_CYCLE: FeatureLevel = FeatureLevel(9);
    /// A backup has all Raft groups as of one moment ([`crate::query::Query::Pause`]).
    pub const BACKUP_CUT: FeatureLevel = FeatureLevel(9);
    /// A new cluster notes that it keeps unread messages on a full disk ([`crate::MetaAction::RefuseWhenFull`]).
    pub const WHEN_FULL: FeatureLevel = FeatureLevel(9);
    /// A leader lists the topics that consumer groups read ([`crate::query::Query::Subscriptions`]).
    pub const SUBSCRIPTIONS: FeatureLevel = FeatureLevel(9);
    /// FIFO consumer groups keep the order in which producers of RocketMQ 4 fill a queue ([`crate::hash::QUEUE_ORDER`]).
    pub const QUEUE_ORDER: FeatureLevel = FeatureLevel(9);
    /// A topic is deleted with its delayed messages ([`crate::command::Command::DropTimers`]), and a consumer group with its
    /// topics ([`crate::MetaAction::DeleteConsumerAndTopics`]).
    pub const OWNERS: FeatureLevel = FeatureLevel(9);
    /// A dead letter whose original is gone can be sent again ([`crate::command::Command::NoteResent`]).
    pub const RESENT_COPIES: FeatureLevel = FeatureLevel(9);
    /// Topics that take no messages ([`crate::settings::TopicSettings::read_only`]).
    pub const READ_ONLY: FeatureLevel = FeatureLevel(9);
    /// Pop consumers ([`crate::settings::GroupSettings::pop_topics`], [`crate::query::Query::Lease`]).
    pub const POP: FeatureLevel = FeatureLevel(9);
    /// Records of version 2, and the short commands for messages and acknowledgements
    /// ([`crate::command::encode_short_publish_in`], [`crate::command::encode_acknowledge_runs`]).
    pub const SHORT_FORMATS: FeatureLevel = FeatureLevel(10);
    /// Nodes send appends and forwarded commands on connections without HTTP/2.
    pub const FRAMED_PEERS: FeatureLevel = FeatureLevel(10);
    /// Work queues: topics that keep unacknowledged messages or are in one broker group, retried and discarded dead letters, purges,
    /// sends that acknowledge, timer keys, and delivery rates.
    pub const WORK_QUEUES: FeatureLevel = FeatureLevel(11);
    /// A cursor knows whether its consumer group pulls ([`crate::command::Command::Subscribe`], [`crate::command::Command::Commit`]),
    /// and the catalog whether a consumer group has read ([`crate::MetaAction::NoteRead`]).
    pub const PULL_SUBSCRIPTIONS: FeatureLevel = FeatureLevel(12);
    /// A leader reads several queues at once, and lets other replicas serve reads ([`crate::query::Query::Read`],
    /// [`crate::query::Query::Applied`]).
    pub const SHARED_READS: FeatureLevel = FeatureLevel(12);
    /// A batch with an order, or for a topic with a maximum backlog, is one command ([`crate::command::Command::PublishAll`]).
    pub const WHOLE_BATCHES: FeatureLevel = FeatureLevel(12);
    /// A change of a lease is a repeat only if it equals the first one ([`crate::command::encode_exact_change`]).
    pub const EXACT_CHANGES: FeatureLevel = FeatureLevel(12);
    /// A lease names the call that sends its message ([`crate::request::ChangeKind::Withdraws`]).
    pub const WITHDRAWALS: FeatureLevel = FeatureLevel(12);
    /// A step recognizes its own jobs by their records ([`crate::request::PublishOptions::must_be_new`]).
    pub const OWN_JOBS: FeatureLevel = FeatureLevel(12);
    /// A mirror gets all unacked messages of a cursor ([`crate::query::Query::Cursors`]).
    pub const WHOLE_CURSORS: FeatureLevel = FeatureLevel(12);
    /// A copy notes the history of each queue at its source: [`crate::MirrorAction::Histories`].
    pub const MIRROR_HISTORIES: FeatureLevel = FeatureLevel(12);
    /// A send is a repeat only if its content equals the first one's ([`crate::request::PublishOptions::content`]).
    pub const EXACT_REPEATS: FeatureLevel = FeatureLevel(12);
    /// The commit of a transaction is compared as a send is: also with delayed messages, and with the present times of its topic
    /// ([`crate::command::encode_end_transaction_at`]).
    pub const COMMITS_AS_SENDS: FeatureLevel = FeatureLevel(12);
    /// `meta` stores the ends of the console's sessions ([`crate::access::sessions`]).
    pub const ENDED_SESSIONS: FeatureLevel = FeatureLevel(12);
    /// A consumer group can get each retry alone ([`crate::settings::GroupSettings::isolate_retries`]).
    pub const ISOLATED_RETRIES: FeatureLevel = FeatureLevel(12);
    /// A failed attempt has its reason ([`crate::command::encode_failure`], [`crate::query::Query::Failures`]).
    pub const FAILURE_REASONS: FeatureLevel = FeatureLevel(12);
    /// A delivery rate can have a longer period than a second ([`crate::settings::GroupSettings::max_rate`]).
    pub const RATE_PERIODS: FeatureLevel = FeatureLevel(12);
    /// A topic remembers all changes of its number of queues for which a send can be repeated ([`crate::catalog::Growth`]).
    pub const ALL_GROWTHS: FeatureLevel = FeatureLevel(12);
    /// The first attempt of a send is not stored after its repeat in another broker group ([`crate::command::Command::FenceGrowth`]).
    pub const GROWTH_FENCES: FeatureLevel = FeatureLevel(12);
    /// The type of an empty topic can change to or from lite ([`crate::command::Command::FenceType`]).
    pub const TYPE_FENCES: FeatureLevel = FeatureLevel(12);
    /// A receive has limits in bytes, and can lease more small messages ([`crate::request::BatchSize`]).
    pub const LARGE_RECEIVES: FeatureLevel = FeatureLevel(12);
    /// A batch takes all waiting messages of a message group ([`crate::request::TopicRules::takes_followers`]).
    pub const FOLLOWERS_IN_BATCH: FeatureLevel = FeatureLevel(12);
    /// Old messages of a priority topic get their share lease by lease ([`crate::request::TopicRules::in_turns`]).
    pub const PRIORITY_TURNS: FeatureLevel = FeatureLevel(12);
    /// A broker group forgets its oldest deletion first ([`crate::command::Command::Delete`]).
    pub const DELETION_TURNS: FeatureLevel = FeatureLevel(12);
    /// Kept messages outlast a first read, and kept dead letters outlast their topic ([`crate::MetaAction::NoteSkip`],
    /// [`crate::MetaAction::KeepFailures`]). Subscriptions outlast their broker group ([`crate::MetaAction::NoteSubscriptions`]),
    /// and count in the backlog without a cursor ([`crate::command::Command::KeptStart`]).
    pub const LASTING_KEEPING: FeatureLevel = FeatureLevel(12);
    /// One command creates a consumer group and notes that it follows a source ([`crate::MirrorAction::CopyGroup`]).
    pub const COPIED_GROUPS: FeatureLevel = FeatureLevel(12);
    /// A copied start holds only for the start that it was copied for ([`crate::catalog::Catalog::copied_for_ms`]), and a followed
    /// start only for the topics that follow ([`crate::handover::FormerStarts`]).
    pub const BOUND_STARTS: FeatureLevel = FeatureLevel(12);
    /// `node.json` and the manifest of a backup stop older programs before they replay a log.
    pub const GUARDED_DATA: FeatureLevel = FeatureLevel(12);
    /// A send-back is a repeat only while its dead letter is open ([`crate::command::Abandoned::while_open`]).
    pub const OPEN_REPEATS: FeatureLevel = FeatureLevel(12);
    /// A business key has the life of its message beside its window ([`crate::request::BusinessKey::life_ms`]).
    pub const KEY_LIVES: FeatureLevel = FeatureLevel(12);
    /// A renewal leaves out the leases that their user may no longer read ([`crate::command::encode_renew_leases_except`]).
    pub const PARTIAL_RENEWALS: FeatureLevel = FeatureLevel(12);
    /// A request message of RocketMQ 4 names its user beside its client, and every node reads that in a reply.
    pub const STAMPED_REQUESTS: FeatureLevel = FeatureLevel(12);
    /// The catalog notes that the place of tiered messages was marked ([`crate::MetaAction::NoteMarkedPlace`]).
    pub const MARKED_PLACE: FeatureLevel = FeatureLevel(12);
    /// `meta` refuses the removal of a node that can have got a vote meanwhile ([`crate::MetaAction::RemoveClearedNode`]).
    pub const CHECKED_REMOVALS: FeatureLevel = FeatureLevel(12);
    /// `meta` counts the nodes of a placement when it adds one ([`crate::MetaAction::GrowPlacement`]).
    pub const COUNTED_PLACEMENTS: FeatureLevel = FeatureLevel(12);
    /// A mirror forgets the copies that have outlived their topics ([`crate::MirrorAction::Forget`]).
    pub const FORGOTTEN_COPIES: FeatureLevel = FeatureLevel(12);
    /// At their limit, the [`crate::settings::GroupSettings::pop_topics`] lose the names without a topic.
    pub const EXISTING_POP_TOPICS: FeatureLevel = FeatureLevel(12);
    /// A copy notes the brokers that its promotion has checked ([`crate::mirrors::Compared`]).
    pub const COMPARED_BROKERS: FeatureLevel = FeatureLevel(12);
    /// No receipt from before a recovery or a restore fits a later lease ([`crate::command::Command::Recovered`]).
    pub const NOTED_RECOVERIES: FeatureLevel = FeatureLevel(12);
    /// A business key stays in its broker group when its topic gets more queues ([`crate::catalog::Mapping::keyed`]).
    pub const KEYS_IN_PLACE: FeatureLevel = FeatureLevel(12);
    /// A receive can take only one message of each message group ([`crate::request::TopicRules::one_per_group`]).
    pub const UNORDERED_BATCHES: FeatureLevel = FeatureLevel(12);
    /// A copy notes the time of its promotion ([`crate::catalog::Mapping::promoted_ms`]).
    pub const PROMOTION_TIMES: FeatureLevel = FeatureLevel(12);
    /// A copy gets the added queues and the spreads of its original during its promotion ([`crate::mirrors::SealedCopy::queues`]).
    pub const LATE_GROWTH: FeatureLevel = FeatureLevel(12);
    /// A promotion counts the messages that a sealed copy repeats or skips ([`crate::handover::HandoverQuery::Repeated`],
    /// [`crate::handover::HandoverQuery::SkippedAfterSeal`]). A mirror's full list drops its warnings first.
    pub const LAST_PROGRESS: FeatureLevel = FeatureLevel(12);
    /// The highest level that this build can read.
    pub const NEWEST: FeatureLevel = FeatureLevel(12);

    /// The newest layout of records that a cluster at this level may store.
    pub fn record_version(self) -> RecordVersion {
        if self >= FeatureLevel::SHORT_FORMATS { RecordVersion::Second } else { RecordVersion::First }
    }

    /// Whether it is the first level.
    pub fn is_first(&self) -> bool {
        *self == FeatureLevel::FIRST
    }

    /// Decodes the level that a peer sends. A peer without feature levels sends 0.
    pub fn of_wire(level: u32) -> FeatureLevel {
        FeatureLevel(level.max(FeatureLevel::FIRST.0))
    }

    /// The error if a node that supports this level cannot join a cluster at level `cluster`.
    pub fn falls_short_of(self, cluster: FeatureLevel) -> Option<String> {
        (self < cluster).then(|| {
            format!(
                "the cluster is at feature level {cluster}, and this version knows only {self}: start the node with the \
                 version that it ran before, or a newer one"
            )
        })
    }
}

impl Default for FeatureLevel {
    fn default() -> FeatureLevel {
        FeatureLevel::FIRST
    }
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
