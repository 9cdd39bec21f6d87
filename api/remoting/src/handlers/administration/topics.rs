//! Topics: their names and settings, and which consumer groups read them.

use std::collections::{BTreeMap, BTreeSet};

use broker::check::{self, reserved};
use broker::names::RETRIES;
use broker::remote;
use machine::access::{Action, Target};
use machine::catalog::{Catalog, Topic, TopicType};
use proto::admin::admin_server::Admin;
use proto::admin::{self, CreateTopicRequest, DeleteTopicRequest, UpdateTopicRequest};
use serde::Serialize;
use serde_json::json;
use tokio::time::timeout_at;

use super::{Call, fastjson, known};
use crate::commands::{Code, Refusal, Reply, number};

/// Readable and writable: a topic always is both.
const PERMISSION: u32 = 6;
/// The attribute with the type of a topic. Changes have a sign before the name.
const MESSAGE_TYPE: &str = "message.type";

/// The settings of a topic.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct TopicConfig<'a> {
    attributes: BTreeMap<&'static str, &'static str>,
    order: bool,
    perm: u32,
    read_queue_nums: usize,
    topic_filter_type: &'static str,
    topic_name: &'a str,
    topic_sys_flag: u32,
    write_queue_nums: usize,
}

impl<'a> TopicConfig<'a> {
    fn of(topic: &'a Topic) -> TopicConfig<'a> {
        let queues = topic.queues.len();
        TopicConfig {
            attributes: [(MESSAGE_TYPE, type_name(topic.kind))].into(),
            order: false,
            perm: PERMISSION,
            read_queue_nums: queues,
            topic_filter_type: "SINGLE_TAG",
            topic_name: &topic.name,
            topic_sys_flag: 0,
            write_queue_nums: queues,
        }
    }
}

/// The name of a type. The tools know no others.
fn type_name(kind: TopicType) -> &'static str {
    match kind {
        TopicType::Normal => "NORMAL",
        TopicType::Fifo => "FIFO",
        TopicType::Delay => "DELAY",
        TopicType::Transaction => "TRANSACTION",
        TopicType::Mixed => "MIXED",
        TopicType::Priority | TopicType::Lite => "UNSPECIFIED",
    }
}

/// The type in the changed attributes of a topic, such as `+message.type=FIFO,-other`.
fn asked_type(attributes: &str) -> Result<admin::TopicType, Refusal> {
    let named = attributes.split(',').find_map(|change| {
        let (name, value) = change.split_once('=')?;
        (name.trim_start_matches('+') == MESSAGE_TYPE).then_some(value)
    });
    Ok(match named {
        None | Some("UNSPECIFIED") => admin::TopicType::Unspecified,
        Some("NORMAL") => admin::TopicType::Normal,
        Some("FIFO") => admin::TopicType::Fifo,
        Some("DELAY") => admin::TopicType::Delay,
        Some("TRANSACTION") => admin::TopicType::Transaction,
        Some("MIXED") => admin::TopicType::Mixed,
        Some(other) => return Err(Refusal::parameter(format!("{other} is not a type of topics"))),
    })
}

/// The topics that the caller may list.
fn listed<'c>(call: &Call<'_>, catalog: &'c Catalog) -> Vec<&'c Topic> {
    let access = &call.broker().access;
    let may = |topic: &&Topic| access.may(call.caller, Action::List, Target::topic(&topic.name));
    catalog.topics.values().filter(may).collect()
}

/// Answers with the names of all topics. The tools find consumer groups by the topics for their retries, so each has one here.
pub fn names(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().node.catalog();
    let mut names: BTreeSet<String> = listed(call, &catalog).iter().map(|topic| topic.name.clone()).collect();
    let may = |name: &&String| call.broker().access.may(call.caller, Action::List, Target::group(name));
    names.extend(catalog.consumers.keys().filter(may).map(|name| format!("{RETRIES}{name}")));
    Ok(Reply::body(fastjson::json(&json!({ "topicList": names })).into_bytes()))
}

