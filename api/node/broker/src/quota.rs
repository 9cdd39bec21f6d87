//! Send quotas: messages and bytes per second, by topic and by client.
//!
//! A topic's quota applies to the whole cluster: each node allows its part, which is the quota divided by the number of live
//! nodes. A client's quota is an option of the node, and applies to that node.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use errors::ErrorText;
use machine::catalog::Topic;
use machine::names::TopicId;
use store::record::MessageRecord;
use tokio::time::Instant;

use crate::Fault;
use crate::limits::QUOTA_BUCKETS_MAX;

/// The owner of a quota.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Whose {
    Topic(TopicId),
    Client(String),
}

/// The counted unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum What {
    Messages,
    Bytes,
}

/// The remaining part of a quota. It refills up to the quota of one second. One request may take it below zero: so a message
/// that is larger than the quota is accepted too, and the next ones wait.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    left: f64,
    at: Instant,
}

impl Bucket {
    fn fill(&mut self, per_s: f64, now: Instant) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        self.left = (self.left + passed * per_s).min(per_s.max(1.0));
        self.at = now;
    }
}

/// The size of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Load {
    /// Messages.
    pub messages: u64,
    /// Bytes of their bodies.
    pub bytes: u64,
}

impl Load {
    /// The size of these messages.
    pub fn of<'m>(records: impl IntoIterator<Item = &'m MessageRecord>) -> Load {
        records.into_iter().fold(Load { messages: 0, bytes: 0 }, |sum, record| Load {
            messages: sum.messages + 1,
            bytes: sum.bytes + record.body.len() as u64,
        })
    }
}

/// Limits for each client, 0 for unlimited: see [`wire::edge_limits::EdgeLimits`].
#[derive(Clone, Copy, Debug)]
pub struct ClientQuota {
    /// Messages in a second.
    pub messages_per_s: u32,
    /// Bytes of bodies in a second.
    pub bytes_per_s: u64,
}

/// The quotas in use on this node, at most [`QUOTA_BUCKETS_MAX`].
#[derive(Debug, Default)]
pub struct Quotas {
    // A mutex: it is locked once a request, and only where a quota is set.
    buckets: Mutex<Buckets>,
}

type Buckets = HashMap<(Whose, What), Bucket>;

/// One quota that applies to a request.
struct Bound {
    whose: Whose,
    what: What,
    /// The whole quota, for the error text.
    quota: u64,
    /// This node's part.
    per_s: f64,
    cost: u64,
}

impl Quotas {
    /// Takes a request from the quotas of its topics and of its client. Takes nothing if one of them is used up.
    ///
    /// # Errors
    /// [`Fault::TooManyRequests`] with the quota that is used up.
    pub fn take<'t>(
        &self,
        loads: impl IntoIterator<Item = (&'t Topic, Load)>,
        nodes: usize,
        client: (&str, ClientQuota),
        now: Instant,
    ) -> Result<(), Fault> {
        let mut bounds = Vec::new();
        for (topic, load) in loads {
            let own = topic_bounds(topic, nodes, load).into_iter().chain(client_bounds(client, load));
            bounds.extend(own.map(|bound| (bound, topic)));
        }
        if bounds.is_empty() {
            return Ok(());
        }
        let mut buckets = self.buckets.lock().unwrap_or_else(PoisonError::into_inner);
        for (bound, topic) in &bounds {
            if filled(&mut buckets, bound, now).left <= 0.0 {
                return Err(Fault::TooManyRequests(sentence(bound, &topic.name)));
            }
        }
        spend(&mut buckets, bounds.into_iter().map(|(bound, _)| bound), now);
        Ok(())
    }

    /// Takes a request that must not be refused from the quota of its client, even if that is used up.
    pub fn charge(&self, client: (&str, ClientQuota), load: Load, now: Instant) {
        let bounds = client_bounds(client, load);
        if !bounds.is_empty() {
            spend(&mut self.buckets.lock().unwrap_or_else(PoisonError::into_inner), bounds, now);
        }
    }
}

