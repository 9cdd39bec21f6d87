//! Topics: their names and settings, and which consumer groups read them.

use std::collections::{BTreeMap, BTreeSet};

use broker::check;
use broker::limits::EDGE_ANSWER_WAIT;
use broker::names::RETRIES;
use broker::remote;
use machine::access::{Action, Target};
use machine::catalog::{Catalog, Topic};
use machine::rules::acts::outlasts_deletion;
use machine::rules::names::is_reserved_topic;
use machine::settings::TopicSettings;
use proto::admin::admin_server::Admin;
use proto::admin::{self, CreateTopicRequest, DeleteTopicRequest, UpdateTopicRequest};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::attributes::{self, Asked};
use super::{Call, check_listed, fastjson, known};
use crate::commands::{Code, Refusal, Reply, consumers, number, number_or};

/// The values of `perm`.
const READ: u32 = 4;
const READ_AND_WRITE: u32 = 6;
/// A bit that lets sends create other topics. The client for .NET always sets it; here the configuration decides that.
const TEMPLATE: u32 = 1;
/// `mqadmin updateTopic` sends this `readQueueNums` without its option `-r`.
const READ_QUEUES_NOT_GIVEN: u32 = 8;
const SINGLE_TAG: &str = "SINGLE_TAG";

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
            attributes: attributes::of(topic),
            order: false,
            perm: if topic.settings.is_read_only() { READ } else { READ_AND_WRITE },
            read_queue_nums: queues,
            topic_filter_type: SINGLE_TAG,
            topic_name: &topic.name,
            topic_sys_flag: 0,
            write_queue_nums: queues,
        }
    }
}

/// The topics that the caller may list.
fn listed<'c>(call: &Call<'_>, catalog: &'c Catalog) -> Vec<&'c Topic> {
    let access = &call.broker().access;
    let may = |topic: &&Topic| access.may(call.caller, Action::List, Target::topic(&topic.name));
    catalog.topics.values().filter(may).collect()
}

/// Answers with the names of all topics. The tools find consumer groups by the topics for their retries, so each has one here.
pub fn names(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().facts.catalog();
    let mut names: BTreeSet<String> = listed(call, &catalog).iter().map(|topic| topic.name.clone()).collect();
    let may = |name: &&String| call.broker().access.may(call.caller, Action::List, Target::group(name));
    names.extend(catalog.consumers.keys().filter(may).map(|name| format!("{RETRIES}{name}")));
    Ok(Reply::body(fastjson::json(&json!({ "topicList": names })).into_bytes()))
}

/// Answers with the names of system topics.
pub fn system_names(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().facts.catalog();
    let topics = listed(call, &catalog);
    let names: Vec<&str> =
        topics.iter().map(|topic| topic.name.as_str()).filter(|name| is_reserved_topic(name)).collect();
    // From the name server, the tools go on to this broker.
    let body = json!({ "brokerAddr": call.handler.address, "topicList": names });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// Answers with the settings of all topics.
pub fn all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let catalog = call.broker().facts.catalog();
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
    let catalog = call.broker().facts.catalog();
    Ok(Reply::body(fastjson::json(&TopicConfig::of(known(&catalog, name)?)).into_bytes()))
}

/// The requested settings of a topic.
#[derive(Debug, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Wanted {
    topic_name: String,
    read_queue_nums: u32,
    write_queue_nums: u32,
    perm: u32,
    topic_filter_type: String,
    topic_sys_flag: u32,
    attributes: BTreeMap<String, String>,
}

impl Wanted {
    /// Refuses the settings that would have no effect.
    fn check(&self) -> Result<(), Refusal> {
        let Wanted { read_queue_nums: read, write_queue_nums: write, topic_sys_flag: flags, .. } = *self;
        let why = if write == 0 {
            "writeQueueNums is 0: stop the sends to a topic with updateTopicPerm -p 4".to_owned()
        } else if read < write && read != READ_QUEUES_NOT_GIVEN {
            format!(
                "readQueueNums is {read}, but consumers read all {write} queues: give -r and -w the same number"
            )
        } else if flags != 0 {
            format!("topicSysFlag is {flags}, but LedgerMQ has no unit topics: leave -u and -s out")
        } else if self.topic_filter_type == "MULTI_TAG" {
            format!("topicFilterType is MULTI_TAG, but a message has one tag: use {SINGLE_TAG}")
        } else {
            return Ok(());
        };
        Err(Refusal::parameter(why))
    }
}

