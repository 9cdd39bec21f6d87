//! Answers requests, each by its row in the [`table`].
//!
//! A queue has the same number and the same offsets in both protocols. Any node answers for any queue. The committed offset of an
//! older consumer is the cursor of its consumer group; gRPC consumers of the same group would lease messages behind it, so a
//! consumer group has clients of one protocol at a time.

mod administration;
mod assignment;
pub mod awaited;
pub mod callers;
mod gzip;
mod heartbeat;
mod learning;
mod letters;
mod light_queues;
pub mod locking;
mod locks;
mod members;
mod namespaces;
pub mod neighbours;
mod offsets;
mod originals;
pub mod own_topics;
mod pop;
mod pull;
mod recall;
pub mod reply;
mod reply_to;
mod retry;
mod send;
mod skipped;
mod table;
mod transactions;
mod view;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use admin::AdminService;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::connections::answers::AnswerKind;
use broker::connections::parsed::ParsedSize;
use broker::connections::turns::Turns;
use broker::connections::usage::{LimitedResource, Reservation};
use broker::protocol::Protocol;
use broker::reports::stuck::Subscribed;
use broker::session::report::ClientReport;
use broker::shorten::shortened_error;
use broker::{Broker, Caller, Fault};
use futures::future::BoxFuture;
use machine::access::User;
use machine::catalog::Catalog;
use machine::request::Transaction;
use raft::clock;
use store::record::MessageRecord;
use wire::message_id::MessageIds;

use crate::commands::{Code, Refusal, Reply, request};
use crate::frame::Frame;
use crate::limits::{CONVERSIONS_MAX, JSON_BODY_BYTES_MAX};
use crate::names::{self, Brokers};
use crate::server::client::{Client, Outgoing};
use administration::Administration;
use learning::Heard;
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
pub struct Handler {
    /// The broker behind all protocols.
    pub broker: Arc<Broker>,
    /// It checks the permissions of each call.
    admin: AdminService,
    /// `host:port` that clients connect to.
    pub address: String,
    /// The same, if it is an address of this node alone.
    own_address: Option<SocketAddr>,
    /// The brokers of all nodes.
    pub brokers: Brokers,
    /// For the tools of administrators.
    pub administration: Administration,
    members: Members,
    /// When it started, in milliseconds since 1970.
    started_ms: u64,
    locks: Locks,
    heard: Heard,
    ids: MessageIds,
    /// Limits the memory for bodies whose compression is converted.
    conversions: Turns,
}

impl Handler {
    /// A broker that no client knows yet. `address`: `host:port` that clients connect to.
    pub fn new(broker: Arc<Broker>, admin: AdminService, address: String) -> Handler {
        let own_address = address.parse().ok().filter(|own: &SocketAddr| !own.ip().is_unspecified());
        Handler {
            locks: Locks::new(broker.usage.clone()),
            heard: Heard::default(),
            broker,
            admin,
            address,
            own_address,
            brokers: Brokers::default(),

            administration: Administration::default(),
            members: Members::default(),
            started_ms: clock::now_ms(),
            ids: MessageIds::new(),
            conversions: Turns::new(CONVERSIONS_MAX),
        }
    }

