//! Clients of both protocols. Their timeouts are as short as those of the official clients.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::access::{Broker, ClientError, HostPort, resource};
use credentials::signature::sign;
use proto::v2;
use serde_json::{Value, json};
use testkit::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The official clients try a send three times.
const ATTEMPTS: usize = 3;
/// Long enough for an election on a slow machine.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a message of `orders` over gRPC, always to the same address. Returns its offset.
pub async fn send(broker: &Broker, id: &str) -> Result<i64, ClientError> {
    let system = v2::SystemProperties {
        message_id: id.to_owned(),
        body_encoding: v2::Encoding::Identity as i32,
        message_type: v2::MessageType::Normal as i32,
        born_timestamp: Some(SystemTime::now().into()),
        ..Default::default()
    };
    let message = v2::Message {
        topic: Some(resource("orders")),
        system_properties: Some(system),
        body: id.as_bytes().to_vec().into(),
        ..Default::default()
    };
    let attempt = async || {
        let request = v2::SendMessageRequest { messages: vec![message.clone()] };
        let request = broker.headers.request(request, ATTEMPT_TIMEOUT);
        let answer = broker.answer(broker.messaging().send_message(request).await)?;
        ClientError::of_answer(answer.status).map(|()| answer.entries[0].offset)
    };
    for _ in 1..ATTEMPTS {
        if let Ok(offset) = attempt().await {
            return Ok(offset);
        }
    }
    attempt().await
}

/// The addresses in the route and in the assignment of `orders`, for a client that says it was `configured` with one.
pub async fn routed(broker: &Broker, configured: Option<&str>) -> BTreeSet<String> {
    let endpoints = configured.map(|text| text.parse::<HostPort>().expect("an address").endpoints());
    let topic = Some(resource("orders"));
    let request = v2::QueryRouteRequest { topic: topic.clone(), endpoints: endpoints.clone() };
    let route = broker.messaging().query_route(broker.headers.request(request, PATIENCE)).await;
    let request = v2::QueryAssignmentRequest { topic, group: Some(resource("newer")), endpoints };
    let assigned = broker.messaging().query_assignment(broker.headers.request(request, PATIENCE)).await;
    let (route, assigned) = (route.expect("a route").into_inner(), assigned.expect("queues").into_inner());
    assert!(!route.message_queues.is_empty() && !assigned.assignments.is_empty(), "{route:?} {assigned:?}");
    let assigned = assigned.assignments.into_iter().filter_map(|assignment| assignment.message_queue);
    let address = |queue: v2::MessageQueue| Some(HostPort::of(&queue.broker?.endpoints?)?.to_string());
    route
        .message_queues
        .into_iter()
        .chain(assigned)
        .map(|queue| address(queue).expect("an address"))
        .collect()
}

/// An answer to a client of RocketMQ 4.
#[derive(Debug)]
pub struct Answer {
    pub header: Value,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn is_ok(&self) -> bool {
        self.header["code"] == 0
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        assert!(self.is_ok(), "{}", self.header);
        serde_json::from_slice(&self.body).expect("JSON")
    }
}

/// A client of RocketMQ 4. It never connects again.
pub struct Older {
    pub language: &'static str,
    stream: TcpStream,
    user: Option<(&'static str, &'static str)>,
    opaque: i64,
    /// The requests that are not answered yet, and answers that nobody has asked for yet.
    answers: HashMap<i64, Option<Answer>>,
    /// The codes of the requests that it has got.
    told: Vec<Value>,
}

impl Older {
    pub async fn connect(address: (&str, u16), user: Option<(&'static str, &'static str)>) -> Older {
        let stream = TcpStream::connect(address).await.expect("a connection");
        Older { language: "JAVA", stream, user, opaque: 0, answers: HashMap::new(), told: Vec::new() }
    }

    /// Sends a request, and returns the number of its answer.
    pub async fn ask(&mut self, code: i32, fields: &[(&str, &str)], body: &str) -> i64 {
        let mut fields: BTreeMap<&str, String> =
            fields.iter().map(|(name, it)| (*name, (*it).to_owned())).collect();
        if let Some((user, secret)) = self.user {
            fields.insert("AccessKey", user.to_owned());
            let content = fields.values().cloned().collect::<String>() + body;
            let signed = sign(user, secret.as_bytes(), content.as_bytes());
            let (_, hex) = signed.rsplit_once('=').expect("a signature");
            let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex digits");
            fields.insert(
                "Signature",
                STANDARD.encode((0..hex.len()).step_by(2).map(byte).collect::<Vec<_>>()),
            );
        }
        self.opaque += 1;
        let header = json!({ "code": code, "extFields": fields, "language": self.language, "opaque": self.opaque, "version": 407 });
        let header = header.to_string();
        let lengths =
            [4 + header.len() + body.len(), header.len()].map(|length| (length as u32).to_be_bytes());
        let frame = [lengths.as_flattened(), header.as_bytes(), body.as_bytes()].concat();
        self.stream.write_all(&frame).await.expect("the connection is open");
        self.answers.insert(self.opaque, None);
        self.opaque
    }

