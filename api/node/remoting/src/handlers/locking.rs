//! Locks and unlocks queues: see [`super::locks`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use broker::Caller;
use broker::delivery::commits::Key;
use futures::future::join_all;
use machine::names::{NodeId, RaftGroupId};
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::Handler;
use super::locks::Wish;
use super::neighbours::{Question, Told, ask, ask_others};
use crate::commands::consumers::{self, LockRequest, MessageQueue};
use crate::commands::{Code, Refusal, Reply, check_length};
use crate::limits::{LOCK_COPY_WAIT, LOCK_RETRY_PAUSE, LOCK_WAIT};
use crate::server::client::Client;

/// The queues that requests of a connection unlock now, each with the number of these requests. A client that gets a queue back locks
/// it again, and does not wait for them.
#[derive(Debug, Default)]
pub struct Unlocks(watch::Sender<BTreeMap<Key, usize>>);

/// A request in [`Unlocks`], until it is dropped.
#[derive(Debug)]
pub struct Unlocking {
    all: watch::Sender<BTreeMap<Key, usize>>,
    queues: BTreeSet<Key>,
}

impl Unlocks {
    /// Notes a request. One with an invalid body unlocks nothing.
    pub fn begin(&self, body: &[u8]) -> Unlocking {
        let queues = read(body).map(|asked| keys(&asked)).unwrap_or_default();
        self.0.send_modify(|all| {
            for queue in &queues {
                *all.entry(queue.clone()).or_default() += 1;
            }
        });
        Unlocking { all: self.0.clone(), queues }
    }

    /// Waits until no request unlocks one of these queues.
    async fn ended(&self, queues: &BTreeSet<Key>) {
        let is_done = |all: &BTreeMap<Key, usize>| !queues.iter().any(|queue| all.contains_key(queue));
        // It fails only without a sender.
        let _ = self.0.subscribe().wait_for(is_done).await;
    }
}

impl Drop for Unlocking {
    fn drop(&mut self) {
        self.all.send_modify(|all| {
            for queue in &self.queues {
                if let Some(count) = all.get_mut(queue) {
                    *count -= 1;
                    if *count == 0 {
                        all.remove(queue);
                    }
                }
            }
        });
    }
}

fn keys(asked: &LockRequest) -> BTreeSet<Key> {
    let key = |queue: &MessageQueue| (asked.consumer_group.clone(), queue.topic.clone(), queue.queue_id);
    asked.mq_set.iter().map(key).collect()
}

impl Handler {
    /// Locks queues for a client, and tells the other nodes. Another node may still take this one for the leader after an election.
    /// Then it locks nothing: the new leader may lock the same queues for another client.
    pub(super) async fn lock_as_leader(&self, wish: Wish) -> Told {
        let Some(groups) = self.led_groups(&wish, Instant::now() + LOCK_WAIT - LOCK_COPY_WAIT).await else {
            return Told::Noted;
        };
        if !self.learn_as_leader(&groups).await {
            return Told::Noted;
        }
        let wish = Wish { serial: Some(self.locks.next_serial(raft::clock::now_ms())), ..wish };
        let queues = self.locks.lock(&wish, Instant::now());
        let given = Question::Locked(Wish { queues: queues.clone(), ..wish });
        // The next leader must know the locks. A node that does not note them in time asks for them when it begins to lead.
        ask_others(&self.broker, &given, Instant::now() + LOCK_COPY_WAIT).await;
        Told::Locked(queues)
    }

    /// The broker groups of these queues, if this node leads them all. To read a queue, the leader asks a quorum whether it still leads.
    async fn led_groups(&self, wish: &Wish, deadline: Instant) -> Option<Vec<RaftGroupId>> {
        let node = &self.broker.facts;
        let catalog = node.catalog();
        let mut queues = BTreeMap::new();
        for (name, queue) in &wish.queues {
            let topic = catalog.topics.get(name)?;
            let group = topic.queues.get(*queue as usize)?;
            queues.insert(*group, (topic, *queue));
        }
        let confirmed = queues.into_iter().map(|(group, (topic, queue))| async move {
            let is_read = node.has_confirmed_leader(topic, queue, deadline).await;
            (is_read && node.leader_of(group) == Some(node.id())).then_some(group)
        });
        join_all(confirmed).await.into_iter().collect()
    }
}

/// Locks those queues that no other client has, and answers with them.
///
/// # Errors
/// If a broker group has no leader now. The client then relies on the locks that it has.
pub async fn lock(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    body: &[u8],
) -> Result<Reply, Refusal> {
    let deadline = Instant::now() + LOCK_WAIT;
    let (asked, user) = (read(body)?, user_name(handler, caller));
    // An earlier request to unlock a queue must not remove the new lock: two clients would read the queue.
    if timeout_at(deadline, client.unlocks.ended(&keys(&asked))).await.is_err() {
        let why = "earlier requests of this client still unlock queues: try again";
        return Err(Refusal::Error(Code::SystemError, why.to_owned()));
    }
    // Its first heartbeat has created it. Locks of other names would only fill the memory.
    handler.broker.facts.known_consumer(&asked.consumer_group, deadline).await?;
    let no_leader =
        || Refusal::Error(Code::SystemError, "the queues have no leader now: try again".to_owned());
    for topic in asked.mq_set.iter().map(|queue| &queue.topic).collect::<BTreeSet<_>>() {
        // This node may lack a new topic for a moment. The others count without it.
        let _ = handler.broker.facts.known_topic(topic, deadline).await;
    }
    let locked = loop {
        if let Some(wishes) = by_leader(handler, &asked, user.as_deref(), caller.source())
            && let Some(locked) = ask_leaders(handler, wishes, deadline).await
        {
            break locked;
        }
        if Instant::now() >= deadline {
            return Err(no_leader());
        }
        sleep(LOCK_RETRY_PAUSE).await;
    };
    let is_locked = |queue: &&MessageQueue| locked.contains(&(queue.topic.clone(), queue.queue_id));
    let locked: Vec<&MessageQueue> = asked.mq_set.iter().filter(is_locked).collect();
    Ok(Reply::body(json!({ "lockOKMQSet": locked }).to_string().into_bytes()))
}

