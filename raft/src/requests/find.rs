//! Finds messages by id, key, time or offset, in all broker groups with queues of a topic.

use std::ops::ControlFlow;

use bytes::Bytes;
use machine::Keyed;
use machine::catalog::{DEAD_LETTERS_PREFIX, Topic};
use machine::hash::{UNINDEXED_KEYS, hash64, id_hash, reused_id_hash};
use machine::limits::{FIND_RECORDS_MAX, LITE_QUEUES_FROM};
use machine::names::{QueueKey, RaftGroupId};
use machine::query::{By, Found, FoundPlace, FrameFacts, Mark, Query, Search};
use store::commit_log::{CommitLog, Frame};
use store::position::LogPosition;
use store::record::MessageRecord;
use store::tables::queues::key_index::KeyedPlace;
use tokio::time::Instant;

use crate::group::Group;
use crate::limits::{
    FIND_BYTES_MAX, FIND_LITE_TOPICS_MAX, FIND_MESSAGES_MAX, FIND_OTHERS_WAIT, LITE_LOOKS_AT_ONCE, LOOKS_MAX,
};
use crate::requests::ask::{AskError, Source, failed};
use crate::requests::find_records::Candidates;
use crate::requests::{find_id, find_key};
use crate::routing::Reply;

/// Length of the start of a record that contains its id.
const PEEK_BYTES: u32 = 512;

/// A search for messages of a topic.
#[derive(Clone, Debug)]
pub struct MessageQuery {
    /// The topic.
    pub topic: Topic,
    /// The search criterion.
    pub by: By,
    /// A page token: return only messages after it.
    pub after: Option<Mark>,
    /// Maximum number of messages.
    pub limit: usize,
    /// Search this node's own replicas, which may lag the leaders.
    pub from_replica: bool,
}

/// A message that was found.
#[derive(Clone, Debug)]
pub struct FoundMessage {
    /// The broker group that has the message.
    pub group: RaftGroupId,
    /// Its location.
    pub place: FoundPlace,
    /// Its record.
    pub record: Bytes,
}

/// One page of search results.
#[derive(Clone, Debug, Default)]
pub struct MessagePage {
    /// In ascending order of time.
    pub messages: Vec<FoundMessage>,
    /// The page token for the next page, if there are more messages.
    pub next: Option<Mark>,
    /// The search reached a limit: messages may be missing from the results.
    pub cut: bool,
    /// See [`Found::half_committed`].
    pub half_committed: bool,
}

