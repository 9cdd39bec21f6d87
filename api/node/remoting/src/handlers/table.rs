//! Every request: its code, the permissions that it needs, and its answer. A row without permissions does not compile, and a code
//! without a row is not served.

use std::sync::Arc;

use broker::access::permission::RequiredPermission::{self, Admin, Cluster};
use broker::access::permission::{group, route, topic};
use broker::{Admitted, Caller};
use machine::access::Action::{Create, Delete, Get, Subscribe, Update};

use super::administration::{
    Call, accounts, brokers, codes, connections, errands, figures, groups, keys, left_behind, messages,
    offsets as progress, reset, statistics, topics, users,
};
use super::{
    Handler, assignment, heartbeat, locking, offsets, pop, pull, recall, reply, retry, send, transactions,
};
use crate::commands::consumers::{self, AssignmentRequest, LockRequest, ModeRequest};
use crate::commands::{Refusal, Reply, request, text};
use crate::frame::Frame;
use crate::names;
use crate::server::client::Client;

type Needs<'a> = Vec<RequiredPermission<'a>>;

/// The request must be signed by an enabled user.
const SIGNED: [RequiredPermission<'static>; 0] = [];
/// The same, and the broker checks the rest: the answer calls one of [`broker::operations`].
const BY_PERMIT: [RequiredPermission<'static>; 0] = [];

/// Checks that the caller has the permissions for a request.
///
/// # Errors
/// If it has not, the request does not name its resources, or its code has no row.
pub fn admit(handler: &Handler, caller: &Caller, asked: &Frame) -> Result<Admitted, Refusal> {
    handler.broker.admit_unparsed(caller, || needs(handler, asked))
}

/// Rows of `CODE => permissions, answer;`, after the names that they use.
macro_rules! requests {
    (
        |$handler:ident, $client:ident, $caller:ident, $asked:ident, $field:ident, $call:ident|
        $($code:pat => $needs:expr, $answer:expr;)*
    ) => {
        fn needs<'a>($handler: &Handler, $asked: &'a Frame) -> Result<Needs<'a>, Refusal> {
            let $field = |name: &str| text(&$asked.fields, name);
            match $asked.code {
                $($code => Ok(Vec::from_iter($needs)),)*
                other => Err(Refusal::not_served(other)),
            }
        }

        /// Answers a request that has passed [`admit`]. Each answer is boxed, so that a waiting pull needs only its own memory.
        pub async fn answer($handler: &Handler, admitted: Admitted, $client: &Arc<Client>, $caller: &Caller, $asked: Frame) -> Result<Reply, Refusal> {
            let $call = &Call::new($handler, admitted, $client, $caller, &$asked);
            match $asked.code {
                $($code => Box::pin(async { $answer }).await,)*
                other => Err(Refusal::not_served(other)),
            }
        }
    };
}