impl Default for Wanted {
    fn default() -> Wanted {
        Wanted {
            topic_name: String::new(),
            read_queue_nums: READ_QUEUES_NOT_GIVEN,
            write_queue_nums: 16,
            perm: READ_AND_WRITE,
            topic_filter_type: SINGLE_TAG.to_owned(),
            topic_sys_flag: 0,
            attributes: BTreeMap::new(),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct WantedList {
    topic_config_list: Vec<Wanted>,
}

/// Creates a topic, or changes its settings. Every topic is static: its queues keep their numbers when nodes come and go.
pub async fn update(call: &Call<'_>) -> Result<Reply, Refusal> {
    let changes =
        call.fields.get("attributes").unwrap_or_default().split(',').filter(|change| !change.is_empty());
    let changes = changes.map(|change| change.split_once('=').unwrap_or((change, "")));
    let wanted = Wanted {
        topic_name: call.text("topic")?.to_owned(),
        read_queue_nums: number_or(call.fields, "readQueueNums", READ_QUEUES_NOT_GIVEN)?,
        write_queue_nums: number(call.fields, "writeQueueNums")?,
        perm: number(call.fields, "perm")?,
        topic_filter_type: call.fields.get("topicFilterType").unwrap_or(SINGLE_TAG).to_owned(),
        topic_sys_flag: number_or(call.fields, "topicSysFlag", 0)?,
        attributes: changes.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
    };
    apply(call, wanted).await?;
    Ok(Reply::done())
}

/// The topics that the body of a request creates or changes.
///
/// # Errors
/// If the body is invalid.
pub fn names_in(body: &[u8]) -> Result<Vec<String>, Refusal> {
    Ok(consumers::read::<WantedList>(body)?.topic_config_list.into_iter().map(|it| it.topic_name).collect())
}

/// As [`update`], for one topic after the other until one fails.
pub async fn update_all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let all = consumers::read::<WantedList>(call.body)?.topic_config_list;
    check_listed(all.len())?;
    for wanted in all {
        apply(call, wanted).await?;
    }
    Ok(Reply::done())
}

async fn apply(call: &Call<'_>, wanted: Wanted) -> Result<(), Refusal> {
    wanted.check()?;
    let Wanted { topic_name: name, write_queue_nums: queues, perm, attributes, .. } = wanted;
    let perm = perm & !TEMPLATE;
    if ![READ, READ_AND_WRITE].contains(&perm) {
        return Err(Refusal::parameter(format!(
            "perm is {perm}, but a topic is readable and writable (6) or read-only (4): stop its readers with `ledgermq group pause`, \
             or with the rules of users"
        )));
    }
    let Asked { kind, compact } = attributes::asked(&attributes)?;
    let before = call.broker().facts.catalog().topics.get(&name).map(|topic| topic.settings.clone());
    // Only changes are named: a setting may need a feature level.
    let changed = |wanted: bool, is: fn(&TopicSettings) -> bool| {
        (wanted != before.as_ref().is_some_and(is)).then_some(wanted)
    };
    let settings = Some(admin::TopicSettings {
        read_only: changed(perm == READ, TopicSettings::is_read_only),
        compact: compact.and_then(|compact| changed(compact, TopicSettings::is_compacted)),
        ..admin::TopicSettings::default()
    });
    if before.is_some() {
        let kind = (kind != admin::TopicType::Unspecified).then_some(kind as i32);
        let change = UpdateTopicRequest { name, r#type: kind, queues: Some(queues), settings };
        call.service().update_topic(call.request(change)).await?;
    } else {
        let new = CreateTopicRequest { name, r#type: kind as i32, queues, if_not_exists: true, settings };
        call.service().create_topic(call.request(new)).await?;
    }
    Ok(())
}

/// As [`names`], if the request names this cluster.
pub fn of_cluster(call: &Call<'_>) -> Result<Reply, Refusal> {
    match call.text("cluster")? == call.broker().options.cluster {
        true => names(call),
        false => Ok(Reply::body(fastjson::json(&json!({ "topicList": [] })).into_bytes())),
    }
}

/// Deletes a topic. The tools ask for it several times, so it may be gone.
pub async fn delete(call: &Call<'_>) -> Result<Reply, Refusal> {
    let request = DeleteTopicRequest { name: call.text("topic")?.to_owned() };
    if !call.broker().facts.catalog().topics.contains_key(&request.name) {
        return Ok(Reply::done());
    }
    call.service().delete_topic(call.request(request)).await?;
    Ok(Reply::done())
}

/// Answers once this node lists no route for a topic that was deleted, or at once if a deletion only empties the topic.
pub async fn forget(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("topic")?;
    let mut changes = call.broker().facts.catalog_changes();
    let gone =
        changes.wait_for(|catalog| !catalog.topics.contains_key(name) || outlasts_deletion(catalog, name));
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
    let catalog = broker.facts.catalog();
    let topics = [known(&catalog, name)?];
    let mut groups: BTreeSet<String> = call.handler.members.subscribers(name).into_iter().collect();
    // The lags are a moment old, so they can lack a first commit. But they need no answer from every broker group.
    let until = call.deadline.min(Instant::now() + EDGE_ANSWER_WAIT);
    let (lags, subscriptions) =
        tokio::join!(remote::lags(broker, call.deadline), broker.subscriptions_to(&topics, until));
    groups.extend(lags.lags.into_iter().filter(|lag| lag.topic == name).map(|lag| lag.group));
    let subscriptions = subscriptions.unwrap_or_default();
    let readers =
        catalog.consumers.values().filter(|group| subscriptions.contains(&(group.id, topics[0].id)));
    groups.extend(readers.map(|group| group.name.clone()));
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
    use machine::catalog::TopicType;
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
}