impl<'a> super::Search<'a> {
    /// Searches the messages of a topic.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if a broker group had no leader until the deadline. A search that has found its id is only cut.
    pub fn messages(self, query: MessageQuery, deadline: Instant) -> Reply<'a, MessagePage> {
        self.messages_in(None, query, deadline)
    }

    /// As [`Self::messages`], in one broker group or in all.
    ///
    /// # Errors
    /// As [`Self::messages`].
    #[inline(never)]
    pub fn messages_in(
        self,
        only: Option<RaftGroupId>,
        query: MessageQuery,
        deadline: Instant,
    ) -> Reply<'a, MessagePage> {
        Box::pin(async move {
            let limit = query.limit.clamp(1, FIND_MESSAGES_MAX);
            let source = if query.from_replica { Source::Replica } else { Source::Leader };
            let is_id = matches!(query.by, By::Id { .. });
            let mut page = MessagePage::default();
            // A broker group has more messages after this mark. Later ones of the others must wait for the next page.
            let mut end: Option<Mark> = None;
            let mut lacks_group = false;
            for (group, queues) in places_to_look(&query) {
                if only.is_some_and(|only| only != group) {
                    continue;
                }
                let dead_letters = query.topic.name.starts_with(DEAD_LETTERS_PREFIX);
                let search = Search { queues, by: query.by.clone(), after: query.after, limit, dead_letters };
                // Any queue can have another message with the id, but few do.
                let has_id = is_id && !page.messages.is_empty();
                let until = if has_id { deadline.min(Instant::now() + FIND_OTHERS_WAIT) } else { deadline };
                let answer =
                    self.requests.ask_records(group, Query::Find(search), source, until, until).await;
                if has_id && answer.is_err() {
                    lacks_group = true;
                    continue;
                }
                let (found, records): (Found, _) = answer?;
                let last = found.places.last().filter(|_| found.more);
                end = end.into_iter().chain(last.map(|last| last.mark)).min();
                page.cut |= found.cut;
                page.half_committed |= found.half_committed;
                for (place, record) in found.places.into_iter().zip(records) {
                    // The deduplication window answers for all queues of its broker group.
                    let is_known =
                        |known: &FoundMessage| known.group == group && is_same(&known.place, &place);
                    if !(has_id && page.messages.iter().any(is_known)) {
                        page.messages.push(FoundMessage { group, place, record });
                    }
                }
            }
            // The minutes after an id's birth are read only for its first message, and in a busy topic the queues without the id always
            // reach the limit there. A compacted topic is read for all messages with the id.
            let is_born = matches!(query.by, By::Id { born_ms: Some(_), .. });
            let has_first = is_born && !query.topic.settings.is_compacted() && !page.messages.is_empty();
            page.cut = lacks_group || page.cut && !has_first;
            page.messages.sort_by_key(|message| message.place.mark);
            page.messages.retain(|message| end.is_none_or(|end| message.place.mark <= end));
            let more = end.is_some() || page.messages.len() > limit;
            page.messages.truncate(limit);
            page.next = page.messages.last().filter(|_| more).map(|last| last.place.mark);
            // A hash only finds candidates. The record shows whether they match.
            page.messages.retain(|message| is_meant(&query.by, &message.record));
            Ok(page)
        })
    }

    /// The frame that stored the record at a position of a Raft group's log, if its leader still has it. `None` for a
    /// relocated record, but a leader of an older version returns the frame of the relocation.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the Raft group had no leader until the deadline.
    #[inline(never)]
    pub fn frame_of(
        self,
        group: RaftGroupId,
        position: LogPosition,
        deadline: Instant,
    ) -> Reply<'a, Option<FrameFacts>> {
        Box::pin(async move {
            self.requests.ask(group, Query::Frame { position: position.0, put: None }, deadline).await
        })
    }

    /// The frame that put a message into its queue, for a message whose record is in an earlier frame. `None` if the
    /// log has deleted it. A leader of an older version returns the frame of the record.
    ///
    /// # Errors
    /// [`RequestError::NoLeader`] if the broker group had no leader until the deadline.
    #[inline(never)]
    pub fn frame_that_put(self, found: &'a FoundMessage, deadline: Instant) -> Reply<'a, Option<FrameFacts>> {
        Box::pin(async move {
            let FoundPlace { position, queue, stored_ms, .. } = found.place;
            let question = Query::Frame { position: position.0, put: Some((queue, stored_ms)) };
            self.requests.ask(found.group, question, deadline).await
        })
    }
}

/// The broker groups to search, and the queues in each. The hash of a message's id gives its queue if it has no
/// message group, so that queue is searched first.
fn places_to_look(query: &MessageQuery) -> Vec<(RaftGroupId, Vec<QueueKey>)> {
    let topic = &query.topic;
    let of_queue = |number: u32| {
        let group = topic.queues.get(number as usize)?;
        Some((*group, vec![QueueKey { topic: topic.id, number }]))
    };
    if let By::Offset { queue: number, .. } = query.by {
        // Each broker group numbers the queues of its lite topics separately.
        let queue = QueueKey { topic: topic.id, number };
        return match number >= LITE_QUEUES_FROM {
            true => topic.groups().into_iter().map(|group| (group, vec![queue])).collect(),
            false => of_queue(number).into_iter().collect(),
        };
    }
    let likely = match &query.by {
        By::Id { id, .. } => of_queue((hash64(id.as_bytes()) % topic.queues.len().max(1) as u64) as u32),
        By::NewestOfKey { key, .. } => {
            return of_queue(topic.queue_of(hash64(key.as_bytes()))).into_iter().collect();
        }
        _ => None,
    };
    let looked_at = likely.as_ref().map(|(_, queues)| queues[0]);
    let others = topic.groups().into_iter().map(|group| {
        let queues = topic.queues_of(group).filter(|queue| Some(*queue) != looked_at);
        (group, queues.collect::<Vec<_>>())
    });
    likely.into_iter().chain(others.filter(|(_, queues)| !queues.is_empty())).collect()
}

