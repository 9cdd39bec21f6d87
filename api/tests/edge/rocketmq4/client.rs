//! A simple client of RocketMQ's older protocol, without a client library.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{Buf, Bytes};
use credentials::signature::sign;
use remoting::{Remoting, RemotingOptions};
use serde_json::{Value, json};
use testkit::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::edge::access::support::SECRET;
use crate::edge::support::Server;

/// The codes of requests.
pub mod code {
    pub const SEND: i32 = 10;
    pub const PULL: i32 = 11;
    pub const COMMITTED: i32 = 14;
    pub const COMMIT: i32 = 15;
    pub const OFFSET_AT: i32 = 29;
    pub const END: i32 = 30;
    pub const HEARTBEAT: i32 = 34;
    pub const UNREGISTER: i32 = 35;
    pub const SEND_BACK: i32 = 36;
    pub const END_TRANSACTION: i32 = 37;
    pub const MEMBERS: i32 = 38;
    pub const CHECK: i32 = 39;
    pub const CHANGED: i32 = 40;
    pub const LOCK: i32 = 41;
    pub const UNLOCK: i32 = 42;
    pub const ROUTE: i32 = 105;
    pub const SEND_SHORT: i32 = 310;
    pub const SEND_BATCH: i32 = 320;
    pub const REPLY: i32 = 325;
    pub const PUSH_REPLY: i32 = 326;
    pub const RECALL: i32 = 370;
    pub const ASSIGNMENT: i32 = 400;
    pub const SET_MODE: i32 = 401;
    pub const LEFT_BEHIND: i32 = 30_000;
    pub const POP: i32 = 200_050;
    pub const ACK: i32 = 200_051;
    pub const CHANGE_LEASE: i32 = 200_053;
}

const ANSWER: i32 = 1;
const ONE_WAY: i32 = 2;

/// Serves the older protocol beside the gRPC port of a server.
pub async fn serve(server: &Server) -> Remoting {
    let edge = server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
    let any = SocketAddr::from(([127, 0, 0, 1], 0));
    let options =
        RemotingOptions { name_server_bind: any, broker_bind: any, broker_advertise: String::new() };
    remoting::serve(edge, server.admin_node(), options).await.expect("the ports are free")
}

/// An answer, or a request of the broker.
#[derive(Debug)]
pub struct Frame {
    /// Pairs a request with its answer.
    pub opaque: i64,
    pub code: i64,
    pub remark: String,
    pub fields: BTreeMap<String, String>,
    pub body: Bytes,
}

impl Frame {
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).unwrap_or_else(|| panic!("no field {name}: {self:?}"))
    }

    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).expect("JSON")
    }

    /// Checks that the request succeeded.
    pub fn ok(self) -> Frame {
        assert_eq!(self.code, 0, "{}", self.remark);
        self
    }
}

/// A connected client.
pub struct Older {
    pub id: String,
    /// The number of its release.
    pub version: i32,
    pub language: &'static str,
    /// The user that signs its requests, and the secret.
    user: Option<(String, String)>,
    stream: TcpStream,
    opaque: i32,
    answers: HashMap<i64, Frame>,
    asked: Vec<Frame>,
}

impl Older {
    pub async fn connect(address: SocketAddr, id: &str) -> Older {
        let stream = TcpStream::connect(address).await.expect("a connection");
        Older {
            id: id.to_owned(),
            version: 401,
            language: "JAVA",
            user: None,
            stream,
            opaque: 0,
            answers: HashMap::new(),
            asked: Vec::new(),
        }
    }

    /// A client that signs its requests as a user.
    pub async fn connect_as(address: SocketAddr, id: &str, user: &str) -> Older {
        Older { user: Some((user.to_owned(), SECRET.to_owned())), ..Older::connect(address, id).await }
    }

    /// Sends a request, and returns the number of its answer.
    pub async fn ask(&mut self, code: i32, fields: &[(&str, &str)], body: &[u8]) -> i64 {
        self.write(code, 0, fields, body).await
    }

