//! Calls of the admin service: topics, consumer groups, leaders.

use std::time::Duration;

use proto::admin;
use thiserror::Error;
use tokio::time::Instant;
use tonic::Status;

use super::value::Compaction;
use super::{Attempt, Client, Ended};
use crate::limits::{ADMIN_TIMEOUT, DIGEST_TIMEOUT, EXPIRED_MAX, POLL_INTERVAL};

/// Why an admin call failed.
#[derive(Debug, Error)]
pub enum AdminError {
    /// No node did it in time.
    #[error("{what} timed out after {} s: {why}", .after.as_secs())]
    OutOfTime {
        /// The call.
        what: String,
        /// The timeout.
        after: Duration,
        /// The last error.
        why: String,
    },
    /// The broker rejected it.
    #[error("{what} was rejected: {why}")]
    Refused {
        /// The call.
        what: String,
        /// The broker's message.
        why: String,
    },
}

/// A topic to create.
#[derive(Clone, Debug)]
pub struct TopicSpec {
    /// Its name.
    pub name: String,
    /// Its type.
    pub kind: admin::TopicType,
    /// The number of queues.
    pub queues: u32,
    /// The maximum age of messages; `None`: the default of the nodes, which is longer than any run.
    pub retention: Option<Duration>,
    /// Whether it is compacted, and how.
    pub compaction: Option<Compaction>,
}

impl TopicSpec {
    /// Whether messages are deleted during the run.
    pub fn loses_messages(&self) -> bool {
        self.retention.is_some() || self.compaction.is_some()
    }
}

/// A consumer group to create.
#[derive(Clone, Debug)]
pub struct GroupSpec {
    /// Its name.
    pub name: String,
    /// Whether messages of a message group are delivered in order.
    pub fifo: bool,
    /// The number of deliveries before a message becomes a dead letter.
    pub max_attempts: u32,
    /// The pause before each redelivery, in milliseconds.
    pub retry_ms: Vec<u64>,
}

/// The state of the cluster, as a node reports it.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// The nodes that are alive, by id.
    pub alive: Vec<u64>,
    /// The Raft groups that are on all nodes.
    pub groups: Vec<GroupView>,
}

/// One Raft group.
#[derive(Clone, Debug, Default)]
pub struct GroupView {
    /// `meta`, `g1`, ...
    pub name: String,
    /// Its leader; 0 if there is none.
    pub leader: u64,
    /// Its term.
    pub term: u64,
    /// The last committed entry.
    pub committed: u64,
    /// The nodes with a replica, each with its last applied entry.
    pub applied: Vec<(u64, u64)>,
    /// The nodes that report themselves as the leader.
    pub leading: Vec<u64>,
    /// The voters, as the leader reports them.
    pub voters: Vec<u64>,
}

impl GroupView {
    /// The leader, if it reports itself and no other node does.
    pub fn sole_leader(&self) -> Option<u64> {
        (self.leader != 0 && self.leading == [self.leader]).then_some(self.leader)
    }
}

impl ClusterView {
    /// The leader of a Raft group, if there is one.
    pub fn leader_of(&self, group: &str) -> Option<u64> {
        let found = self.groups.iter().find(|view| view.name == group)?;
        (found.leader != 0).then_some(found.leader)
    }

    /// Whether all `nodes` are alive, and every Raft group has a leader and all replicas.
    pub fn is_whole(&self, nodes: usize) -> bool {
        let is_led = |group: &GroupView| group.leader != 0 && group.applied.len() == nodes;
        self.alive.len() == nodes && !self.groups.is_empty() && self.groups.iter().all(is_led)
    }

    /// The commit index of each Raft group.
    pub fn committed(&self) -> Vec<(String, u64)> {
        self.groups.iter().map(|group| (group.name.clone(), group.committed)).collect()
    }

    /// Whether every replica has applied these entries.
    pub fn has_applied(&self, goal: &[(String, u64)]) -> bool {
        goal.iter().all(|(name, index)| {
            let group = self.groups.iter().find(|group| group.name == *name);
            group.is_some_and(|group| group.applied.iter().all(|(_, applied)| applied >= index))
        })
    }
}