    /// Answers a request; `None` if the client expects no answer. The part before the returned future runs in the order of the
    /// connection.
    pub fn respond(
        self: Arc<Self>,
        client: Arc<Client>,
        asked: Frame,
    ) -> BoxFuture<'static, Option<Outgoing>> {
        let caller = self.caller(&client, &asked);
        let admitted = table::admit(&self, &caller, &asked);
        let is = |code: i32| asked.code == code && admitted.is_ok();
        let is_noted = is(request::UPDATE_CONSUMER_OFFSET)
            && asked.is_one_way()
            && offsets::note(&self, &client, &caller, &asked.fields) == Ok(true);
        if is(request::PULL_MESSAGE) || is(request::LITE_PULL_MESSAGE) {
            _ = pull::note_commit(&self, &client, &caller, &asked.fields);
        }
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
                (None, Ok(admitted)) => {
                    light_queues::open(&self.broker, &caller, &asked).await;
                    table::answer(&self, admitted, &client, &caller, asked).await
                }
            };
            pending.answer(&self, &client, replied)
        })
    }

    /// As [`Handler::respond`], for a request that stores messages. Its future is small, because a connection has many of them.
    pub async fn respond_to_send(&self, client: &Arc<Client>, asked: Frame) -> Option<Outgoing> {
        let caller = self.caller(client, &asked);
        let pending = Pending::new(self, client, &asked);
        let replied = match pending.refusal(self) {
            Some(refusal) => Err(refusal),
            None => send::send(self, client, &caller, asked).await,
        };
        pending.answer(self, client, replied)
    }

    /// Removes a client whose connection has ended.
    pub fn disconnected(&self, client: &Arc<Client>) {
        self.members.disconnected(client);
    }

    /// The caller of a request. The connection remembers the secret that signed the request.
    fn caller(&self, client: &Client, asked: &Frame) -> Arc<Caller> {
        if !self.broker.access.authorizer.is_closed() {
            return callers::caller(client, asked, Ok(None));
        }
        let catalog = self.broker.facts.catalog();
        let user = self.signer(&catalog, asked);
        if let Ok(Some(user)) = &user {
            client.signers.note(user);
        }
        callers::caller(client, asked, user)
    }

    /// The user who signed a request.
    fn signer<'c>(&self, catalog: &'c Catalog, asked: &Frame) -> Result<Option<&'c User>, Fault> {
        let unsigned = || Fault::Unauthorized("the request is not signed".into());
        let access_key = asked.fields.get(ACCESS_KEY).ok_or_else(unsigned)?;
        let signature = asked.fields.get(SIGNATURE).ok_or_else(unsigned)?;
        let signature = STANDARD.decode(signature).unwrap_or_default();
        let content = signed_content(asked);
        self.broker.access.authorizer.signer(catalog, access_key, &content, &signature)
    }

    /// The address of this node in messages for a client. The client takes message ids apart, and may send requests there.
    fn store_host(&self, client: &Client) -> SocketAddr {
        let reached = || client.peer.local_address;
        let host = self.own_address.or_else(reached).unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
        SocketAddr::new(IpAddr::to_canonical(&host.ip()), host.port())
    }
}

/// A request that is not answered yet.
struct Pending {
    /// Counts it. `None`: there are too many.
    taken: Option<Reservation>,
    /// Counts its parsed body.
    parsed: Result<Option<Reservation>, Fault>,
    kind: AnswerKind,
    /// The start of its answer.
    frame: Frame,
    is_one_way: bool,
    may_go_away: bool,
    /// The Go client takes every answer to a message that it sends back for a success, and commits the message. Without an answer
    /// it consumes the message again.
    overlooks_errors: bool,
}

impl Pending {
    fn new(handler: &Handler, client: &Client, asked: &Frame) -> Pending {
        Pending {
            taken: handler.broker.usage.take(&client.peer.holder, LimitedResource::Requests, 1),
            parsed: count_parsed(handler, client, asked),
            kind: answer_kind(asked.code),
            frame: asked.answer(),
            is_one_way: asked.is_one_way(),
            may_go_away: asked.may_go_away(),
            overlooks_errors: asked.code == request::CONSUMER_SEND_MSG_BACK && asked.language == "GO",
        }
    }

    /// Whether the client has to connect again.
    fn goes_away(&self, handler: &Handler) -> bool {
        self.may_go_away && handler.broker.stopping.is_cancelled()
    }

    /// The reason why this node does not process the request. `None` if it does.
    fn refusal(&self, handler: &Handler) -> Option<Refusal> {
        match &self.taken {
            _ if self.goes_away(handler) => Some(Refusal::Silence),
            Some(_) => self.parsed.as_ref().err().cloned().map(Refusal::from),
            None => Some(Refusal::Error(Code::SystemError, "too many requests on this node".to_owned())),
        }
    }