    /// Sends a request without an answer.
    pub async fn tell(&mut self, code: i32, fields: &[(&str, &str)], body: &[u8]) {
        self.write(code, ONE_WAY, fields, body).await;
    }

    async fn write(&mut self, code: i32, flag: i32, fields: &[(&str, &str)], body: &[u8]) -> i64 {
        self.opaque += 1;
        let opaque = self.opaque.into();
        self.put(code, flag, opaque, fields, body).await;
        opaque
    }

    /// Answers a request of the broker.
    pub async fn replies(&mut self, asked: &Frame, body: &[u8]) {
        self.put(0, ANSWER, asked.opaque, &[], body).await;
    }

    /// Sends requests without a body in one write, and expects no answers.
    pub async fn tell_together(&mut self, requests: &[(i32, &[(&str, &str)])]) {
        let mut bytes = Vec::new();
        for (code, fields) in requests {
            bytes.extend_from_slice(&self.encoded(*code, ONE_WAY, 0, fields, b""));
        }
        self.stream.write_all(&bytes).await.expect("the broker reads");
    }

    /// Sends two equal requests. The end of the second one follows only after the first answer.
    pub async fn asks_in_pieces(&mut self, code: i32, fields: &[(&str, &str)], body: &[u8]) -> [Frame; 2] {
        let first = self.encoded(code, 0, 1_000, fields, body);
        let second = self.encoded(code, 0, 1_001, fields, body);
        let (begin, end) = second.split_at(second.len() / 2);
        self.stream.write_all(&[&first[..], begin].concat()).await.expect("the broker reads");
        let answer = self.answer(1_000).await;
        self.stream.write_all(end).await.expect("the broker reads");
        [answer, self.answer(1_001).await]
    }

    async fn put(&mut self, code: i32, flag: i32, opaque: i64, fields: &[(&str, &str)], body: &[u8]) {
        let frame = self.encoded(code, flag, opaque, fields, body);
        self.stream.write_all(&frame).await.expect("the broker reads");
    }

    fn encoded(&self, code: i32, flag: i32, opaque: i64, fields: &[(&str, &str)], body: &[u8]) -> Vec<u8> {
        let mut fields: BTreeMap<&str, &str> = fields.iter().copied().collect();
        let signature = self.user.as_ref().map(|(user, secret)| {
            fields.insert("AccessKey", user);
            signature(user, secret, &fields, body)
        });
        fields.extend(signature.as_deref().map(|signature| ("Signature", signature)));
        let header = json!({
            "code": code, "extFields": fields, "flag": flag, "language": self.language, "opaque": opaque,
            "serializeTypeCurrentRPC": "JSON", "version": self.version,
        });
        let header = header.to_string();
        let length = (4 + header.len() + body.len()) as u32;
        [&length.to_be_bytes()[..], &(header.len() as u32).to_be_bytes(), header.as_bytes(), body].concat()
    }

    /// Whether an answer is among the frames that were read so far.
    pub fn has_answer(&self, opaque: i64) -> bool {
        self.answers.contains_key(&opaque)
    }

    /// Waits for an answer.
    pub async fn answer(&mut self, opaque: i64) -> Frame {
        loop {
            if let Some(answer) = self.answers.remove(&opaque) {
                return answer;
            }
            self.read().await;
        }
    }

    pub async fn call(&mut self, code: i32, fields: &[(&str, &str)], body: &[u8]) -> Frame {
        let opaque = self.ask(code, fields, body).await;
        self.answer(opaque).await
    }

    /// As `call`, as a user with a secret.
    pub async fn call_as(
        &mut self,
        (user, secret): (&str, &str),
        code: i32,
        fields: &[(&str, &str)],
        body: &str,
    ) -> Frame {
        let own = self.user.replace((user.to_owned(), secret.to_owned()));
        let answer = self.call(code, fields, body.as_bytes()).await;
        self.user = own;
        answer
    }

