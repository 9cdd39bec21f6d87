//! Which clients are connected, on any node. A client has a connection to several nodes, and is listed once.

use std::collections::BTreeMap;

use broker::remote;
use broker::session::report::ClientReport;
use machine::catalog::StartFrom;
use proto::v2::FilterType;
use raft::clock;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{Call, Question, Told, fastjson};
use crate::commands::consumers::Manner;
use crate::commands::{Code, Refusal, Reply};
use crate::handlers::Handler;
use crate::handlers::members::Member;
use crate::handlers::view::Subscription;
use crate::server::client::Client;

/// The version that stands for all clients of RocketMQ 5: the tools know only those of the older protocol.
const VERSION_5: i32 = 413;

/// A connected client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Connection {
    client_addr: String,
    /// The client's id.
    pub client_id: String,
    /// Its language, in capitals.
    pub language: String,
    version: i32,
}

impl Connection {
    fn of(id: &str, client: &Client) -> Connection {
        let (language, version) = client.program();
        Connection {
            client_addr: client.address.clone(),
            client_id: id.to_owned(),
            language: language.to_owned(),
            version,
        }
    }

    fn of_newer(report: &ClientReport) -> Connection {
        let language = match report.language.as_str() {
            "node" => "NODE_JS".to_owned(),
            // The tools know a fixed list of languages.
            "ledgermq" => "OTHER".to_owned(),
            other => other.to_uppercase(),
        };
        Connection {
            client_addr: report.address.clone(),
            client_id: report.client_id.clone(),
            language,
            version: VERSION_5,
        }
    }
}

/// The clients of a consumer group that are connected to one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Consumers {
    connections: Vec<Connection>,
    manner: Manner,
}

impl Consumers {
    /// Those of this node.
    pub fn of(handler: &Handler, group: &str) -> Consumers {
        let (clients, manner) = handler.members.consumers(group);
        Consumers {
            connections: clients.iter().map(|(id, member)| Connection::of(id, &member.client)).collect(),
            manner,
        }
    }
}

/// Clients by producer group.
pub type Producers = BTreeMap<String, Vec<Connection>>;

/// The producer groups of this node. Clients that have sent no heartbeat yet are left out.
pub(super) fn own_producers(handler: &Handler) -> Producers {
    let connection = |Member { client, .. }: &Member| Some(Connection::of(client.id()?, client));
    let groups = handler.members.producer_groups().into_iter().map(|group| {
        let clients = handler.members.producers(&group);
        (group, clients.iter().filter_map(connection).collect())
    });
    groups.collect()
}

/// Each client once.
fn distinct(connections: impl IntoIterator<Item = Connection>) -> Vec<Connection> {
    let mut clients = BTreeMap::new();
    for connection in connections {
        clients.entry(connection.client_id.clone()).or_insert(connection);
    }
    clients.into_values().collect()
}

/// The clients of a consumer group, and how they read. Only those of the older protocol.
pub(super) async fn of_group(call: &Call<'_>, name: &str) -> (Vec<Connection>, Manner) {
    let mut connections = Vec::new();
    let mut manner = Manner::default();
    for told in call.ask_all(Question::Consumers(name.to_owned())).await {
        if let Told::Consumers(consumers) = told
            && !consumers.connections.is_empty()
        {
            connections.extend(consumers.connections);
            manner = consumers.manner;
        }
    }
    (distinct(connections), manner)
}

/// Answers with the clients of a consumer group and their subscriptions.
pub async fn consumers(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name) = (call.broker(), call.text("consumerGroup")?);
    let (mut connections, mut manner) = of_group(call, name).await;
    let mut subscriptions = call.handler.group(name).await.subscriptions;
    if connections.is_empty() {
        for client in remote::clients_of(broker, name, call.deadline).await {
            connections.push(Connection::of_newer(&client));
            let filters = client.filters.into_iter();
            subscriptions.extend(
                filters.map(|(topic, (kind, expression))| {
                    (topic, Subscription { version: 0, kind, expression })
                }),
            );
        }
        let start = broker.facts.catalog().consumers.get(name).map(|group| group.start);
        manner = newer_manner(start);
    }
    if connections.is_empty() {
        let why = format!("consumer group {name} has no connected clients");
        return Err(Refusal::Error(Code::ConsumerNotOnline, why));
    }
    let subscriptions: BTreeMap<_, _> = subscriptions
        .iter()
        .map(|(topic, subscription)| (topic.as_str(), subscription_data(topic, subscription)))
        .collect();
    let body = json!({
        "connectionSet": connections,
        "consumeFromWhere": manner.consume_from_where,
        "consumeType": manner.consume_type,
        "messageModel": manner.message_model,
        "subscriptionTable": subscriptions,
    });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// How consumers of RocketMQ 5 read, in the older terms.
