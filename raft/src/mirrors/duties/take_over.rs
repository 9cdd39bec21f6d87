//! Takes over the delayed messages of copies, and their retries of RocketMQ 4: see [`machine::command::Command::TakeOver`]. A new
//! leader continues where the last one stopped.
//!
//! A consumer group has one topic for the retries of all its topics, and may use it here already. So that topic is no copy: it gets
//! only the unfinished retries of the promoted topics.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use machine::catalog::{Topic, TopicType};
use machine::command::{Due, MirrorAppend, MirroredMessage, TakeOver, encode_take_over};
use machine::features::FeatureLevel;
use machine::handover::{Cause, HandoverQuery, Lane, LeftBehind, Taken};
use machine::limits::DELAYED_PAGE_BYTES;
use machine::names::{QueueKey, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::NewTopic;

use super::inventory::{Comparison, Promotion};
use super::source::{OwedRetries, SourceDelayed, SourceQueue};
use super::{guard, in_time, sentence};
use crate::latest::Latest;
use crate::limits::{TAKE_OVER_BEHIND_MAX, TAKE_OVER_QUEUES_AT_ONCE};
use crate::routing::submit::unexpected;

/// Messages by ascending offset. Those that still wait have a due time.
type Messages = Vec<(MirroredMessage, Option<Due>)>;

impl Promotion<'_> {
    /// Takes over the rest of each copy with delayed messages. Returns the failures. With `now`, see [`TAKE_OVER_BEHIND_MAX`].
    pub async fn take_delayed(&self, comparison: &Comparison) -> Vec<LeftBehind> {
        let mut work = Vec::new();
        for copy in &self.copies {
            let Some(pairs) = comparison.queues.get(&copy.id) else { continue };
            let waits = pairs.iter().any(|it| it.has_begun || it.there.delayed > 0);
            let continued = pairs.iter().filter(|it| !comparison.has_other_history(it));
            for pair in continued.filter(|it| waits && it.next < it.there.final_end()) {
                let behind = pair.there.end.checked_sub(pair.next);
                if pair.has_begun || behind.is_some_and(|behind| !self.now || behind <= TAKE_OVER_BEHIND_MAX)
                {
                    work.push((*copy, &pair.there.queue));
                }
            }
        }
        let mut failures = Vec::new();
        for some in work.chunks(TAKE_OVER_QUEUES_AT_ONCE) {
            let each: Vec<_> = some.iter().map(|(copy, queue)| self.take(copy, copy, queue, None)).collect();
            let results = join_all(each).await;
            for ((copy, _), result) in some.iter().zip(results) {
                failures.extend(result.err().map(|why| LeftBehind::unknown(&copy.name, why)));
            }
        }
        failures
    }

    /// Takes over the retries of the copies. Returns those that stay, and the failures.
    pub async fn take_retries(&self, comparison: &Comparison) -> Vec<LeftBehind> {
        let mut found = Vec::new();
        for some in comparison.retries.chunks(TAKE_OVER_QUEUES_AT_ONCE) {
            let each: Vec<_> = some.iter().map(|it| self.take_retries_of(it)).collect();
            let results = join_all(each).await;
            for (it, result) in some.iter().zip(results) {
                let failed = |why| {
                    LeftBehind::unknown("", format!("retries in {} are not copied: {why}", it.queue.topic))
                };
                found.extend(result.unwrap_or_else(|why| Some(failed(why))));
            }
        }
        found
    }

    async fn take_retries_of(&self, retries: &OwedRetries) -> Result<Option<LeftBehind>, String> {
        let queue = &retries.queue;
        let (mut rest, mut counts) = (Rest::new(queue, Taken::default()), BTreeMap::<String, u64>::new());
        let names: BTreeSet<&str> = self.copies.iter().map(|copy| copy.name.as_str()).chain([""]).collect();
        while let Some(messages) = rest.next(self).await? {
            for (mut message, _) in messages.into_iter().filter(|(it, _)| retries.is_needed(it.offset)) {
                let topic = self.client.adopt_retry(&self.mirror.link, &[], &mut message)?;
                if names.contains(topic.as_str()) {
                    *counts.entry(topic).or_default() += 1;
                }
            }
        }
        for copy in &self.copies {
            if counts.contains_key(&copy.name) {
                self.take(copy, &self.retry_topic(queue).await?, queue, Some(retries)).await?;
            }
        }
        Ok(counts.get("").map(|count| LeftBehind::new(&queue.topic, "", Cause::Messages(*count))))
    }

    /// The topic here for a queue of retries.
    async fn retry_topic(&self, queue: &SourceQueue) -> Result<Topic, String> {
        let (topics, name, queues) =
            (self.duties.requests.topics(), &queue.topic, queue.queue.saturating_add(1));
        let new = NewTopic {
            name: name.clone(),
            kind: TopicType::Mixed,
            queues,
            if_not_exists: true,
            settings: Default::default(),
        };
        let topic = topics.create(new, self.deadline()).await.map_err(sentence)?;
        match topic.queues.len() < queues as usize {
            true => topics
                .update(name, None, Some(queues), Default::default(), self.deadline())
                .await
                .map_err(sentence),
            false => Ok(topic),
        }
    }

    /// Stores the messages of `copy` from a queue of the source in the same queue of `target`. `retries`: that queue has retries.
    async fn take(
        &self,
        copy: &Topic,
        target: &Topic,
        queue: &SourceQueue,
        retries: Option<&OwedRetries>,
    ) -> Result<(), String> {
        self.duties.router.needs(FeatureLevel::HANDOVER).map_err(sentence)?;
        if self.mirror.paused {
            return Err("the mirror is paused".to_owned());
        }
        let group = target.queues[queue.queue as usize];
        let lane = Lane { copy: copy.id, queue: QueueKey { topic: target.id, number: queue.queue } };
        // From here on the mirror does not move the end of the queue.
        self.submit(group, lane, (0, Taken::default()), Vec::new()).await?;
        let mut found: Vec<Option<Taken>> = self
            .duties
            .mirrors()
            .ask_each(group, vec![lane], HandoverQuery::Taken, self.deadline())
            .await
            .map_err(sentence)?;
        let mut rest = Rest::new(queue, found.pop().flatten().ok_or("the topic was deleted here")?);
        let mut expected = rest.taken.next;
        while let Some(read) = rest.next(self).await? {
            let shared = if retries.is_none() {
                self.confirm(group, lane.queue, queue).await?;
                Vec::new()
            } else {
                in_time(self.deadline(), Box::pin(self.shared(copy))).await?
            };
            let mut messages = Vec::new();
            for (mut message, due) in read {
                let is_wanted = match retries {
                    None => true,
                    Some(retries) => {
                        retries.is_needed(message.offset)
                            && self.client.adopt_retry(&self.mirror.link, &shared, &mut message)? == copy.name
                    }
                };
                if is_wanted {
                    messages.push((message, due));
                }
            }
            expected = self.submit(group, lane, (expected, rest.taken), messages).await?;
            if expected != rest.taken.next {
                return Err("another node has continued the promotion".to_owned());
            }
        }
        Ok(())
    }

    /// Fails unless a queue of a copy may get the messages that were just read for it.
    async fn confirm(&self, group: RaftGroupId, key: QueueKey, queue: &SourceQueue) -> Result<(), String> {
        let queues = [(key, queue.clone())];
        let compared = guard::withheld(self.duties, self.client, self.mirror, group, &queues);
        let withheld = in_time(self.deadline(), Box::pin(compared)).await?;
        withheld.get(&key).map_or(Ok(()), |why| Err(why.text(&queue.topic)))
    }

    /// The queues of a copy that the source continues, with their ends. Any other offset may name another message here.
    async fn shared(&self, copy: &Topic) -> Result<Vec<(QueueKey, u64)>, String> {
        let ids = BTreeSet::from([copy.id]);
        let withheld = guard::withheld_in(self.duties, self.client, self.catalog, self.mirror, &ids).await?;
        let mut keys = Vec::new();
        for (number, group) in (0..).zip(&copy.queues) {
            keys.push((*group, QueueKey { topic: copy.id, number }));
        }
        keys.retain(|(_, key)| !withheld.contains_key(key));
        let ends = self.duties.mirrors().ends(&keys, self.deadline()).await.map_err(sentence)?;
        Ok(ends.into_iter().map(|(key, place)| (key, place.state.end)).collect())
    }

    /// Returns the next offset to take over.
    async fn submit(
        &self,
        group: RaftGroupId,
        lane: Lane,
        (expected, to): (u64, Taken),
        messages: Messages,
    ) -> Result<u64, String> {
        if let Some(refusal) = self.duties.requests.space.refusal(self.duties.router.id) {
            return Err(sentence(refusal));
        }
        let (messages, mut dues): (_, Vec<Option<Due>>) = messages.into_iter().unzip();
        // A retry has the properties of its original, but not its timer key.
        if lane.copy != lane.queue.topic
            || !self.duties.router.knows(machine::features::FeatureLevel::WORK_QUEUES)
        {
            dues.iter_mut().flatten().for_each(|due| due.timer_key = 0);
        }
        let level = self.duties.router.catalog.latest().feature_level;
        let append = MirrorAppend { expected, end: to.next, messages }.within(level);
        let command = encode_take_over(&TakeOver { lane, append, dues, timer: to.timer });
        match self.duties.router.submit(group, command, self.deadline()).await.map_err(sentence)? {
            Outcome::Mirrored { end } => Ok(end),
            other => Err(sentence(unexpected(other))),
        }
    }
}

