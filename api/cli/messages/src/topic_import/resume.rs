//! Continues an interrupted import: checks that the topic and the input are the same, and finds the messages that the topic lacks.

use machine::handover::BY_TIMER_KEY;
use proto::admin;
use terminal::exit::Failure;
use terminal::output::note;

use super::Import;
use super::in_doubt::InDoubt;
use crate::import_state::State;
use crate::limits::EXPORT_PASSES_MAX;
use crate::record::Record;
use crate::stored::{Description, StoredTopic};

impl Import<'_> {
    /// Reads past the messages of the earlier runs.
    pub(super) async fn skip_done(&mut self) -> Result<(), Failure> {
        while self.ids.count < self.state.done
            && let Some(mut row) = self.input.row().await?
        {
            self.prepare(&mut row.record);
        }
        match self.ids.prefix() == (self.state.done, self.state.digest) {
            true => Ok(()),
            false => Err(self.other_input()),
        }
    }

    /// Notes that the input above this line is stored. The user may correct the line itself, and those below it.
    pub(super) fn note_refused(&mut self, line: u64) {
        self.state.above_refused = self.above.iter().find(|(it, _)| *it == line).map(|(_, prefix)| *prefix);
        if let Some(Err(failure)) = self.file.as_mut().map(|file| file.save(&self.state)) {
            note(&format!("warning: change nothing above line {line} before you continue: {failure}"));
        }
    }

    /// Refuses an input that has changed above a refused line. Call it after the messages in doubt are read.
    fn check_above_refused(&self) -> Result<(), Failure> {
        let mut read = self.above.iter().map(|(_, prefix)| *prefix).chain([self.ids.prefix()]);
        match self.state.above_refused {
            Some(stored) if !read.any(|prefix| prefix == stored) => Err(self.other_input()),
            _ => Ok(()),
        }
    }

    fn other_input(&self) -> Failure {
        Failure::Failed(format!("{} begins with other messages than before", self.input.name))
            .advise("use the same input and options, or delete the state file to import from the start")
    }

    /// Reads the messages that are in doubt, and sends those that the topic lacks.
    pub(super) async fn complete_last_call(&mut self) -> Result<(), Failure> {
        let is_compacted = self.found.as_ref().is_some_and(Description::is_compacted);
        let mut call = InDoubt::new(is_compacted, self.state.sent_unix_ms);
        while call.rows.len() < self.state.in_doubt
            && let Some(mut row) = self.input.row().await?
        {
            call.add(self.add_to_call(&mut row), row);
        }
        self.check_options().await?;
        self.check_above_refused()?;
        let Some(found) = &self.found else { return self.send(call.rows).await };
        // Delayed messages first: one that becomes due meanwhile is then in its queue.
        if call.rows.iter().any(|row| row.record.due.is_some()) {
            self.look_among_delayed(&found.topic, &mut call).await?;
        }
        let (ends, deleted) = self.look_in_queues(&mut call).await?;
        // The state of an older command has no time, and can be seconds old. That is no reason to leave rows out.
        let sent = self.state.sent_unix_ms;
        let can_lack_deletes = deleted > 0 && sent.is_some() && found.can_have_forgotten_deletes(sent);
        let (missing, left_out) = call.settle(can_lack_deletes, &self.input.name);
        if deleted > 0 && !missing.is_empty() {
            let count = missing.len();
            note(&format!(
                "warning: the topic has deleted messages since the interruption: up to {count} may be delivered twice"
            ));
        }
        self.send(missing).await?;
        self.state.left_out += left_out;
        // After another interruption, the messages of this call must not look like later writes of their keys.
        self.state.ends.resize(self.state.ends.len().max(ends.len()), 0);
        for (end, read) in self.state.ends.iter_mut().zip(ends) {
            *end = read.max(*end);
        }
        Ok(())
    }

    /// Refuses other options, unless they make the same messages from the lines of the earlier runs: an error in a later line can
    /// advise to continue with an option such as `--encoding`.
    async fn check_options(&self) -> Result<(), Failure> {
        let Some((before, digest)) = &self.state.options else { return Ok(()) };
        let is_alike = *before == self.args.input.shaping_options() || *digest == self.ids.fields_digest;
        if is_alike || self.has_stored_nothing().await {
            return Ok(());
        }
        let before = if before.is_empty() { "none" } else { before.as_str() };
        Err(Failure::Failed(format!("the interrupted import had other options for its input ({before})"))
            .advise("use the same options, or delete the state file to import from the start"))
    }

    /// Whether the topic certainly has no message of the earlier runs, as after it has refused their first line.
    async fn has_stored_nothing(&self) -> bool {
        let Some(found) = &self.found else { return self.state.done == 0 };
        let ends: u64 = found.queues.iter().map(|offsets| offsets.end).sum();
        self.state.done == 0
            && ends == self.state.ends.iter().sum::<u64>()
            && self.topic.has_delayed().await.is_ok_and(|has_delayed| !has_delayed)
    }

    async fn look_among_delayed(&self, topic: &admin::Topic, call: &mut InDoubt) -> Result<(), Failure> {
        let mut saw = |_: u32, record: Record| {
            call.saw(&record);
            Ok::<(), Failure>(())
        };
        if !self.topic.read_delayed((topic, 0), &mut saw).await? {
            note(
                "warning: the node is too old to look for delayed messages: after ten minutes, some may be stored twice",
            );
            return Ok(());
        }
        // That pass goes by due time, so it misses a timer that is moved back past it. All timer keys are in the first queue.
        let first_queue = admin::Topic { queues: 1, ..topic.clone() };
        self.topic.read_delayed((&first_queue, BY_TIMER_KEY), &mut saw).await.map(drop)
    }

    /// Returns the offset up to which it has read each queue, and the number of offsets without a message.
    async fn look_in_queues(&self, call: &mut InDoubt) -> Result<(Vec<u64>, u64), Failure> {
        let (mut ends, mut deleted) = (self.state.ends.clone(), 0);
        // Compaction can delete a key's value before it is read, for a newer one beyond the end of this pass.
        for _ in 0..EXPORT_PASSES_MAX {
            let now = self.topic.describe().await?;
            let starts = ends.iter().copied().chain(std::iter::repeat(0));
            let since = starts.zip(&now.queues).map(|(start, offsets)| start..offsets.end).collect();
            let read = self.topic.read_queues(since, |message| {
                call.saw(&Record::of_queued(message));
                Ok(())
            });
            let gaps = read.await?;
            deleted += gaps;
            ends = now.queues.iter().map(|offsets| offsets.end).collect();
            if gaps == 0 || !now.is_compacted() {
                break;
            }
        }
        Ok((ends, deleted))
    }
}

/// Whether the topic still has what the interrupted import has stored.
pub(super) async fn continues(
    saved: &State,
    topic: &StoredTopic<'_>,
    found: Option<&Description>,
) -> Result<bool, Failure> {
    match (&saved.topic, found) {
        (None, _) => Ok(true),
        (Some(identity), Some(found)) if found.continues(identity, &saved.cluster_id, &saved.recoveries) => {
            let is_same = !topic.has_other_history(found, &saved.last).await?;
            if is_same {
                warn_of_uncounted_recovery(saved, found);
            }
            Ok(is_same)
        }
        _ => Ok(false),
    }
}

/// The state of an older command or node has no counts. The recovery may be older than the import, so this is no refusal.
fn warn_of_uncounted_recovery(saved: &State, found: &Description) {
    let is_uncounted =
        |(group, count): &(&String, &u64)| **count > 0 && !saved.recoveries.contains_key(*group);
    if let Some((group, _)) = found.recoveries.iter().find(is_uncounted) {
        note(&format!(
            "warning: broker group {group} was recovered, and the state file does not say whether the import began before that. \
             If it did, messages can be missing: import into an empty topic again"
        ));
    }
}
