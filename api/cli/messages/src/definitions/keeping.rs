//! Finds the steps that end kept messages or open dead letters, so that `apply` asks before them.

use std::collections::BTreeSet;

use client::access::Broker;
use machine::convert_topic_settings;
use machine::rules::acts::can_end;
use machine::rules::names;
use proto::admin::act::Kind;
use proto::admin::{self, EndedMessages};
use tonic::Code;

use super::cluster::{Cluster, has_code};
use super::model::Definitions;
use super::step::{Step, Verb, Work};
use crate::acts;
use crate::group::From as Start;

/// Adds to the losses of each step the messages that it ends, after the steps before it. Returns a warning for each subscription that
/// the broker would refuse. That is no obstacle, because a reviewer's dry run has fewer rights than the real run.
pub async fn add_losses(
    broker: &Broker,
    wanted: &Definitions,
    cluster: &Cluster,
    steps: &mut [Step],
) -> Vec<String> {
    let may_keep =
        cluster.hides_topics || cluster.has.topics.values().any(|it| it.settings.keeps_unacknowledged());
    // A new consumer group that starts at the first message can end nothing.
    let may_end =
        |step: &Step| is_risky(wanted, cluster, step) || cluster.has.groups.contains_key(&step.name);
    let will_keep = may_keep || wanted.topics.values().any(|it| it.settings.keeps_unacknowledged());
    let subscribes = will_keep && steps.iter().any(|it| matches!(it.work, Work::Subscribe(_)) && may_end(it));
    let is_previewed = |step: &Step| match &step.work {
        Work::Subscribe(_) | Work::CreateGroup(_) => subscribes,
        Work::CreateTopic(_) => subscribes || is_risky(wanted, cluster, step),
        work => subscribes && work.sets_keep() || is_risky(wanted, cluster, step),
    };
    let before_keep = subscriptions_before_keep(steps);
    let mut previewed: Vec<&mut Step> = steps.iter_mut().filter(|step| is_previewed(step)).collect();
    // The broker counts skipped messages only in a topic with `keep`. So the preview has the subscriptions that skip after all updates.
    previewed.sort_by_key(|step| {
        let skips = matches!(step.work, Work::Subscribe(_)) && is_risky(wanted, cluster, step);
        (step.work.names().0 == Verb::Delete, skips)
    });
    let (steps, acts): (Vec<&mut Step>, Vec<admin::Act>) =
        previewed.into_iter().filter_map(|step| act(step).map(|act| (step, act))).unzip();
    if acts.is_empty() {
        return Vec::new();
    }
    let (preview, mut warnings) = (acts::preview(broker, acts).await, Vec::new());
    for (index, step) in (0u32..).zip(steps) {
        if let Work::Subscribe(topic) = &step.work
            && preview.as_ref().is_ok_and(|it| it.refused_subscriptions.contains(&index))
            && !before_keep.contains(&(step.name.clone(), topic.clone()))
        {
            warnings.push(format!(
                "the broker will refuse to subscribe consumer group {} to topic {topic} for this user. The subscription can skip kept \
                 messages, so it needs `subscribe` on the topic and `update` on the consumer group",
                step.name
            ));
        }
        let deletes = step.work.names().0 == Verb::Delete;
        // The first subscription of a consumer group ends its keeping in other topics, until it is subscribed there, too.
        let is_listed = |ended: &EndedMessages| {
            matches!(&step.work, Work::Subscribe(topic) if *topic != ended.topic)
                && wanted.subscriptions.contains(&(step.name.clone(), ended.topic.clone()))
        };
        // Nothing was kept for a new consumer group before this run.
        let is_new = !cluster.has.groups.contains_key(&step.name);
        let is_harmless = |it: &EndedMessages| is_listed(it) && (is_new || it.messages == 0 && !it.at_least);
        let resumes = |it: &EndedMessages| is_listed(it) && cluster.mirror_of(&it.topic).is_none();
        let loss = match &preview {
            Ok(admin::PreviewActsResponse { ended: all, .. }) => {
                let own: Vec<EndedMessages> =
                    all.iter().filter(|it| it.act == index && !is_harmless(it)).cloned().collect();
                (!own.is_empty()).then(|| match deletes {
                    true => format!("{}, at once or by retention", acts::listed(&own)),
                    false if own.iter().all(resumes) => format!(
                        "this ends the keeping of {}, until a later step subscribes there. An interruption or a retention pass \
                         in between can delete them",
                        acts::listed(&own)
                    ),
                    false => format!("this ends the keeping of {}", acts::listed(&own)),
                })
            }
            Err(error) => {
                // One forbidden act refuses the whole preview, and the other steps can still run.
                let is_refused =
                    has_code(error, Code::PermissionDenied) && matches!(step.work, Work::Subscribe(_));
                let is_unknown = is_risky(wanted, cluster, step) || is_refused && may_end(step);
                // A deletion asks anyway.
                (may_keep && !deletes && is_unknown).then(|| format!("this {}", acts::uncounted(error)))
            }
        };
        step.losses.extend(loss);
    }
    warnings
}

