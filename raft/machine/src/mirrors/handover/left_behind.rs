//! The items of an inventory that are not copied, with their sentences.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::catalog::RETRIES_PREFIX;
use crate::limits::{COMPARED_BROKERS_MAX, LEFT_BEHIND_MAX};
use crate::mirrors::Compared;

const MESSAGES: &str = "messages";
const UNKNOWN: &str = "unknown";
const FINISHED_GROUP: &str = "finished_group";
const REPEATS: &str = "repeats";
const OLD_RETRIES: &str = "old_retries";
const UNREAD_DEAD_LETTERS: &str = "unread_dead_letters";
const PROMOTED_NAME: &str = "promoted_name";
const COMPARED_BROKERS: &str = "compared_brokers";
const UNCHECKED_TIMERS: &str = "unchecked_timers";
/// The text of [`Cause::ComparedBrokers`] before and after the names.
const AROUND_BROKERS: (&str, &str) = (
    "the copies were compared only with these brokers: ",
    ". A name server omits a broker that is down or has not registered there, so check that no other broker has these topics",
);

/// Something that the source has and a copy does not get. It stops a planned promotion, unless it is only a warning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftBehind {
    /// The name of its [`Cause`]. A newer source may know others.
    pub kind: String,
    /// Empty: it can concern every topic.
    pub topic: String,
    /// The consumer group. Empty: none, or the user of the mirror may not know it.
    pub group: String,
    /// The number of messages, if it is known.
    pub messages: Option<u64>,
    /// A description and the remedy, for people.
    pub text: String,
}

/// Why something is not copied. Numbers count messages; texts are whole sentences.
#[derive(Clone, Debug)]
pub enum Cause {
    /// Messages in queues, which the mirror has not read.
    Messages(u64),
    /// The same in queues that the source does not continue. Offsets of two histories give no number.
    Uncounted,
    /// Delayed messages that are not due.
    Delayed(u64),
    /// Timers may have changed at the source since the promotion began to take them over.
    ChangedTimers,
    /// Messages that a consumer group gets again from a topic for retries.
    Retries(u64),
    /// Retries that another consumer group than their own reads from this topic, and has not finished.
    RetriesOfOthers(String, u64),
    /// Such a consumer group has finished retries in this topic that are copied for their own consumer group.
    FinishedRetriesOfOthers(String),
    /// Unacked retries that retention has taken out of this topic.
    RemovedRetries(String, u64),
    /// Retries in this cluster that have outlived an earlier topic with the name of the copy.
    OldRetries {
        /// Their number.
        count: u64,
        /// The other retries that a deletion of their topic would end. `None`: it would also end those of the source.
        others: Option<u64>,
    },
    /// Such retries could not be counted.
    UncountedOldRetries(String),
    /// Half messages.
    Transactions(u64),
    /// Dead letters that were not sent again.
    DeadLetters(u64),
    /// The same at Apache RocketMQ, where the `dlq` commands do not work.
    RocketMqDeadLetters(u64),
    /// Dead letters whose topics the source has not read, while nothing else connects them with a promoted topic.
    UnreadDeadLetters(u64),
    /// Messages that a consumer group still needs, and that retention or compaction has removed.
    Deleted(u64),
    /// A consumer group reads the topic, and the mirror does not copy its progress.
    Group,
    /// The same for a consumer group that has no message left to get.
    FinishedGroup,
    /// A FIFO consumer group has messages from before a spread. A copy has no fences, so later messages could overtake them.
    BehindSpread,
    /// A copy lacks queues or a spread of its original.
    Outgrown,
    /// At most this many messages that a consumer group has finished at the source, and gets again from the sealed copy.
    Repeats(u64),
    /// The last progress at the source could not be compared with the sealed copy.
    UncountedRepeats(String),
    /// The source has reported only the beginning of a consumer group's progress.
    Unacked,
    /// The same in a topic of retries, at any feature level.
    UnackedRetries,
    /// Messages that a reset at the source has brought back for a consumer group, which has its own progress in the copy.
    Skipped(u64),
    /// The same for any consumer group of a sealed copy.
    SkippedAfterSeal(u64),
    /// Messages that the copy has deleted, and the source still keeps.
    DeletedHere(u64),
    /// Messages that the source deleted before they were copied.
    Missed(u64),
    /// A selected topic is not copied.
    Topic(String),
    /// The same for a topic that may be the original of a promoted one.
    PromotedName(String),
    /// A topic or a consumer group would behave in another way here.
    Settings(String),
    /// The names of the brokers of Apache RocketMQ that were compared. Only its operator knows whether they are all.
    ComparedBrokers(Vec<String>),
    /// Why the count of timers at a broker of Apache RocketMQ, which can be too low, was not checked.
    UncheckedTimers(String),
    /// The source could not be asked.
    Unknown(String),
}