impl From<admin::ClusterStatusResponse> for ClusterView {
    fn from(status: admin::ClusterStatusResponse) -> ClusterView {
        let leading = |replicas: &[admin::Replica]| {
            let leading = replicas.iter().filter(|replica| replica.role == "leader");
            leading.map(|replica| replica.node).collect()
        };
        let group = |group: admin::BrokerGroup| GroupView {
            name: group.name,
            leader: group.leader,
            term: group.term,
            committed: group.committed,
            applied: group.replicas.iter().map(|replica| (replica.node, replica.applied_index)).collect(),
            leading: leading(&group.replicas),
            voters: group.voters,
        };
        ClusterView {
            alive: status.nodes.iter().filter(|node| node.alive).map(|node| node.id).collect(),
            groups: status.groups.into_iter().filter(|group| group.placement.is_empty()).map(group).collect(),
        }
    }
}

impl Client {
    /// Creates a topic, unless it exists.
    ///
    /// # Errors
    /// If it was rejected, or no node did it in time.
    pub async fn create_topic(&mut self, topic: &TopicSpec) -> Result<(), AdminError> {
        self.create_topic_with(topic, admin::TopicSettings::default()).await
    }

    /// As [`Client::create_topic`], for a topic that keeps unacknowledged messages.
    pub(crate) async fn create_keeping_topic(&mut self, topic: &TopicSpec) -> Result<(), AdminError> {
        let settings = admin::TopicSettings { keep_unacknowledged: Some(true), ..Default::default() };
        self.create_topic_with(topic, settings).await
    }

    async fn create_topic_with(
        &mut self,
        topic: &TopicSpec,
        others: admin::TopicSettings,
    ) -> Result<(), AdminError> {
        let ms = |duration: Duration| duration.as_millis() as u64;
        let settings = admin::TopicSettings {
            retention_ms: topic.retention.map(ms),
            compact: topic.compaction.map(|_| true),
            deletes_kept_ms: topic.compaction.map(|compaction| ms(compaction.deletes_kept)),
            ..others
        };
        let wire = admin::CreateTopicRequest {
            name: topic.name.clone(),
            r#type: topic.kind as i32,
            queues: topic.queues,
            if_not_exists: true,
            settings: Some(settings),
        };
        let call = async |client: &Client| {
            client.admin().create_topic(client.request(wire.clone(), ADMIN_TIMEOUT)).await.map(|_| ())
        };
        self.insist(&format!("creating topic {}", topic.name), call).await
    }

    /// Creates a consumer group that starts at the first message, unless it exists.
    ///
    /// # Errors
    /// If it was rejected, or no node did it in time.
    pub async fn create_group(&mut self, group: &GroupSpec) -> Result<(), AdminError> {
        let wire = admin::CreateGroupRequest {
            name: group.name.clone(),
            fifo: group.fifo,
            max_attempts: group.max_attempts,
            start_from: admin::StartFrom::First as i32,
            if_not_exists: true,
            retry: Some(admin::RetryPolicy { levels_ms: group.retry_ms.clone(), exponential: None }),
            ..Default::default()
        };
        let call = async |client: &Client| {
            client.admin().create_group(client.request(wire.clone(), ADMIN_TIMEOUT)).await.map(|_| ())
        };
        self.insist(&format!("creating consumer group {}", group.name), call).await
    }

    /// Lets the cluster copy a topic of another one. `from`: a node there.
    ///
    /// # Errors
    /// If it was rejected, or no node did it in time.
    pub async fn create_mirror(&mut self, name: &str, from: &str, topic: &str) -> Result<(), AdminError> {
        let mut wire = admin::CreateMirrorRequest {
            name: name.to_owned(),
            from: vec![from.to_owned()],
            topics: vec![topic.to_owned()],
            ..Default::default()
        };
        // The source has the same keys.
        if let Some(keys) = &self.keys {
            wire.access_key.clone_from(&keys.user.access_key);
            wire.secret.clone_from(&keys.user.secret);
            wire.tls_ca.clone_from(&keys.authority);
        }
        let call = async |client: &Client| {
            client.admin().create_mirror(client.request(wire.clone(), ADMIN_TIMEOUT)).await.map(|_| ())
        };
        self.insist(&format!("creating mirror {name}"), call).await
    }

    /// Promotes the copies of a mirror. Returns whether all of them take messages already.
    ///
    /// # Errors
    /// If it was rejected, or no node did it in time.
    pub async fn promote_mirror(&mut self, name: &str) -> Result<bool, AdminError> {
        let wire = admin::PromoteMirrorRequest { name: name.to_owned(), ..Default::default() };
        let call = async |client: &Client| {
            let request = client.request(wire.clone(), ADMIN_TIMEOUT);
            client.admin().promote_mirror(request).await.map(tonic::Response::into_inner)
        };
        let answer = self.insist(&format!("promoting mirror {name}"), call).await?;
        let copies = answer.mirror.unwrap_or_default().copies;
        Ok(!copies.is_empty() && copies.iter().all(|copy| copy.state == "promoted"))
    }

