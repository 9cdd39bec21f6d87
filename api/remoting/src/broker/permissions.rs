//! The permissions of every request, by its code. With access control no request reaches its function without passing this table,
//! and a code without a line is not served.
//!
//! Where a line says less than a request does, the request names its topic only by a number, or is served in part. Then the line
//! says which function asks for the rest.

use std::borrow::Cow;

use edge::access::permission::RequiredPermission::{self, Admin, Cluster, Group, Topic};
use edge::access::permission::{group, topic};
use edge::caller::Caller;
use edge::convert::name::{DEAD_LETTERS, RETRIES};
use edge::convert::status::Fault;
use machine::access::Action::{self, Create, Delete, Get, Publish, Subscribe, Update};

use super::Broker;
use super::administration::{codes, groups};
use crate::commands::consumers::{self, AssignmentRequest, LockRequest};
use crate::commands::{Refusal, request, send, text};
use crate::frame::Frame;
use crate::names;

/// The permissions that a request requires: all of them. A request without any must still be signed by an enabled user.
pub type Needs<'a> = Vec<RequiredPermission<'a>>;

impl Broker {
    /// Checks that the caller has the permissions for a request.
    ///
    /// # Errors
    /// If it has not, the request does not name its resources, or its code has no line in the table.
    pub(super) fn admit(&self, caller: &Caller, asked: &Frame) -> Result<(), Refusal> {
        let access = &self.edge.access;
        if !access.authorizer.is_closed() {
            return Ok(());
        }
        match needs(asked, &self.edge.options.cluster) {
            Ok(needs) => Ok(access.admit(caller, &needs)?),
            Err(invalid) => {
                // Authenticate first: an unknown caller must not learn why the request is invalid.
                access.admit(caller, &Needs::new())?;
                Err(invalid)
            }
        }
    }

    /// Checks that the caller may read the topic of a message that it has named by number. The refusal does not name the topic: a
    /// user could list all topics by counting.
    ///
    /// # Errors
    /// If it may not.
    pub(super) fn admit_by_number(&self, caller: &Caller, name: &str) -> Result<(), Refusal> {
        let admitted = self.edge.access.admit(caller, &vec![topic(name, &[Subscribe])]);
        let why = "the user may not subscribe to the topic of this message";
        admitted.map_err(|_| Fault::Forbidden(why.to_owned()).into())
    }
}

/// The permissions to read a topic for a consumer group.
pub fn reading<'a>(topic_name: &'a str, group_name: &'a str) -> Needs<'a> {
    vec![topic(topic_name, &[Subscribe]), group(group_name, &[Subscribe])]
}

/// The action that allows to send to a topic, and to end transactions there. Consumers send to the topics of their consumer group.
pub fn sending(topic: &str) -> &'static [Action; 1] {
    match topic.starts_with(RETRIES) || topic.starts_with(DEAD_LETTERS) {
        true => &[Subscribe],
        false => &[Publish],
    }
}

