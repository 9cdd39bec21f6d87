//! The effect of `--retention-bytes`: each queue gets an equal share, so more queues lower the limit, too.

use client::access::Broker;
use proto::admin::{self, TopicType};
use terminal::ask;
use terminal::output::note;
use wire::values::ByteCount;

use super::model::Topic;

/// The number of bytes above which a queue of the topic deletes its oldest messages.
fn share(topic: &Topic) -> Option<u64> {
    let bytes = topic.stored().retention_bytes.filter(|_| topic.kind != TopicType::Lite)?;
    Some(bytes / u64::from(topic.queues.unwrap_or(1).max(1)))
}

/// A sentence if the change lowers the share of a queue.
fn lower_share(before: &Topic, after: &Topic) -> Option<String> {
    let lower = share(after).filter(|new| share(before).is_none_or(|old| *new < old))?;
    Some(format!("the oldest messages are deleted above {} in a queue", ByteCount(lower)))
}

/// Whether the limit itself is new or lower.
fn is_tighter(before: &Topic, after: &Topic) -> bool {
    let (old, new) = (before.stored().retention_bytes, after.stored().retention_bytes);
    new.is_some_and(|new| old.is_none_or(|old| new < old))
}

/// A sentence if a new or lower limit lowers the share of a queue. Only then does `apply` ask.
pub(super) fn loss(before: &Topic, after: &Topic) -> Option<String> {
    lower_share(before, after).filter(|_| is_tighter(before, after))
}

/// A warning if the share of a queue falls for another reason, such as more queues.
pub(super) fn side_effect(name: &str, before: &Topic, after: &Topic) -> Option<String> {
    share_warning(name, before, after).filter(|_| !is_tighter(before, after))
}

fn share_warning(name: &str, before: &Topic, after: &Topic) -> Option<String> {
    lower_share(before, after).map(|loss| format!("this can delete messages of topic {name}: {loss}"))
}

/// A warning if the topic has a limit that does not apply.
pub(super) fn without_effect(name: &str, topic: &Topic) -> Option<String> {
    (topic.stored().retention_bytes.is_some() && share(topic).is_none())
        .then(|| format!("the size limit of topic {name} has no effect, because its type is lite"))
}

/// The topic before a change that can lower its share. `None` after a failure, too: the change must not depend on a warning.
pub async fn before(broker: &Broker, change: &admin::UpdateTopicRequest) -> Option<admin::Topic> {
    let sets_limit = change.settings.as_ref().is_some_and(|settings| settings.retention_bytes.is_some());
    if !sets_limit && change.queues.is_none() && change.r#type.is_none() {
        return None;
    }
    // Unlike a description, the list does not wait for broker groups.
    let listed = ask!(broker.list_topics(admin::ListTopicsRequest { all: true, confirmed: false })).ok()?;
    listed.topics.into_iter().find(|topic| topic.name == change.name)
}

/// Warns if a command has left a topic with a lower share than `before`, or with a limit that does not apply.
pub fn warn(before: Option<admin::Topic>, after: Option<&admin::Topic>) {
    let Some(after) = after else { return };
    let (name, after) = (&after.name, Topic::of(after.clone()));
    if let Some(warning) = before.and_then(|before| share_warning(name, &Topic::of(before), &after)) {
        note(&format!("warning: {warning}"));
    }
    if let Some(warning) = without_effect(name, &after) {
        note(&format!("warning: {warning}"));
    }
}
