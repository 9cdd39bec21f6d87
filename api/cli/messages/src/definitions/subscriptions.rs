//! The key `subscriptions` of a consumer group. It only adds: consumers subscribe by reading, too, and a subscription has progress.

use client::access::{Broker, ClientError};
use machine::catalog::DEAD_LETTERS_PREFIX;
use machine::mirrors::matches;
use machine::rules::names;
use proto::admin::{self, TopicType};
use terminal::ask;
use terminal::exit::Failure;
use tonic::Code;

use super::cluster::{has_code, while_starting};
use super::model::{Definitions, Difference, Subscriptions};
use super::plan::{Inputs, Plan, Prunable};
use super::step::{Step, Work};
use crate::group::From as Start;

/// The subscriptions that the caller may list. None in a cluster that is too old to subscribe in advance. `kept_only`: only
/// those to topics with `keep`, so that other broker groups need not answer.
pub async fn read(broker: &Broker, kept_only: bool) -> Result<Subscriptions, ClientError> {
    match ask!(broker.list_subscriptions(admin::ListSubscriptionsRequest { kept_only })) {
        Err(error) if error.is_unknown_call() || has_code(&error, Code::InvalidArgument) => {
            Ok(Subscriptions::new())
        }
        answer => Ok(answer?.subscriptions.into_iter().map(|it| (it.group, it.topic)).collect()),
    }
}

/// Whether an export with these definitions has a subscription. It must be valid in an empty cluster. Only
/// in a topic with `keep` does it decide which messages stay.
pub fn is_exported(definitions: &Definitions, (group, topic): &(String, String)) -> bool {
    let is_defined = |group: &str| definitions.groups.contains_key(group);
    let has_dead_letters = topic.strip_prefix(DEAD_LETTERS_PREFIX).is_some_and(is_defined);
    is_defined(group.as_str())
        && (names::owner(topic).is_none() || has_dead_letters)
        && definitions.topics.get(topic).is_some_and(|topic| topic.settings.keeps_unacknowledged())
}

/// Reads the subscriptions that the definitions can name. If a broker group does not answer, it returns a warning: a subscription
/// can be repeated, and needs only the broker groups of its topic. `waits`: it fails instead, and the caller tries again.
pub async fn read_wanted(
    broker: &Broker,
    wanted: &Definitions,
    has: &mut Definitions,
    waits: bool,
) -> Result<Option<String>, Failure> {
    let mut topics = wanted.subscriptions.iter().filter_map(|(_, topic)| has.topics.get(topic));
    let kept_only = topics.all(|topic| topic.settings.keeps_unacknowledged());
    match read(broker, kept_only).await {
        Ok(found) => has.subscriptions = found,
        Err(error) if waits => return Err(while_starting(error)),
        Err(error) => {
            return Ok(Some(format!("the subscriptions are not known, so all count as missing: {error}")));
        }
    }
    Ok(None)
}

/// Adds a step for each subscription that the cluster lacks. Those with the earliest start come first, so that they keep the messages
/// that the others skip. Next come the topics that keep messages now, because a first subscription ends the keeping elsewhere.
pub fn plan(plan: &mut Plan, inputs: &Inputs<'_>) {
    let mut wanted: Vec<&(String, String)> = inputs.wanted.subscriptions.iter().collect();
    wanted.sort_by_key(|(group, topic)| {
        let start_ms = match inputs.wanted.groups.get(group).map(|it| &it.from) {
            None | Some(Start::First) => i64::MIN,
            Some(Start::Time(unix_ms)) => *unix_ms,
            Some(Start::Last) => {
                inputs.cluster.created.get(&("group", group.clone())).copied().unwrap_or(i64::MAX)
            }
        };
        let keeps = inputs.cluster.has.topics.get(topic).is_some_and(|it| it.settings.keeps_unacknowledged());
        (start_ms, !keeps)
    });
    for (group, topic) in wanted {
        if let Some(mirror) = inputs.cluster.mirror_of(topic) {
            // The broker refuses every subscription to a copy.
            let copies_group =
                inputs.cluster.mirror(|it| it.name == mirror && matches(&it.groups, group)).is_some();
            let why = match copies_group {
                true => "copies its progress",
                false => "copies the topic without this consumer group, so apply again after the promotion",
            };
            plan.warnings.push(format!(
                "consumer group {group} is not subscribed to topic {topic} here: mirror {mirror} {why}"
            ));
            continue;
        }
        let obstacles = Vec::from_iter(obstacle(inputs, topic));
        if obstacles.is_empty() && inputs.cluster.has.subscriptions.contains(&(group.clone(), topic.clone()))
        {
            continue;
        }
        let differences =
            vec![Difference { setting: "topic".to_owned(), from: None, to: Some(topic.as_str().into()) }];
        let work = Work::Subscribe(topic.clone());
        plan.steps.push(Step {
            name: group.clone(),
            work,
            interim: Vec::new(),
            differences,
            losses: Vec::new(),
            obstacles,
        });
    }
}

/// Why no consumer group can subscribe to a topic once the other steps are done.
fn obstacle(Inputs { wanted, cluster, prune, .. }: &Inputs<'_>, name: &str) -> Option<String> {
    let stays = !prune.contains(&Prunable::Topics) || names::owner(name).is_some();
    let comes = name.strip_prefix(DEAD_LETTERS_PREFIX).is_some_and(|group| wanted.groups.contains_key(group));
    match wanted.topics.get(name).or(cluster.has.topics.get(name).filter(|_| stays)) {
        Some(topic) if topic.kind == TopicType::Lite => {
            Some("only clients subscribe to lite topics".to_owned())
        }
        None if !comes && !cluster.hides_topics => Some(format!("topic {name} is not defined")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::definitions::files::Joined;

    #[test]
    fn a_subscription_to_kept_dead_letters_is_exported() {
        let mut joined = Joined::default();
        let content = "groups = { kept = {}, timed = {}, reader = {} }
                       topics.'%DLQ%kept'.keep = 'unacknowledged'
                       topics.'%DLQ%timed'.retention = '30d'";
        joined.add("test", Path::new(""), content);
        let definitions = joined.finish().unwrap();
        let exports = |topic: &str| is_exported(&definitions, &("reader".to_owned(), topic.to_owned()));
        assert!(exports("%DLQ%kept"));
        assert!(!exports("%DLQ%timed"));
    }
}