    /// Deletes a topic, even if clients use it.
    ///
    /// # Errors
    /// If it was rejected, or no node did it in time. A repeated call is rejected if an earlier one succeeded.
    pub async fn delete_topic(&mut self, name: &str) -> Result<(), AdminError> {
        let wire = admin::DeleteTopicRequest { name: name.to_owned() };
        let call = async |client: &Client| {
            client.admin().delete_topic(client.request(wire.clone(), ADMIN_TIMEOUT)).await.map(|_| ())
        };
        self.insist(&format!("deleting topic {name}"), call).await
    }

    /// Deletes a consumer group, even if clients use it.
    ///
    /// # Errors
    /// As for [`Client::delete_topic`].
    pub async fn delete_group(&mut self, name: &str) -> Result<(), AdminError> {
        let wire = admin::DeleteGroupRequest { name: name.to_owned() };
        let call = async |client: &Client| {
            client.admin().delete_group(client.request(wire.clone(), ADMIN_TIMEOUT)).await.map(|_| ())
        };
        self.insist(&format!("deleting consumer group {name}"), call).await
    }

    /// Reads the expired transactions of a topic from the next node only: message id and transaction id of each, the oldest
    /// first, at most [`EXPIRED_MAX`] of each broker group.
    pub async fn expired_transactions(&mut self, topic: &str) -> Ended<Vec<(String, String)>> {
        let wire = admin::ListTransactionsRequest { limit: EXPIRED_MAX };
        let call = async { self.admin().list_transactions(self.request(wire, ADMIN_TIMEOUT)).await };
        let why = match tokio::time::timeout(ADMIN_TIMEOUT, call).await {
            Ok(Ok(answer)) => {
                let listed = answer.into_inner().transactions.into_iter();
                let expired = listed.filter(|it| it.given_up_unix_ms.is_some() && it.topic == topic);
                return Ended::Ok(expired.map(|it| (it.message_id, it.transaction_id)).collect());
            }
            Ok(Err(status)) => format!("{:?}: {}", status.code(), status.message()),
            Err(_) => "no answer in time".to_owned(),
        };
        self.turn(true);
        Ended::Info { why }
    }

    /// Reads the state of the cluster from the next node. If that node does not answer, the next call asks another one.
    pub async fn cluster_status(&mut self) -> Option<ClusterView> {
        let asked = async {
            self.admin().cluster_status(self.request(admin::ClusterStatusRequest {}, ADMIN_TIMEOUT)).await
        };
        match tokio::time::timeout(ADMIN_TIMEOUT, asked).await {
            Ok(Ok(status)) => Some(status.into_inner().into()),
            Ok(Err(_)) => {
                self.turn(false);
                None
            }
            Err(_) => {
                self.turn(true);
                None
            }
        }
    }

    /// The first and the next offset of each queue of a topic.
    ///
    /// # Errors
    /// If no node answered in time.
    pub async fn queues(&mut self, topic: &str) -> Result<Vec<admin::QueueStatus>, AdminError> {
        let wire = admin::DescribeTopicRequest { name: topic.to_owned() };
        let call = async |client: &Client| {
            let request = client.request(wire.clone(), ADMIN_TIMEOUT);
            client.admin().describe_topic(request).await.map(|answer| answer.into_inner().queues)
        };
        self.insist(&format!("describing topic {topic}"), call).await
    }

    /// The cursors of a consumer group in the queues of a topic.
    ///
    /// # Errors
    /// If no node answered in time.
    pub async fn group_offsets(
        &mut self,
        group: &str,
        topic: &str,
    ) -> Result<Vec<admin::GroupQueueStatus>, AdminError> {
        let wire = admin::GroupOffsetsRequest { group: group.to_owned(), topic: topic.to_owned() };
        let call = async |client: &Client| {
            let request = client.request(wire.clone(), ADMIN_TIMEOUT);
            client.admin().group_offsets(request).await.map(|answer| answer.into_inner().queues)
        };
        self.insist(&format!("reading the cursors of consumer group {group}"), call).await
    }

