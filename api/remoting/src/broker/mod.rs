//! Answers requests, each by its code, once it has passed the table of [`permissions`]. Sends and reads take the same way through
//! the edge as those of gRPC clients.
//!
//! A queue has the same number and the same offsets in both protocols. Any node answers for any queue. The committed offset of an
//! older consumer is the cursor of its consumer group; gRPC consumers of the same group would lease messages behind it, so a
//! consumer group has clients of one protocol at a time.

mod administration;
mod assignment;
pub mod awaited;
pub mod callers;
pub mod commits;
mod dead_letters;
mod heartbeat;
pub mod locking;
mod locks;
mod members;
pub mod neighbours;
mod offsets;
pub mod own_topics;
mod permissions;
mod pull;
mod recall;
pub mod reply;
mod retry;
mod send;
mod transactions;
mod view;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use edge::caller::Caller;
use edge::convert::status::Fault;
use edge::port::usage::{LimitedResource, Reservation};
use edge::remoting::RemotingClients;
use edge::session::report::ClientReport;
use edge::state::EdgeState;
use futures::future::BoxFuture;
use machine::request::Transaction;
use raft::clock;
use store::record::MessageRecord;
use tokio::sync::Semaphore;
use wire::message_id::MessageIds;

use crate::commands::{Code, Refusal, Reply, request};
use crate::frame::Frame;
use crate::limits::CONVERSIONS_MAX;
use crate::names::{self, Brokers};
use crate::server::client::{Client, Outgoing};
use administration::Administration;
use commits::Commits;
use locks::Locks;
use members::Members;

/// The field with the name of the user.
pub const ACCESS_KEY: &str = "AccessKey";
/// The field with the signature, in base64.
pub const SIGNATURE: &str = "Signature";
const SECURITY_TOKEN: &str = "SecurityToken";
/// Fields that newer clients add after they have signed the request.
const UNSIGNED: [&str; 2] = ["__ZONE_NAME", "__ZONE_MODE"];
/// The field that says whether a search is one by message id.
pub const BY_MESSAGE_ID: &str = "_UNIQUE_KEY_QUERY";
/// Java clients up to 4.9.3 add [`BY_MESSAGE_ID`] after they have signed the request.
const BY_MESSAGE_ID_UNSIGNED_MAX: i32 = 399;

/// The name server and the broker of this node.
pub struct Broker {
    /// The client edge.
    pub edge: Arc<EdgeState>,
    /// `host:port` that clients connect to.
    pub address: String,
    /// The same, if it is an address of this node alone.
    own_address: Option<SocketAddr>,
    /// The brokers of all nodes.
    pub brokers: Brokers,
    /// The offsets that consumers commit.
    pub commits: Commits,
    /// For the tools of administrators.
    pub administration: Administration,
    members: Members,
    /// When it started, in milliseconds since 1970.
    started_ms: u64,
    locks: Locks,
    ids: MessageIds,
    /// Limits the memory for bodies whose compression is converted.
    conversions: Semaphore,
}

impl Broker {
    /// A broker that no client knows yet. `address`: `host:port` that clients connect to.
    pub fn new(edge: Arc<EdgeState>, address: String) -> Broker {
        let own_address = address.parse().ok().filter(|own: &SocketAddr| !own.ip().is_unspecified());
        Broker {
            edge,
            address,
            own_address,
            brokers: Brokers::default(),
            commits: Commits::default(),
            administration: Administration::default(),
            members: Members::default(),
            started_ms: clock::now_ms(),
            locks: Locks::default(),
            ids: MessageIds::new(),
            conversions: Semaphore::new(CONVERSIONS_MAX),
        }
    }

