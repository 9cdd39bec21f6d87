//! Serves the promotions of other clusters: the inventory of everything that this cluster owes for some topics, and their delayed
//! messages. Topics and consumer groups that the caller may not see are listed without their names.

use std::collections::{BTreeMap, BTreeSet};

use broker::connections::usage::LimitedResource;
use broker::ended::Skipped;
use broker::names::{DEAD_LETTERS, RETRIES};
use broker::{Administrator, Caller, Fault, check};
use futures::future::join_all;
use machine::access::{Action, Target};
use machine::catalog::{Catalog, ConsumerGroup, Topic};
use machine::handover::{Cause, DeadLetterCount, LeftBehind, QueueOwed};
use machine::limits::DELAYED_PAGE_BYTES;
use machine::mirrors::matches;
use machine::names::{QueueKey, RaftGroupId, TopicId};
use machine::query::CursorPlace;
use machine::request::RequestError;
use machine::rules::keeping::{self, Need};
use proto::admin::{
    OwedQueue, ReadDelayedRequest, ReadDelayedResponse, ReadInventoryRequest, ReadInventoryResponse,
    SourceQueues,
};
use raft::limits::MIRROR_UNACKED_AT_ONCE;
use tokio::time::Instant;

use crate::limits::{INVENTORY_LAGS_AT_ONCE, SOURCE_ELECTION_WAIT_MAX};
use crate::mirrors::bounds::{check_patterns, check_queues};
use crate::mirrors::dead_letters::Counted;
use crate::mirrors::inventory_wire::{wire_item, wire_queue};
use crate::mirrors::origins::Origins;
use crate::mirrors::retries::Unfinished;
use crate::mirrors::source::{id, readable};
use crate::mirrors::{dead_letters, retries};

/// The answers of broker groups.
#[derive(Default)]
struct Answers {
    /// The queues, each after its first unexpired offset.
    queues: Vec<(u64, QueueOwed)>,
    retries: retries::Found,
    dead_letters: Vec<DeadLetterCount>,
}

/// An inventory while it is taken.
struct Inventory<'a> {
    broker: &'a Administrator<'a>,
    caller: &'a Caller,
    catalog: &'a Catalog,
    request: &'a ReadInventoryRequest,
    /// The requested topics that can be read, and the topics for the retries of the selected consumer groups.
    topics: BTreeMap<TopicId, &'a Topic>,
    answer: ReadInventoryResponse,
    /// The unacked retries that the answer lists.
    unacked: usize,
}

pub(crate) async fn read(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: &ReadInventoryRequest,
    deadline: Instant,
) -> Result<ReadInventoryResponse, Fault> {
    check_patterns(&request.group_patterns)?;
    check_queues(&request.topics)?;
    let answer =
        ReadInventoryResponse { cluster_id: id(broker, deadline).await?.to_string(), ..Default::default() };
    let deadline = deadline.min(Instant::now() + SOURCE_ELECTION_WAIT_MAX);
    let catalog = &*broker.node.mirrors().confirmed_catalog(deadline).await?;
    let mut inventory =
        Inventory { broker, caller, catalog, request, topics: BTreeMap::new(), answer, unacked: 0 };
    inventory.choose_topics();
    let selected = catalog.consumers.values().filter(|it| inventory.is_selected(&it.name)).map(|it| it.id);
    let progress = retries::Progress::new(catalog, selected.collect());
    let asked: Vec<_> =
        catalog.groups.iter().map(|group| inventory.ask(*group, &progress, deadline)).collect();
    let found = join_all(asked).await;
    let Answers { mut queues, mut retries, mut dead_letters } = Answers::default();
    for (group, found) in catalog.groups.iter().zip(found) {
        match found {
            Ok(answers) => {
                queues.extend(answers.queues);
                retries.queues.extend(answers.retries.queues);
                retries.places.extend(answers.retries.places);
                dead_letters.extend(answers.dead_letters);
            }
            // Any broker group can have retries and dead letters of a topic.
            Err(error) => {
                inventory.list("", "", Cause::Unknown(format!("the source cannot read {group}: {error}")))
            }
        }
    }
    inventory.add_queues(&queues);
    inventory.add_other_readers(&queues, deadline).await;
    if let Err(error) = Box::pin(inventory.add_new_groups(&queues, deadline)).await {
        inventory.list("", "", Cause::Unknown(format!("the source cannot list its subscriptions: {error}")));
    }
    inventory.add_behind_spread(deadline).await;
    inventory.add_skipped(Box::pin(broker::ended::skipped(broker, deadline)).await);
    // The records come last: they can use up the time, and then only their topics are unknown.
    let mut origins = Origins::new(broker, caller, catalog, deadline);
    Box::pin(inventory.add_retries(progress.by_topic(retries), &mut origins)).await;
    Box::pin(inventory.add_dead_letters(&queues, &dead_letters, &mut origins)).await;
    Ok(inventory.answer)
}