/// The queues that their leaders have locked. `None` if one of these nodes does not answer, or does not lead.
async fn ask_leaders(
    handler: &Handler,
    wishes: BTreeMap<NodeId, Wish>,
    deadline: Instant,
) -> Option<BTreeSet<(String, u32)>> {
    let answers = wishes.into_iter().map(|(leader, wish)| async move {
        match ask(&handler.broker, leader, &Question::Lock(wish), deadline).await {
            Some(Told::Locked(queues)) => Some(queues),
            _ => None,
        }
    });
    let locked: Option<Vec<Vec<(String, u32)>>> = join_all(answers).await.into_iter().collect();
    Some(locked?.into_iter().flatten().collect())
}

/// Unlocks the queues that the client has. First its last offsets are written: the next client that reads a queue may ask another
/// node, and would get messages again that this one has processed.
///
/// # Errors
/// If the body is invalid.
pub async fn unlock(handler: &Handler, caller: &Caller, body: &[u8]) -> Result<Reply, Refusal> {
    let LockRequest { consumer_group: group, client_id, mq_set } = read(body)?;
    let deadline = Instant::now() + LOCK_WAIT;
    // Without a leader, the offsets are written later. The client waits 1 s for the answer.
    let written = handler.broker.commits.write_of(&handler.broker, &group);
    let _ = timeout_at(deadline - LOCK_COPY_WAIT, written).await;
    let queues = mq_set.into_iter().map(|queue| (queue.topic, queue.queue_id)).collect();
    let question = Question::Unlock(Wish {
        group,
        client_id,
        user: user_name(handler, caller),
        source: caller.source(),
        serial: None,
        queues,
    });
    // A lock that a node does not hear of ends by itself.
    let nodes = handler.broker.live_nodes();
    join_all(nodes.iter().map(|node| ask(&handler.broker, node.id, &question, deadline))).await;
    Ok(Reply::done())
}

fn user_name(handler: &Handler, caller: &Caller) -> Option<String> {
    handler.broker.access.user_of(caller).map(|user| user.name)
}

fn read(body: &[u8]) -> Result<LockRequest, Refusal> {
    let asked: LockRequest = consumers::read(body)?;
    // Each queue gets a copy of this name.
    check_length("consumerGroup", &asked.consumer_group)?;
    check_length("clientId", &asked.client_id)?;
    Ok(asked)
}

/// The wish for each leader. `None` if a queue has none now. Queues that do not exist are left out.
fn by_leader(
    handler: &Handler,
    asked: &LockRequest,
    user: Option<&str>,
    source: Option<IpAddr>,
) -> Option<BTreeMap<NodeId, Wish>> {
    let catalog = handler.broker.facts.catalog();
    let mut wishes: BTreeMap<NodeId, Wish> = BTreeMap::new();
    for MessageQueue { topic, queue_id, .. } in &asked.mq_set {
        let queues = catalog.topics.get(topic).map(|topic| &topic.queues);
        let Some(group) = queues.and_then(|queues| queues.get(*queue_id as usize)) else { continue };
        let wish = wishes.entry(handler.broker.facts.leader_of(*group)?).or_insert_with(|| Wish {
            group: asked.consumer_group.clone(),
            client_id: asked.client_id.clone(),
            user: user.map(str::to_owned),
            source,
            serial: None,
            queues: Vec::new(),
        });
        wish.queues.push((topic.clone(), *queue_id));
    }
    Some(wishes)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_lock_waits_for_earlier_requests_to_unlock_its_queue() {
        let unlocks = Unlocks::default();
        let queue = |queue: u32| json!({"brokerName": "b", "queueId": queue, "topic": "t"});
        let body = json!({"consumerGroup": "g", "clientId": "one", "mqSet": [queue(1)]}).to_string();
        let wanted = |queue: u32| BTreeSet::from([("g".to_owned(), "t".to_owned(), queue)]);
        let (first, second) = (unlocks.begin(body.as_bytes()), unlocks.begin(body.as_bytes()));
        drop(first);
        assert_eq!(unlocks.ended(&wanted(1)).now_or_never(), None);
        assert_eq!(unlocks.ended(&wanted(2)).now_or_never(), Some(()), "another queue can be locked at once");
        drop(second);
        assert_eq!(unlocks.ended(&wanted(1)).now_or_never(), Some(()));
    }
}