impl Compared {
    /// The extent of an inventory with these items. `None`: it is not one of Apache RocketMQ, or has failed.
    pub fn of(items: &[LeftBehind]) -> Option<Compared> {
        let item = items.iter().find(|item| item.kind == COMPARED_BROKERS)?;
        let names = item.text.strip_prefix(AROUND_BROKERS.0)?.strip_suffix(AROUND_BROKERS.1)?;
        Some(Compared {
            brokers: names.split(", ").take(COMPARED_BROKERS_MAX).map(str::to_owned).collect(),
            timers: !items.iter().any(|item| item.kind == UNCHECKED_TIMERS),
        })
    }
}

impl LeftBehind {
    /// An item of a topic and a consumer group. Both names may be empty.
    pub fn new(topic: &str, group: &str, cause: Cause) -> LeftBehind {
        let of = if topic.is_empty() { "unknown topics".to_owned() } else { format!("topic {topic}") };
        let reader =
            if group.is_empty() { "a consumer group".to_owned() } else { format!("consumer group {group}") };
        let (kind, messages, text) = match cause {
            Cause::Messages(count) => (
                MESSAGES,
                Some(count),
                format!(
                    "{count} messages of {of} are not copied: stop its producers at the source, and read the messages there"
                ),
            ),
            Cause::Uncounted => (
                MESSAGES,
                None,
                format!("an unknown number of messages of {of} are not copied: read them at the source"),
            ),
            Cause::Delayed(count) => (
                "delayed",
                Some(count),
                format!(
                    "{count} delayed messages of {of} are not copied: keep the source until they are due"
                ),
            ),
            Cause::ChangedTimers => (
                "delayed",
                None,
                format!(
                    "timers of {of} may have changed at the source while they were copied: compare `ledgermq timer list {topic}` in \
                     both clusters, and repeat the missing changes here"
                ),
            ),
            Cause::Retries(count) => (
                "retries",
                Some(count),
                format!(
                    "{count} retries of {reader} are not copied: let its consumers finish them at the source"
                ),
            ),
            Cause::RetriesOfOthers(retries, count) => (
                "retries",
                Some(count),
                format!(
                    "{reader} has not finished {count} retries of {of} in {retries}, and its progress there is not copied: at the \
                     source, let its consumers finish them, or delete its subscription to {retries}"
                ),
            ),
            Cause::FinishedRetriesOfOthers(retries) => (
                FINISHED_GROUP,
                None,
                format!(
                    "{reader} has finished the retries of {of} in {retries}, and its progress there is not copied: it can get the \
                     copied retries again"
                ),
            ),
            Cause::RemovedRetries(retries, count) => (
                "deleted",
                Some(count),
                format!(
                    "{reader} needs {count} retries of {of} that retention has removed from {retries}: let its consumers \
                     acknowledge them at the source"
                ),
            ),
            Cause::OldRetries { count, others } => {
                let remedy = others.map_or_else(String::new, |others| {
                    format!(
                        ". If you are sure that they were copied, run `ledgermq topic delete {RETRIES_PREFIX}{group}` here before \
                         the promotion. That also ends its {others} other retries"
                    )
                });
                let text = format!(
                    "{reader} still has {count} retries of an earlier {of} in this cluster, and will get them. Keep them if the \
                     switch from this cluster used --now, or if consumers kept running here: they can be the only ones. Otherwise \
                     they are repeats{remedy}"
                );
                (OLD_RETRIES, Some(count), text)
            }
            Cause::UncountedOldRetries(why) => (
                OLD_RETRIES,
                None,
                format!(
                    "consumer groups may still have retries of earlier topics in this cluster, and get them again: {why}"
                ),
            ),
            Cause::Transactions(count) => (
                "transactions",
                Some(count),
                format!("{count} transactions of {of} are open: commit them or roll them back at the source"),
            ),
            Cause::DeadLetters(count) => (
                "dead_letters",
                Some(count),
                format!(
                    "{reader} has {count} dead letters of {of}: run `dlq retry`, or `dlq export` and then `dlq discard`, at \
                     the source"
                ),
            ),
            Cause::UnreadDeadLetters(count) => (
                UNREAD_DEAD_LETTERS,
                Some(count),
                format!(
                    "{reader} has {count} dead letters whose topics the source has not read, and they stay there: check them with \
                     `dlq list` before you delete the source"
                ),
            ),
            Cause::RocketMqDeadLetters(count) => (
                "dead_letters",
                Some(count),
                format!(
                    "{reader} has {count} dead letters of {of}: send them again at the source, or save them"
                ),
            ),
            Cause::Deleted(count) => (
                "deleted",
                Some(count),
                format!(
                    "{reader} needs {count} messages of {of} that retention or compaction has removed: let its consumers \
                     acknowledge them at the source"
                ),
            ),
            Cause::Group => (
                "group",
                None,
                format!(
                    "{reader} reads {of}, and its progress is not copied: add it with `ledgermq mirror update --groups` and \
                     allow the user of the mirror to get it, or delete its subscription at the source"
                ),
            ),
            Cause::FinishedGroup => {
                let name = if group.is_empty() { "GROUP" } else { group };
                let text = format!(
                    "{reader} has finished {of}, and its progress is not copied: unless it should get the copied messages again, \
                     run `ledgermq group create {name} --if-not-exists` and `ledgermq group reset-offset {name} {topic} --from last` \
                     here, after the promotion and before the producers start"
                );
                (FINISHED_GROUP, None, text)
            }
            Cause::BehindSpread => (
                "group",
                None,
                format!(
                    "{reader} has messages of {of} from before its last spread, and later messages could overtake them in the \
                     copy: let its consumers finish them at the source, or delete its subscription there. After the \
                     promotion, let them finish here before you start the producers"
                ),
            ),
            Cause::Outgrown => (
                "settings",
                None,
                format!(
                    "{of} has more queues or a later spread at the source, so a message group can continue in another queue here: \
                     where order matters, let the consumers finish before you start the producers"
                ),
            ),
            Cause::Repeats(count) => (
                REPEATS,
                Some(count),
                format!(
                    "{reader} gets up to {count} messages of {of} again, because its last progress at the source is not copied: stop \
                     its consumers there"
                ),
            ),
            Cause::UncountedRepeats(why) => (
                REPEATS,
                None,
                format!(
                    "consumer groups may get their last finished messages again, and miss a late reset at the source: {why}"
                ),
            ),
            Cause::Unacked => (
                "group",
                None,
                format!(
                    "{reader} has too many unacknowledged messages in {of}, so it would get finished messages again: let it \
                     acknowledge more messages at the source, upgrade the source to feature level 12, or accept that with --now"
                ),
            ),
            Cause::UnackedRetries => (
                "group",
                None,
                format!(
                    "{reader} has too many unacknowledged retries, so it would get finished retries again: let it acknowledge more \
                     retries at the source, or accept that with --now"
                ),
            ),
            Cause::Skipped(count) => (
                "group",
                Some(count),
                format!(
                    "{reader} has its own progress in the copy of {of}, and would skip {count} messages that a reset at the source \
                     has brought back: run `ledgermq group delete-subscription` here, and it follows the source again"
                ),
            ),
            Cause::SkippedAfterSeal(count) => (
                "group",
                Some(count),
                format!(
                    "{reader} skips up to {count} messages of {of} that it would get at the source, as after a reset there: to \
                     deliver them, run `ledgermq group reset-offset` here"
                ),
            ),
            Cause::DeletedHere(count) => (
                "deleted",
                Some(count),
                format!(
                    "the copy of {of} has deleted {count} messages that the source still has: give it more space or a longer \
                     retention, and delete the copy. The mirror then copies the topic again"
                ),
            ),
            Cause::Missed(count) => (
                "missed",
                Some(count),
                format!(
                    "the source deleted {count} messages of {of} before they were copied: accept that with --now, or delete the \
                     copy. The mirror then copies the topic again"
                ),
            ),
            Cause::Topic(text) => ("topic", None, text),
            Cause::PromotedName(text) => (PROMOTED_NAME, None, text),
            Cause::Settings(text) => ("settings", None, text),
            Cause::ComparedBrokers(names) => {
                (COMPARED_BROKERS, None, [AROUND_BROKERS.0, &names.join(", "), AROUND_BROKERS.1].concat())
            }
            Cause::UncheckedTimers(why) => {
                let text = format!(
                    "RocketMQ can count too few delayed messages, and its count was not checked: {why}. Keep RocketMQ running for \
                     your longest delay"
                );
                (UNCHECKED_TIMERS, None, text)
            }
            Cause::Unknown(why) if topic.is_empty() => {
                (UNKNOWN, None, format!("messages may be missing: {why}"))
            }
            Cause::Unknown(why) => (UNKNOWN, None, format!("messages of {of} may be missing: {why}")),
        };
        LeftBehind { kind: kind.to_owned(), topic: topic.to_owned(), group: group.to_owned(), messages, text }
    }

