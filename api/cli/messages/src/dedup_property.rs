//! Warns of a change of the property by which a topic detects repeats. Its value chooses the broker group of a message, so the
//! change can lead a repeat to a broker group that does not know the first send.

use client::access::Broker;
use proto::admin;
use terminal::ask;

/// The warning for a topic that gets the property `wanted`, or loses its property if that is empty. A topic that cannot be
/// described gets none, because the change must not depend on the warning.
pub async fn change_warning(broker: &Broker, topic: &str, wanted: &str) -> Option<String> {
    let request = admin::DescribeTopicRequest { name: topic.to_owned() };
    let found = ask!(broker.describe_topic(request)).ok()?;
    let is_in_several = found.queues.windows(2).any(|pair| pair[0].broker_group != pair[1].broker_group);
    let present = found.topic?.settings.unwrap_or_default().dedup_property.unwrap_or_default();
    (is_in_several && present != wanted).then(|| {
        format!(
            "topic {topic} is in several broker groups, so a send from before the change of its deduplication property can be \
             stored again if it is repeated afterwards. Stop the producers for such a change"
        )
    })
}
