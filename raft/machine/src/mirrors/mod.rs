//! Mirrors: topics and consumer groups that this cluster copies from another one, the *source*.
//!
//! `meta` stores the mirrors. The leader of a broker group reads the messages for its own queues from the source, and
//! appends them with [`crate::command::Command::MirrorAppend`]. A copy has the queues and the offsets of the original. It
//! takes no other messages until it is promoted.

pub(crate) mod catalog;
pub(crate) mod copies;
mod cursors;
pub mod handover;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::catalog::{Catalog, DEAD_LETTERS_PREFIX, RETRIES_PREFIX, Topic, TopicType};
use crate::features::FeatureLevel;
use crate::limits::LEFT_OUT_OFFSETS_MAX;
use crate::mirrors::handover::{Followed, LeftBehind};
use crate::names::{ClusterId, TopicId};
use crate::settings::TopicSettings;

/// How to reach the source of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorSource {
    /// `host:port` of some of its nodes, for clients.
    pub endpoints: Vec<String>,
    /// The user who reads there; empty: the source has no access control.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub access_key: String,
    /// The user's secret, encrypted with this cluster's key.
    #[serde(default, skip_serializing_if = "Vec::is_empty", with = "crate::access::hex")]
    pub secret: Vec<u8>,
    /// The certificates to trust, as PEM text; empty: no TLS.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tls_ca: String,
    /// The name in the certificates of the source; empty: the host of the endpoint.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub tls_server_name: String,
}

/// A mirror to create.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewMirror {
    /// Its name. The caller has checked it.
    pub name: String,
    /// The source.
    pub source: MirrorSource,
    /// The id of the source.
    pub cluster: ClusterId,
    /// Names of the topics to copy; each may end in `*`.
    pub topics: Vec<String>,
    /// Names of the consumer groups whose cursors to copy; each may end in `*`.
    pub groups: Vec<String>,
}

/// A mirror in the catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// What it copies from where.
    #[serde(flatten)]
    pub link: NewMirror,
    /// Log time of its creation, in milliseconds since 1970.
    pub created_ms: u64,
    /// Whether it is paused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// Whether all of it was promoted. It then copies no further topics.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ended: bool,
    /// Its copies, by the name of the topic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<String, Copied>,
    /// The settings of the source, as they were last read.
    #[serde(default, skip_serializing_if = "Followed::is_empty")]
    pub followed: Followed,
    /// Everything that its promotions left at the source.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_behind: Vec<LeftBehind>,
}

/// All mirrors by name. Shared, so that other changes of the catalog do not copy them.
pub type Mirrors = Arc<BTreeMap<String, Mirror>>;

/// A topic that a mirror copies, or has copied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copied {
    /// The copy.
    pub topic: TopicId,
    /// The number of the original at the source.
    pub original: u32,
    /// The clusters that its messages came through. The source is the last one.
    pub via: Vec<ClusterId>,
    /// Whether it takes messages from the source.
    pub state: CopyState,
    /// The queues that lack messages for good.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Vec<LeftOut>,
    /// The queues with messages that the source deleted before they were copied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gaps: Vec<Gaps>,
    /// The [`QueueHistory::history`] that each queue is copied from, by the queue's number. 0: it is not known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub histories: Vec<u64>,
    /// The extent of its promotion from Apache RocketMQ, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<Compared>,
}

/// The parts of Apache RocketMQ that a promotion has checked. Its result says nothing about other parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compared {
    /// The names of the brokers.
    pub brokers: Vec<String>,
    /// Whether their counts of timers were checked.
    pub timers: bool,
}

/// The history of a queue at the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueHistory {
    /// The copy.
    pub topic: TopicId,
    /// The queue's number.
    pub queue: u32,
    /// A number that changes whenever the source may use offsets of the queue again.
    pub history: u64,
    /// Whether the queue is empty here, or ends with the messages that the source has at those offsets. Only such a queue can change
    /// to another history of the source.
    pub is_continued: bool,
}

impl QueueHistory {
    /// The history of a queue that was seen shorter at the source than here, or with other messages. No source names it.
    pub const LOST: u64 = u64::MAX;
}

/// The messages of a queue that the source deleted before they were copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gaps {
    /// The queue's number.
    pub queue: u32,
    /// The number of messages.
    pub messages: u64,
    /// The offset after the last one.
    pub end: u64,
}

/// The messages of a queue that this cluster cannot store. The copy has none at their offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftOut {
    /// The queue's number.
    pub queue: u32,
    /// The number of messages.
    pub messages: u64,
    /// The offsets of the last ones, ascending.
    pub offsets: Vec<u64>,
    /// The reason for the last one.
    pub why: String,
}