fn newer_manner(start: Option<StartFrom>) -> Manner {
    let start = match start {
        Some(StartFrom::Last) => "CONSUME_FROM_LAST_OFFSET",
        Some(StartFrom::Time(_)) => "CONSUME_FROM_TIMESTAMP",
        Some(StartFrom::First) | None => "CONSUME_FROM_FIRST_OFFSET",
    };
    Manner {
        consume_type: "CONSUME_PASSIVELY".into(),
        message_model: "CLUSTERING".into(),
        consume_from_where: start.into(),
    }
}

/// A subscription as clients describe it.
fn subscription_data(topic: &str, subscription: &Subscription) -> Value {
    let Subscription { version, kind, expression } = subscription;
    let is_sql = *kind == FilterType::Sql as i32;
    let tags = expression.split("||").map(str::trim).filter(|tag| !is_sql && !tag.is_empty() && *tag != "*");
    let tags: Vec<&str> = tags.collect();
    json!({
        "classFilterMode": false,
        "codeSet": tags.iter().map(|tag| java_hash(tag)).collect::<Vec<i32>>(),
        "expressionType": if is_sql { "SQL92" } else { "TAG" },
        "subString": expression,
        "subVersion": version,
        "tagsSet": tags,
        "topic": topic,
    })
}

/// `String.hashCode` of Java.
fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

async fn by_producer_group(call: &Call<'_>) -> Producers {
    let mut groups = Producers::new();
    for told in call.ask_all(Question::Producers).await {
        if let Told::Producers(producers) = told {
            for (group, connections) in producers {
                groups.entry(group).or_default().extend(connections);
            }
        }
    }
    groups.into_iter().map(|(group, connections)| (group, distinct(connections))).collect()
}

/// Answers with the clients of a producer group.
pub async fn producers(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("producerGroup")?;
    match by_producer_group(call).await.remove(name).filter(|connections| !connections.is_empty()) {
        Some(connections) => {
            Ok(Reply::body(fastjson::json(&json!({ "connectionSet": connections })).into_bytes()))
        }
        None => {
            let why = format!("producer group {name} has no connected clients of RocketMQ 4");
            Err(Refusal::Error(Code::SystemError, why))
        }
    }
}

/// Answers with all producer groups and their clients.
pub async fn all_producers(call: &Call<'_>) -> Result<Reply, Refusal> {
    let now_ms = clock::now_ms();
    let producer = |connection: Connection| {
        json!({
            "clientId": connection.client_id,
            "language": connection.language,
            "lastUpdateTimestamp": now_ms,
            "remoteIP": connection.client_addr,
            "version": connection.version,
        })
    };
    let groups = by_producer_group(call).await.into_iter();
    let groups: BTreeMap<String, Vec<Value>> =
        groups.map(|(group, clients)| (group, clients.into_iter().map(producer).collect())).collect();
    Ok(Reply::body(fastjson::json(&json!({ "data": groups })).into_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_has_its_tags_and_their_hashes() {
        let subscription = |kind: FilterType, expression: &str| {
            let subscription =
                Subscription { version: 17, kind: kind as i32, expression: expression.to_owned() };
            fastjson::json(&subscription_data("orders", &subscription))
        };
        let tags = r#"{"classFilterMode":false,"codeSet":[112785,3027034],"expressionType":"TAG","subString":"red || blue","subVersion":17,"tagsSet":["red","blue"],"topic":"orders"}"#;
        assert_eq!(subscription(FilterType::Tag, "red || blue"), tags);
        let all = r#"{"classFilterMode":false,"codeSet":[],"expressionType":"TAG","subString":"*","subVersion":17,"tagsSet":[],"topic":"orders"}"#;
        assert_eq!(subscription(FilterType::Tag, "*"), all);
        let sql = r#"{"classFilterMode":false,"codeSet":[],"expressionType":"SQL92","subString":"a > 1","subVersion":17,"tagsSet":[],"topic":"orders"}"#;
        assert_eq!(subscription(FilterType::Sql, "a > 1"), sql);
    }

    #[test]
    fn a_client_with_several_connections_is_listed_once() {
        let connection = |address: &str, id: &str| Connection {
            client_addr: address.to_owned(),
            client_id: id.to_owned(),
            language: "JAVA".to_owned(),
            version: 407,
        };
        let found = distinct([connection("a:1", "one"), connection("a:2", "one"), connection("a:3", "two")]);
        assert_eq!(found, [connection("a:1", "one"), connection("a:3", "two")]);
        let text = r#"{"clientAddr":"a:1","clientId":"one","language":"JAVA","version":407}"#;
        assert_eq!(fastjson::json(&found[0]), text);
    }
}