    /// Answers a request; `None` if the client expects no answer. The part before the returned future runs in the order of the
    /// connection.
    pub fn respond(
        self: Arc<Self>,
        client: Arc<Client>,
        asked: Frame,
    ) -> BoxFuture<'static, Option<Outgoing>> {
        let caller = callers::caller(&client, &asked, self.signer(&asked));
        let admitted = self.admit(&caller, &asked);
        let is = |code: i32| asked.code == code && admitted.is_ok();
        let is_noted = is(request::UPDATE_CONSUMER_OFFSET)
            && asked.is_one_way()
            && offsets::note(&self, &asked.fields) == Ok(true);
        let unlocking = is(request::UNLOCK_BATCH_MQ).then(|| client.unlocks.begin(&asked.body));
        Box::pin(async move {
            let _unlocking = unlocking;
            if is_noted {
                return None;
            }
            let pending = Pending::new(&self, &client, &asked);
            let replied = match (pending.refusal(&self), admitted) {
                (None, Err(Refusal::Error(Code::NoPermission, _)))
                    if asked.code == request::GET_ROUTEINFO_BY_TOPIC =>
                {
                    names::route(&self, &caller, &asked.fields, false).await
                }
                (Some(refusal), _) | (None, Err(refusal)) => Err(refusal),
                (None, Ok(())) => self.reply(&client, &caller, asked).await,
            };
            pending.answer(&self, &client, replied)
        })
    }

    /// As [`Broker::respond`], for a request that stores messages. Its future is small, because a connection has many of them.
    pub async fn respond_to_send(&self, client: &Arc<Client>, asked: Frame) -> Option<Outgoing> {
        let caller = callers::caller(client, &asked, self.signer(&asked));
        let pending = Pending::new(self, client, &asked);
        let replied = match pending.refusal(self).or_else(|| self.admit(caller.as_ref(), &asked).err()) {
            Some(refusal) => Err(refusal),
            None => send::send(self, client, &caller, asked).await,
        };
        pending.answer(self, client, replied)
    }

    async fn reply(&self, client: &Arc<Client>, caller: &Caller, asked: Frame) -> Result<Reply, Refusal> {
        match asked.code {
            request::GET_ROUTEINFO_BY_TOPIC => names::route(self, caller, &asked.fields, true).await,
            code if request::is_send(code) => send::send(self, client, caller, asked).await,
            request::SEND_REPLY_MESSAGE | request::SEND_REPLY_MESSAGE_V2 => {
                reply::reply(self, client, caller, asked).await
            }
            request::RECALL_MESSAGE => recall::recall(self, caller, &asked.fields).await,
            request::PULL_MESSAGE | request::LITE_PULL_MESSAGE => {
                pull::pull(self, client, caller, &asked.fields).await
            }
            request::QUERY_CONSUMER_OFFSET => offsets::committed(self, &asked.fields).await,
            request::UPDATE_CONSUMER_OFFSET => offsets::commit(self, caller, &asked.fields).await,
            request::SEARCH_OFFSET_BY_TIMESTAMP => offsets::at_time(self, caller, &asked.fields).await,
            request::GET_MAX_OFFSET => offsets::end(self, caller, &asked.fields).await,
            request::GET_MIN_OFFSET => offsets::first(self, caller, &asked.fields).await,
            request::HEART_BEAT => heartbeat::heartbeat(self, client, caller, &asked.body).await,
            request::UNREGISTER_CLIENT => heartbeat::unregister(self, client, caller, &asked.fields).await,
            request::GET_CONSUMER_LIST_BY_GROUP => {
                heartbeat::members(self, client, caller, &asked.fields).await
            }
            request::QUERY_ASSIGNMENT => assignment::assign(self, client, caller, &asked.body).await,
            request::CHECK_CLIENT_CONFIG => heartbeat::check_filter(&asked.body),
            request::CONSUMER_SEND_MSG_BACK => retry::send_back(self, client, caller, &asked.fields).await,
            request::END_TRANSACTION => transactions::end(self, caller, &asked.fields).await,
            request::LOCK_BATCH_MQ => locking::lock(self, client, caller, &asked.body).await,
            request::UNLOCK_BATCH_MQ => locking::unlock(self, caller, &asked.body).await,
            _ => Box::pin(administration::answer(self, client, caller, &asked)).await,
        }
    }

    /// Removes a client whose connection has ended.
    pub fn disconnected(&self, client: &Arc<Client>) {
        self.members.disconnected(client);
    }

    /// The user who signed a request. `None` without access control.
    fn signer(&self, asked: &Frame) -> Result<Option<String>, Fault> {
        if !self.edge.access.authorizer.is_closed() {
            return Ok(None);
        }
        let unsigned = || Fault::Unauthorized("the request is not signed".to_owned());
        let access_key = asked.fields.get(ACCESS_KEY).ok_or_else(unsigned)?;
        let signature = asked.fields.get(SIGNATURE).ok_or_else(unsigned)?;
        let signature = STANDARD.decode(signature).unwrap_or_default();
        let content = signed_content(asked);
        self.edge.access.authorizer.signer(&self.edge.node.catalog(), access_key, &content, &signature)
    }

    /// The address of this node in messages for a client. The client takes message ids apart, and may send requests there.
    fn store_host(&self, client: &Client) -> SocketAddr {
        let reached = || client.peer.local_address();
        let host = self.own_address.or_else(reached).unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
        SocketAddr::new(IpAddr::to_canonical(&host.ip()), host.port())
    }
}

/// A request that is not answered yet.
struct Pending {
    /// Counts it. `None`: there are too many.
    taken: Option<Reservation>,
    /// The start of its answer.
    frame: Frame,
    is_one_way: bool,
    may_go_away: bool,
}

