//! Requests that go on to a client, on whichever node it is connected.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::access::known_user::may;
use broker::remote;
use futures::future::join_all;
use machine::access::{Action, Target};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};

use super::{Call, Question, Told, codes, connections};
use crate::commands::{Code, Refusal, Reply};
use crate::frame::Fields;
use crate::handlers::Handler;
use crate::handlers::members::Member;
use crate::limits::{CLIENT_ANSWER_WAIT, NEIGHBOUR_WAIT};

/// A request for a client of a consumer group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Errand {
    /// The consumer group.
    pub group: String,
    /// The client.
    pub client_id: String,
    /// The topic that the request is about. The client's user must be allowed to read it: anyone can name a client id.
    #[serde(default)]
    pub topic: Option<String>,
    /// The code of the request.
    pub code: i32,
    /// Its fields.
    pub fields: Fields,
    /// Its body, in base64.
    pub body: String,
    /// Whether the client answers.
    pub is_answered: bool,
}

/// The state of an errand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The client is not connected to the node.
    NotHere,
    /// The client has not answered.
    Silent,
    /// The client has the request, and does not answer it.
    Sent,
    /// The client has answered.
    Answer {
        /// 0 for success.
        code: i32,
        /// The text of an error.
        remark: String,
        /// The body, in base64.
        body: String,
    },
}

/// Runs an errand for a client that may be connected to this node.
pub(super) async fn run(handler: &Handler, errand: Errand) -> Outcome {
    let (clients, _) = handler.members.consumers(&errand.group);
    let catalog = handler.broker.facts.catalog();
    let reads = |member: &Member| {
        let mut targets =
            errand.topic.as_deref().map(Target::topic).into_iter().chain([Target::group(&errand.group)]);
        targets.all(|target| may(member.user.as_ref(), &catalog, Action::Subscribe, target))
    };
    let found = clients.into_iter().find(|(id, member)| *id == errand.client_id && reads(member));
    let Some((_, Member { client, .. })) = found else {
        return Outcome::NotHere;
    };
    let body = STANDARD.decode(&errand.body).unwrap_or_default().into();
    if !errand.is_answered {
        return match client.request(errand.code, errand.fields, body) {
            true => Outcome::Sent,
            false => Outcome::Silent,
        };
    }
    let deadline = Instant::now() + CLIENT_ANSWER_WAIT;
    match client.ask(errand.code, errand.fields, body, deadline).await {
        Some(answer) => Outcome::Answer {
            code: answer.code,
            remark: answer.remark.unwrap_or_default(),
            body: STANDARD.encode(&answer.body),
        },
        None => Outcome::Silent,
    }
}

/// Runs an errand on the first node that the client is connected to, this one first.
async fn send(call: &Call<'_>, errand: Errand) -> Outcome {
    let own = call.broker().facts.id();
    let nodes = call.broker().live_nodes();
    let others = nodes.iter().map(|node| node.id).filter(|id| *id != own);
    // The other node waits for the client, and then still has to answer.
    let deadline = Instant::now() + CLIENT_ANSWER_WAIT + NEIGHBOUR_WAIT;
    for node in std::iter::once(own).chain(others) {
        match call.ask(node, Question::Errand(errand.clone()), deadline).await {
            None | Some(Told::Errand(Outcome::NotHere)) => {}
            Some(Told::Errand(outcome)) => return outcome,
            Some(_) => return Outcome::Silent,
        }
    }
    Outcome::NotHere
}

/// Sends a request to a client, and returns its answer.
///
/// # Errors
/// If the client is not connected, does not answer, or answers with an error.
pub(super) async fn ask(
    call: &Call<'_>,
    (group, client_id): (&str, &str),
    topic: Option<String>,
    code: i32,
    fields: Fields,
    body: &[u8],
) -> Result<Reply, Refusal> {
    let errand = Errand {
        group: group.to_owned(),
        client_id: client_id.to_owned(),
        topic,
        code,
        fields,
        body: STANDARD.encode(body),
        is_answered: true,
    };
    let failed = |why: String| Err(Refusal::Error(Code::SystemError, why));
    match send(call, errand).await {
        Outcome::Answer { code: 0, body, .. } => Ok(Reply::body(STANDARD.decode(body).unwrap_or_default())),
        Outcome::Answer { code, remark, .. } => {
            failed(format!("client {client_id} answered with code {code}: {remark}"))
        }
        Outcome::Silent | Outcome::Sent => failed(errors::client_silent(client_id).to_string()),
        Outcome::NotHere => {
            let newer = remote::clients_of(call.broker(), group, call.deadline).await;
            failed(match newer.iter().any(|client| client.client_id == client_id) {
                true => format!("client {client_id} is one of RocketMQ 5, which does not know this request"),
                false => format!("consumer group {group} has no connected client {client_id}"),
            })
        }
    }
}

/// Sends a request without an answer to all clients of a consumer group that may read a topic, once to each. `body`: by the
/// language of the client.
pub(super) async fn tell_all(
    call: &Call<'_>,
    (group, topic): (&str, &str),
    code: i32,
    fields: &Fields,
    body: impl Fn(&str) -> String,
) {
    let (clients, _) = connections::of_group(call, group).await;
    let errands = clients.into_iter().map(|client| Errand {
        group: group.to_owned(),
        body: STANDARD.encode(body(&client.language)),
        client_id: client.client_id,
        topic: Some(topic.to_owned()),
        code,
        fields: fields.clone(),
        is_answered: false,
    });
    let sent = join_all(errands.map(|errand| send(call, errand)));
    if timeout_at(call.deadline, sent).await.is_err() {
        tracing::warn!(group, code, "not all clients of the consumer group could be told");
    }
}

/// Answers with what a consumer does now: its queues and figures, and the stacks of its threads if the request asks for them.
pub async fn running_info(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (group, client_id) = (call.text("consumerGroup")?, call.text("clientId")?);
    let is_stack = call.fields.get("jstackEnable").is_some_and(|value| value == "true");
    let stack = is_stack.to_string();
    let fields = [("consumerGroup", group), ("clientId", client_id), ("jstackEnable", stack.as_str())];
    ask(call, (group, client_id), None, codes::GET_CONSUMER_RUNNING_INFO, fields.into(), b"").await
}
