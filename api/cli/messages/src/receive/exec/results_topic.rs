//! Refuses a topic for `--send-to` before a command has done work whose results no broker would store.

use proto::admin::{DescribeTopicRequest, Topic, TopicType};
use terminal::ask;
use terminal::exit::Failure;
use terminal::target::TargetArgs;

/// A result has only a body, so it fits no topic that needs a key or another field.
pub async fn check(target: &TargetArgs, name: &str) -> Result<(), Failure> {
    let Some(topic) = find(target, name).await else { return Ok(()) };
    let kind = match topic.r#type() {
        _ if topic.settings.as_ref().is_some_and(|settings| settings.compact()) => "compacted",
        TopicType::Fifo => "of type fifo",
        TopicType::Delay => "of type delay",
        TopicType::Transaction => "of type transaction",
        TopicType::Lite => "of type lite",
        TopicType::Priority => "of type priority",
        _ => return Ok(()),
    };
    Err(Failure::Failed(format!(
        "--send-to: topic {name} is {kind}, and takes no result that has only a body"
    ))
    .advise("name a topic of type normal or mixed that is not compacted. No job was started"))
}

/// A worker needs no permission to describe the topic, and its first result can create it. If this finds nothing, the refusal of
/// the first step ends the worker.
async fn find(target: &TargetArgs, name: &str) -> Option<Topic> {
    let broker = target.connect().await.ok()?;
    ask!(broker.describe_topic(DescribeTopicRequest { name: name.to_owned() })).ok()?.topic
}
