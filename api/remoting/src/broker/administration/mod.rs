//! Requests of administrators' tools: `mqadmin` and the Dashboard.
//!
//! Most requests call the admin service. The others read the state of the cluster themselves. All have passed the table of
//! [permissions](super::permissions). Every node answers for the whole cluster.
//!
//! The tools ask every broker of a topic's route, and put the answers together. That fits for offsets, which they know by queue.
//! Message rates they add up: see [`statistics`]. Messages they list: see [`once`].

mod accounts;
mod brokers;
pub mod codes;
mod connections;
mod days;
mod errands;
mod fastjson;
pub mod groups;
mod messages;
mod offsets;
mod once;
mod permissions;
mod reset;
mod statistics;
mod topics;
mod users;

use std::sync::Arc;

use admin::AdminService;
use bytes::Bytes;
use edge::caller::Caller;
use edge::state::EdgeState;
use machine::catalog::{Catalog, Topic};
use machine::names::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tonic::{Request, Status};

use super::{Broker, neighbours};
use crate::commands::consumers::MessageQueue;
use crate::commands::{Code, Refusal, Reply, text};
use crate::frame::{Fields, Frame};
use crate::limits::TOOL_WAIT;
use crate::server::client::Client;
use connections::{Consumers, Producers};
use days::Days;
use errands::{Errand, Outcome};
use once::Events;

/// The state that this node keeps for the tools.
#[derive(Default)]
pub struct Administration {
    /// The messages of earlier days.
    pub days: Days,
    events: Events,
}

/// A question to the same module on another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// The clients of a consumer group that are connected to it.
    Consumers(String),
    /// The clients of all producer groups.
    Producers,
    /// Sends a request to a client that is connected to it.
    Errand(Errand),
    /// Notes an event for some milliseconds.
    Event(u64, u64),
    /// Not a question: the offsets of a consumer group in a topic were reset.
    Reset {
        /// The consumer group.
        group: String,
        /// The topic.
        topic: String,
    },
}

/// An answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Told {
    /// To [`Question::Consumers`].
    Consumers(Consumers),
    /// To [`Question::Producers`].
    Producers(Producers),
    /// To [`Question::Errand`].
    Errand(Outcome),
    /// To [`Question::Event`]: whether it is new.
    Event(bool),
    /// The node has noted it.
    Noted,
}

/// A request of a tool.
pub struct Call<'a> {
    broker: &'a Broker,
    client: &'a Client,
    caller: &'a Caller,
    fields: &'a Fields,
    body: &'a Bytes,
    deadline: Instant,
}

impl Call<'_> {
    fn edge(&self) -> &Arc<EdgeState> {
        &self.broker.edge
    }

    fn text(&self, name: &str) -> Result<&str, Refusal> {
        text(self.fields, name)
    }

    /// The admin service. It checks the permissions of the caller.
    fn service(&self) -> AdminService {
        AdminService::new(self.edge().clone())
    }

    /// A request to [`Call::service`].
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.caller.request(message);
        request.set_timeout(TOOL_WAIT);
        request
    }

    /// A queue, as clients know it from the route.
    fn queue(&self, topic: &str, number: usize) -> MessageQueue {
        let broker_name = self.edge().options.cluster.clone();
        MessageQueue { broker_name, queue_id: number as u32, topic: topic.to_owned() }
    }

    /// Asks one node.
    async fn ask(&self, node: NodeId, question: Question, deadline: Instant) -> Option<Told> {
        let question = neighbours::Question::Administration(question);
        match neighbours::ask(self.edge(), node, &question, deadline).await {
            Some(neighbours::Told::Administration(told)) => Some(told),
            _ => None,
        }
    }

    /// Asks all living nodes, this one first.
    async fn ask_all(&self, question: Question) -> Vec<Told> {
        let own = tell(self.broker, question.clone()).await;
        let question = neighbours::Question::Administration(question);
        let others = neighbours::ask_others(self.edge(), &question, self.deadline).await;
        let others = others.into_values().filter_map(|told| match told {
            neighbours::Told::Administration(told) => Some(told),
            _ => None,
        });
        std::iter::once(own).chain(others).collect()
    }
}

/// The topic of a request.
fn known<'c>(catalog: &'c Catalog, name: &str) -> Result<&'c Topic, Refusal> {
    catalog.topics.get(name).ok_or_else(|| Refusal::no_topic(name))
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Refusal {
        let code = match status.code() {
            tonic::Code::Unauthenticated | tonic::Code::PermissionDenied => Code::NoPermission,
            _ => Code::SystemError,
        };
        Refusal::Error(code, status.message().to_owned())
    }
}