impl<'a> Inventory<'a> {
    fn item(&self, topic: &str, group: &str, cause: Cause) -> LeftBehind {
        LeftBehind::new(topic, if self.may(Action::Get, Target::group(group)) { group } else { "" }, cause)
    }

    fn list(&mut self, topic: &str, group: &str, cause: Cause) {
        self.answer.left_behind.push(wire_item(self.item(topic, group, cause)));
    }

    fn may(&self, action: Action, target: Target<'_>) -> bool {
        self.broker.access.may(self.caller, action, target)
    }

    /// Whether the mirror copies a consumer group.
    fn is_selected(&self, group: &str) -> bool {
        self.catalog.consumers.contains_key(group)
            && matches(&self.request.group_patterns, group)
            && self.may(Action::Get, Target::group(group))
    }

    fn choose_topics(&mut self) {
        let Inventory { catalog, request, .. } = *self;
        for asked in request.topics.iter().filter(|asked| !check::name::is_system_topic(&asked.topic)) {
            match readable(self.broker, self.caller, catalog, asked) {
                Err(why) => self.list(&asked.topic, "", Cause::Unknown(why)),
                Ok(topic) => {
                    self.topics.insert(topic.id, topic);
                    if catalog.mirror_of(topic).is_some() {
                        let why = "it is a copy at the source, too: promote it there first";
                        self.list(&topic.name, "", Cause::Unknown(why.to_owned()));
                    }
                }
            }
        }
        for topic in catalog.topics.values() {
            if topic.name.strip_prefix(RETRIES).is_some_and(|group| self.is_selected(group)) {
                self.topics.insert(topic.id, topic);
            }
        }
    }

    async fn ask(
        &self,
        group: RaftGroupId,
        progress: &retries::Progress<'_>,
        deadline: Instant,
    ) -> Result<Answers, RequestError> {
        let mirrors = self.broker.node.mirrors();
        // The retries come before the dead letters, which they can become meanwhile.
        let retries = progress.ask(self.broker.node, group, deadline).await?;
        let queues = self.topics.values().flat_map(|topic| topic.queues_of(group)).collect();
        let owed = mirrors.owed(group, queues, deadline).await?;
        let letters = self
            .catalog
            .topics
            .values()
            .filter(|topic| topic.name.starts_with(DEAD_LETTERS))
            .flat_map(|topic| topic.queues_of(group))
            .collect();
        let unexpired = mirrors.unexpired(group, self.topics.values().copied().collect(), deadline).await?;
        let queues =
            owed.into_iter().map(|it| (unexpired.get(&it.queue).copied().unwrap_or(it.first), it)).collect();
        Ok(Answers { queues, retries, dead_letters: mirrors.dead_letters(group, letters, deadline).await? })
    }

    fn add_queues(&mut self, queues: &[(u64, QueueOwed)]) {
        let (mut counted, mut open) = (BTreeSet::new(), BTreeMap::new());
        for (unexpired, owed) in queues {
            let topic = self.topics[&owed.queue.topic];
            if topic.name.starts_with(RETRIES) {
                continue;
            }
            self.answer
                .queues
                .push(OwedQueue { unexpired_offset: *unexpired, ..wire_queue(topic, owed, owed.first) });
            if owed.transactions > 0 && counted.insert((topic.id, topic.queues[owed.queue.number as usize])) {
                *open.entry(&topic.name).or_default() += owed.transactions;
            }
        }
        for (topic, count) in open {
            self.list(topic, "", Cause::Transactions(count));
        }
    }