/// Answers with the names of system topics.
pub fn system_names(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().node.catalog();
    let is_system =
        |name: &&str| reserved::TOPIC_NAMES.contains(name) || name.starts_with(reserved::TOPIC_PREFIX);
    let topics = listed(call, &catalog);
    let names: Vec<&str> = topics.iter().map(|topic| topic.name.as_str()).filter(is_system).collect();
    // From the name server, the tools go on to this broker.
    let body = json!({ "brokerAddr": call.handler.address, "topicList": names });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// Answers with the settings of all topics.
pub fn all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().node.catalog();
    let topics = listed(call, &catalog);
    let table: BTreeMap<&str, TopicConfig<'_>> =
        topics.into_iter().map(|topic| (topic.name.as_str(), TopicConfig::of(topic))).collect();
    let body = json!({ "dataVersion": data_version(&catalog), "topicConfigTable": table });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// The version of the catalog, as tools compare it.
pub(super) fn data_version(catalog: &Catalog) -> serde_json::Value {
    json!({ "counter": catalog.version, "stateVersion": 0, "timestamp": 0 })
}

/// Answers with the settings of a topic.
pub fn one(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("topic")?;
    let catalog = call.broker().node.catalog();
    Ok(Reply::body(fastjson::json(&TopicConfig::of(known(&catalog, name)?)).into_bytes()))
}

/// Creates a topic, or changes its type and its number of queues.
pub async fn update(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("topic")?.to_owned();
    // Those that nobody writes to would have no messages.
    let queues: u32 = number(call.fields, "writeQueueNums")?;
    let permission: u32 = number(call.fields, "perm")?;
    if permission != PERMISSION {
        return Err(Refusal::parameter(format!(
            "perm is {permission}, but a topic is always readable and writable (6): use the rules of users instead"
        )));
    }
    let kind = asked_type(call.fields.get("attributes").unwrap_or_default())?;
    let (service, is_known) = (call.service(), call.broker().node.catalog().topics.contains_key(&name));
    if is_known {
        let kind = (kind != admin::TopicType::Unspecified).then_some(kind as i32);
        let change = UpdateTopicRequest { name, r#type: kind, queues: Some(queues), settings: None };
        service.update_topic(call.request(change)).await?;
    } else {
        let new =
            CreateTopicRequest { name, r#type: kind as i32, queues, if_not_exists: true, settings: None };
        service.create_topic(call.request(new)).await?;
    }
    Ok(Reply::done())
}

/// Deletes a topic. The tools ask for it several times, so it may be gone.
pub async fn delete(call: &Call<'_>) -> Result<Reply, Refusal> {
    let request = DeleteTopicRequest { name: call.text("topic")?.to_owned() };
    if !call.broker().node.catalog().topics.contains_key(&request.name) {
        return Ok(Reply::done());
    }
    call.service().delete_topic(call.request(request)).await?;
    Ok(Reply::done())
}

/// Answers once this node lists no route for a topic that was deleted.
pub async fn forget(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("topic")?;
    let mut changes = call.broker().node.catalog_changes();
    let gone = changes.wait_for(|catalog| !catalog.topics.contains_key(name));
    match timeout_at(call.deadline, gone).await {
        Ok(Ok(_)) => Ok(Reply::done()),
        _ => Err(Refusal::Error(
            Code::SystemError,
            format!("topic {name} exists: delete it from the brokers first"),
        )),
    }
}

/// Answers with the consumer groups that have read a topic, or subscribe to it.
pub async fn readers(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (broker, name) = (call.broker(), call.text("topic")?);
    known(&broker.node.catalog(), name)?;
    let mut groups: BTreeSet<String> = call.handler.members.subscribers(name).into_iter().collect();
    let lags = remote::lags(broker, call.deadline).await;
    groups.extend(lags.into_iter().filter(|lag| lag.topic == name).map(|lag| lag.group));
    let clients = remote::clients_of(broker, "", call.deadline).await;
    let subscribed = clients.into_iter().filter(|client| client.topics.iter().any(|topic| topic == name));
    groups.extend(subscribed.map(|client| client.group));
    groups.retain(|group| {
        check::name::group(group).is_ok()
            && broker.access.may(call.caller, Action::List, Target::group(group))
    });
    Ok(Reply::body(fastjson::json(&json!({ "groupList": groups })).into_bytes()))
}

#[cfg(test)]
mod tests {
    use machine::names::{RaftGroupId, TopicId};

    use super::*;

    #[test]
    fn the_settings_of_a_topic_have_this_form() {
        let topic = Topic {
            id: TopicId(4),
            name: "orders".to_owned(),
            kind: TopicType::Fifo,
            queues: vec![RaftGroupId(1); 8],
            created_ms: 0,
            revision: 0,
            settings: Default::default(),
            spread: 0,
            mapping: Default::default(),
        };
        let expected = r#"{"attributes":{"message.type":"FIFO"},"order":false,"perm":6,"readQueueNums":8,"topicFilterType":"SINGLE_TAG","topicName":"orders","topicSysFlag":0,"writeQueueNums":8}"#;
        assert_eq!(fastjson::json(&TopicConfig::of(&topic)), expected);
    }

    #[test]
    fn the_type_is_an_attribute() {
        assert_eq!(asked_type(""), Ok(admin::TopicType::Unspecified));
        assert_eq!(asked_type("+cleanup.policy=DELETE,+message.type=DELAY"), Ok(admin::TopicType::Delay));
        assert_eq!(asked_type("-message.type"), Ok(admin::TopicType::Unspecified));
        assert!(asked_type("+message.type=ODD").is_err());
    }
}
