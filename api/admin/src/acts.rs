//! Counts the messages that acts would end. [`machine::rules::acts`] decides which those are.

use broker::access::permission::{self, RequiredPermission};
use broker::{Broker, Caller, Fault};
use machine::access::Action::{Create, Delete, Get, List, Subscribe, Update};
use machine::access::Target;
use machine::catalog::{Catalog, ConsumerGroup, DEAD_LETTERS_PREFIX, StartFrom, Topic};
use machine::names::ConsumerGroupId;
use machine::request::QueueState;
use machine::rules::acts::{Act, Ending, Facts, Part, SubscriptionChange};
use machine::rules::keeping::{self, Subscriptions};
use machine::rules::names;
use machine::settings::TopicSettings;
use proto::admin::act::Kind;
use proto::admin::{self, EndedMessages, PreviewActsRequest, PreviewActsResponse, ended_messages};
use tokio::time::Instant;

use super::convert::start_from;
use super::offsets::{offset_of, target};
use super::settings::topic_settings;
use super::subscriptions::soon;
use crate::limits::PREVIEWED_ACTS_MAX;

/// A preview is for users who may perform the act, and for those who review it.
pub(super) fn permissions(act: &admin::Act) -> impl Iterator<Item = RequiredPermission<'_>> {
    let topic = permission::topic(&act.topic, &[List, Get, Create, Update, Delete, Subscribe]);
    let group = permission::group(&act.group, &[List, Get, Update, Delete]);
    [(!act.topic.is_empty()).then_some(topic), (!act.group.is_empty()).then_some(group)].into_iter().flatten()
}

pub(super) async fn preview(
    broker: &Broker,
    caller: &Caller,
    request: &PreviewActsRequest,
    deadline: Instant,
) -> Result<PreviewActsResponse, Fault> {
    if request.acts.len() > PREVIEWED_ACTS_MAX {
        return Err(Fault::BadRequest(errors::text!("a preview has at most {PREVIEWED_ACTS_MAX} acts")));
    }
    let catalog = broker.node.catalog();
    let counter = Counter { broker, catalog: &catalog, deadline: soon(deadline) };
    let mut facts = facts(&counter).await?;
    let mut ended = Vec::new();
    for (index, asked) in (0..).zip(&request.acts) {
        let settings = topic_settings(asked.settings.clone())?;
        let sets = matches!(asked.kind(), Kind::CreateTopic | Kind::UpdateTopic);
        for ending in facts.perform(act(asked, &settings)?) {
            let messages = counter.count(&ending).await?;
            if messages > 0 || sets && ending.topic.name == asked.topic {
                ended.push(EndedMessages {
                    act: index,
                    messages,
                    ..counter.describe(caller, asked, &ending)
                });
            }
        }
        // Each act reads the whole catalog.
        tokio::task::yield_now().await;
    }
    Ok(PreviewActsResponse { ended })
}

/// The facts before the first act.
pub(super) async fn facts(Counter { broker, catalog, deadline }: &Counter<'_>) -> Result<Facts, Fault> {
    let subscriptions = match keeping::applies(catalog) {
        true => broker.node.offsets().subscriptions(catalog, *deadline).await?,
        false => Subscriptions::new(),
    };
    Ok(Facts { catalog: Catalog::clone(catalog), subscriptions })
}

pub(super) fn kind_of(Ending { topic, part }: &Ending) -> ended_messages::Kind {
    match part {
        Part::Delayed => ended_messages::Kind::Delayed,
        _ if topic.name.starts_with(DEAD_LETTERS_PREFIX) => ended_messages::Kind::DeadLetters,
        _ if names::owner(&topic.name).is_some() => ended_messages::Kind::Retries,
        _ => ended_messages::Kind::Unacknowledged,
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
        Kind::Unspecified => {
            return Err(Fault::BadRequest(errors::text!("unknown kind of act {}", asked.kind)));
        }
    })
}

/// Asks the leaders for the numbers.
pub(super) struct Counter<'a> {
    pub(super) broker: &'a Broker,
    /// Before the first act.
    pub(super) catalog: &'a Catalog,
    pub(super) deadline: Instant,
}