fn filled<'b>(buckets: &'b mut Buckets, bound: &Bound, now: Instant) -> &'b mut Bucket {
    let fresh = Bucket { left: bound.per_s.max(1.0), at: now };
    let bucket = buckets.entry((bound.whose.clone(), bound.what)).or_insert(fresh);
    bucket.fill(bound.per_s, now);
    bucket
}

fn spend(buckets: &mut Buckets, bounds: impl IntoIterator<Item = Bound>, now: Instant) {
    for bound in bounds {
        filled(buckets, &bound, now).left -= bound.cost as f64;
    }
    if buckets.len() > QUOTA_BUCKETS_MAX {
        // A bucket that is unused for a second is full again, and can be removed unless it was far below zero.
        buckets.retain(|_, bucket| bucket.left <= 0.0 || now < bucket.at + Duration::from_secs(1));
        // With room for many more, so that few requests have to search all buckets.
        if buckets.len() > QUOTA_BUCKETS_MAX / 2 {
            tracing::warn!(
                limit = QUOTA_BUCKETS_MAX,
                "too many clients have a quota: their quotas begin anew"
            );
            buckets.retain(|(whose, _), _| matches!(whose, Whose::Topic(_)));
        }
    }
}

fn topic_bounds(topic: &Topic, nodes: usize, load: Load) -> Vec<Bound> {
    let nodes = nodes.max(1) as f64;
    let settings = &topic.settings;
    let of_topic = |what, quota: u64, cost| Bound {
        whose: Whose::Topic(topic.id),
        what,
        quota,
        per_s: quota as f64 / nodes,
        cost,
    };
    let mut bounds = Vec::new();
    if let Some(quota) = settings.max_messages_per_s {
        bounds.push(of_topic(What::Messages, u64::from(quota), load.messages));
    }
    if let Some(quota) = settings.max_bytes_per_s {
        bounds.push(of_topic(What::Bytes, quota, load.bytes));
    }
    bounds
}

fn client_bounds((client_id, client): (&str, ClientQuota), load: Load) -> Vec<Bound> {
    let of_client = |what, quota: u64, cost| Bound {
        whose: Whose::Client(client_id.to_owned()),
        what,
        quota,
        per_s: quota as f64,
        cost,
    };
    let mut bounds = Vec::new();
    if client.messages_per_s > 0 {
        bounds.push(of_client(What::Messages, u64::from(client.messages_per_s), load.messages));
    }
    if client.bytes_per_s > 0 {
        bounds.push(of_client(What::Bytes, client.bytes_per_s, load.bytes));
    }
    bounds
}