pub(super) fn is_meant(by: &By, record: &Bytes) -> bool {
    match by {
        By::Time(..) | By::Offset { .. } => true,
        By::Id { id, .. } => is_record_of(record, id),
        By::LiteTopic { name, .. } => {
            MessageRecord::decode(record).is_ok_and(|record| record.lite_topic.as_ref() == Some(name))
        }
        By::Key { key, .. } => MessageRecord::decode(record).is_ok_and(|record| record.keys.contains(key)),
        By::NewestOfKey { key, .. } => {
            MessageRecord::decode(record).is_ok_and(|record| record.keys.first() == Some(key))
        }
    }
}

/// Searches this node's replica of a broker group, without packs. May block on the disk.
pub(super) fn find(group: &Group, search: &Search) -> Result<(Found, Candidates), AskError> {
    let limit = search.limit.clamp(1, FIND_MESSAGES_MAX);
    let (mut found, mut candidates) = (Found::default(), Candidates::default());
    // One more than the limit, to see whether there are more.
    let room = limit + 1;
    match &search.by {
        By::Time(from_ms, to_ms) => {
            let (lite, cut) = lite_queues_since(group, &search.queues, *from_ms);
            found.cut = cut;
            for queue in search.queues.iter().chain(&lite) {
                found.places.extend(stored_between(group, *queue, (*from_ms, *to_ms), search.after, room)?);
            }
        }
        By::LiteTopic { hash, from_ms, to_ms, .. } => {
            let topic = search.queues.first().map(|queue| queue.topic);
            if let Some(queue) = topic.and_then(|topic| group.replica().broker().lite_queue(topic, *hash)) {
                found.places = stored_between(group, queue, (*from_ms, *to_ms), search.after, room)?;
            }
        }
        By::Offset { offset, .. } => {
            let after = search.after.map_or(0, |after| after.number + 1);
            for queue in &search.queues {
                found.places.extend(walk(group, *queue, (*offset).max(after), |_| Step::Take, room)?);
            }
        }
        By::Key { key, hash } => {
            (found.places, found.cut) = by_key(group, search, *hash, room, &mut candidates)?;
            found.places.extend(find_key::all(group, search, key, room)?);
            // A dead letter refers to the record of its message, whose keys are in the index of the original topic.
            if search.dead_letters {
                candidates.matches_wanted = room;
                for queue in &search.queues {
                    let letters =
                        stored_between(group, *queue, (0, u64::MAX), search.after, FIND_RECORDS_MAX + 1)?;
                    letters.into_iter().for_each(|place| candidates.add(place));
                }
            }
            if let Some(queue) = search.queues.first() {
                let unindexed = group.replica().broker().key_rows(queue.topic, UNINDEXED_KEYS, None, 1);
                found.cut |= !unindexed.map_err(failed)?.is_empty();
            }
        }
        By::NewestOfKey { hash, .. } => found.places = find_key::newest(group, &search.queues, *hash)?,
        By::Id { id, dedup, hash, born_ms, half } => {
            let topic = search.queues.first().map(|queue| queue.topic);
            let recent = topic.map(|topic| group.replica().broker().find_recent(topic, *dedup));
            found.places.extend(recent.transpose().map_err(failed)?.flatten());
            if let Some((topic, number)) = topic.zip(*half) {
                let numbered = group.replica().broker().find_half(topic, number).map_err(failed)?;
                add_others(&mut found.places, numbered.into_iter().collect());
                found.half_committed = group.replica().broker().has_committed(topic, number);
            }
            // A cluster has rows with `hash` from before its feature level had the other one.
            for hash in [id_hash(id), *hash] {
                let (places, cut) = by_key(group, search, hash, room, &mut candidates)?;
                add_others(&mut found.places, places);
                found.cut |= cut;
            }
            let (places, cut) = match search.dead_letters && found.places.is_empty() {
                true => super::find_dead::by_id(group, &search.queues, id, *born_ms, &mut candidates)?,
                false => {
                    find_id::without_index(group, search, (id, *born_ms), &found.places, &mut candidates)?
                }
            };
            add_others(&mut found.places, places);
            found.cut |= cut;
            let (later, cut) = by_key(group, search, reused_id_hash(*dedup), room, &mut candidates)?;
            (candidates.with_reused_id, found.cut) = (later, found.cut || cut);
        }
    }
    Ok((found, candidates))
}