impl Pending {
    fn new(broker: &Broker, client: &Client, asked: &Frame) -> Pending {
        Pending {
            taken: broker.edge.usage.take(&client.peer.holder, LimitedResource::Requests, 1),
            frame: asked.answer(),
            is_one_way: asked.is_one_way(),
            may_go_away: asked.may_go_away(),
        }
    }

    /// Whether the client has to connect again.
    fn goes_away(&self, broker: &Broker) -> bool {
        self.may_go_away && broker.edge.stopping.is_cancelled()
    }

    /// The reason why this node does not process the request. `None` if it does.
    fn refusal(&self, broker: &Broker) -> Option<Refusal> {
        match &self.taken {
            _ if self.goes_away(broker) => Some(Refusal::Silence),
            Some(_) => None,
            None => Some(Refusal::Error(Code::SystemError, "too many requests on this node".to_owned())),
        }
    }

    /// The answer. `None` if the client expects none.
    fn answer(self, broker: &Broker, client: &Client, replied: Result<Reply, Refusal>) -> Option<Outgoing> {
        let goes_away = self.goes_away(broker);
        let Pending { mut frame, is_one_way, .. } = self;
        let mut unread = None;
        match replied {
            // A pull that waited for messages ends when the node stops.
            Ok(Reply { code: Code::PullNotFound, .. }) | Err(Refusal::Silence) if goes_away => {
                frame.code = Code::GoAway as i32;
            }
            Ok(reply) => {
                (frame.code, frame.fields, frame.body) = (reply.code as i32, reply.fields, reply.body);
                unread = reply.unread;
            }
            Err(Refusal::Error(code, why)) => {
                tracing::debug!(client = client.address, why, "refused a request of an older client");
                (frame.code, frame.remark) = (code as i32, Some(why));
            }
            Err(Refusal::Silence) => return None,
        }
        (!is_one_way).then_some(Outgoing { frame, unread })
    }
}

impl RemotingClients for Broker {
    fn reads(&self, group: &str) -> bool {
        self.members.has(group)
    }

    fn reports(&self) -> Vec<ClientReport> {
        self.members.reports()
    }

    fn check_transaction(
        &self,
        producer_group: &str,
        transaction: &Transaction,
        record: &MessageRecord,
    ) -> bool {
        transactions::check(self, producer_group, transaction, record)
    }

    fn answer(self: Arc<Self>, question: String) -> BoxFuture<'static, String> {
        Box::pin(async move {
            let told = match serde_json::from_str(&question) {
                Ok(question) => self.tell(question).await,
                // A newer version asks.
                Err(_) => neighbours::Told::Noted,
            };
            serde_json::to_string(&told).expect("an answer has no map with odd keys")
        })
    }
}

/// The signed bytes of a request: the values of its fields in the order of their names, then the body.
pub fn signed_content(asked: &Frame) -> Vec<u8> {
    let is_unsigned = |name: &str| match name {
        SIGNATURE => true,
        // The Go client does not sign its token.
        SECURITY_TOKEN => asked.language == "GO",
        BY_MESSAGE_ID => asked.language == "JAVA" && asked.version <= BY_MESSAGE_ID_UNSIGNED_MAX,
        name => UNSIGNED.contains(&name),
    };
    let signed = asked.fields.iter().filter(|(name, _)| !is_unsigned(name));
    let mut content: Vec<u8> = signed.flat_map(|(_, value)| value.bytes()).collect();
    content.extend_from_slice(&asked.body);
    content
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_are_signed_in_the_order_of_their_names() {
        let fields = [
            ("AccessKey", "ak"),
            ("Signature", "x"),
            ("topic", "t"),
            ("__ZONE_MODE", "z"),
            ("b", "2"),
            ("Z", "1"),
            ("SecurityToken", "st"),
        ];
        let asked = Frame { fields: fields.into(), body: "body".into(), ..Frame::default() };
        assert_eq!(signed_content(&asked), b"akst12tbody");
        let go = Frame { language: "GO".into(), ..asked };
        assert_eq!(signed_content(&go), b"ak12tbody");
    }

    #[test]
    fn old_clients_do_not_sign_the_kind_of_a_search() {
        for (language, version, signed) in
            [("JAVA", 399, "akk"), ("JAVA", 401, "aktruek"), ("GO", 317, "aktruek")]
        {
            let fields = [("AccessKey", "ak"), ("_UNIQUE_KEY_QUERY", "true"), ("key", "k")];
            let asked =
                Frame { language: language.into(), version, fields: fields.into(), ..Frame::default() };
            assert_eq!(signed_content(&asked), signed.as_bytes(), "{language} {version}");
        }
    }
}
