//! Stores the messages of a batch in one command, so that no message overtakes an earlier one that was refused.

use store::position::LogPosition;
use store::tables::TableStore;

use crate::command::PublishCommand;
use crate::outcome::Outcome;
use crate::request::Rejection;
use crate::{Machine, MachineFailure};

impl<T: TableStore> Machine<T> {
    /// See [`crate::command::Command::PublishAll`]. The command is at `position`. The outcome lists the messages before the first
    /// refused one. If there are none, it is that refusal.
    pub(crate) fn publish_all(
        &mut self,
        messages: &[(u32, PublishCommand)],
        position: LogPosition,
    ) -> Result<Outcome, MachineFailure> {
        let first = messages[0].1.message();
        let (most, count) = (first.options.backlog_max, self.room_for(messages)?);
        if (1..=most).contains(&count) && self.check_backlog(&first, count).is_err() {
            return Ok(Outcome::Rejected(Rejection::Full(errors::batch_above_backlog(count, most))));
        }
        let mut stored = Vec::with_capacity(messages.len());
        for (at, message) in messages {
            match self.publish_command(message, position + u64::from(*at))? {
                Outcome::Published(published) => stored.push(published),
                refusal if stored.is_empty() => return Ok(refusal),
                _ => break,
            }
        }
        Ok(Outcome::AllPublished(stored))
    }
}
