//! The keys of the name server. It stores none. Those that fix the order of a topic's queues in routes always hold: a route lists
//! the same queues whichever nodes live.

use super::{Call, known};
use crate::commands::{Code, Refusal, Reply};

/// The namespace whose keys are the names of such topics.
const ORDERED_TOPICS: &str = "ORDER_TOPIC_CONFIG";

/// Accepts a key that holds anyway.
pub fn put(call: &Call<'_>) -> Result<Reply, Refusal> {
    if call.text("namespace")? != ORDERED_TOPICS {
        return Err(Refusal::not_served(super::codes::PUT_KEY));
    }
    let (value, topic) = (order(call)?, call.text("key")?);
    // Tools of version 5 may name the broker by its address.
    let queues = |value| str::split(value, ';').filter(|it| !it.is_empty()).map(|it| it.rsplit(':').next());
    match queues(call.text("value")?).all(|count| queues(&value).any(|own| own == count)) {
        true => Ok(Reply::done()),
        false => Err(Refusal::parameter(format!(
            "the queues of topic {topic} are {value}, and producers use all of them: change their number with updateTopic -w"
        ))),
    }
}

/// Answers with the value of a key.
pub fn get(call: &Call<'_>) -> Result<Reply, Refusal> {
    match order(call) {
        Ok(value) if call.text("namespace")? == ORDERED_TOPICS => Ok(Reply::with([("value", value)])),
        _ => Err(Refusal::Error(Code::QueryNotFound, "the name server has no such key".to_owned())),
    }
}

/// The broker and the number of queues of the topic that the key names.
fn order(call: &Call<'_>) -> Result<String, Refusal> {
    let broker = call.broker();
    Ok(format!(
        "{}:{}",
        broker.options.cluster,
        known(&broker.facts.catalog(), call.text("key")?)?.queues.len()
    ))
}