impl LeftOut {
    /// A sentence for people.
    pub fn text(&self, topic: &str) -> String {
        let LeftOut { queue, messages, offsets, why } = self;
        format!(
            "queue {queue} of topic {topic} lacks messages that cannot be stored here: {messages}, the last at offsets \
             {offsets:?} ({why}). Consume them at the source"
        )
    }
}

/// The state of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// The mirror writes it.
    Copying,
    /// It is being promoted.
    Promoting {
        /// Whether to promote it although messages may be missing.
        now: bool,
    },
    /// It was promoted: an ordinary topic.
    Promoted {
        /// Log time of the promotion, in milliseconds since 1970.
        at_ms: u64,
        /// How many messages the source was known to have that were not copied; `None` if it is not known.
        missing: Option<u64>,
        /// Whether the source answered at the promotion. Otherwise it may have had more messages.
        answered: bool,
    },
}

/// A copy that all broker groups have sealed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedCopy {
    /// The copy.
    pub topic: TopicId,
    /// See [`CopyState::Promoted`].
    pub missing: Option<u64>,
    /// See [`CopyState::Promoted`].
    pub answered: bool,
    /// The number of its sealed queues. If it has got more since, it is not promoted yet. 0: any number. Older nodes ignore
    /// it, and agree: no such copy grows below [`FeatureLevel::LATE_GROWTH`].
    #[serde(default, skip_serializing_if = "crate::catalog::is_no_queue")]
    pub queues: u32,
    /// The same for the number of queues that its message groups use.
    #[serde(default, skip_serializing_if = "crate::catalog::is_no_queue")]
    pub ordered_queues: u32,
}

impl SealedCopy {
    /// Whether the copy has got queues or a spread since its comparison with the source.
    pub(crate) fn is_outdated(&self, copy: &Topic) -> bool {
        let has_grown = |then: u32, now: usize| then != 0 && now > then as usize;
        has_grown(self.queues, copy.queues.len()) || has_grown(self.ordered_queues, copy.ordered().len())
    }
}

/// A topic of the source, for the mirror that copies it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    /// Its name.
    pub name: String,
    /// Its number at the source.
    pub id: u32,
    /// Which messages it accepts.
    pub kind: TopicType,
    /// Number of queues.
    pub queues: u32,
    /// Number of queues that its message groups use.
    pub ordered_queues: u32,
    /// Its [`crate::catalog::Mapping::keyed`]. Needs [`crate::features::FeatureLevel::KEYS_IN_PLACE`].
    #[serde(default, skip_serializing_if = "crate::catalog::is_no_queue")]
    pub keyed_queues: u32,
    /// Settings for a new copy.
    #[serde(default, skip_serializing_if = "TopicSettings::is_empty")]
    pub settings: TopicSettings,
    /// The clusters that its messages came through. The source is the last one.
    pub via: Vec<ClusterId>,
}

impl Original {
    /// Whether a copy that is being promoted must get queues or a spread of this topic. An older description of the
    /// topic takes nothing back: the promotion could end before a newer one arrives.
    pub fn has_outgrown(&self, copy: &Copied, catalog: &Catalog) -> bool {
        let Some(topic) = catalog.topics.get(&self.name).filter(|it| it.id == copy.topic) else {
            return false;
        };
        let there = (self.queues as usize, self.ordered_queues as usize);
        let here = (topic.queues.len(), topic.ordered().len());
        catalog.feature_level >= FeatureLevel::LATE_GROWTH
            && matches!(copy.state, CopyState::Promoting { .. })
            && copy.original == self.id
            && there.0 >= here.0
            && there.1 >= here.1
            && there != here
    }
}

impl NewMirror {
    /// Checks that a cluster which answers for the source is the source. A cluster that was restored from a backup has the
    /// same addresses and topics, and other messages from then on.
    ///
    /// # Errors
    /// A sentence for people.
    pub fn check_source(&self, found: ClusterId) -> Result<(), String> {
        if found == self.cluster {
            return Ok(());
        }
        Err(format!(
            "{} is another cluster now ({found}, not {}), so nothing more is copied from there: promote the copies with \
             --now, or delete them and create a new mirror",
            self.source.endpoints.join(", "),
            self.cluster
        ))
    }
}