    /// The answer. `None` if the client expects none.
    fn answer(self, handler: &Handler, client: &Client, replied: Result<Reply, Refusal>) -> Option<Outgoing> {
        let goes_away = self.goes_away(handler);
        let Pending { mut frame, is_one_way, kind, overlooks_errors, .. } = self;
        let mut unread = None;
        let usage = &handler.broker.usage;
        let replied = replied.and_then(|reply| {
            let fields: usize = reply.fields.iter().map(|(name, value)| name.len() + value.len()).sum();
            let encoded = usage.reserve_answer(&client.peer.holder, fields + reply.body.len(), kind)?;
            Ok(Reply { unread: Some(encoded), ..reply })
        });
        match replied {
            // A pull that waited for messages ends when the node stops.
            Ok(Reply { code: Code::PullNotFound | Code::PollingTimeout, .. }) | Err(Refusal::Silence)
                if goes_away =>
            {
                frame.code = Code::GoAway as i32;
            }
            Ok(reply) => {
                (frame.code, frame.fields, frame.body) = (reply.code as i32, reply.fields, reply.body);
                unread = reply.unread;
            }
            Err(Refusal::Error(code, why)) => {
                let why = shortened_error(why);
                unread = Some(usage.keep(&client.peer.holder, LimitedResource::AnswerBytes, why.len()));
                tracing::debug!(client = client.address, why, "refused a request of an older client");
                // A message that is gone can never be sent back, and would block the commits of its queue.
                if overlooks_errors && code != Code::MessageIllegal {
                    return None;
                }
                (frame.code, frame.remark) = (code as i32, Some(why));
            }
            Err(Refusal::Silence) => return None,
        }
        (!is_one_way).then_some(Outgoing { frame, unread })
    }
}

/// Counts the parsed size of a body in JSON. Its reader refuses one that is too large.
fn count_parsed(handler: &Handler, client: &Client, asked: &Frame) -> Result<Option<Reservation>, Fault> {
    let is_reply = matches!(asked.code, request::SEND_REPLY_MESSAGE | request::SEND_REPLY_MESSAGE_V2);
    if request::is_send(asked.code) || is_reply || !(1..=JSON_BODY_BYTES_MAX).contains(&asked.body.len()) {
        return Ok(None);
    }
    let mut room = handler.broker.usage.keep(&client.peer.holder, LimitedResource::RequestBytes, 0);
    ParsedSize::of_lenient_json(&asked.body).unwrap_or_default().count_in(&mut room)?;
    Ok(Some(room))
}

/// Other requests that change something have small answers.
fn answer_kind(code: i32) -> AnswerKind {
    match code {
        request::PULL_MESSAGE | request::LITE_PULL_MESSAGE | request::POP_MESSAGE => AnswerKind::Reserved,
        code if request::is_send(code) || code == request::LOCK_BATCH_MQ => AnswerKind::Change,
        _ => AnswerKind::Read,
    }
}

impl Protocol for Handler {
    fn name(&self) -> &'static str {
        "RocketMQ 4"
    }

    fn reads(&self, group: &str) -> bool {
        self.has_readers(group)
    }

    fn reports(&self) -> Vec<ClientReport> {
        self.members.reports()
    }

    fn subscribed(&self) -> Vec<Subscribed> {
        self.members.subscribed_clients()
    }

    fn check_transaction(
        &self,
        producer_group: &str,
        transaction: &Transaction,
        record: &MessageRecord,
    ) -> bool {
        transactions::check(self, producer_group, transaction, record)
    }

    fn answer(self: Arc<Self>, question: &str) -> Option<BoxFuture<'static, String>> {
        let question = serde_json::from_str(question).ok()?;
        Some(Box::pin(async move {
            serde_json::to_string(&self.tell(question).await).expect("an answer has no map with odd keys")
        }))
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