fn needs<'a>(asked: &'a Frame, cluster: &str) -> Result<Needs<'a>, Refusal> {
    let field = |name: &str| text(&asked.fields, name);
    Ok(match asked.code {
        request::GET_ROUTEINFO_BY_TOPIC => match field("topic")? {
            name if names::is_no_topic(name, cluster) => vec![],
            name => vec![topic(name, &[Publish, Subscribe, Get])],
        },

        // Producers. The topic for message traces is a topic like the others.
        request::SEND_MESSAGE | request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE => {
            let name = send::topic(asked)?;
            vec![topic(name, sending(name))]
        }
        request::RECALL_MESSAGE => vec![topic(field("topic")?, &[Publish])],
        // `transactions::end`: the right to send to the topic of the half message.
        request::END_TRANSACTION => vec![],

        // Consumers.
        request::PULL_MESSAGE
        | request::LITE_PULL_MESSAGE
        | request::QUERY_CONSUMER_OFFSET
        | request::UPDATE_CONSUMER_OFFSET => reading(field("topic")?, field("consumerGroup")?),
        request::SEARCH_OFFSET_BY_TIMESTAMP
        | request::GET_MAX_OFFSET
        | request::GET_MIN_OFFSET
        | codes::GET_EARLIEST_MSG_STORETIME => vec![topic(field("topic")?, &[Subscribe, Get])],
        request::GET_CONSUMER_LIST_BY_GROUP => vec![group(field("consumerGroup")?, &[Subscribe])],
        request::QUERY_ASSIGNMENT => {
            let asked: AssignmentRequest = consumers::read(&asked.body)?;
            reading_all([asked.topic], asked.consumer_group)
        }
        request::LOCK_BATCH_MQ | request::UNLOCK_BATCH_MQ => {
            let asked: LockRequest = consumers::read(&asked.body)?;
            reading_all(asked.mq_set.into_iter().map(|queue| queue.topic), asked.consumer_group)
        }
        // `retry::send_back`: also `subscribe` on the topic of the message.
        request::CONSUMER_SEND_MSG_BACK => vec![group(field("group")?, &[Subscribe])],
        // `reply::reply`: `subscribe` on the topic of the request message.
        request::SEND_REPLY_MESSAGE | request::SEND_REPLY_MESSAGE_V2 => vec![],

        // Clients. `heartbeat::join`: `subscribe` on each consumer group, and on each topic.
        request::HEART_BEAT => vec![],
        request::UNREGISTER_CLIENT => {
            asked.fields.get("consumerGroup").map(|name| group(name, &[Subscribe])).into_iter().collect()
        }
        // They read and change nothing.
        request::CHECK_CLIENT_CONFIG | codes::DELETE_KEY_FROM_NAMES => vec![],

        // Tools. The answer has only entries that the caller may list.
        codes::GET_ALL_TOPICS_FROM_NAMES
        | codes::GET_SYSTEM_TOPICS_FROM_NAMES
        | codes::GET_SYSTEM_TOPICS
        | codes::GET_ALL_TOPIC_CONFIG
        | codes::GET_ALL_GROUP_CONFIG => vec![],
        // A producer group belongs to no topic.
        codes::GET_BROKER_CLUSTER_INFO
        | codes::GET_BROKER_RUNTIME_INFO
        | codes::GET_BROKER_CONFIG
        | codes::GET_ACCOUNTS_VERSION
        | codes::GET_PRODUCER_CONNECTION_LIST
        | codes::GET_ALL_PRODUCER_INFO => vec![Cluster(Get)],

        codes::GET_TOPIC_CONFIG | codes::GET_TOPIC_STATS_INFO | codes::QUERY_TOPIC_CONSUME_BY_WHO => {
            vec![topic(field("topic")?, &[Get])]
        }
        // The admin service: the one of both that applies.
        codes::UPDATE_TOPIC => vec![topic(field("topic")?, &[Create, Update])],
        codes::UPDATE_GROUP => vec![Group(Cow::Owned(groups::name_in(&asked.body)?), &[Create, Update])],
        codes::DELETE_TOPIC | codes::DELETE_TOPIC_FROM_NAMES => vec![topic(field("topic")?, &[Delete])],
        codes::DELETE_GROUP => vec![group(field("groupName")?, &[Delete])],
        codes::GET_GROUP_CONFIG => vec![group(field("group")?, &[Get])],
        codes::GET_CONSUME_STATS | codes::GET_CONSUMER_CONNECTION_LIST => {
            vec![group(field("consumerGroup")?, &[Get])]
        }
        codes::GET_CONSUMER_RUNNING_INFO => {
            // The stacks of threads show the whole program, as for clients of the newer protocol.
            let stacks = (asked.fields.get("jstackEnable") == Some("true")).then_some(Cluster(Get));
            std::iter::once(group(field("consumerGroup")?, &[Get])).chain(stacks).collect()
        }
        codes::RESET_OFFSET => vec![topic(field("topic")?, &[Subscribe]), group(field("group")?, &[Update])],
        codes::VIEW_BROKER_STATS_DATA => {
            let key = field("statsKey")?;
            match key.rsplit_once('@') {
                Some((read, reader)) => vec![topic(read, &[Get]), group(reader, &[Get])],
                None => vec![topic(key, &[Get])],
            }
        }

        codes::QUERY_MESSAGE => vec![topic(field("topic")?, &[Subscribe])],
        // `messages::find`: also `subscribe` on the topic of the message.
        codes::VIEW_MESSAGE_BY_ID => vec![],
        codes::CONSUME_MESSAGE_DIRECTLY => vec![group(field("consumerGroup")?, &[Update]), Cluster(Update)],

        codes::UPDATE_ACCOUNT
        | codes::DELETE_ACCOUNT
        | codes::SET_UNSIGNED_ADDRESSES
        | codes::GET_ALL_ACCOUNTS
        | codes::CREATE_USER
        | codes::UPDATE_USER
        | codes::DELETE_USER
        | codes::GET_USER
        | codes::LIST_USERS
        | codes::CREATE_ACL
        | codes::UPDATE_ACL
        | codes::DELETE_ACL
        | codes::GET_ACL
        | codes::LIST_ACLS => vec![Admin],

        other => return Err(Refusal::not_served(other)),
    })
}

/// As [`reading`], for the names in a body.
fn reading_all(topics: impl IntoIterator<Item = String>, group: String) -> Needs<'static> {
    let topics = topics.into_iter().map(|name| Topic(Cow::Owned(name), &[Subscribe]));
    std::iter::once(Group(Cow::Owned(group), &[Subscribe])).chain(topics).collect()
}