    /// Waits for an answer.
    pub async fn answer(&mut self, opaque: i64) -> Answer {
        while self.answers[&opaque].is_none() {
            self.read().await;
        }
        self.answers.remove(&opaque).flatten().expect("it has come")
    }

    pub async fn call(&mut self, code: i32, fields: &[(&str, &str)], body: &str) -> Answer {
        let opaque = self.ask(code, fields, body).await;
        self.answer(opaque).await
    }

    /// Waits until it has been told that the members of its consumer group have changed.
    pub async fn hears_of_a_change(&mut self) {
        while !self.told.contains(&json!(40)) {
            self.read().await;
        }
    }

    /// Forgets what it has been told.
    pub fn forget(&mut self) {
        self.told.clear();
    }

    async fn read(&mut self) {
        let length = timeout(PATIENCE, self.stream.read_u32()).await.expect("in time").expect("a frame");
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).await.expect("a whole frame");
        let (length, rest) = frame.split_first_chunk().expect("a header");
        let (header, body) = rest.split_at(u32::from_be_bytes(*length) as usize);
        let header: Value = serde_json::from_slice(header).expect("JSON");
        if header["flag"].as_i64().expect("a flag") & 1 == 0 {
            return self.told.push(header["code"].clone());
        }
        let asked = self.answers.get_mut(&header["opaque"].as_i64().expect("a number"));
        let asked = asked.filter(|answer| answer.is_none()).expect("one answer for each request");
        *asked = Some(Answer { header, body: body.to_vec() });
    }

    /// The addresses in the route of `orders`.
    pub async fn routed(&mut self) -> BTreeSet<String> {
        let route = self.call(105, &[("topic", "orders")], "").await.json();
        let brokers = route["brokerDatas"].as_array().expect("brokers");
        brokers
            .iter()
            .map(|broker| broker["brokerAddrs"]["0"].as_str().expect("an address").to_owned())
            .collect()
    }

    /// Starts to send a message of `orders`.
    pub async fn starts_send(&mut self, id: &str) -> i64 {
        let properties = format!("UNIQ_KEY\u{1}{id}\u{2}");
        let fields = [
            ("a", "p"),
            ("b", "orders"),
            ("e", "0"),
            ("f", "0"),
            ("g", "1700000000123"),
            ("h", "0"),
            ("i", properties.as_str()),
        ];
        self.ask(310, &fields, id).await
    }

    /// Waits for the answer to a send, and returns the offset. It sends again only if a node says that it has failed: on a slow
    /// machine an election may take longer than a node waits.
    pub async fn ends_send(&mut self, opaque: i64, id: &str) -> i64 {
        let mut answer = self.answer(opaque).await;
        for _ in 0..2 * ATTEMPTS {
            if !answer.is_ok() {
                let again = self.starts_send(id).await;
                answer = self.answer(again).await;
            }
        }
        let offset = answer.header["extFields"]["queueOffset"].as_str().and_then(|text| text.parse().ok());
        offset.unwrap_or_else(|| panic!("{}", answer.header))
    }

    /// The port of the broker that the first message of `orders` names as its store.
    pub async fn store_port(&mut self) -> u16 {
        let fields = [
            ("consumerGroup", "older"),
            ("topic", "orders"),
            ("queueId", "0"),
            ("queueOffset", "0"),
            ("maxMsgNums", "1"),
            ("sysFlag", "6"),
            ("subscription", "*"),
            ("commitOffset", "0"),
            ("suspendTimeoutMillis", "15000"),
            ("subVersion", "1"),
        ];
        let pulled = self.call(11, &fields, "").await;
        assert!(pulled.is_ok(), "{}", pulled.header);
        // The store's IPv4 address is at 64, and its port has four bytes.
        u16::from_be_bytes([pulled.body[70], pulled.body[71]])
    }

    /// Sends a heartbeat as a member of the consumer group `older`.
    pub async fn joins(&mut self, id: &str) {
        let subscription =
            json!({ "topic": "orders", "subString": "*", "expressionType": "TAG", "subVersion": 1 });
        let consumer = json!({
            "groupName": "older", "consumeType": "CONSUME_PASSIVELY", "messageModel": "CLUSTERING",
            "consumeFromWhere": "CONSUME_FROM_LAST_OFFSET", "subscriptionDataSet": [subscription],
        });
        let heartbeat = json!({ "clientID": id, "producerDataSet": [], "consumerDataSet": [consumer] });
        let answer = self.call(34, &[], &heartbeat.to_string()).await;
        assert!(answer.is_ok(), "{}", answer.header);
    }

    /// Waits until the consumer group has exactly these members.
    pub async fn until_members(&mut self, wanted: &[&str]) {
        let listed = async {
            loop {
                let answer = self.call(38, &[("consumerGroup", "older")], "").await;
                if answer.is_ok() && answer.json()["consumerIdList"] == json!(wanted) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(PATIENCE, listed).await.expect("the members are known in time");
    }
}
