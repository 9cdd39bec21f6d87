//! The preview of acts: the messages that they would end, as [`broker::ended`] counts them.

use broker::access::permission::{self, RequiredPermission};
use broker::ended::Counter;
use broker::{Administrator, Caller, Fault};
use machine::access::Action::{Create, Delete, Get, List, Subscribe, Update};
use machine::access::Target;
use machine::catalog::StartFrom;
use machine::rules::acts::{Act, EndedKind, Ending, Part, SubscriptionChange};
use machine::rules::names;
use machine::settings::TopicSettings;
use proto::admin::act::Kind;
use proto::admin::{self, EndedMessages, PreviewActsRequest, PreviewActsResponse, ended_messages};
use tokio::time::Instant;

use super::convert::start_from;
use super::offsets::target;
use super::settings::topic_settings;
use super::subscriptions::{lacks_reset_rights, soon};
use crate::limits::PREVIEWED_ACTS_MAX;

/// A preview is for users who may perform the act, and for those who review it.
pub(super) fn permissions(act: &admin::Act) -> impl Iterator<Item = RequiredPermission<'_>> {
    let topic = permission::topic(&act.topic, &[List, Get, Create, Update, Delete, Subscribe]);
    let group = match act.kind() {
        Kind::CreateGroup | Kind::SubscribeGroup => {
            permission::group(&act.group, &[List, Get, Create, Update, Delete])
        }
        _ => permission::group(&act.group, &[List, Get, Update, Delete]),
    };
    [(!act.topic.is_empty()).then_some(topic), (!act.group.is_empty()).then_some(group)].into_iter().flatten()
}

pub(super) async fn preview(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: &PreviewActsRequest,
    deadline: Instant,
) -> Result<PreviewActsResponse, Fault> {
    if request.acts.len() > PREVIEWED_ACTS_MAX {
        return Err(Fault::BadRequest(errors::text!("a preview has at most {PREVIEWED_ACTS_MAX} acts")));
    }
    request.acts.iter().try_for_each(check_names)?;
    broker::resolve::confirm_catalog(broker.node, deadline).await?;
    let _turn = broker.search_turn(caller, "", deadline).await?;
    let catalog = broker.node.catalog();
    let counter = Counter { broker, catalog: &catalog, deadline: soon(deadline) };
    let mut facts = counter.facts().await?;
    let (mut ended, mut refused_subscriptions) = (Vec::new(), Vec::new());
    for (index, asked) in (0..).zip(&request.acts) {
        // Each act reads the whole catalog, with the topics and consumer groups that earlier acts have added.
        tokio::task::yield_now().await;
        if Instant::now() >= counter.deadline {
            return Err(Fault::BadRequest(errors::text!("the preview ran out of time after {index} acts")));
        }
        let settings = topic_settings(asked.settings.clone())?;
        let sets = matches!(asked.kind(), Kind::CreateTopic | Kind::UpdateTopic);
        if asked.kind() == Kind::SubscribeGroup
            && let Some(pair) =
                facts.catalog.consumers.get(&asked.group).zip(facts.catalog.topics.get(&asked.topic))
        {
            let from = start_from(asked.to, asked.unix_ms)?;
            if lacks_reset_rights(broker, caller, pair, from, counter.deadline).await? {
                refused_subscriptions.push(index);
            }
        }
        // A copy refuses a subscription, which then ends nothing.
        let is_copy =
            catalog.topics.get(&asked.topic).is_some_and(|topic| catalog.mirror_of(topic).is_some());
        if asked.kind() == Kind::SubscribeGroup && is_copy {
            continue;
        }
        let mut hidden = false;
        for ending in facts.perform(act(asked, &settings)?) {
            let messages = counter.count(&ending).await?;
            if !may_see(broker, caller, asked, &ending.topic.name) {
                hidden |= messages > 0;
            } else if messages > 0 || sets && ending.topic.name == asked.topic {
                ended.push(EndedMessages { act: index, messages, ..describe(&counter, &ending) });
            }
        }
        if hidden {
            ended.push(EndedMessages {
                act: index,
                hidden,
                topic: "?".to_owned(),
                ..EndedMessages::default()
            });
        }
    }
    Ok(PreviewActsResponse { ended, refused_subscriptions })
}

