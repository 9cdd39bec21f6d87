//! Questions between nodes: addresses of brokers, members of consumer groups, locks of queues.

use std::collections::{BTreeMap, BTreeSet};

use broker::Broker;
use broker::access::known_user::{KnownUser, may};
use broker::remote::{ProtocolAnswer, ask_protocol};
use broker::session::report::ClientReport;
use futures::future::join_all;
use machine::access::{Action, Target};
use machine::names::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::locks::{Given, Wish};
use super::reply::Answer;
use super::view::GroupView;
use super::{Handler, administration};
use crate::limits::{NEIGHBOUR_WAIT, RECONNECT_WAIT};

/// A question to the same crate on another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// The address of its broker.
    Address,
    /// What it knows about a consumer group.
    Group(String),
    /// To the leader of the queues: locks them.
    Lock(Wish),
    /// Not a question: the leader has given these locks.
    Locked(Wish),
    /// Not a question: a client does not need these locks any longer.
    Unlock(Wish),
    /// All locks that it knows.
    Locks,
    /// Not a question: members or subscriptions of these consumer groups have changed.
    Changed(BTreeSet<String>),
    /// Whether a client with this id is connected to it.
    Client(String),
    /// To the node of a client: the answer to its request message.
    Answer(Answer),
    /// For the tools of administrators.
    Administration(administration::Question),
}

/// An answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Told {
    /// To [`Question::Address`].
    Address(String),
    /// To [`Question::Group`].
    Group(GroupView),
    /// To [`Question::Lock`]: the locked queues. A node that does not lead answers [`Told::Noted`].
    Locked(Vec<(String, u32)>),
    /// To [`Question::Locks`].
    Locks(Vec<Given>),
    /// To [`Question::Client`] and [`Question::Answer`]: whether the client is connected.
    Client(bool),
    /// The node has noted it.
    Noted,
    /// To [`Question::Administration`].
    Administration(administration::Told),
}

/// Asks one node. `None` if it does not answer, or does not serve the older protocol.
pub async fn ask(broker: &Broker, node: NodeId, question: &Question, deadline: Instant) -> Option<Told> {
    let text = serde_json::to_string(question).expect("a question has no map with odd keys");
    match ask_protocol(broker, node, text, deadline).await? {
        ProtocolAnswer::Told(answer) => serde_json::from_str(&answer).ok(),
        ProtocolAnswer::Unknown => None,
    }
}

/// Asks all other living nodes. Those that do not answer are left out.
pub async fn ask_others(broker: &Broker, question: &Question, deadline: Instant) -> BTreeMap<NodeId, Told> {
    let own = broker.facts.id();
    let nodes = broker.live_nodes();
    let asked = nodes.iter().filter(|node| node.id != own).map(|node| async move {
        let told = ask(broker, node.id, question, deadline).await?;
        Some((node.id, told))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Whether one of these nodes lives, but has not answered. It may only be slow, and its clients still read. The clients of a dead node
/// connect to others.
fn is_silent(nodes: &[NodeId], live: &[NodeId], told: &BTreeMap<NodeId, Told>) -> bool {
    nodes.iter().any(|node| live.contains(node) && !told.contains_key(node))
}

impl Handler {
    /// Whether a consumer group has a client here whose user may read for it.
    pub fn has_readers(&self, name: &str) -> bool {
        self.members.has_of(name, |user| self.may_read(user, name))
    }

    /// Whether a client of RocketMQ 5 keeps those of RocketMQ 4 out of its consumer group. Workers stay listed after their end, and
    /// cannot say that they leave. Their next receive is refused instead.
    pub fn is_kept_out_by(&self, other: &ClientReport) -> bool {
        !other.is_worker && self.may_read(other.user.as_ref(), &other.group)
    }

    fn may_read(&self, user: Option<&KnownUser>, group: &str) -> bool {
        may(user, &self.broker.facts.catalog(), Action::Subscribe, Target::group(group))
    }

    /// A consumer group, as all nodes know it.
    pub async fn group(&self, name: &str) -> GroupView {
        self.readers(name, &[]).await
    }

    /// As [`Handler::group`], without the clients whose users may not read all of these topics for it.
    pub async fn readers(&self, name: &str, topics: &[String]) -> GroupView {
        let catalog = self.broker.facts.catalog();
        let reads = |user: &KnownUser| {
            let mut targets = topics.iter().map(|topic| Target::topic(topic)).chain([Target::group(name)]);
            targets.all(|target| may(Some(user), &catalog, Action::Subscribe, target))
        };
        let mut view = self.members.view(name, &catalog).only_of(reads);
        let deadline = Instant::now() + NEIGHBOUR_WAIT;
        let told = ask_others(&self.broker, &Question::Group(name.to_owned()), deadline).await;
        let live: Vec<NodeId> = self.broker.live_nodes().iter().map(|node| node.id).collect();
        let sharing = self.brokers.sharing(&self.broker, &self.address);
        view.lacks_members |= is_silent(&sharing, &live, &told);
        for told in told.into_values() {
            if let Told::Group(other) = told {
                view.merge(other.only_of(reads));
            }
        }
        view
    }

    /// Gives clients the time to connect again after a start.
    pub async fn settle(&self) {
        if self.broker.stopping.run_until_cancelled(sleep(RECONNECT_WAIT)).await.is_some() {
            self.members.settle();
        }
    }

    /// Tells the other nodes about changed consumer groups until the edge stops, if clients reach all nodes at one address. Then
    /// each client is connected to one node only, and the others would tell it nothing.
    pub async fn share_changes(&self) {
        while self.broker.stopping.run_until_cancelled(self.members.changed.notified()).await.is_some() {
            let groups = self.members.take_changed();
            if !self.brokers.sharing(&self.broker, &self.address).is_empty() {
                ask_others(&self.broker, &Question::Changed(groups), Instant::now() + NEIGHBOUR_WAIT).await;
            }
        }
    }

    /// Answers another node.
    pub(super) async fn tell(&self, question: Question) -> Told {
        match question {
            Question::Address => Told::Address(self.address.clone()),
            Question::Group(name) => Told::Group(self.members.view(&name, &self.broker.facts.catalog())),
            Question::Lock(wish) => self.lock_as_leader(wish).await,
            Question::Locked(given) => {
                self.locks.copy(&given, Instant::now());
                Told::Noted
            }
            Question::Unlock(wish) => {
                self.locks.unlock(&wish, Instant::now());
                Told::Noted
            }
            Question::Locks => Told::Locks(self.locks.given(Instant::now())),
            Question::Changed(groups) => {
                self.members.changed_elsewhere(&groups);
                Told::Noted
            }
            Question::Client(id) => Told::Client(!self.members.clients(&id).is_empty()),
            Question::Answer(answer) => Told::Client(self.push_relayed(&answer)),
            Question::Administration(question) => {
                Told::Administration(administration::tell(self, question).await)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_does_not_answer_may_have_clients() {
        let told = BTreeMap::from([(NodeId(2), Told::Group(GroupView::default()))]);
        let (both, first) = ([NodeId(2), NodeId(3)], [NodeId(2)]);
        assert!(is_silent(&both, &both, &told));
        assert!(!is_silent(&first, &both, &told) && !is_silent(&[], &both, &told));
        assert!(!is_silent(&both, &first, &told), "a dead node would keep new clients without queues");
    }
}