/// Answers a tool.
///
/// # Errors
/// If the caller may not ask, the cluster refuses, or the request is not served.
pub async fn answer(
    broker: &Broker,
    client: &Client,
    caller: &Caller,
    asked: &Frame,
) -> Result<Reply, Refusal> {
    let deadline = Instant::now() + TOOL_WAIT;
    let call = &Call { broker, client, caller, fields: &asked.fields, body: &asked.body, deadline };
    match asked.code {
        codes::GET_BROKER_CLUSTER_INFO => brokers::all(call),
        codes::GET_BROKER_RUNTIME_INFO => brokers::figures(call).await,
        codes::GET_BROKER_CONFIG => brokers::configuration(call),

        codes::GET_ALL_TOPICS_FROM_NAMES => topics::names(call),
        codes::GET_SYSTEM_TOPICS_FROM_NAMES | codes::GET_SYSTEM_TOPICS => topics::system_names(call),
        codes::GET_ALL_TOPIC_CONFIG => topics::all(call),
        codes::GET_TOPIC_CONFIG => topics::one(call),
        codes::UPDATE_TOPIC => topics::update(call).await,
        codes::DELETE_TOPIC => topics::delete(call).await,
        codes::DELETE_TOPIC_FROM_NAMES => topics::forget(call).await,
        // The cluster stores no such keys, and a key that does not exist counts as deleted.
        codes::DELETE_KEY_FROM_NAMES => Ok(Reply::done()),
        codes::GET_TOPIC_STATS_INFO => offsets::of_topic(call).await,
        codes::GET_EARLIEST_MSG_STORETIME => offsets::first_time(call).await,
        codes::QUERY_TOPIC_CONSUME_BY_WHO => topics::readers(call).await,

        codes::GET_ALL_GROUP_CONFIG => groups::all(call),
        codes::GET_GROUP_CONFIG => groups::one(call),
        codes::UPDATE_GROUP => groups::update(call).await,
        codes::DELETE_GROUP => groups::delete(call).await,
        codes::GET_CONSUME_STATS => offsets::of_group(call).await,
        codes::RESET_OFFSET => reset::reset(call).await,

        codes::GET_CONSUMER_CONNECTION_LIST => connections::consumers(call).await,
        codes::GET_PRODUCER_CONNECTION_LIST => connections::producers(call).await,
        codes::GET_ALL_PRODUCER_INFO => connections::all_producers(call).await,
        codes::GET_CONSUMER_RUNNING_INFO => errands::running_info(call).await,
        codes::CONSUME_MESSAGE_DIRECTLY => messages::consume(call).await,

        codes::QUERY_MESSAGE => messages::search(call).await,
        codes::VIEW_MESSAGE_BY_ID => messages::view(call).await,
        codes::VIEW_BROKER_STATS_DATA => statistics::view(call).await,

        codes::UPDATE_ACCOUNT => accounts::update(call).await,
        codes::DELETE_ACCOUNT => accounts::delete(call).await,
        codes::GET_ACCOUNTS_VERSION => accounts::version(call),
        codes::SET_UNSIGNED_ADDRESSES => accounts::set_addresses(call),
        codes::GET_ALL_ACCOUNTS => accounts::all(call).await,

        codes::CREATE_USER => users::create(call).await,
        codes::UPDATE_USER => users::update(call).await,
        codes::DELETE_USER => users::delete(call).await,
        codes::GET_USER => users::one(call).await,
        codes::LIST_USERS => users::all(call).await,
        codes::CREATE_ACL | codes::UPDATE_ACL => users::set_rules(call).await,
        codes::DELETE_ACL => users::delete_rules(call).await,
        codes::GET_ACL => users::rules_of_one(call).await,
        codes::LIST_ACLS => users::rules(call).await,

        other => Err(Refusal::not_served(other)),
    }
}

/// Answers another node.
pub async fn tell(broker: &Broker, question: Question) -> Told {
    match question {
        Question::Consumers(group) => Told::Consumers(Consumers::of(broker, &group)),
        Question::Producers => Told::Producers(connections::own_producers(broker)),
        Question::Errand(errand) => Told::Errand(errands::run(broker, errand).await),
        Question::Event(event, keep_ms) => {
            // Every route lists these, and the broker with the cluster's name.
            let brokers = brokers::in_routes(broker).len() + 1;
            Told::Event(broker.administration.events.note(event, keep_ms, brokers))
        }
        Question::Reset { group, topic } => {
            broker.commits.forget(&group, &topic).await;
            Told::Noted
        }
    }
}
