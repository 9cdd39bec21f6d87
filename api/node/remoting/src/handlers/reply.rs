//! Request and reply: the answer to a request message goes back to the client that has sent it, on whichever node it is connected.
//! Answers are not stored.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::access::known_user::{KnownUser, may};
use broker::access::permission::sending;
use broker::{Caller, Fault};
use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use machine::access::{Action, Target};
use machine::names::NodeId;
use raft::clock;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Handler;
use super::neighbours::{Question, Told, ask};
use super::reply_to::ReplyTo;
use super::send::with_zlib;
use crate::commands::send::{SendHeader, full_names};
use crate::commands::{Code, Refusal, Reply, request};
use crate::frame::{Fields, Frame};
use crate::limits::NEIGHBOUR_WAIT;
use crate::message::{REGION, names};
use crate::server::client::Client;

/// The end of the name of the topic that replies name. The cluster's name comes before it. There is no such topic.
const REPLY_TOPIC: &str = "_REPLY_TOPIC";

/// An answer on its way to another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Answer {
    /// For older nodes. Newer ones read the return address in `fields`.
    client_id: String,
    fields: Fields,
    /// In base64.
    body: String,
    /// The user that replies. `None` from a node without access control, or of version 0.2.0.
    #[serde(default)]
    user: Option<KnownUser>,
}

/// Whether replies name this topic. Clients put their namespace before it.
pub fn is_reply_topic(name: &str, cluster: &str) -> bool {
    let name = name.rsplit_once('%').map_or(name, |(_, name)| name);
    name.strip_suffix(REPLY_TOPIC) == Some(cluster)
}

/// Relays the answer to a request message.
///
/// # Errors
/// If the client that waits for it is not connected, or the caller may not read the topic of its request message.
pub async fn reply(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    asked: Frame,
) -> Result<Reply, Refusal> {
    let mut header = SendHeader::read(&asked)?;
    let (bytes, max) = (asked.body.len(), handler.broker.options.limits.body_bytes);
    if bytes > max {
        return Err(Fault::BodyTooLarge { bytes, max }.into());
    }
    let asked = with_zlib(handler, caller, &mut header, asked).await;
    let asker = ReplyTo::of(&header.properties).map(|to| to.client_id);
    let asker =
        asker.ok_or_else(|| Refusal::illegal(format!("the reply has no property {}", names::REPLY_TO)))?;
    let mut fields = full_names(&asked);
    let place = [
        ("sysFlag", header.sys_flag.to_string()),
        ("bornHost", client.address.clone()),
        ("storeHost", handler.store_host(client).to_string()),
        ("storeTimestamp", clock::now_ms().to_string()),
    ];
    fields.extend(place);
    let user = handler.broker.access.user_of(caller);
    let user = user.as_ref();
    if !handler.push(user, &fields, &asked.body) && !handler.relay(user, asker, fields, &asked.body).await {
        return Err(match user {
            Some(KnownUser { name, .. }) => Refusal::Error(
                Code::NoPermission,
                format!("no client {asker} waits for the reply to a message that user {name} may read"),
            ),
            None => Refusal::Error(
                Code::SystemError,
                format!("the client {asker}, which waits for the reply, is not connected"),
            ),
        });
    }
    Ok(Reply::with([
        // Clients read it as a number.
        ("msgId", "0".to_owned()),
        ("queueId", "0".to_owned()),
        ("queueOffset", "0".to_owned()),
        (names::REGION, REGION.to_owned()),
        (names::TRACE_ON, "true".to_owned()),
    ]))
}

impl Handler {
    /// Sends the answer of a user to the client that waits for it here. Returns whether there is one.
    fn push(&self, user: Option<&KnownUser>, fields: &Fields, body: &Bytes) -> bool {
        let properties = fields.get("properties").unwrap_or_default();
        let Some(to) = ReplyTo::of(properties) else { return false };
        let catalog = self.broker.facts.catalog();
        let has_asked = |client: &Client| {
            let Some((id, asker)) = client.awaited.request_of(properties) else { return false };
            let Some(topic) = catalog.topic_by_id(id) else { return false };
            let ([sends], topic) = (*sending(&topic.name), Target::topic(&topic.name));
            // The asker may have lost its right since its request.
            to.admits(&asker)
                && may(user, &catalog, Action::Subscribe, topic)
                && may(Some(&*asker), &catalog, sends, topic)
        };
        let clients = self.members.clients(to.client_id);
        let client = match user {
            Some(_) => clients.iter().find(|client| has_asked(client)),
            // The client may have connected again since its request.
            None => clients.last(),
        };
        client.is_some_and(|client| {
            client.request(request::PUSH_REPLY_MESSAGE_TO_CLIENT, fields.clone(), body.clone())
        })
    }

    /// Passes an answer to the other nodes that know its client, until one has sent it. Returns whether one has.
    ///
    /// Nodes take turns in the order in which they respond, so a silent node delays no answer to a client of another node.
    async fn relay(&self, user: Option<&KnownUser>, client_id: &str, fields: Fields, body: &Bytes) -> bool {
        let question = Question::Client(client_id.to_owned());
        let mut asked = FuturesUnordered::new();
        for node in self.broker.live_nodes().iter().filter(|node| node.id != self.broker.facts.id()) {
            asked.push(self.confirms(node.id, &question));
        }
        let (client_id, body) = (client_id.to_owned(), STANDARD.encode(body));
        let answer = Question::Answer(Answer { client_id, fields, body, user: user.cloned() });
        while let Some(knowing) = asked.next().await {
            if let Some(node) = knowing
                && self.confirms(node, &answer).await.is_some()
            {
                return true;
            }
        }
        false
    }

    /// Asks a node about a client. Returns the node if it says yes.
    async fn confirms(&self, node: NodeId, question: &Question) -> Option<NodeId> {
        let told = ask(&self.broker, node, question, Instant::now() + NEIGHBOUR_WAIT).await;
        matches!(told, Some(Told::Client(true))).then_some(node)
    }

    /// Sends an answer that another node has relayed.
    pub(super) fn push_relayed(&self, answer: &Answer) -> bool {
        // Without access control this node notes no request messages.
        let user = answer.user.as_ref().filter(|_| self.broker.access.authorizer.is_closed());
        STANDARD.decode(&answer.body).is_ok_and(|body| self.push(user, &answer.fields, &body.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_name_a_topic_after_the_cluster() {
        assert!(is_reply_topic("dev_REPLY_TOPIC", "dev") && is_reply_topic("shop%dev_REPLY_TOPIC", "dev"));
        assert!(!is_reply_topic("dev_REPLY_TOPIC", "d") && !is_reply_topic("orders", "dev"));
    }
}