requests! {
    |handler, client, caller, asked, field, call|

    request::GET_ROUTEINFO_BY_TOPIC =>
        Some(field("topic")?).filter(|name| !names::is_no_topic(name, &handler.broker.options.cluster)).map(route),
        names::route(handler, caller, &asked.fields, true).await;

    // Producers. The topic for message traces is a topic like the others.
    request::SEND_MESSAGE | request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE =>
        BY_PERMIT, send::send(handler, client, caller, asked).await;
    request::RECALL_MESSAGE => BY_PERMIT, recall::recall(handler, caller, &asked.fields).await;
    request::END_TRANSACTION => BY_PERMIT, transactions::end(handler, caller, &asked.fields).await;

    // Consumers.
    request::PULL_MESSAGE | request::LITE_PULL_MESSAGE => BY_PERMIT, pull::pull(handler, client, caller, &asked.fields).await;
    request::POP_MESSAGE => BY_PERMIT, pop::pop(handler, client, caller, &asked.fields).await;
    request::ACK_MESSAGE => BY_PERMIT, pop::acknowledge(handler, caller, &asked.fields).await;
    request::CHANGE_MESSAGE_INVISIBLE_TIME => BY_PERMIT, pop::change_lease(handler, caller, &asked.fields).await;
    request::SET_MESSAGE_REQUEST_MODE =>
        [group(consumers::read::<ModeRequest>(&asked.body)?.consumer_group, &[Update])],
        assignment::set_mode(call.broker(), caller, &asked.body).await;
    request::QUERY_CONSUMER_OFFSET => BY_PERMIT, offsets::committed(handler, client, caller, &asked.fields).await;
    request::UPDATE_CONSUMER_OFFSET => BY_PERMIT, offsets::commit(handler, client, caller, &asked.fields).await;
    request::SEARCH_OFFSET_BY_TIMESTAMP => BY_PERMIT, offsets::at_time(handler, caller, &asked.fields).await;
    request::GET_MAX_OFFSET => BY_PERMIT, offsets::end(handler, caller, &asked.fields).await;
    request::GET_MIN_OFFSET => BY_PERMIT, offsets::first(handler, caller, &asked.fields).await;
    codes::GET_EARLIEST_MSG_STORETIME => BY_PERMIT, progress::first_time(call).await;
    request::GET_CONSUMER_LIST_BY_GROUP =>
        [group(field("consumerGroup")?, &[Subscribe])], heartbeat::members(handler, client, caller, &asked.fields).await;
    request::QUERY_ASSIGNMENT =>
        consumers::read(&asked.body).map(|it: AssignmentRequest| reading([it.topic], it.consumer_group))?,
        assignment::assign(handler, client, caller, &asked.body).await;
    request::LOCK_BATCH_MQ => of_locks(asked)?, locking::lock(handler, client, caller, &asked.body).await;
    request::UNLOCK_BATCH_MQ => of_locks(asked)?, locking::unlock(handler, caller, &asked.body).await;
    // The broker also checks the topic of the message.
    request::CONSUMER_SEND_MSG_BACK =>
        [group(field("group")?, &[Subscribe])], retry::send_back(handler, client, caller, &asked.fields).await;
    // The node of the waiting client checks `subscribe` on the topic of its request message.
    request::SEND_REPLY_MESSAGE | request::SEND_REPLY_MESSAGE_V2 => SIGNED, reply::reply(handler, client, caller, asked).await;

    // Clients. A heartbeat is served in part: for the consumer groups and topics that its user may subscribe to.
    request::HEART_BEAT => SIGNED, heartbeat::heartbeat(handler, client, caller, &asked.body).await;
    request::UNREGISTER_CLIENT =>
        field("consumerGroup").ok().map(|name| group(name, &[Subscribe])),
        heartbeat::unregister(handler, client, caller, &asked.fields).await;
    request::CHECK_CLIENT_CONFIG => SIGNED, heartbeat::check_filter(&asked.body);
    // The cluster stores no such keys, and a key that does not exist counts as deleted.
    codes::DELETE_KEY_FROM_NAMES => SIGNED, Ok(Reply::done());
    codes::PUT_KEY => [topic(field("key")?, &[Create, Update])], keys::put(call);
    codes::GET_KEY => [route(field("key")?)], keys::get(call);
    // Retention and the deletion of a topic leave nothing for these to clean.
    codes::CLEAN_EXPIRED_QUEUES | codes::CLEAN_UNUSED_TOPICS => [Cluster(Update)], Ok(Reply::done());

    // Tools. A list has only the entries that the caller may list.
    codes::GET_ALL_TOPICS_FROM_NAMES => SIGNED, topics::names(call);
    codes::GET_SYSTEM_TOPICS_FROM_NAMES | codes::GET_SYSTEM_TOPICS => SIGNED, topics::system_names(call);
    codes::GET_TOPICS_BY_CLUSTER => SIGNED, topics::of_cluster(call);
    codes::GET_BROKER_CONSUME_STATS => SIGNED, progress::of_all_groups(call).await;
    codes::GET_ALL_TOPIC_CONFIG => SIGNED, topics::all(call);
    codes::GET_ALL_GROUP_CONFIG => SIGNED, groups::all(call);
    codes::GET_BROKER_CLUSTER_INFO => [Cluster(Get)], brokers::all(call);
    codes::GET_BROKER_RUNTIME_INFO => [Cluster(Get)], figures::of_node(call).await;
    codes::GET_BROKER_CONFIG => [Cluster(Get)], brokers::configuration(call);
    codes::GET_ACCOUNTS_VERSION => [Cluster(Get)], accounts::version(call);
    // A producer group belongs to no topic.
    codes::GET_PRODUCER_CONNECTION_LIST => [Cluster(Get)], connections::producers(call).await;
    codes::GET_ALL_PRODUCER_INFO => [Cluster(Get)], connections::all_producers(call).await;
    codes::GET_TOPIC_CONFIG => [topic(field("topic")?, &[Get])], topics::one(call);
    codes::GET_TOPIC_STATS_INFO => [topic(field("topic")?, &[Get])], progress::of_topic(call).await;
    codes::QUERY_TOPIC_CONSUME_BY_WHO => [topic(field("topic")?, &[Get])], topics::readers(call).await;
    // The admin service checks the one of both actions that applies.
    codes::UPDATE_TOPICS =>
        topics::names_in(&asked.body)?.into_iter().map(|name| topic(name, &[Create, Update])), topics::update_all(call).await;
    codes::UPDATE_GROUPS =>
        groups::names_in(&asked.body)?.into_iter().map(|name| group(name, &[Create, Update])), groups::update_all(call).await;
    codes::UPDATE_TOPIC | codes::UPDATE_STATIC_TOPIC => [topic(field("topic")?, &[Create, Update])], topics::update(call).await;
    codes::UPDATE_GROUP => [group(groups::name_in(&asked.body)?, &[Create, Update])], groups::update(call).await;
    codes::DELETE_TOPIC => [topic(field("topic")?, &[Delete])], topics::delete(call).await;
    codes::DELETE_TOPIC_FROM_NAMES => [topic(field("topic")?, &[Delete])], topics::forget(call).await;
    codes::DELETE_GROUP => [group(field("groupName")?, &[Delete])], groups::delete(call).await;
    codes::GET_GROUP_CONFIG => [group(field("group")?, &[Get])], groups::one(call);
    // Consumers for .NET find their start here.
    codes::GET_CONSUME_STATS => [group(field("consumerGroup")?, &[Get, Subscribe])], progress::of_group(call).await;
    codes::QUERY_TOPICS_BY_CONSUMER => [group(field("group")?, &[Get])], progress::topics(call).await;
    codes::QUERY_CONSUME_TIME_SPAN => [topic(field("topic")?, &[Get]), group(field("group")?, &[Get])], progress::time_spans(call).await;
    codes::GET_CONSUMER_CONNECTION_LIST => [group(field("consumerGroup")?, &[Get])], connections::consumers(call).await;
    // The stacks of threads show the whole program, as for clients of the newer protocol.
    codes::GET_CONSUMER_RUNNING_INFO =>
        [group(field("consumerGroup")?, &[Get])].into_iter().chain((field("jstackEnable") == Ok("true")).then_some(Cluster(Get))),
        errands::running_info(call).await;
    codes::RESET_OFFSET => [topic(field("topic")?, &[Subscribe]), group(field("group")?, &[Update])], reset::reset(call).await;
    codes::VIEW_BROKER_STATS_DATA => of_statistics(field("statsName")?, field("statsKey")?), statistics::view(call).await;
    codes::QUERY_MESSAGE => [topic(field("topic")?, &[Subscribe])], messages::search(call).await;
    codes::VIEW_MESSAGE_BY_ID => BY_PERMIT, messages::view(call).await;
    codes::CONSUME_MESSAGE_DIRECTLY => [group(field("consumerGroup")?, &[Update]), Cluster(Update)], messages::consume(call).await;

    // Mirrors.
    request::GET_LEFT_BEHIND =>
        field("topic")?.split(',').map(|name| topic(name, &[Subscribe])), left_behind::of_topics(call).await;

    codes::UPDATE_ACCOUNT => [Admin], accounts::update(call).await;
    codes::DELETE_ACCOUNT => [Admin], accounts::delete(call).await;
    codes::SET_UNSIGNED_ADDRESSES => [Admin], accounts::set_addresses(call);
    codes::GET_ALL_ACCOUNTS => [Admin], accounts::all(call).await;
    codes::CREATE_USER => [Admin], users::create(call).await;
    codes::UPDATE_USER => [Admin], users::update(call).await;
    codes::DELETE_USER => [Admin], users::delete(call).await;
    codes::GET_USER => [Admin], users::one(call).await;
    codes::LIST_USERS => [Admin], users::all(call).await;
    codes::CREATE_ACL | codes::UPDATE_ACL => [Admin], users::set_rules(call).await;
    codes::DELETE_ACL => [Admin], users::delete_rules(call).await;
    codes::GET_ACL => [Admin], users::rules_of_one(call).await;
    codes::LIST_ACLS => [Admin], users::rules(call).await;
}

/// The permissions to read topics for a consumer group.
fn reading(topics: impl IntoIterator<Item = String>, name: String) -> Needs<'static> {
    let topics = topics.into_iter().map(|name| topic(name, &[Subscribe]));
    std::iter::once(group(name, &[Subscribe])).chain(topics).collect()
}

fn of_locks(asked: &Frame) -> Result<Needs<'static>, Refusal> {
    let asked: LockRequest = consumers::read(&asked.body)?;
    Ok(reading(asked.mq_set.into_iter().map(|queue| queue.topic), asked.consumer_group))
}

fn of_statistics<'a>(kind: &str, key: &'a str) -> Needs<'a> {
    match key.rsplit_once('@') {
        _ if kind.starts_with(statistics::OF_BROKER) => vec![Cluster(Get)],
        Some((read, reader)) => vec![topic(read, &[Get]), group(reader, &[Get])],
        None => vec![topic(key, &[Get])],
    }
}