/// Reads the rest of a queue at the source, while the source releases its delayed messages.
struct Rest<'a> {
    queue: &'a SourceQueue,
    taken: Taken,
    /// Delayed messages that follow once the queue is read up to where it ended at their time.
    page: Option<SourceDelayed>,
    is_done: bool,
}

impl<'a> Rest<'a> {
    fn new(queue: &'a SourceQueue, taken: Taken) -> Rest<'a> {
        Rest { queue, taken, page: None, is_done: false }
    }

    /// The next messages; `None` at the end.
    async fn next(&mut self, of: &Promotion<'_>) -> Result<Option<Messages>, String> {
        while !self.is_done {
            let page = match self.page.take() {
                Some(page) => page,
                None => {
                    in_time(of.deadline(), of.client.delayed(&of.mirror.link, self.queue, self.taken.timer))
                        .await?
                }
            };
            if self.taken.next < page.end {
                let end = self.page.insert(page).end;
                return self.visible(of, end).await.map(Some);
            }
            self.is_done = page.last <= self.taken.timer || page.messages.len() as u64 >= page.delayed;
            let offsets = self.taken.next..self.taken.next.saturating_add(page.messages.len() as u64);
            self.taken = Taken { next: offsets.end, timer: page.last };
            if !offsets.is_empty() {
                let place = |(offset, (message, due))| (MirroredMessage { offset, ..message }, Some(due));
                return Ok(Some(offsets.zip(page.messages).map(place).collect()));
            }
        }
        Ok(None)
    }

    /// The next messages of the queue before the offset `end`.
    async fn visible(&mut self, of: &Promotion<'_>, end: u64) -> Result<Messages, String> {
        let offset = self.taken.next.max(self.queue.offset);
        if offset >= end {
            self.taken.next = end;
            return Ok(Vec::new());
        }
        let wanted = [SourceQueue { offset, ..self.queue.clone() }];
        let read = of.client.read(&of.mirror.link, &wanted, DELAYED_PAGE_BYTES as u64);
        let read = in_time(of.deadline(), read).await?.pop().unwrap_or_default();
        if read.refusal.is_some() || read.next <= offset || !super::copying::is_ordered(offset, &read) {
            return Err(read
                .refusal
                .unwrap_or_else(|| format!("the source does not return offset {offset}")));
        }
        self.taken.next = read.next.min(end);
        Ok(read.messages.into_iter().filter(|it| it.offset < end).map(|it| (it, None)).collect())
    }
}