/// Adds the messages that are not among the results yet.
pub(super) fn add_others(found: &mut Vec<FoundPlace>, places: Vec<FoundPlace>) {
    for place in places {
        if !found.iter().any(|other| is_same(other, &place)) {
            found.push(place);
        }
    }
}

/// Whether two results of a broker group are one message. Its marks differ between the index and its queue.
pub(super) fn is_same(one: &FoundPlace, other: &FoundPlace) -> bool {
    (one.queue, one.position) == (other.queue, other.position)
}

/// Sorts the results, and keeps those that fit into an answer.
pub(super) fn first_page(mut found: Found, limit: usize) -> Found {
    let limit = limit.clamp(1, FIND_MESSAGES_MAX);
    found.places.sort_by_key(|place| place.mark);
    let mut bytes = 0;
    let fits = |place: &&FoundPlace| {
        bytes += place.length as usize;
        bytes <= FIND_BYTES_MAX || bytes == place.length as usize
    };
    let count = found.places.iter().take(limit).take_while(fits).count();
    found.more = found.places.len() > count;
    found.places.truncate(count);
    found
}

/// The queues of a topic's lite topics that received messages at `from_ms` or later. The flag says that there are
/// more than the limit allows.
fn lite_queues_since(group: &Group, queues: &[QueueKey], from_ms: u64) -> (Vec<QueueKey>, bool) {
    let Some(topic) = queues.first().map(|queue| queue.topic) else { return (Vec::new(), false) };
    let (mut found, mut after) = (Vec::new(), 0);
    loop {
        // Each step locks the state machine anew, so that others can use it between two steps.
        let look = group.replica().broker().lite_queues_since(topic, after, LITE_LOOKS_AT_ONCE, from_ms);
        found.extend(look.0.into_iter().map(|(_, queue)| queue));
        if found.len() > FIND_LITE_TOPICS_MAX {
            found.truncate(FIND_LITE_TOPICS_MAX);
            return (found, true);
        }
        match look.1 {
            Some(behind) => after = behind,
            None => return (found, false),
        }
    }
}

/// The messages with a key. The flag says that the search reached a limit.
fn by_key(
    group: &Group,
    search: &Search,
    hash: u64,
    room: usize,
    candidates: &mut Candidates,
) -> Result<(Vec<FoundPlace>, bool), AskError> {
    let (mut places, mut after, mut looked_at) = (Vec::new(), search.after, 0);
    let Some(topic) = search.queues.first().map(|queue| queue.topic) else { return Ok((places, false)) };
    let mut is_cut = false;
    while places.len() < room && looked_at < FIND_RECORDS_MAX {
        let rows = group.replica().broker().key_rows(topic, hash, after, room).map_err(failed)?;
        let is_last = rows.len() < room;
        looked_at += rows.len();
        for row in rows {
            let mark = Mark { stored_ms: row.ms, queue: row.queue, number: row.number };
            after = Some(mark);
            let is_lite = row.queue >= LITE_QUEUES_FROM;
            let is_asked = is_lite || search.queues.iter().any(|queue| queue.number == row.queue);
            if places.len() < room && is_asked {
                // Each row locks the state machine anew, so that others can use it between two rows.
                let keyed = group.replica().broker().at_key(&row).map_err(failed)?;
                let found = match keyed {
                    Keyed::Here(place) => Some(place),
                    Keyed::Gone => None,
                    Keyed::CameLater { queue, number, from_ms } => {
                        let (found, cut) =
                            super::pull::look(group, queue, 0, |view| view.came_later(number, from_ms))?;
                        is_cut |= cut;
                        // The transaction may have expired, and be forgotten already.
                        is_cut |= found.is_none()
                            && row.place == KeyedPlace::Half
                            && group.replica().broker().forgets_given_up();
                        let floor = group.replica().broker().floor();
                        if found.is_none() && number < floor.0 {
                            candidates.add_relocated(group, row)?;
                        }
                        found
                    }
                };
                places.extend(found.map(|place| FoundPlace { mark, ..place }));
            }
        }
        if is_last {
            return Ok((places, is_cut));
        }
    }
    Ok((places, is_cut || looked_at >= FIND_RECORDS_MAX))
}

