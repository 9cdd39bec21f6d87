//! Decides which messages are still stored while a disk is full.

use machine::catalog::Topic;
use machine::request::RequestError;
use machine::rules::names;

use crate::limits::COPIES_REFUSED_PERCENT;
use crate::requests::Messages;
use crate::space::{DiskLevel, DiskStatus};

/// The part of the disks that a message may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Room {
    /// Up to the mark at which new messages are refused.
    Ordinary,
    /// Also the reserve above that mark. It is for the messages that consumers must store to make progress.
    Reserve,
}

impl Room {
    /// A consumer that reads by offset cannot commit past a failure until it has stored a retry or a dead letter, so the disk
    /// would stay full. Some clients store those by an ordinary send, so the topic decides.
    pub(super) fn of(topic: &Topic) -> Room {
        if names::owner(&topic.name).is_some() { Room::Reserve } else { Room::Ordinary }
    }
}

impl Messages<'_> {
    /// Fails with [`RequestError::DiskFull`] if a disk has no such room.
    pub(super) fn check_room(&self, room: Room) -> Result<(), RequestError> {
        match self.requests.space.refusal(self.router.id) {
            Some(refusal) if room == Room::Ordinary || !self.has_reserve() => Err(refusal),
            _ => Ok(()),
        }
    }

    fn has_reserve(&self) -> bool {
        let has_reserve = |disk: DiskStatus| {
            disk.level < DiskLevel::Refuse
                || (!disk.lacks_segment && disk.used_percent() < COPIES_REFUSED_PERCENT)
        };
        self.requests.space.all(self.router.id).into_values().all(has_reserve)
    }
}
