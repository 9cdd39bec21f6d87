//! Counts and lists the messages that a salvage cannot read.

use machine::names::RaftGroupId;
use raft::salvage::Salvaged;
use serde_json::{Value, json};
use store::commit_log::Damage;

/// Maximum ranges of lost messages that are listed.
pub(super) const LOST_LISTED_MAX: usize = 10_000;

/// Lost messages that follow each other in a queue, or a lost part of the log.
pub(super) struct Lost {
    group: RaftGroupId,
    /// The topic and the queue; none for a part of the log.
    queue: Option<(String, u32)>,
    /// The first and the last offset.
    offsets: Option<(u64, u64)>,
    segment: String,
    file_offset: Option<u64>,
    reason: String,
}

impl Lost {
    pub(super) fn value(&self) -> Value {
        json!({
            "group": self.group.to_string(), "topic": self.queue.as_ref().map(|(topic, _)| topic),
            "queue": self.queue.as_ref().map(|(_, queue)| queue),
            "first_offset": self.offsets.map(|(first, _)| first), "last_offset": self.offsets.map(|(_, last)| last),
            "segment": self.segment, "file_offset": self.file_offset, "reason": self.reason,
        })
    }

    pub(super) fn row(&self) -> [String; 7] {
        let dash = || "-".to_owned();
        let offsets = self.offsets.map(|(first, last)| match first == last {
            true => first.to_string(),
            false => format!("{first} to {last}"),
        });
        [
            self.group.to_string(),
            self.queue.as_ref().map_or_else(dash, |(topic, _)| topic.clone()),
            self.queue.as_ref().map_or_else(dash, |(_, queue)| queue.to_string()),
            offsets.unwrap_or_else(dash),
            self.segment.clone(),
            self.file_offset.map_or_else(dash, |offset| offset.to_string()),
            self.reason.clone(),
        ]
    }
}

/// All lost messages, parts of logs, tables, and broker groups.
#[derive(Default)]
pub(super) struct AllLost {
    pub(super) messages: u64,
    /// Whether something is lost whose messages cannot be counted.
    pub(super) has_uncounted: bool,
    /// Whether messages were saved without the state that shows whether the cluster accepted them.
    pub(super) may_have_refused: bool,
    pub(super) groups: Vec<RaftGroupId>,
    pub(super) places: Vec<Lost>,
    pub(super) tables: Vec<RaftGroupId>,
}

impl AllLost {
    pub(super) fn message(&mut self, message: &Salvaged, damage: &Damage) {
        self.messages += 1;
        let queue = Some((message.topic.clone(), message.queue));
        if let Some(Lost { offsets: Some((_, last)), .. }) = self.places.last_mut().filter(|lost| {
            lost.group == message.group && lost.queue == queue && lost.segment == damage.segment
        }) && message.offset == Some(*last + 1)
        {
            *last += 1;
            return;
        }
        let offsets = message.offset.map(|offset| (offset, offset));
        self.put(message.group, queue, offsets, damage);
    }

    pub(super) fn frame(&mut self, group: RaftGroupId, damage: &Damage, messages: u32, may_be_more: bool) {
        self.messages += u64::from(messages);
        self.has_uncounted |= may_be_more;
        self.may_have_refused = true;
        self.put(group, None, None, damage);
    }

    pub(super) fn tables_of(&mut self, group: RaftGroupId) {
        self.may_have_refused |= group != RaftGroupId::META;
        self.tables.push(group);
    }

    pub(super) fn group(&mut self, group: RaftGroupId) {
        self.has_uncounted = true;
        self.groups.push(group);
    }

    pub(super) fn count(&self) -> String {
        match (self.messages, self.has_uncounted) {
            (count, false) => format!("{count} messages are lost"),
            (0, true) => "An unknown number of messages is lost".to_owned(),
            (count, true) => format!("{count} messages are lost, and an unknown number of others"),
        }
    }

    /// The sentence that names the Raft groups without a directory, if there are any.
    pub(super) fn missing_groups(&self) -> Option<String> {
        let names: Vec<String> = self.groups.iter().map(ToString::to_string).collect();
        let effect = match *self.groups.first()? == RaftGroupId::META {
            true => "it is unknown whether the node had broker groups that are not in this directory",
            false => "an unknown number of messages is lost",
        };
        Some(format!("The data of {} is missing: {effect}", names.join(", ")))
    }

    fn put(
        &mut self,
        group: RaftGroupId,
        queue: Option<(String, u32)>,
        offsets: Option<(u64, u64)>,
        damage: &Damage,
    ) {
        if self.places.len() < LOST_LISTED_MAX {
            let (segment, file_offset, reason) =
                (damage.segment.clone(), damage.file_offset(), damage.reason.clone());
            self.places.push(Lost { group, queue, offsets, segment, file_offset, reason });
        }
    }
}