    /// Lists the consumer groups that read a requested topic, and are not copied.
    async fn add_other_readers(&mut self, queues: &[(u64, QueueOwed)], deadline: Instant) {
        let catalog = self.catalog;
        let others: BTreeMap<_, _> = catalog
            .consumers
            .values()
            .filter(|it| !self.is_selected(&it.name))
            .map(|it| (it.id, it))
            .collect();
        let (mut readers, mut growing) = (BTreeMap::new(), BTreeSet::new());
        for (_, owed) in queues {
            let topic = self.topics[&owed.queue.topic];
            growing.extend((owed.delayed > 0).then_some(topic.id));
            if !topic.name.starts_with(RETRIES) {
                let groups = owed.readers.iter().filter_map(|(id, _)| others.get(id).copied());
                readers.extend(groups.map(|group| ((&topic.name, &group.name), (topic, group))));
            }
        }
        let readers: Vec<_> = readers.into_values().collect();
        for some in readers.chunks(INVENTORY_LAGS_AT_ONCE) {
            let asked: Vec<_> =
                some.iter().map(|(topic, group)| self.has_no_lag(topic, group, deadline)).collect();
            let answers = join_all(asked).await;
            for ((topic, group), has_no_lag) in some.iter().zip(answers) {
                // A delayed message can become lag at any moment of the promotion.
                let is_finished = has_no_lag && !growing.contains(&topic.id);
                self.list(
                    &topic.name,
                    &group.name,
                    if is_finished { Cause::FinishedGroup } else { Cause::Group },
                );
            }
        }
    }

    /// Lists the consumer groups that are not copied, and for which a requested topic keeps messages because they have never read.
    /// The copy deletes those messages once its subscribers have finished them.
    async fn add_new_groups(
        &mut self,
        queues: &[(u64, QueueOwed)],
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let growing: BTreeSet<_> =
            queues.iter().filter(|(_, owed)| owed.delayed > 0).map(|(_, owed)| owed.queue.topic).collect();
        let new = self.new_groups(deadline).await?;
        for some in new.chunks(INVENTORY_LAGS_AT_ONCE) {
            let asked: Vec<_> =
                some.iter().map(|(topic, group)| self.has_no_lag(topic, group, deadline)).collect();
            let answers = join_all(asked).await;
            for ((topic, group), has_no_lag) in some.iter().zip(answers) {
                if !has_no_lag || growing.contains(&topic.id) {
                    self.list_new_group(&topic.name, &group.name);
                }
            }
        }
        Ok(())
    }

    /// The requested topics with `keep`, each with the consumer groups that count there without a subscription, and are not copied.
    async fn new_groups(
        &self,
        deadline: Instant,
    ) -> Result<Vec<(&'a Topic, &'a ConsumerGroup)>, RequestError> {
        let (catalog, mut found) = (self.catalog, Vec::new());
        let unused = catalog.consumers.values().filter(|it| !it.is_in_use() && !self.is_selected(&it.name));
        let unused: BTreeMap<_, _> = unused.map(|it| (it.id, it)).collect();
        let kept: Vec<&'a Topic> =
            self.topics.values().copied().filter(|it| it.settings.keeps_unacknowledged()).collect();
        if unused.is_empty() || kept.is_empty() {
            return Ok(found);
        }
        let subscriptions = self.broker.node.offsets().subscriptions(catalog, deadline).await?;
        let needs = keeping::needs(catalog, Some(&subscriptions));
        for topic in kept {
            let Some(Need::Unacknowledged(readers)) = needs.get(&topic.id) else { continue };
            let new = readers.iter().filter(|(id, _)| !subscriptions.contains(&(*id, topic.id)));
            found.extend(new.filter_map(|(id, _)| Some((topic, *unused.get(id)?))));
        }
        Ok(found)
    }