impl Counter<'_> {
    pub(super) async fn count(&self, Ending { topic, part }: &Ending) -> Result<u64, Fault> {
        let (mirrors, mut count) = (self.broker.node.mirrors(), 0);
        match part {
            // An earlier act of the preview creates this reader, so nothing is kept for it yet.
            Part::OfReader(id) | Part::Skipped { reader: Some(id), .. } if self.group(*id).is_none() => {}
            Part::Unacknowledged(readers) => count = self.unacknowledged(topic, readers).await?,
            Part::OfReader(reader) => count = self.unacknowledged(topic, &[*reader]).await?,
            Part::Skipped { reader, queue, to } => {
                for (number, state) in (0..).zip(self.states(topic, *reader).await?) {
                    if queue.is_none_or(|queue| queue == number) {
                        let to = offset_of(self.broker, (topic, number), state, *to, self.deadline).await?;
                        count += unacknowledged_below(state, to);
                    }
                }
            }
            Part::DeadLetters => return self.open_letters(topic).await,
            Part::Delayed => {
                for group in topic.groups() {
                    let found = mirrors.owed(group, topic.queues_of(group).collect(), self.deadline);
                    count += found.await?.iter().map(|queue| queue.delayed).sum::<u64>();
                }
            }
        }
        // The lag of a reader includes the dead letters that are handled.
        if count > 0 && topic.name.starts_with(DEAD_LETTERS_PREFIX) {
            count = count.min(self.open_letters(topic).await?);
        }
        Ok(count)
    }

    async fn open_letters(&self, topic: &Topic) -> Result<u64, Fault> {
        let (mirrors, mut count) = (self.broker.node.mirrors(), 0);
        for group in topic.groups() {
            let found = mirrors.dead_letters(group, topic.queues_of(group).collect(), self.deadline);
            count += found.await?.iter().map(|letters| letters.count).sum::<u64>();
        }
        Ok(count)
    }

    /// In each queue the slowest reader counts. Without readers, all messages do.
    async fn unacknowledged(&self, topic: &Topic, readers: &[ConsumerGroupId]) -> Result<u64, Fault> {
        if readers.is_empty() {
            return Ok(self.states(topic, None).await?.iter().map(QueueState::messages).sum());
        }
        let mut most = vec![0; topic.queues.len()];
        for reader in readers {
            for (state, most) in self.states(topic, Some(*reader)).await?.iter().zip(&mut most) {
                *most = state.lag().max(*most);
            }
        }
        Ok(most.iter().sum())
    }

    /// The state of each queue. Without a reader it is at the first message.
    async fn states(&self, topic: &Topic, reader: Option<ConsumerGroupId>) -> Result<Vec<QueueState>, Fault> {
        let offsets = self.broker.node.offsets();
        let places = match reader.and_then(|id| self.group(id)) {
            Some(group) => offsets.lags(topic, group, self.deadline).await?,
            None => offsets.cursors(topic, None, self.deadline).await?,
        };
        Ok(places.into_iter().map(|place| place.state).collect())
    }

    fn group(&self, id: ConsumerGroupId) -> Option<&ConsumerGroup> {
        self.catalog.consumers.values().find(|group| group.id == id)
    }

    /// The kind and the names of an ending.
    fn describe(&self, caller: &Caller, asked: &admin::Act, ending: &Ending) -> EndedMessages {
        let Ending { topic, part } = ending;
        let owner = names::owner(&topic.name);
        let reader = match part {
            Part::OfReader(id) | Part::Skipped { reader: Some(id), .. } => self.group(*id),
            _ => None,
        };
        let shown = |name: &str, target: Target<'_>| {
            let is_asked =
                [asked.topic.as_str(), asked.group.as_str()].contains(&name) || topic.name == asked.topic;
            let may_see =
                is_asked || [List, Get].iter().any(|it| self.broker.access.may(caller, *it, target));
            if may_see { name } else { "?" }.to_owned()
        };
        let group = owner.or(reader.map(|group| group.name.as_str()));
        EndedMessages {
            kind: kind_of(ending) as i32,
            at_least: matches!(part, Part::Unacknowledged(readers) if readers.len() > 1),
            topic: shown(&topic.name, Target::topic(&topic.name)),
            group: group.map(|name| shown(name, Target::group(name))).unwrap_or_default(),
            ..EndedMessages::default()
        }
    }
}

/// The unacknowledged messages below an offset. Among the messages that were read, it is an upper limit.
fn unacknowledged_below(state: QueueState, offset: u64) -> u64 {
    match offset >= state.next {
        true => state.unsettled + offset.saturating_sub(state.next.max(state.first)),
        false => state.unsettled.min(offset.saturating_sub(state.settled)),
    }
}