impl Copied {
    /// Notes a message that is left out. Queues are copied in order, so one at an earlier offset is known already.
    pub(crate) fn leave_out(&mut self, queue: u32, offset: u64, why: String) {
        let at = self.left_out.binary_search_by_key(&queue, |it| it.queue).unwrap_or_else(|at| {
            self.left_out.insert(at, LeftOut { queue, ..LeftOut::default() });
            at
        });
        let known = &mut self.left_out[at];
        if known.offsets.last().is_none_or(|last| *last < offset) {
            if known.offsets.len() == LEFT_OUT_OFFSETS_MAX {
                known.offsets.remove(0);
            }
            known.offsets.push(offset);
            known.messages += 1;
            known.why = why;
        }
    }

    /// Notes the offsets of a gap. Those before the end of the last gap are known already.
    pub(crate) fn note_gap(&mut self, queue: u32, offsets: Range<u64>) {
        let at = self.gaps.binary_search_by_key(&queue, |it| it.queue).unwrap_or_else(|at| {
            self.gaps.insert(at, Gaps { queue, ..Gaps::default() });
            at
        });
        let known = &mut self.gaps[at];
        known.messages += offsets.end.saturating_sub(offsets.start.max(known.end));
        known.end = known.end.max(offsets.end);
    }

    /// The history that a queue is copied from; 0 if it is not known.
    pub fn history(&self, queue: u32) -> u64 {
        self.histories.get(queue as usize).copied().unwrap_or(0)
    }

    /// Whether a note would change the history of a queue of this copy.
    pub fn takes_history(&self, note: &QueueHistory) -> bool {
        let known = self.history(note.queue);
        let may_change = match note.history {
            QueueHistory::LOST => self.is_written(),
            _ => known == 0 || note.is_continued,
        };
        self.topic == note.topic && known != note.history && may_change
    }

    pub(crate) fn note_history(&mut self, note: &QueueHistory) {
        if self.takes_history(note) {
            let at = note.queue as usize;
            self.histories.resize(self.histories.len().max(at + 1), 0);
            self.histories[at] = note.history;
        }
    }

    /// The number of messages that the source deleted before they were copied.
    pub fn missed(&self) -> u64 {
        self.gaps.iter().map(|it| it.messages).fold(0, u64::saturating_add)
    }

    /// Whether the topic with this name is still the copy.
    pub fn exists(&self, catalog: &Catalog, name: &str) -> bool {
        catalog.topics.get(name).is_some_and(|topic| topic.id == self.topic)
    }

    /// Whether the mirror still writes the copy.
    pub fn is_written(&self) -> bool {
        !matches!(self.state, CopyState::Promoted { .. })
    }
}

impl Mirror {
    /// Whether the mirror still writes this topic.
    pub fn writes(&self, topic: &Topic) -> bool {
        self.copies.get(&topic.name).is_some_and(|copy| copy.topic == topic.id && copy.is_written())
    }
}

impl Catalog {
    /// The mirror that writes a topic. Such a topic takes no messages from producers.
    pub fn mirror_of(&self, topic: &Topic) -> Option<&Mirror> {
        self.mirrors.values().find(|mirror| mirror.writes(topic))
    }
}

/// Whether a name matches one of the patterns. A pattern is a name, and may end in `*`, or in `.*` as a regular expression
/// does: names have no dots. No pattern matches the retries or the dead letters of a consumer group, which follow that group.
pub fn matches(patterns: &[String], name: &str) -> bool {
    let fits = |pattern: &String| match prefix_of(pattern) {
        Some(prefix) => name.starts_with(prefix),
        None => pattern == name,
    };
    !name.starts_with(DEAD_LETTERS_PREFIX) && !name.starts_with(RETRIES_PREFIX) && patterns.iter().any(fits)
}

/// The beginning of the names that match a pattern; `None` if the pattern is one name.
pub fn prefix_of(pattern: &str) -> Option<&str> {
    pattern.strip_suffix('*').map(|prefix| prefix.strip_suffix('.').unwrap_or(prefix))
}

#[cfg(test)]
mod tests {
    use super::matches;

    #[test]
    fn a_pattern_is_a_name_or_its_beginning() {
        let patterns = ["orders.*".to_owned(), "stock-*".to_owned(), "prices".to_owned()];
        for name in ["orders-eu", "orders", "stock-eu", "prices"] {
            assert!(matches(&patterns, name), "{name}");
        }
        for name in ["order", "stock", "prices-eu"] {
            assert!(!matches(&patterns, name), "{name}");
        }
        assert!(matches(&["*".to_owned()], "shop%orders"), "a topic of a namespace");
        assert!(matches(&["*".to_owned()], "%LMQ%phone-7"), "a light queue");
        assert!(!matches(&["*".to_owned()], "%DLQ%billing") && !matches(&["*".to_owned()], "%RETRY%billing"));
        assert!(!matches(&[], "orders"));
    }
}