    /// Whether the broker has sent a request with this code so far.
    pub async fn was_asked(&mut self, code: i32) -> bool {
        // Its answer comes after all earlier requests.
        self.call(-1, &[], b"").await;
        self.asked.iter().any(|frame| frame.code == i64::from(code))
    }

    /// Waits for a request of the broker.
    pub async fn asked(&mut self, code: i32) -> Frame {
        loop {
            if let Some(at) = self.asked.iter().position(|frame| frame.code == i64::from(code)) {
                return self.asked.remove(at);
            }
            self.read().await;
        }
    }

    /// Waits until the broker closes the connection. This port ends every connection with a reset.
    pub async fn until_closed(&mut self) {
        let mut rest = Vec::new();
        let ended = timeout(PATIENCE, self.stream.read_to_end(&mut rest)).await.expect("in time");
        assert_eq!(ended.expect_err("a reset").kind(), std::io::ErrorKind::ConnectionReset);
    }

    async fn read(&mut self) {
        let length = timeout(PATIENCE, self.stream.read_u32()).await.expect("in time").expect("a frame");
        let mut frame = vec![0; length as usize];
        timeout(PATIENCE, self.stream.read_exact(&mut frame)).await.expect("in time").expect("a whole frame");
        let mut body = Bytes::from(frame);
        let header_length = body.get_u32() as usize;
        let header: Value = serde_json::from_slice(&body.split_to(header_length)).expect("JSON");
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let fields = header["extFields"].as_object().into_iter().flatten();
        let frame = Frame {
            opaque: header["opaque"].as_i64().expect("a number"),
            code: header["code"].as_i64().expect("a code"),
            remark: text(&header["remark"]),
            fields: fields.map(|(name, value)| (name.clone(), text(value))).collect(),
            body,
        };
        match header["flag"].as_i64().expect("a flag") & 1 {
            1 => drop(self.answers.insert(frame.opaque, frame)),
            _ => self.asked.push(frame),
        }
    }

    /// Sends a heartbeat as a consumer of `group`, which subscribes to `topic` and to its retries.
    pub async fn joins(&mut self, group: &str, topic: &str, tags: &str) -> Frame {
        let retries = format!("%RETRY%{group}");
        let heartbeat = json!({
            "clientID": self.id,
            "producerDataSet": [{"groupName": "CLIENT_INNER_PRODUCER"}],
            "consumerDataSet": [{
                "groupName": group, "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING",
                "consumeFromWhere": "CONSUME_FROM_LAST_OFFSET", "unitMode": false,
                "subscriptionDataSet": [subscription(topic, tags), subscription(&retries, "*")],
            }],
        });
        self.call(code::HEARTBEAT, &[], heartbeat.to_string().as_bytes()).await
    }

    /// Sends a message with these properties to queue 0.
    pub async fn sends(&mut self, topic: &str, body: &str, properties: &[(&str, &str)]) -> Frame {
        let properties = packed(properties);
        let fields = [
            ("a", "p"),
            ("b", topic),
            ("c", "TBW102"),
            ("d", "4"),
            ("e", "0"),
            ("f", "0"),
            ("g", "1700000000123"),
            ("h", "7"),
            ("i", properties.as_str()),
            ("j", "0"),
            ("k", "false"),
            ("m", "false"),
        ];
        self.call(code::SEND_SHORT, &fields, body.as_bytes()).await
    }

    /// Asks for messages of queue 0 from an offset on, as a push consumer does. Returns the number of the answer.
    pub async fn asks_for(&mut self, group: &str, topic: &str, offset: impl ToString) -> i64 {
        let offset = offset.to_string();
        let fields = [
            ("consumerGroup", group),
            ("topic", topic),
            ("queueId", "0"),
            ("queueOffset", offset.as_str()),
            ("maxMsgNums", "32"),
            ("sysFlag", "2"),
            ("commitOffset", "0"),
            ("suspendTimeoutMillis", "20000"),
            ("subVersion", "1"),
            ("expressionType", "TAG"),
        ];
        self.ask(code::PULL, &fields, b"").await
    }