    fn list_new_group(&mut self, topic: &str, group: &str) {
        let (group, reader) = match self.may(Action::Get, Target::group(group)) {
            true => (group, format!("consumer group {group}")),
            false => ("", "a consumer group".to_owned()),
        };
        let text = format!(
            "{reader} has not read yet and is not copied, so only the source keeps messages of topic {topic} for it: add it with \
             `ledgermq mirror update --groups`, or at the source subscribe it to another topic or delete it"
        );
        let item = LeftBehind { text, ..LeftBehind::new(topic, group, Cause::Group) };
        self.answer.left_behind.push(wire_item(item));
    }

    /// Lists the copied FIFO consumer groups whose order still depends on the fences of a spread.
    async fn add_behind_spread(&mut self, deadline: Instant) {
        let broker = self.broker;
        let spread: Vec<&'a Topic> =
            self.topics.values().copied().filter(|it| !it.mapping.steps.is_empty()).collect();
        for topic in spread {
            match broker.node.search().behind_spread(topic, deadline).await {
                Ok(groups) => {
                    for (group, _) in groups {
                        if self.is_selected(&group) {
                            self.list(&topic.name, &group, Cause::BehindSpread);
                        }
                    }
                }
                Err(error) => {
                    let why = format!("the source cannot count the messages from before a spread: {error}");
                    self.list(&topic.name, "", Cause::Unknown(why));
                }
            }
        }
    }

    /// Whether a consumer group is known to have no lag in a topic, and no retries.
    async fn has_no_lag(&self, topic: &Topic, group: &ConsumerGroup, deadline: Instant) -> bool {
        for topic in [Some(topic), group.retries_in(self.catalog)].into_iter().flatten() {
            let places = self.broker.node.offsets().lags(topic, group, deadline).await;
            if !places.is_ok_and(|places| places.iter().all(|place| place.state.lag() == 0)) {
                return false;
            }
        }
        true
    }

    /// Lists retries or dead letters if their first topic can be a requested one. An empty `origin` stands for any topic.
    fn list_by_origin(&mut self, origin: &str, group: &str, cause: Cause) {
        let is_requested = self.catalog.topics.get(origin).is_some_and(|it| self.topics.contains_key(&it.id));
        if is_requested || origin.is_empty() {
            let mut item = self.item(origin, group, cause);
            if origin.is_empty() && !Origins::can_read(self.catalog) {
                item.text +=
                    ". To learn their topics, run `ledgermq cluster feature-level --raise` at the source";
            }
            self.answer.left_behind.push(wire_item(item));
        }
    }

    /// Hands over the unfinished retries of the selected consumer groups, and lists those that cannot be taken over.
    async fn add_retries(&mut self, all: Vec<retries::Retries<'_>>, origins: &mut Origins<'_>) {
        let names: BTreeMap<_, _> =
            self.catalog.consumers.values().map(|it| (it.id, it.name.as_str())).collect();
        for retries in all {
            if let Some(owner) = retries.owner {
                for (owed, place) in retries.places_of(owner) {
                    self.hand_over(retries.topic, names[&owner], owed, place);
                }
            }
            let name = &retries.topic.name;
            let is_visible = self.may(Action::Get, Target::group(&name[RETRIES.len()..]));
            let name = if is_visible { name } else { "the retries of another consumer group" };
            for (origin, reader, cause) in retries.left_behind(name, origins).await {
                self.list_by_origin(&origin, names[&reader], cause);
            }
        }
    }

    fn hand_over(&mut self, topic: &Topic, group: &str, owed: &QueueOwed, place: &CursorPlace) {
        let Unfinished { first, unread_offset, unacked, is_cut } =
            Unfinished::of(owed.first..owed.end, place, MIRROR_UNACKED_AT_ONCE - self.unacked);
        if first >= owed.end && owed.delayed == 0 {
            return;
        }
        if !self.may(Action::Subscribe, Target::topic(&topic.name)) {
            let why = format!(
                "consumer group {group} has retries: allow the user of the mirror to subscribe to this consumer group"
            );
            return self.list("", group, Cause::Unknown(why));
        }
        if is_cut {
            self.list("", group, Cause::UnackedRetries);
        }
        self.unacked += unacked.len();
        self.answer.retries.push(OwedQueue { unread_offset, unacked, ..wire_queue(topic, owed, first) });
    }