    /// The dead letters of a consumer group, each with its message id, queue and offset.
    ///
    /// # Errors
    /// If no node answered in time.
    pub async fn dead_letters(&mut self, group: &str) -> Result<Vec<admin::DeadLetter>, AdminError> {
        let (mut letters, mut cursor) = (Vec::new(), String::new());
        loop {
            let wire = admin::ListDeadLettersRequest {
                group: group.to_owned(),
                cursor: cursor.clone(),
                resent: true,
                places_only: false,
                ..Default::default()
            };
            let call = async |client: &Client| {
                let request = client.request(wire.clone(), ADMIN_TIMEOUT);
                client.admin().list_dead_letters(request).await.map(tonic::Response::into_inner)
            };
            let page = self.insist(&format!("listing dead letters of {group}"), call).await?;
            letters.extend(page.dead_letters);
            if page.cursor.is_empty() {
                return Ok(letters);
            }
            cursor = page.cursor;
        }
    }

    /// A digest of the tables of each replica of each Raft group, with the entry at which it was made.
    ///
    /// # Errors
    /// If no node answered in time.
    pub async fn digests(&mut self) -> Result<Vec<admin::ReplicaDigest>, AdminError> {
        let timeout_ms = DIGEST_TIMEOUT.as_millis() as u64;
        let wire = admin::DigestReplicasRequest { group: String::new(), timeout_ms };
        let call = async |client: &Client| {
            let request = client.request(wire.clone(), ADMIN_TIMEOUT + DIGEST_TIMEOUT);
            client.admin().digest_replicas(request).await.map(|answer| answer.into_inner().replicas)
        };
        self.insist_for(ADMIN_TIMEOUT + DIGEST_TIMEOUT, "comparing the tables of all replicas", call).await
    }

    /// Transfers the leadership of a Raft group to a node. If `to` is empty, the most caught-up node gets it.
    ///
    /// # Errors
    /// The broker's status.
    pub async fn transfer_leader(&mut self, group: &str, to: &str) -> Result<u64, Status> {
        let wire = admin::TransferLeaderRequest { group: group.to_owned(), to: to.to_owned() };
        let answer = self.admin().transfer_leader(self.request(wire, ADMIN_TIMEOUT)).await?;
        Ok(answer.into_inner().leader)
    }

    /// Repeats an admin call, at one node after the other, until it succeeds, is rejected, or times out.
    async fn insist<T>(
        &mut self,
        what: &str,
        call: impl AsyncFnMut(&Client) -> Result<T, Status>,
    ) -> Result<T, AdminError> {
        self.insist_for(ADMIN_TIMEOUT, what, call).await
    }

    /// As [`Client::insist`], with another timeout for each attempt.
    async fn insist_for<T>(
        &mut self,
        timeout: Duration,
        what: &str,
        mut call: impl AsyncFnMut(&Client) -> Result<T, Status>,
    ) -> Result<T, AdminError> {
        let begun = Instant::now();
        let after = crate::limits::ADMIN_PATIENCE;
        loop {
            let status = match tokio::time::timeout(timeout, call(self)).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(status)) => status,
                Err(_) => Status::deadline_exceeded("no answer in time"),
            };
            let definite = matches!(
                status.code(),
                tonic::Code::InvalidArgument | tonic::Code::NotFound | tonic::Code::FailedPrecondition
            );
            if definite {
                let why = status.message().to_owned();
                return Err(AdminError::Refused { what: what.to_owned(), why });
            }
            let silent = matches!(Attempt::<()>::of_grpc(&status), Attempt::Unknown { silent: true, .. });
            self.turn(silent);
            if begun.elapsed() >= after {
                let why = status.message().to_owned();
                return Err(AdminError::OutOfTime { what: what.to_owned(), after, why });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(committed: u64, applied: &[u64]) -> ClusterView {
        let applied: Vec<(u64, u64)> = (1..).zip(applied.iter().copied()).collect();
        let alive = applied.iter().map(|(node, _)| *node).collect();
        let group = GroupView { name: "g1".into(), leader: 1, committed, applied, ..GroupView::default() };
        ClusterView { alive, groups: vec![group] }
    }

    #[test]
    fn replicas_have_converged_when_they_have_what_was_committed_at_first() {
        let first = view(10, &[10, 9, 4]);
        let goal = first.committed();
        assert!(first.is_whole(3) && !first.has_applied(&goal));
        assert!(!view(15, &[15, 14, 9]).has_applied(&goal), "a replica lags");
        assert!(view(20, &[20, 19, 10]).has_applied(&goal), "newer entries do not matter");
        assert!(!view(20, &[20, 19]).is_whole(3), "a replica does not answer");
    }
}
