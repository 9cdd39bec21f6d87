//! Clients and their groups: heartbeats, the members of a consumer group, and the end of a client.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::access::permission;
use broker::delivery::filter;
use broker::remote::clients_of;
use broker::{Caller, resolve};
use machine::access::Action::Subscribe;
use machine::access::Target;
use machine::catalog::ConsumerGroup;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::Handler;
use super::members::Member;
use super::own_topics::create_retry_topic;
use super::view::Subscription;
use crate::commands::consumers::{self, ConsumerData, FilterCheck, Heartbeat, SubscriptionData};
use crate::commands::{Code, Refusal, Reply, check_length, name, pull};
use crate::frame::Fields;
use crate::limits::{GROUPS_PER_CLIENT_MAX, LAST_COMMITS_WAIT, SUBSCRIPTION_BYTES_MAX, SUBSCRIPTIONS_MAX};
use crate::server::client::Client;

/// Notes all groups and subscriptions of a client. A new consumer group is created, with a topic for its retries.
///
/// # Errors
/// If a consumer group or a subscription cannot be served, as without `subscribe` on it. The others are.
pub async fn heartbeat(
    handler: &Handler,
    client: &Arc<Client>,
    caller: &Caller,
    body: &[u8],
) -> Result<Reply, Refusal> {
    let heartbeat: Heartbeat = consumers::read(body)?;
    if heartbeat.client_id.is_empty() {
        return Err(Refusal::parameter("the heartbeat has no clientID"));
    }
    let groups = heartbeat.consumer_data_set.len() + heartbeat.producer_data_set.len();
    if groups > GROUPS_PER_CLIENT_MAX {
        let why = format!("the client has {groups} groups; at most {GROUPS_PER_CLIENT_MAX} are allowed");
        return Err(Refusal::parameter(why));
    }
    check_length("clientID", &heartbeat.client_id)?;
    handler.members.connected(client.identify(&heartbeat.client_id), client);
    for producer in &heartbeat.producer_data_set {
        check_length("groupName", &producer.group_name)?;
        handler.members.produces(&producer.group_name, client, handler.broker.access.user_of(caller));
    }
    let (mut named, mut refused) = (Vec::new(), None);
    for consumer in heartbeat.consumer_data_set {
        let name = consumer.group_name.clone();
        if let Err(refusal) = join(handler, client, caller, &heartbeat.client_id, consumer).await {
            refused.get_or_insert(refusal);
        }
        // A client that is refused for a while, for lack of a leader, still reads. Names without members would only fill the memory.
        if handler.members.has(&name) {
            named.push(name);
        }
    }
    for left in client.named_groups.note(named, Instant::now()) {
        // No client would read its share of the queues.
        handler.members.left(&left, client);
    }
    refused.map_or_else(|| Ok(Reply::done()), Err)
}

async fn join(
    handler: &Handler,
    client: &Arc<Client>,
    caller: &Caller,
    client_id: &str,
    consumer: ConsumerData,
) -> Result<(), Refusal> {
    let (broker, name) = (&handler.broker, consumer.group_name.as_str());
    let permit = broker.group_member(caller, name)?;
    let manner = consumer.manner();
    manner.check()?;
    let subscriptions = &consumer.subscription_data_set;
    let bytes: usize = subscriptions.iter().map(|it| it.topic.len() + it.sub_string.len()).sum();
    if subscriptions.len() > SUBSCRIPTIONS_MAX || bytes > SUBSCRIPTION_BYTES_MAX {
        let count = subscriptions.len();
        return Err(Refusal::parameter(format!(
            "consumer group {name} has {count} subscriptions with {bytes} bytes; at most {SUBSCRIPTIONS_MAX} with \
             {SUBSCRIPTION_BYTES_MAX} bytes are allowed"
        )));
    }
    let deadline = caller.deadline();
    // Before the consumer group is created: it would stay if this client is refused.
    if !handler.has_readers(name) && handler.group(name).await.members.is_empty() {
        let others = clients_of(broker, name, deadline).await;
        if let Some(other) = others.iter().find(|other| handler.is_kept_out_by(other)) {
            return Err(Refusal::Error(
                Code::NoPermission,
                format!(
                    "consumer group {name} has consumers of RocketMQ 5, such as {}: stop them, or use another consumer group",
                    other.client_id
                ),
            ));
        }
    }
    let group = resolve::consumer(broker, caller, name, false, deadline).await?;
    if manner.broadcasts() {
        permit.note_broadcast(&group, deadline).await;
    }
    create_retry_topic(handler, caller, name).await?;
    // Other clients of the consumer group get this filter until their own heartbeat.
    let (mut subscriptions, mut refused) = (BTreeMap::new(), None);
    for (topic, wanted) in consumer.subscription_data_set.into_iter().map(subscription) {
        let admitted = broker.access.admit(caller, &[permission::topic(&topic, &[Subscribe])]);
        match admitted {
            Ok(()) => drop(subscriptions.insert(topic, wanted)),
            Err(fault) => refused = refused.or(Some(fault)),
        }
    }
    let member = Member { client: client.clone(), user: broker.access.user_of(caller) };
    handler.members.join(name, client_id, member, manner, subscriptions);
    refused.map_or(Ok(()), |fault| Err(fault.into()))
}