    /// Lists the topics that keep skipped messages. An older copy would delete those, and the source does not know its version.
    fn add_skipped(&mut self, skipped: Result<Vec<Skipped>, Fault>) {
        match skipped {
            Ok(all) => {
                for Skipped { group, topic, messages } in all {
                    if self.topics.values().any(|asked| asked.name == topic) {
                        let why = format!(
                            "a first read has skipped {messages} kept messages at the source: `ledgermq stuck` there has the way out"
                        );
                        self.list(&topic, &group, Cause::Unknown(why));
                    }
                }
            }
            Err(fault) => self.list(
                "",
                "",
                Cause::Unknown(format!("the source cannot count skipped messages: {fault}")),
            ),
        }
    }

    /// A dead letter without a known origin counts if its consumer group is copied, or reads a requested topic.
    async fn add_dead_letters(
        &mut self,
        queues: &[(u64, QueueOwed)],
        counts: &[DeadLetterCount],
        origins: &mut Origins<'_>,
    ) {
        let catalog = self.catalog;
        let of_requested =
            queues.iter().filter(|(_, it)| !self.topics[&it.queue.topic].name.starts_with(RETRIES));
        let readers: BTreeSet<_> = of_requested.flat_map(|(_, it)| &it.readers).map(|(id, _)| *id).collect();
        let mut all: Vec<_> = dead_letters::by_topic(catalog, counts)
            .into_iter()
            .map(|letters| {
                let reads = catalog.consumers.get(letters.group()).is_some_and(|it| readers.contains(&it.id));
                (reads || self.is_selected(letters.group()), letters)
            })
            .collect();
        // The dead letters of other consumer groups must not use up the records that may be read.
        all.sort_by_key(|(is_concerned, _)| !is_concerned);
        for (is_concerned, letters) in all {
            let Counted { mut by_topic, unread, unread_of_deleted } = letters.count(origins).await;
            let (unknown, unlikely) =
                if is_concerned { (unread, unread_of_deleted) } else { (0, unread + unread_of_deleted) };
            by_topic.add("", unknown);
            for (origin, count) in by_topic {
                if is_concerned || !origin.is_empty() {
                    self.list_by_origin(&origin, letters.group(), Cause::DeadLetters(count));
                }
            }
            if unlikely > 0 && self.request.with_unread_dead_letters {
                self.list_by_origin("", letters.group(), Cause::UnreadDeadLetters(unlikely));
            }
        }
    }
}

pub(crate) async fn delayed(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ReadDelayedRequest,
    deadline: Instant,
) -> Result<ReadDelayedResponse, Fault> {
    let (cluster_id, catalog) = (id(broker, deadline).await?.to_string(), broker.node.catalog());
    let asked = SourceQueues {
        topic: request.topic,
        id: request.id,
        queues: vec![request.queue],
        offsets: Vec::new(),
    };
    let topic = readable(broker, caller, &catalog, &asked).map_err(|why| Fault::NotFound(why.into()))?;
    let queue = (topic.queues[request.queue as usize], QueueKey { topic: topic.id, number: request.queue });
    let _reserved = broker.usage.reserve(caller.peer(), LimitedResource::AnswerBytes, DELAYED_PAGE_BYTES)?;
    let (page, records) =
        broker.node.mirrors().delayed(queue, (request.last_due_ms, request.last_number), deadline).await?;
    let (last_due_ms, last_number) = page.last;
    Ok(ReadDelayedResponse {
        cluster_id,
        end_offset: page.end,
        delayed: page.delayed,
        records: crate::mirrors::source::for_reader(broker, queue.1, records, request.record_version),
        last_due_ms,
        last_number,
        is_last: page.is_last,
    })
}
