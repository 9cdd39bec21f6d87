//! The requests that this node has refused in the last minute, by their cause, topic and consumer group.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use machine::catalog::{Catalog, Topic};
use machine::request::{Rejection, RequestError};
use raft::clock;
use raft::node::Cause;
use tokio::time::{Instant, timeout, timeout_at};

use super::Hold;
use crate::connections::turns::Turn;
use crate::connections::usage::{LIMITED_RESOURCES, ResourceUsage};
use crate::limits::{REFUSAL_KEPT, REFUSALS_MAX};
use crate::redact_paths::without_paths;
use crate::{Broker, Caller, Fault};

/// The code of all errors that ask a client to try again.
const TOO_MANY_REQUESTS: i32 = 42900;

/// The cause of an error. `None` if the request itself is wrong, or another node will take it.
fn cause_of(fault: &Fault) -> Option<Cause> {
    let text = match fault {
        Fault::Request(RequestError::Stopping) => return None,
        Fault::Request(RequestError::DiskFull { .. }) => return Some(Cause::DiskFull),
        Fault::Request(RequestError::NoLeader { .. }) => return Some(Cause::NoLeader),
        Fault::Request(RequestError::Overloaded(_)) => return Some(Cause::NodeLimit),
        Fault::Request(RequestError::Rejected(Rejection::Respread)) => return Some(Cause::Spreading),
        Fault::Request(RequestError::Rejected(Rejection::LiteTopicQuota(_))) => {
            return Some(Cause::LiteLimit);
        }
        Fault::Request(RequestError::Rejected(Rejection::Full(text) | Rejection::Invalid(text)))
        | Fault::TooManyRequests(text)
        | Fault::Forbidden(text)
        | Fault::BadRequest(text) => text.code(),
        _ => None,
    };
    match text.map(|code| code.declaration.code) {
        Some("backlog_full" | "batch_above_backlog") => Some(Cause::BacklogFull),
        Some("quota_messages" | "quota_bytes") => Some(Cause::TopicQuota),
        Some("client_quota_messages" | "client_quota_bytes") => Some(Cause::ClientQuota),
        Some("topic_read_only") => Some(Cause::ReadOnly),
        Some("topic_is_copy") => Some(Cause::Copy),
        Some("type_changing") => Some(Cause::TypeChange),
        Some("transactions_full") => Some(Cause::TransactionLimit),
        Some("group_read_otherwise") => Some(Cause::OtherProtocol),
        Some("step_above_backlog") => Some(Cause::Refused),
        // This reports every other limit, also one that has no `Cause` yet.
        _ => (fault.code().0 == TOO_MANY_REQUESTS).then_some(Cause::Refused),
    }
}

#[derive(Debug)]
struct Refused {
    count: u64,
    since_ms: u64,
    last_ms: u64,
    error: String,
    /// That of the topic. A change of its settings may have ended the cause.
    revision: u64,
}

#[derive(Debug, Default)]
struct Kept {
    /// By cause, topic and consumer group. The names are in the catalog, or empty.
    refused: BTreeMap<(Cause, String, String), Refused>,
    /// The refusals of each limited resource up to the last sweep.
    of_resources: [u64; LIMITED_RESOURCES.len()],
}

/// The refusals of the last [`REFUSAL_KEPT`].
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    // A mutex is enough: only requests that fail lock it.
    kept: Mutex<Kept>,
}

impl Refusals {
    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn note(&self, cause: Cause, topic: Option<&Topic>, group: &str, count: u64, error: String) {
        let now_ms = clock::now_ms();
        let revision = topic.map_or(0, |topic| topic.revision);
        let mut key = (cause, topic.map(|topic| topic.name.clone()).unwrap_or_default(), group.to_owned());
        let mut error = without_paths(error);
        let mut kept = self.lock();
        if kept.refused.len() >= REFUSALS_MAX && !kept.refused.contains_key(&key) {
            // Every user may see an entry without a topic, and the error can name one.
            (key, error) = ((cause, String::new(), String::new()), cause.code().to_owned());
        }
        let before = kept.refused.get(&key).filter(|before| before.revision == revision);
        let (earlier, since_ms) = before.map_or((0, now_ms), |before| (before.count, before.since_ms));
        kept.refused
            .insert(key, Refused { count: earlier + count, since_ms, last_ms: now_ms, error, revision });
    }

    /// Forgets old refusals, and adds those of the node's limits. Most of them come before a request has named its topic.
    pub(crate) fn sweep(&self, usage: &ResourceUsage, now_ms: u64) {
        let counts = LIMITED_RESOURCES.map(|what| usage.refused(what));
        let before = std::mem::replace(&mut self.lock().of_resources, counts);
        for (what, (now, before)) in LIMITED_RESOURCES.into_iter().zip(counts.into_iter().zip(before)) {
            if now > before {
                self.note(Cause::NodeLimit, None, "", now - before, what.exhausted().to_string());
            }
        }
        let kept_ms = REFUSAL_KEPT.as_millis() as u64;
        self.lock().refused.retain(|_, refused| refused.last_ms.abs_diff(now_ms) < kept_ms);
    }

    /// The refusals whose cause may still exist.
    pub(super) fn holds(&self, catalog: &Catalog) -> Vec<Hold> {
        let lasts = |cause: Cause, topic: &Topic, refused: &Refused| {
            topic.revision == refused.revision && (cause != Cause::Copy || catalog.mirror_of(topic).is_some())
        };
        let kept = self.lock();
        let lasting = kept.refused.iter().filter(|((cause, topic, _), refused)| {
            topic.is_empty() || catalog.topics.get(topic).is_some_and(|topic| lasts(*cause, topic, refused))
        });
        let holds = lasting.map(|((cause, topic, group), refused)| Hold {
            cause: *cause,
            topic: topic.clone(),
            group: group.clone(),
            messages: refused.count,
            since_ms: Some(refused.since_ms),
            refused: Some((refused.last_ms, refused.error.clone())),
        });
        holds.collect()
    }
}