fn subscription(data: SubscriptionData) -> (String, Subscription) {
    let filter = pull::filter(&data.expression_type, &data.sub_string);
    let subscription =
        Subscription { version: data.sub_version, kind: filter.kind(), expression: filter.text };
    (data.topic, subscription)
}

/// Removes a client of the caller's user from the groups that it names. First its last offsets are written: the next client that
/// reads its queues may ask another node.
///
/// # Errors
/// If the request names no client.
pub async fn unregister(
    handler: &Handler,
    client: &Arc<Client>,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let client_id = name(fields, "clientID")?;
    if let Some(group) = fields.get("producerGroup") {
        handler.members.stops_producing(group, client);
    }
    if let Some(group) = fields.get("consumerGroup") {
        // The client does not wait longer, and the offsets are written later.
        let _ = timeout(LAST_COMMITS_WAIT, handler.broker.commits.write_of(&handler.broker, group)).await;
        handler.members.leave(group, client_id, handler.broker.access.user_of(caller).as_ref());
    }
    Ok(Reply::done())
}

/// Answers with the ids of the clients of a consumer group. Each of them takes its share of the queues by this list. So it must
/// not lack one: after an error a client keeps the queues that it has.
///
/// # Errors
/// If a client may be missing.
pub async fn members(
    handler: &Handler,
    client: &Client,
    caller: &Caller,
    fields: &Fields,
) -> Result<Reply, Refusal> {
    let name = name(fields, "consumerGroup")?;
    let mut topics = handler.members.topics(name, client);
    topics.retain(|topic| handler.broker.access.may(caller, Subscribe, Target::topic(topic)));
    let members = member_ids(handler, client, name, &topics).await?;
    Ok(Reply::body(json!({ "consumerIdList": members }).to_string().into_bytes()))
}

/// The ids of the clients of a consumer group, in ascending order. `client`: one of them. A client that may not read one of `topics`
/// is left out: nobody would read its share of the queues.
///
/// # Errors
/// If a client may be missing.
pub async fn member_ids(
    handler: &Handler,
    client: &Client,
    name: &str,
    topics: &[String],
) -> Result<Vec<String>, Refusal> {
    let view = handler.readers(name, topics).await;
    let lacks = |why: &str| Err(Refusal::Error(Code::SystemError, format!("consumer group {name} {why}")));
    let is_older = |group: &ConsumerGroup| group.created_ms < handler.started_ms;
    if !view.is_settled && handler.broker.facts.catalog().consumers.get(name).is_some_and(is_older) {
        // The first client to connect again would take the queues of the others, which still process messages.
        return lacks("may have clients that have not connected again after a restart: try again later");
    }
    if view.lacks_members {
        return lacks("may have clients that this node does not know yet: try again later");
    }
    let is_asker_missing = client.id().is_some_and(|id| !view.members.iter().any(|member| member == id));
    if view.members.is_empty() || is_asker_missing {
        return lacks("does not have this client yet: try again after a heartbeat");
    }
    Ok(view.members)
}

/// Checks the filter of a consumer before it starts.
///
/// # Errors
/// If the filter is invalid.
pub fn check_filter(body: &[u8]) -> Result<Reply, Refusal> {
    let SubscriptionData { expression_type, sub_string, .. } =
        consumers::read::<FilterCheck>(body)?.subscription_data;
    filter::parse(&pull::filter(&expression_type, &sub_string))?;
    Ok(Reply::done())
}