fn sentence(bound: &Bound, topic: &str) -> ErrorText {
    match (&bound.whose, bound.what) {
        (Whose::Topic(_), What::Messages) => errors::quota_messages(topic, bound.quota),
        (Whose::Topic(_), What::Bytes) => errors::quota_bytes(topic, bound.quota),
        (Whose::Client(_), What::Messages) => errors::client_quota_messages(bound.quota),
        (Whose::Client(_), What::Bytes) => errors::client_quota_bytes(bound.quota),
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::TopicType;
    use machine::names::RaftGroupId;
    use machine::settings::TopicSettings;

    use super::*;

    const NO_QUOTA: ClientQuota = ClientQuota { messages_per_s: 0, bytes_per_s: 0 };
    const ONE: Load = Load { messages: 1, bytes: 10 };

    fn topic(messages: Option<u32>, bytes: Option<u64>) -> Topic {
        Topic {
            id: TopicId(1),
            name: "t".into(),
            kind: TopicType::Normal,
            queues: vec![RaftGroupId(1)],
            created_ms: 0,
            revision: 0,
            settings: TopicSettings {
                max_messages_per_s: messages,
                max_bytes_per_s: bytes,
                ..TopicSettings::default()
            },
            spread: 0,
            mapping: Default::default(),
        }
    }

    fn taken(quotas: &Quotas, topic: &Topic, nodes: usize, client: ClientQuota, now: Instant) -> usize {
        (0..1_000).take_while(|_| quotas.take([(topic, ONE)], nodes, ("c", client), now).is_ok()).count()
    }

    #[tokio::test]
    async fn a_topics_quota_is_shared_by_the_nodes_and_refills() {
        let (quotas, start) = (Quotas::default(), Instant::now());
        let topic = topic(Some(60), None);
        assert_eq!(taken(&quotas, &topic, 3, NO_QUOTA, start), 20);
        let refused = quotas.take([(&topic, ONE)], 3, ("c", NO_QUOTA), start).unwrap_err();
        assert_eq!(refused.to_string(), "topic t allows 60 messages per second: try again later");
        assert_eq!(taken(&quotas, &topic, 3, NO_QUOTA, start + Duration::from_millis(500)), 10);
        // Unused quota is not saved.
        assert_eq!(taken(&quotas, &topic, 3, NO_QUOTA, start + Duration::from_secs(60)), 20);
    }

    #[tokio::test]
    async fn bytes_count_too_and_a_large_message_passes_alone() {
        let (quotas, start) = (Quotas::default(), Instant::now());
        let topic = topic(None, Some(100));
        let large = Load { messages: 1, bytes: 250 };
        assert!(quotas.take([(&topic, large)], 1, ("c", NO_QUOTA), start).is_ok());
        assert!(quotas.take([(&topic, ONE)], 1, ("c", NO_QUOTA), start + Duration::from_secs(1)).is_err());
        assert!(quotas.take([(&topic, ONE)], 1, ("c", NO_QUOTA), start + Duration::from_secs(2)).is_ok());
    }

    #[tokio::test]
    async fn a_client_has_its_own_quota_and_a_refusal_costs_nothing() {
        let (quotas, start) = (Quotas::default(), Instant::now());
        let client = ClientQuota { messages_per_s: 5, bytes_per_s: 0 };
        let topic = topic(Some(100), None);
        assert_eq!(taken(&quotas, &topic, 1, client, start), 5);
        let refused = quotas.take([(&topic, ONE)], 1, ("c", client), start).unwrap_err();
        assert_eq!(refused.to_string(), "a client may send 5 messages per second: try again later");
        assert!(quotas.take([(&topic, ONE)], 1, ("d", client), start).is_ok());
        // The six accepted messages used the topic's quota.
        assert_eq!(taken(&quotas, &topic, 1, NO_QUOTA, start), 94);
    }

    #[tokio::test]
    async fn a_request_for_several_topics_is_taken_from_all_or_none() {
        let (quotas, start) = (Quotas::default(), Instant::now());
        let (wide, narrow) = (topic(Some(10), None), Topic { id: TopicId(2), ..topic(Some(1), None) });
        let take = || quotas.take([(&wide, ONE), (&narrow, ONE)], 1, ("c", NO_QUOTA), start);
        assert!(take().is_ok());
        assert!(take().is_err());
        assert_eq!(taken(&quotas, &wide, 1, NO_QUOTA, start), 9);
    }

    #[tokio::test]
    async fn more_clients_than_buckets_do_not_refill_the_quota_of_a_topic() {
        let (quotas, start) = (Quotas::default(), Instant::now());
        let (limited, free) = (topic(Some(10), None), topic(None, None));
        quotas.take([(&limited, Load { messages: 7, bytes: 1 })], 1, ("c", NO_QUOTA), start).unwrap();
        let (client, later) =
            (ClientQuota { messages_per_s: 5, bytes_per_s: 0 }, start + Duration::from_nanos(1));
        for number in 0..QUOTA_BUCKETS_MAX {
            quotas.take([(&free, ONE)], 1, (&number.to_string(), client), later).unwrap();
        }
        assert_eq!(quotas.buckets.lock().unwrap().len(), 1);
        assert!((3..=4).contains(&taken(&quotas, &limited, 1, NO_QUOTA, later)));
    }
}