    /// The item for a question about a topic that the source has not answered.
    pub fn unknown(topic: &str, why: impl Display) -> LeftBehind {
        LeftBehind::new(topic, "", Cause::Unknown(why.to_string()))
    }

    /// Whether no message is known to be lost by it, so that it stops no promotion.
    pub fn is_warning(&self) -> bool {
        [FINISHED_GROUP, REPEATS, OLD_RETRIES, UNREAD_DEAD_LETTERS, PROMOTED_NAME]
            .contains(&self.kind.as_str())
            || self.is_for_dry_run()
    }

    /// Cuts a list to [`LEFT_BEHIND_MAX`] items. No warning may hide a loss, so it drops warnings of repeats first, and then the other
    /// warnings.
    pub fn cut(items: &mut Vec<LeftBehind>) {
        let is_repeat: fn(&LeftBehind) -> bool = |item| item.kind == REPEATS;
        for gives_way in [is_repeat, LeftBehind::is_warning] {
            let others = items.iter().filter(|item| !gives_way(item)).count();
            let mut places = 0..LEFT_BEHIND_MAX.saturating_sub(others);
            items.retain(|item| !gives_way(item) || places.next().is_some());
        }
        items.truncate(LEFT_BEHIND_MAX);
    }

    /// Whether only a dry run lists it. Scripts expect an empty list after a promotion that left nothing behind.
    pub fn is_for_dry_run(&self) -> bool {
        self.kind == COMPARED_BROKERS || self.kind == UNCHECKED_TIMERS
    }

    /// Whether both items count the messages that one consumer group skips in one topic.
    pub fn is_same_skip(&self, other: &LeftBehind) -> bool {
        let is_skip = |item: &LeftBehind| item.kind == "group" && item.messages.is_some();
        is_skip(self) && is_skip(other) && self.topic == other.topic && self.group == other.group
    }

    /// Whether its cause is [`Cause::Uncounted`].
    pub fn is_uncounted(&self) -> bool {
        self.kind == MESSAGES && self.messages.is_none()
    }

    /// Whether its cause is [`Cause::Unknown`].
    pub fn is_unknown(&self) -> bool {
        self.kind == UNKNOWN
    }

    /// Whether it is a [`Cause::Topic`] or a [`Cause::PromotedName`].
    pub fn is_uncopied_topic(&self) -> bool {
        self.kind == "topic" || self.kind == PROMOTED_NAME
    }
}