    /// Leases messages of all queues. Both times are in milliseconds.
    pub async fn pops(&mut self, group: &str, topic: &str, lease: &str, wait: &str) -> Frame {
        let fields = [
            ("consumerGroup", group),
            ("topic", topic),
            ("queueId", "-1"),
            ("maxMsgNums", "32"),
            ("invisibleTime", lease),
            ("pollTime", wait),
        ];
        self.call(code::POP, &fields, b"").await
    }

    /// Waits for messages of queue 0.
    pub async fn pulls(&mut self, group: &str, topic: &str, offset: impl ToString) -> Vec<Pulled> {
        let asked = self.asks_for(group, topic, offset).await;
        messages(self.answer(asked).await.ok().body)
    }
}

/// The secret signs the values of the fields in the order of their names, and the body.
fn signature(user: &str, secret: &str, fields: &BTreeMap<&str, &str>, body: &[u8]) -> String {
    let content = [fields.values().copied().collect::<String>().as_bytes(), body].concat();
    let header = sign(user, secret.as_bytes(), &content);
    let (_, hex) = header.rsplit_once('=').expect("a signature");
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex digits");
    STANDARD.encode((0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>())
}

/// The number of a message, from the end of the id that the broker has made.
pub fn number_in(message_id: &str) -> String {
    u64::from_str_radix(&message_id[16..], 16).expect("a number").to_string()
}

fn subscription(topic: &str, tags: &str) -> Value {
    json!({"topic": topic, "subString": tags, "expressionType": "TAG", "subVersion": 1})
}

/// Properties as one text.
pub fn packed(properties: &[(&str, &str)]) -> String {
    properties.iter().map(|(name, value)| format!("{name}\u{1}{value}\u{2}")).collect()
}

/// A message, as a client reads it.
#[derive(Debug)]
pub struct Pulled {
    pub queue: u32,
    pub flag: i32,
    pub offset: u64,
    pub number: u64,
    pub born_ms: u64,
    pub failed_attempts: u32,
    pub body: String,
    pub topic: String,
    pub properties: BTreeMap<String, String>,
}

impl Pulled {
    pub fn property(&self, name: &str) -> &str {
        self.properties.get(name).map_or("", String::as_str)
    }
}

fn text(bytes: &mut Bytes, length: usize) -> String {
    String::from_utf8(bytes.split_to(length).to_vec()).expect("text")
}

/// Reads the body of an answer to a pull.
pub fn messages(mut all: Bytes) -> Vec<Pulled> {
    let mut found = Vec::new();
    while let Some(length) = all.first_chunk::<4>().copied() {
        let mut rest = all.split_to(u32::from_be_bytes(length) as usize);
        // Length, magic number, checksum.
        rest.advance(12);
        let (queue, flag, offset, number) = (rest.get_u32(), rest.get_i32(), rest.get_u64(), rest.get_u64());
        let _flags = rest.get_u32();
        let born_ms = rest.get_u64();
        // The hosts of the producer and of the broker, with the time between them.
        rest.advance(24);
        let failed_attempts = rest.get_u32();
        rest.advance(8);
        let body_length = rest.get_u32() as usize;
        let body = text(&mut rest, body_length);
        let topic_length = rest.get_u8().into();
        let topic = text(&mut rest, topic_length);
        let properties_length = rest.get_u16().into();
        let packed = text(&mut rest, properties_length);
        let pair = |entry: &str| {
            let (name, value) = entry.split_once('\u{1}').expect("a name and a value");
            (name.to_owned(), value.to_owned())
        };
        let properties = packed.split_terminator('\u{2}').map(pair).collect();
        found.push(Pulled { queue, flag, offset, number, born_ms, failed_attempts, body, topic, properties });
    }
    found
}