/// The messages stored in a queue within a time range, in ascending order of offsets.
fn stored_between(
    group: &Group,
    queue: QueueKey,
    (from_ms, to_ms): (u64, u64),
    after: Option<Mark>,
    room: usize,
) -> Result<Vec<FoundPlace>, AskError> {
    let from_ms = from_ms.max(after.map_or(0, |after| after.stored_ms));
    let from = super::pull::look(group, queue, 0, |view| view.first_stored_at(from_ms))?;
    let step = |place: &FoundPlace| {
        if place.stored_ms > to_ms {
            return Step::End;
        }
        if after.is_some_and(|after| place.mark <= after) { Step::Skip } else { Step::Take }
    };
    walk(group, queue, from, step, room)
}

pub(crate) fn has_id(log: &CommitLog, place: &FoundPlace, id: &str) -> bool {
    let bytes = log.read_at(place.position, place.length.min(PEEK_BYTES));
    bytes.is_ok_and(|bytes| is_record_of(&bytes, id))
}

fn is_record_of(record: &[u8], id: &str) -> bool {
    MessageRecord::peek_id(record).is_some_and(|found| found.as_bytes() == id.as_bytes())
}

/// The decision about one message in a walk over a queue.
pub(super) enum Step {
    Take,
    Skip,
    End,
}

pub(super) fn walk(
    group: &Group,
    queue: QueueKey,
    from: u64,
    mut step: impl FnMut(&FoundPlace) -> Step,
    room: usize,
) -> Result<Vec<FoundPlace>, AskError> {
    super::pull::look(group, queue, from, |view| {
        let mut places = Vec::new();
        let walked = view.walk(from, |at, entry| {
            let place = FoundPlace::queued(queue, at, entry);
            match step(&place) {
                Step::Take => places.push(place),
                Step::Skip => {}
                Step::End => return ControlFlow::Break(()),
            }
            if places.len() < room { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(walked.map(|()| places))
    })
}

/// The frame at `position`, found by binary search. `None` if the log has deleted it.
pub(crate) fn frame_at(log: &CommitLog, position: LogPosition) -> Result<Option<Frame>, AskError> {
    let pointers = log.pointers();
    // The log may still have purged entries, because consumers read their messages.
    let (mut low, mut high) = (0, pointers.next_index());
    let mut retries = 0;
    while low < high {
        let middle = low + (high - low) / 2;
        let frame = match log.frames(middle..middle + 1, 0) {
            Ok(mut frames) => frames.pop(),
            Err(store::commit_log::ReadError::Purged { first, .. }) if first > middle => {
                low = first.min(high);
                retries += 1;
                if retries > LOOKS_MAX * 8 {
                    return Ok(None);
                }
                continue;
            }
            Err(error) => return Err(failed(error)),
        };
        let Some((frame, at)) = frame.and_then(|frame| frame.position().map(|at| (frame, at))) else {
            high = middle;
            continue;
        };
        if position < at {
            high = middle;
        } else if position >= at + frame.encoded_len() {
            low = middle + 1;
        } else {
            return Ok(Some(frame));
        }
    }
    Ok(None)
}
