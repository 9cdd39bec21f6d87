//! Finds messages by id, key, time, lite topic or consumer group.

use broker::check::message::lite_topic;
use broker::delivery::filter::{self, Expression};
use broker::handles::mark::{mark_text, read_mark};
use broker::message::id::by_id;
use broker::operations::pull::decoded;
use broker::{Fault, remote};
use grpc::convert::delivered::{AskedTopic, queued};
use grpc::convert::time::unix_ms;
use machine::catalog::{Topic, TopicType};
use machine::hash::hash64;
use machine::query::{By, Mark};
use proto::admin::MessagePlace;
use proto::v2::list_message_request::SearchKey;
use proto::v2::{ListMessageRequest, ListMessageResponse, Message, Resource};
use raft::clock;
use raft::node::{FoundMessage, MessagePage, MessageQuery};

use super::Call;
use crate::limits::{FOUND_MESSAGES_DEFAULT, FOUND_MESSAGES_MAX};
use crate::lookups::find::at_place;

/// Maximum number of pages that a request may skip. For later pages it must use the scroll id of the previous page.
const PAGES_SKIPPED_MAX: i32 = 100;

/// Returns one page of messages, ordered by the time they were stored.
pub(super) async fn query(
    call: &Call<'_>,
    request: ListMessageRequest,
) -> Result<ListMessageResponse, Fault> {
    let topic = call.topic(request.topic.as_ref())?;
    let asked =
        AskedTopic { resource: request.topic.clone().unwrap_or_default(), full_name: topic.name.clone() };
    let by = by(topic, &request)?;
    let filters = match &request.search_key {
        Some(SearchKey::Subscription(group)) => filters_of(call, group, topic).await?,
        _ => Vec::new(),
    };
    let limit = [request.page_size.unwrap_or_default(), request.max_message_nums]
        .into_iter()
        .find_map(|limit| usize::try_from(limit).ok().filter(|limit| *limit > 0))
        .unwrap_or(FOUND_MESSAGES_DEFAULT)
        .min(FOUND_MESSAGES_MAX);
    let mut after = read_mark(request.scroll_id.as_deref().unwrap_or_default())?;
    let skipped = request.page_num.unwrap_or(1).saturating_sub(1);
    if skipped > PAGES_SKIPPED_MAX {
        return Err(Fault::BadRequest(errors::text!(
            "at most {PAGES_SKIPPED_MAX} pages can be skipped: use the scroll id of the previous page"
        )));
    }
    for _ in 0..skipped.max(0) {
        let page = search(call, topic, (by.clone(), after), limit).await?;
        let Some(next) = page.next else { return Ok(ListMessageResponse::default()) };
        after = Some(next);
    }
    let MessagePage { messages: found, next, .. } = search(call, topic, (by, after), limit).await?;
    let of_queue =
        |found: &&FoundMessage| request.queue_id.is_none_or(|queue| found.place.queue.number as i32 == queue);
    let subscribed = |found: &&FoundMessage| {
        let wants = |filter| filter::lets_through(filter, found.place.tag_hash, &found.record);
        filters.is_empty() || filters.iter().any(wants)
    };
    let wanted = found.iter().filter(of_queue).filter(subscribed);
    let messages = wanted.filter_map(|found| wire(found, &asked)).collect();
    Ok(ListMessageResponse {
        messages,
        scroll_id: next.map(mark_text).unwrap_or_default(),
        ..Default::default()
    })
}

fn by(topic: &Topic, request: &ListMessageRequest) -> Result<By, Fault> {
    let from_ms = request.begin_timestamp.as_ref().map_or(0, unix_ms);
    let to_ms = request.end_timestamp.as_ref().map_or_else(clock::now_ms, unix_ms);
    match &request.search_key {
        Some(SearchKey::MessageId(id)) => Ok(by_id(id)),
        Some(SearchKey::MessageKey(key)) => Ok(By::Key { hash: hash64(key.as_bytes()), key: key.clone() }),
        Some(SearchKey::LiteTopic(_)) if topic.kind != TopicType::Lite => {
            Err(Fault::IllegalTopic(errors::text!("topic {} has no lite topics", topic.name)))
        }
        Some(SearchKey::LiteTopic(name)) => {
            lite_topic(name)?;
            Ok(By::LiteTopic { hash: hash64(name.as_bytes()), name: name.clone(), from_ms, to_ms })
        }
        Some(SearchKey::Subscription(_)) | None => Ok(By::Time(from_ms, to_ms)),
    }
}

/// The filters of a consumer group's connected clients for a topic. A message belongs to the subscription if one of them
/// matches. Without filters all messages belong to it.
async fn filters_of(call: &Call<'_>, group: &str, topic: &Topic) -> Result<Vec<Expression>, Fault> {
    let resource = Resource { resource_namespace: String::new(), name: group.to_owned() };
    let group = call.group(Some(&resource))?;
    let clients = remote::clients_of(call.broker, &group.name, call.deadline).await;
    Ok(clients.iter().filter_map(|client| client.filter(&topic.name)).collect())
}

async fn search(
    call: &Call<'_>,
    topic: &Topic,
    (by, after): (By, Option<Mark>),
    limit: usize,
) -> Result<MessagePage, Fault> {
    let query = MessageQuery { topic: topic.clone(), by, after, limit, from_replica: false };
    Ok(call.broker.node.search().messages(query, call.deadline).await?)
}

/// Finds the message with this id: the one at `place`, or else the first.
pub(super) async fn by_its_id(
    call: &Call<'_>,
    topic: &Topic,
    resource: &Resource,
    message_id: &str,
    place: Option<MessagePlace>,
) -> Result<Message, Fault> {
    let page = match place {
        Some(place) => {
            let found = at_place(call.broker, topic, message_id, place, call.deadline).await?;
            MessagePage { messages: Vec::from_iter(found), ..MessagePage::default() }
        }
        None => search(call, topic, (by_id(message_id), None), 1).await?,
    };
    let asked = AskedTopic { resource: resource.clone(), full_name: topic.name.clone() };
    let message = page.messages.first().and_then(|found| wire(found, &asked));
    message.ok_or_else(|| {
        Fault::NotFound(match page.cut {
            true => errors::text!("the search for message {message_id} stopped at a limit: search by time"),
            false => errors::text!("there is no message {message_id} in topic {}", topic.name),
        })
    })
}

/// Converts a message for RocketMQ's API. `None` if its record cannot be decoded.
fn wire(found: &FoundMessage, asked: &AskedTopic) -> Option<Message> {
    let (queue, offset) = (found.place.queue, found.place.number);
    let record = decoded(queue, offset, &found.record)?;
    Some(queued(record, (queue.number, offset), found.place.stored_ms, asked))
}