/// The consumer group and the topic of each subscription that is made before its topic gets `keep`. It skips no kept message.
fn subscriptions_before_keep(steps: &[Step]) -> BTreeSet<(String, String)> {
    let mut kept_later = BTreeSet::new();
    let mut found = BTreeSet::new();
    for step in steps.iter().rev() {
        match &step.work {
            Work::Subscribe(topic) if kept_later.contains(topic) => {
                found.insert((step.name.clone(), topic.clone()));
            }
            work if work.sets_keep() => _ = kept_later.insert(&step.name),
            _ => {}
        }
    }
    found
}

/// Whether a step is taken to end messages if they cannot be counted.
fn is_risky(wanted: &Definitions, cluster: &Cluster, Step { name, work, .. }: &Step) -> bool {
    // Only the retries and dead letters of an existing consumer group can be older than their topic.
    let may_exist = |group: &str| cluster.hides_groups || cluster.has.groups.contains_key(group);
    let may_have_messages =
        cluster.has.topics.contains_key(name) || names::owner(name).is_some_and(may_exist);
    match work {
        Work::DeleteTopic | Work::DeleteGroup => true,
        Work::CreateTopic(after) => may_have_messages && can_end(name, None, &after.stored()),
        Work::UpdateTopic { before, after } => {
            may_have_messages && can_end(name, Some(&before.stored()), &after.stored())
        }
        Work::Subscribe(_) => wanted.groups.get(name).is_some_and(|group| group.from != Start::First),
        _ => false,
    }
}

fn act(step: &Step) -> Option<admin::Act> {
    let name = &step.name;
    let kind = match &step.work {
        Work::DeleteTopic => return Some(acts::act(Kind::DeleteTopic, "", name)),
        Work::DeleteGroup => return Some(acts::act(Kind::DeleteGroup, name, "")),
        Work::Subscribe(topic) => return Some(acts::act(Kind::SubscribeGroup, name, topic)),
        Work::CreateGroup(group) => {
            let (to, unix_ms) = group.from.wire();
            return Some(admin::Act { to, unix_ms, ..acts::act(Kind::CreateGroup, name, "") });
        }
        Work::CreateTopic(_) => Kind::CreateTopic,
        Work::UpdateTopic { .. } => Kind::UpdateTopic,
        _ => return None,
    };
    let settings = Some(convert_topic_settings!(step.work.topic_change() => admin::TopicSettings));
    Some(admin::Act { settings, ..acts::act(kind, "", name) })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::definitions::files::Joined;
    use crate::definitions::plan::{Inputs, Plan};
    use crate::definitions::secrets::Secrets;

    #[test]
    fn a_new_consumer_group_has_no_dead_letters_to_lose() {
        let mut joined = Joined::default();
        joined.add("test", Path::new(""), "[groups.g]\n[topics.'%DLQ%g']\nretention = '30d'");
        let wanted = joined.finish().unwrap();
        let asks = |cluster: &Cluster| {
            let (wanted, secrets) = (&wanted, &Secrets::new());
            let inputs =
                Inputs { wanted, cluster, secrets, prune: &[], caller: None, default_retention_ms: None };
            Plan::new(&inputs).steps.iter().any(|step| is_risky(wanted, cluster, step))
        };
        let mut cluster = Cluster::default();
        assert!(!asks(&cluster));
        cluster.has.groups.clone_from(&wanted.groups);
        assert!(asks(&cluster));
    }
}