impl Broker {
    /// As [`cause_of`]. A leader that has lost its majority still takes requests, which then end with an unknown outcome.
    fn cause_in(&self, topic: Option<&Topic>, fault: &Fault) -> Option<Cause> {
        if !matches!(fault, Fault::Request(RequestError::Unknown { .. })) {
            return cause_of(fault);
        }
        let lacks_leader = topic?.groups().into_iter().any(|group| !self.node.offsets().is_current(group));
        lacks_leader.then_some(Cause::NoLeader)
    }

    /// Notes the errors of a send, each with its number of messages. Adds the consumer group that causes them to their texts.
    pub(crate) async fn note_refused_send(
        &self,
        caller: &Caller,
        topic: &str,
        faults: Vec<(&mut Fault, usize)>,
    ) {
        let catalog = self.node.catalog();
        let topic = catalog.topics.get(topic);
        let mut by_cause: BTreeMap<Cause, Vec<(&mut Fault, usize)>> = BTreeMap::new();
        for (fault, count) in faults {
            if let Some(cause) = self.cause_in(topic, fault) {
                by_cause.entry(cause).or_default().push((fault, count));
            }
        }
        for (cause, faults) in by_cause {
            // The answer must arrive before the caller's timeout, or a refusal looks like an unknown outcome.
            let wait = caller.timeout.map_or(Duration::MAX, |timeout| timeout / 4);
            let culprit = timeout(wait, self.culprit(caller, cause, topic)).await.unwrap_or_default();
            let count = faults.iter().map(|(_, count)| *count as u64).sum();
            self.refusals.note(cause, topic, &culprit.group, count, faults[0].0.to_string());
            let Some(sentence) = &culprit.sentence else { continue };
            for (fault, _) in faults {
                let text = fault.text().followed_by(sentence);
                // Both have the codes of the original, in every protocol.
                *fault = match cause {
                    Cause::BacklogFull => Rejection::Full(text).into(),
                    _ => Fault::TooManyRequests(text),
                };
            }
        }
    }

    /// As [`Broker::note_refused_send`], for a message that the broker stores again on behalf of a caller.
    pub(crate) async fn refused_copy(&self, caller: &Caller, topic: &str, error: impl Into<Fault>) -> Fault {
        let mut fault: Fault = error.into();
        Box::pin(self.note_refused_send(caller, topic, vec![(&mut fault, 1)])).await;
        fault
    }

    /// Waits until another search may run. `topic` may be empty.
    ///
    /// # Errors
    /// If too many run until the deadline.
    pub async fn search_turn(
        &self,
        caller: &Caller,
        topic: &str,
        deadline: Instant,
    ) -> Result<Turn<'_>, Fault> {
        timeout_at(deadline, self.searches.take(caller.source())).await.map_err(|_| {
            let fault = RequestError::Overloaded(errors::searches_full()).into();
            self.note_refused_read(topic, "", &fault);
            fault
        })
    }

    /// Notes the error of any request but a send. `group` may be empty.
    pub(crate) fn note_refused_read(&self, topic: &str, group: &str, fault: &Fault) {
        let of_subscription = matches!(fault, Fault::LiteSubscriptionQuota(_)).then_some(Cause::LiteLimit);
        let catalog = self.node.catalog();
        let topic = catalog.topics.get(topic);
        let Some(cause) = of_subscription.or_else(|| self.cause_in(topic, fault)) else { return };
        let group = if catalog.consumers.contains_key(group) { group } else { "" };
        self.refusals.note(cause, topic, group, 1, fault.to_string());
    }
}

#[cfg(test)]
mod tests {
    use errors::ErrorText;

    use super::*;

    #[test]
    fn every_refusal_has_a_cause_also_from_a_leader_that_sends_only_its_text() {
        let full = |text: ErrorText| cause_of(&Rejection::Full(ErrorText::bare(text.to_string())).into());
        assert_eq!(full(errors::backlog_full(3)), Some(Cause::BacklogFull));
        assert_eq!(full(errors::type_changing()), Some(Cause::TypeChange));
        assert_eq!(full(errors::transactions_full(8)), Some(Cause::TransactionLimit));
        assert_eq!(full("a limit of tomorrow".into()), Some(Cause::Refused));
        assert_eq!(cause_of(&Fault::NoMessage), None);
        assert_eq!(cause_of(&Fault::Forbidden(errors::user_disabled())), None);
    }

    #[test]
    fn a_cause_of_a_newer_version_is_a_refusal() {
        assert_eq!(serde_json::from_str::<Cause>("\"OfTomorrow\"").unwrap(), Cause::Refused);
    }

    #[test]
    fn refusals_are_limited_in_number_and_in_time() {
        let refusals = Refusals::default();
        for number in 0..REFUSALS_MAX + 2 {
            refusals.note(Cause::NoLeader, None, &format!("g{number}"), 1, "no leader".into());
        }
        let holds = refusals.holds(&Catalog::default());
        assert_eq!((holds.len(), holds[0].group.as_str(), holds[0].messages), (REFUSALS_MAX + 1, "", 2));
        let usage = ResourceUsage::new(&Default::default());
        refusals.sweep(&usage, clock::now_ms() + REFUSAL_KEPT.as_millis() as u64);
        assert_eq!(refusals.holds(&Catalog::default()), []);
    }
}
