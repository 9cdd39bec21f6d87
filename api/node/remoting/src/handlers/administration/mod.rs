//! Requests of administrators' tools: `mqadmin` and the Dashboard.
//!
//! Most requests call the admin service. The others read the state of the cluster themselves. All have passed the table of
//! [permissions](super::table). Every node answers for the whole cluster.
//!
//! The tools ask every broker of a topic's route, and put the answers together. That fits for offsets, which they know by queue.
//! Message rates they add up: see [`statistics`]. Messages they list: see [`once`].

pub mod accounts;
mod attributes;
pub mod brokers;
pub mod codes;
pub mod connections;
mod days;
pub mod errands;
mod fastjson;
pub mod figures;
pub mod groups;
pub mod keys;
pub mod left_behind;
pub mod messages;
pub mod offsets;
mod once;
mod permissions;
mod replace;
pub mod reset;
pub mod statistics;
pub mod topics;
pub mod users;

use admin::AdminService;
use broker::{Admitted, Caller, Inspector};
use bytes::Bytes;
use machine::catalog::{Catalog, Topic};
use machine::names::NodeId;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tonic::{Request, Status};

use super::{Handler, neighbours};
use crate::commands::consumers::MessageQueue;
use crate::commands::{Code, Refusal, text};
use crate::frame::{Fields, Frame};
use crate::limits::{LISTED_CHANGES_MAX, TOOL_WAIT};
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
    handler: &'a Handler,
    permit: Inspector<'a>,
    client: &'a Client,
    caller: &'a Caller,
    fields: &'a Fields,
    body: &'a Bytes,
    deadline: Instant,
}

impl<'a> Call<'a> {
    pub fn new(
        handler: &'a Handler,
        admitted: Admitted,
        client: &'a Client,
        caller: &'a Caller,
        asked: &'a Frame,
    ) -> Call<'a> {
        let deadline = Instant::now() + TOOL_WAIT;
        let permit = handler.broker.inspector(admitted);
        Call { handler, permit, client, caller, fields: &asked.fields, body: &asked.body, deadline }
    }

    /// The broker, with the permit that the request's row has given.
    pub fn broker(&self) -> &Inspector<'a> {
        &self.permit
    }

    fn text(&self, name: &str) -> Result<&str, Refusal> {
        text(self.fields, name)
    }

    /// The admin service. It checks the permissions of the caller.
    fn service(&self) -> &AdminService {
        &self.handler.admin
    }

    /// A request to [`Call::service`].
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.extensions_mut().insert(Caller { timeout: Some(TOOL_WAIT), ..self.caller.clone() });
        request
    }

    /// A queue, as clients know it from the route.
    fn queue(&self, topic: &str, number: usize) -> MessageQueue {
        let broker_name = self.broker().options.cluster.clone();
        MessageQueue { broker_name, queue_id: number as u32, topic: topic.to_owned() }
    }

    /// Asks one node.
    async fn ask(&self, node: NodeId, question: Question, deadline: Instant) -> Option<Told> {
        let question = neighbours::Question::Administration(question);
        match neighbours::ask(self.broker(), node, &question, deadline).await {
            Some(neighbours::Told::Administration(told)) => Some(told),
            _ => None,
        }
    }

    /// Asks all living nodes, this one first.
    async fn ask_all(&self, question: Question) -> Vec<Told> {
        let own = tell(self.handler, question.clone()).await;
        let question = neighbours::Question::Administration(question);
        let others = neighbours::ask_others(self.broker(), &question, self.deadline).await;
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

/// Checks the length of a list of changes.
fn check_listed(count: usize) -> Result<(), Refusal> {
    match count {
        ..=LISTED_CHANGES_MAX => Ok(()),
        _ => Err(Refusal::parameter(format!(
            "the list has {count} entries; at most {LISTED_CHANGES_MAX} are allowed"
        ))),
    }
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

/// Answers another node.
pub async fn tell(handler: &Handler, question: Question) -> Told {
    match question {
        Question::Consumers(group) => Told::Consumers(Consumers::of(handler, &group)),
        Question::Producers => Told::Producers(connections::own_producers(handler)),
        Question::Errand(errand) => Told::Errand(errands::run(handler, errand).await),
        Question::Event(event, keep_ms) => {
            // Every route lists these, and the broker with the cluster's name.
            let brokers = brokers::in_routes(handler).len() + 1;
            Told::Event(handler.administration.events.note(event, keep_ms, brokers))
        }
        Question::Reset { group, topic } => {
            handler.broker.commits.forget(&group, &topic).await;
            Told::Noted
        }
    }
}