/// An act without its names would need no permission.
fn check_names(act: &admin::Act) -> Result<(), Fault> {
    let (needs_topic, needs_group) = match act.kind() {
        Kind::CreateTopic | Kind::UpdateTopic | Kind::PurgeTopic | Kind::DeleteTopic => (true, false),
        Kind::CreateGroup | Kind::DeleteGroup => (false, true),
        Kind::SubscribeGroup | Kind::ResetOffset | Kind::DeleteSubscription => (true, true),
        Kind::Unspecified => return Err(unknown_kind(act)),
    };
    if needs_topic && act.topic.is_empty() {
        return Err(Fault::BadRequest("an act lacks the name of its topic".into()));
    }
    if needs_group && act.group.is_empty() {
        return Err(Fault::BadRequest("an act lacks the name of its consumer group".into()));
    }
    Ok(())
}

fn unknown_kind(act: &admin::Act) -> Fault {
    Fault::BadRequest(errors::text!("unknown kind of act {}", act.kind))
}

/// Whether the caller may learn the name of a topic and the number of its messages. [`permissions`] covers the names in the act.
fn may_see(broker: &Administrator<'_>, caller: &Caller, asked: &admin::Act, topic: &str) -> bool {
    let target = Target::topic(topic);
    [Target::topic(&asked.topic), Target::group(&asked.group)].contains(&target)
        || [List, Get].into_iter().any(|action| broker.access.may(caller, action, target))
}

fn kind_of(ending: &Ending) -> ended_messages::Kind {
    match ending.kind() {
        EndedKind::Unacknowledged => ended_messages::Kind::Unacknowledged,
        EndedKind::Delayed => ended_messages::Kind::Delayed,
        EndedKind::Retries => ended_messages::Kind::Retries,
        EndedKind::DeadLetters => ended_messages::Kind::DeadLetters,
    }
}

fn act<'a>(asked: &'a admin::Act, settings: &'a TopicSettings) -> Result<Act<'a>, Fault> {
    let (group, topic) = (asked.group.as_str(), asked.topic.as_str());
    let to = start_from(asked.to, asked.unix_ms)?;
    let subscription = |change| Act::Subscription { group, topic, change };
    Ok(match asked.kind() {
        Kind::CreateTopic => Act::CreateTopic(topic, settings),
        Kind::UpdateTopic => Act::UpdateTopic(topic, settings),
        Kind::PurgeTopic => Act::PurgeTopic(topic),
        Kind::DeleteTopic => Act::DeleteTopic(topic),
        Kind::CreateGroup => Act::CreateGroup(group, to.unwrap_or(StartFrom::First)),
        Kind::DeleteGroup => Act::DeleteGroup(group),
        Kind::SubscribeGroup => subscription(SubscriptionChange::Create(to)),
        Kind::ResetOffset => {
            subscription(SubscriptionChange::Reset(asked.queue, target(to, asked.queue, asked.offset)?))
        }
        Kind::DeleteSubscription => subscription(SubscriptionChange::Delete),
        Kind::Unspecified => return Err(unknown_kind(asked)),
    })
}

/// The kind and the names of an ending. Its consumer group is that of the act, or owns the topic, so [`may_see`] covers it.
fn describe(counter: &Counter<'_>, ending: &Ending) -> EndedMessages {
    let Ending { topic, part } = ending;
    let owner = names::owner(&topic.name);
    let reader = match part {
        Part::OfReader(id) | Part::Skipped { reader: Some(id), .. } => counter.group(*id),
        _ => None,
    };
    let group = owner.or(reader.map(|group| group.name.as_str()));
    EndedMessages {
        kind: kind_of(ending) as i32,
        at_least: matches!(part, Part::Unacknowledged(readers) if readers.len() > 1),
        topic: topic.name.clone(),
        group: group.unwrap_or_default().to_owned(),
        ..EndedMessages::default()
    }
}
