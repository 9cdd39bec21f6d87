//! `ledgermq topic export`
//!
//! The unfinished file is the only state of an export: each line has its queue and offset, so the same command finds where to
//! continue. Delayed messages come first. One that becomes due meanwhile is then seen twice and recognized, instead of never.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use machine::handover::BY_TIMER_KEY;
use proto::admin;
use serde_json::{Value, json};
use terminal::CommonArgs;
use terminal::exit::Failure;
use terminal::other_type::mark_other_type;
use terminal::output::{line, note, progress};
use terminal::signals::Signals;
use terminal::target::ADMIN_TIMEOUT;
use wire::moment::now_unix_ms;
use wire::plural::{counted, counted_were};
use wire::values::parse_duration;

use super::export_order::ExportOrder;
use super::export_state::{Exported, Waiting, timer_hash};
use super::input::warn_of_table_name;
use super::limits::{EXPORT_DELAYED_MAX, EXPORT_PASSES_MAX};
use super::record::{QUEUE_ORDER, Record, mark_empty_body};
use super::send::file::continued;
use super::stored::{Description, StoredTopic, place};
use super::work_file::{new_file, open_locked, refuse_existing, rename_to_new, with_suffix};

/// Arguments of `topic export`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq topic export orders --out orders.jsonl
  ledgermq topic export orders | jq -r .body
  ledgermq topic export orders | ledgermq topic import copy --from-file -

Each line is one JSON object, with all fields that the producer has set. It has the body in `body` if that is text, otherwise in
`body_hex`. The topic and its consumer groups do not change. After an interruption, repeat a command with --out: it continues where
it stopped. Exits with 3 if the topic has no messages.")]
pub struct ExportArgs {
    /// The topic
    #[arg(value_name = "TOPIC")]
    name: String,
    /// Write to this new file, or with `-` to standard output [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Leave out delayed messages that are not due yet
    #[arg(long)]
    no_delayed: bool,
    /// Only if the cluster refuses the export without it: a consumer group that the user may read. Its progress does not change
    #[arg(long, short = 'g')]
    group: Option<String>,
    /// How long to repeat a read that fails
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    common: CommonArgs,
}

impl ExportArgs {
    pub async fn run(mut self) -> Result<(), Failure> {
        self.out = new_file(self.out.take())?;
        let name = &self.name;
        let topic =
            StoredTopic::connect(name, &self.common.target, self.group.as_deref(), self.timeout).await?;
        let found = topic.describe().await?;
        if found.topic.r#type() == admin::TopicType::Lite {
            return Err(Failure::Failed(format!("topic {name} has lite topics, which cannot be exported"))
                .advise(format!("read each with `ledgermq receive {name} --group G --lite NAME -o json`")));
        }
        topic.router.learn(ADMIN_TIMEOUT).await?;
        topic.check_readable(&found).await?;
        if let Some(path) = &self.out {
            return self.export_to(&topic, &found, path).await;
        }
        let mut exported = Exported::default();
        let print = |text: &str| {
            line(text);
            Ok(())
        };
        self.export(&topic, &found, &mut exported, print).await?;
        note(&format!("note: exported {}", counted(exported.count, "message")));
        Ok(())
    }

    /// The file gets its name when it is complete and durable: the next command may delete the topic.
    async fn export_to(
        &self,
        topic: &StoredTopic<'_>,
        found: &Description,
        path: &Path,
    ) -> Result<(), Failure> {
        warn_of_table_name(path);
        let partial = partial_path(path, found, self.no_delayed);
        let other = partial_path(path, found, !self.no_delayed);
        if other.exists() {
            note(&format!("note: {} is not continued: that export differs in --no-delayed", other.display()));
        }
        let failed = |error: io::Error| Failure::io(format!("write {}", partial.display()), &error);
        let mut file = open_locked(&partial)?;
        let mut exported = Exported::of_file(&file).map_err(failed)?;
        if topic.has_other_history(found, &exported.last).await? {
            return Err(Failure::Usage(format!(
                "{} has messages that topic {} no longer has",
                partial.display(),
                self.name
            ))
            .advise("to export from the start, move or delete that file"));
        }
        if exported.count > 0 && found.can_have_forgotten_deletes(exported.began_unix_ms) {
            note(&format!(
                "note: starting again: {} can have keys whose deletion the topic no longer shows (--deletes-kept)",
                partial.display()
            ));
            // A truncated file would keep its time of creation, which is the start of the export.
            fs::remove_file(&partial).map_err(failed)?;
            (file, exported) = (open_locked(&partial)?, Exported::default());
        }
        if exported.count > 0 {
            note(&format!("note: continuing after the {} messages in {}", exported.count, partial.display()));
        }
        let (mut writer, mut signals) = (BufWriter::new(&file), Signals::listen()?);
        let write = |text: &str| writeln!(writer, "{text}").map_err(failed);
        let result = tokio::select! {
            result = self.export(topic, found, &mut exported, write) => result,
            name = signals.next() => Err(Failure::Failed(format!("interrupted by {name}"))),
        };
        match result.and(writer.flush().map_err(failed)) {
            Ok(()) => refuse_existing(path)?,
            Err(failure) if exported.count == 0 => {
                // The first error is the one to report.
                let _ = fs::remove_file(&partial);
                return Err(failure);
            }
            Err(failure) => {
                let state = format!("the unfinished export is in {}", partial.display());
                return Err(continued(failure, &state, "to continue, repeat the command"));
            }
        }
        rename_to_new(&file, &partial, path)
            .map_err(|error| Failure::io(format!("write {}", path.display()), &error))?;
        let (count, file) = (exported.count, path.display().to_string());
        let value =
            json!({ "topic": self.name, "exported": count, "delayed": exported.delayed, "file": file });
        self.common.output.print(&value, || format!("exported {} to {file}", counted(count, "message")));
        Ok(())
    }

    /// Passes the line of each message that is not exported yet to `write`.
    async fn export(
        &self,
        topic: &StoredTopic<'_>,
        found: &Description,
        exported: &mut Exported,
        mut write: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let began_unix_ms = exported.began_unix_ms.unwrap_or_else(now_unix_ms);
        if !self.no_delayed && exported.next.is_empty() && !found.is_compacted() {
            self.export_delayed(topic, found, exported, &mut write).await?;
        }
        // Compaction can delete a key's value before it is read, for a newer one beyond the end of this pass. So passes follow
        // until one misses nothing.
        let (mut passes, mut can_lack_deletes) = (0, false);
        let first_read = exported.next.get(&0).copied().unwrap_or(0);
        loop {
            count_pass(&mut passes, &self.name)?;
            let now = topic.describe_same(found).await?;
            let missing = self.export_queues(topic, (found, &now), exported, &mut write).await?;
            if missing > 0 && now.is_compacted() {
                can_lack_deletes |= now.can_have_forgotten_deletes(Some(began_unix_ms));
                continue;
            }
            // Standard output cannot start again, and a second run would be as slow as this one.
            if can_lack_deletes {
                note(
                    "warning: the export took longer than the topic keeps deletions, so it can have deleted keys: raise \
                     --deletes-kept, and export again",
                );
            }
            let read = first_read..now.queues.first().map_or(0, |offsets| offsets.end);
            self.warn_of_changed_timers(topic, found, read, &mut exported.waiting).await?;
            topic.describe_same(found).await?;
            if missing > 0 {
                note(&format!(
                    "warning: {missing} messages are left out: they expired or were deleted before they were read"
                ));
            }
            // In a compacted topic they can be replaced values, which do not belong in an export.
            if now.retained > 0 && !now.is_compacted() {
                note(&format!(
                    "warning: the topic has {} past its retention, which an export cannot read: keep the topic until its \
                     consumer groups have no lag",
                    counted(now.retained, "unacknowledged message")
                ));
            }
            exported.obstacles_to_import().iter().for_each(|obstacle| note(&format!("warning: {obstacle}")));
            return match exported.count {
                0 => Err(Failure::Nothing(format!("topic {} has no messages to export", self.name))),
                _ => Ok(()),
            };
        }
    }

    async fn export_delayed(
        &self,
        topic: &StoredTopic<'_>,
        found: &Description,
        exported: &mut Exported,
        write: &mut impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut of_earlier_runs = exported.waiting.clone();
        let mut take = |queue: u32, record: Record, is_first_pass: bool| {
            let line = self.json_line(&record, found, queue, None);
            let is_known = match timer_hash(&line) {
                Some(_) => exported.waiting.has_timer(&line),
                None => !is_first_pass || of_earlier_runs.take(&line),
            };
            if is_known {
                return Ok(());
            }
            check_room_for_delayed(exported)?;
            write(&line.to_string())?;
            exported.add(&line);
            Ok::<(), Failure>(())
        };
        if !topic.read_delayed((&found.topic, 0), |queue, record| take(queue, record, true)).await? {
            let why = "the topic has delayed messages, and the node is too old to export them";
            return if topic.has_delayed().await? { Err(delayed_refused(why.to_owned())) } else { Ok(()) };
        }
        // That pass goes by due time, so it misses a timer that is moved back past it. All timer keys are in the first queue.
        let first_queue = admin::Topic { queues: 1, ..found.topic.clone() };
        topic
            .read_delayed((&first_queue, BY_TIMER_KEY), |queue, record| take(queue, record, false))
            .await
            .map(drop)
    }

    /// Looks for each exported timer in the topic. A written line cannot be changed, and an import would deliver it at its old
    /// time. A due time in the past proves nothing: the timer may have been cancelled before it.
    /// `read`: the offsets of the first queue that this run has compared already.
    async fn warn_of_changed_timers(
        &self,
        topic: &StoredTopic<'_>,
        found: &Description,
        read: Range<u64>,
        waiting: &mut Waiting,
    ) -> Result<(), Failure> {
        if waiting.unconfirmed_timers() == 0 {
            return Ok(());
        }
        let confirm = |waiting: &mut Waiting, record: Record| {
            waiting.confirm_timer(&self.json_line(&record, found, 0, None));
            Ok::<(), Failure>(())
        };
        let first_queue = admin::Topic { queues: 1, ..found.topic.clone() };
        topic.read_delayed((&first_queue, 0), |_, record| confirm(waiting, record)).await?;
        // An unchanged timer that no longer waits is in the queue: after the offsets of this run, or among those of an earlier one.
        let all = topic.describe_same(found).await?.queues.first().cloned().unwrap_or_default();
        for offsets in [read.end..all.end, all.start..read.start] {
            if waiting.unconfirmed_timers() > 0 {
                topic
                    .read_queues(vec![offsets], |message| confirm(waiting, Record::of_queued(message)))
                    .await?;
            }
        }
        let changed = waiting.unconfirmed_timers();
        if changed > 0 {
            note(&format!(
                "warning: {} moved, replaced, cancelled or deleted during the export, which has the earlier state: export \
                 again while no timer changes",
                counted_were(changed, "timer")
            ));
        }
        Ok(())
    }

    /// Exports the queues up to their ends in `now`. Returns the number of offsets without a message.
    async fn export_queues(
        &self,
        topic: &StoredTopic<'_>,
        (found, now): (&Description, &Description),
        exported: &mut Exported,
        write: &mut impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<u64, Failure> {
        let unread = exported.unread(now);
        let bar =
            progress(unread.iter().map(|range| range.end.saturating_sub(range.start)).sum(), "exporting");
        let is_shown = self.out.is_some() || !io::IsTerminal::is_terminal(&io::stdout());
        let mut order = ExportOrder::default();
        let read = topic.read_queues(unread, |message| {
            let queue = message.system_properties.as_ref().map_or(0, |system| system.queue_id as u32);
            let record = Record::of_queued(message);
            order.add(queue, &record);
            let line = self.json_line(&record, now, queue, Some(place(message)));
            // An older message can differ from a timer in nothing but its time, and is another message.
            let (offset, stored_unix_ms) = place(message);
            let is_new = found.queues.get(queue as usize).is_some_and(|offsets| offset >= offsets.end)
                || exported.began_unix_ms.is_some_and(|began| stored_unix_ms >= began);
            let has_line = exported.waiting.take(&line) || is_new && exported.waiting.take_moved(&line);
            exported.waiting.confirm_timer(&line);
            if !has_line {
                write(&line.to_string())?;
                exported.add(&line);
            }
            // The bar would be drawn between the lines.
            if is_shown {
                bar.inc(1);
            }
            Ok(())
        });
        let missing = read.await;
        bar.finish_and_clear();
        order.warning().iter().for_each(|warning| note(warning));
        exported.next.extend((0..).zip(now.queues.iter().map(|range| range.end)));
        missing
    }

    /// `place`: the offset, and the time when the message was stored.
    fn json_line(
        &self,
        record: &Record,
        found: &Description,
        queue: u32,
        place: Option<(u64, i64)>,
    ) -> Value {
        let mut fields = record.fields();
        if !found.is_compacted() {
            mark_empty_body(&mut fields);
        }
        let mut line = Value::from(fields);
        let (offset, stored_unix_ms) = place.unzip();
        line["topic"] = json!(self.name);
        line["queue"] = json!(queue);
        if record.ordered_queue.is_some() {
            line[QUEUE_ORDER] = json!(true);
        }
        mark_other_type(&mut line, found.topic.r#type());
        line["offset"] = json!(offset);
        line["stored_unix_ms"] = json!(stored_unix_ms);
        line
    }
}

/// The name of the unfinished file. After a restore or a recovery it is another one, so the export starts again. The same holds
/// for each option that changes the lines.
fn partial_path(path: &Path, found: &Description, no_delayed: bool) -> PathBuf {
    let cluster: String = found.cluster_id.chars().filter(char::is_ascii_hexdigit).take(16).collect();
    // Older commands and nodes do not count recoveries. Until the first one, all versions use the same name.
    let recoveries = match found.recoveries.values().sum::<u64>() {
        0 => String::new(),
        sum => format!("-{sum}"),
    };
    let options = if no_delayed { "-no-delayed" } else { "" };
    with_suffix(path, &format!(".{}-{cluster}{recoveries}{options}.partial", found.identity()))
}

fn count_pass(passes: &mut usize, topic: &str) -> Result<(), Failure> {
    *passes += 1;
    match *passes <= EXPORT_PASSES_MAX {
        true => Ok(()),
        false => Err(Failure::Failed("compaction deletes values faster than they are exported".to_owned())
            .advise(format!("keep them longer with `ledgermq topic update {topic} --compact-after 1h`"))),
    }
}

fn check_room_for_delayed(exported: &Exported) -> Result<(), Failure> {
    match exported.delayed < EXPORT_DELAYED_MAX {
        true => Ok(()),
        false => {
            Err(delayed_refused(format!("the topic has more than {EXPORT_DELAYED_MAX} delayed messages")))
        }
    }
}

fn delayed_refused(why: String) -> Failure {
    Failure::Failed(why).advise("leave them out with --no-delayed")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_unfinished_file_has_its_released_name_until_a_recovery() {
        let name = |recoveries: &[u64]| {
            let found = Description {
                topic: admin::Topic { id: 1, created_unix_ms: 2, ..Default::default() },
                queues: Vec::new(),
                retained: 0,
                cluster_id: "ab".to_owned(),
                recoveries: (1..)
                    .zip(recoveries)
                    .map(|(group, count)| (format!("g{group}"), *count))
                    .collect(),
            };
            partial_path(Path::new("f"), &found, false).display().to_string()
        };
        assert_eq!(name(&[]), "f.1-2-ab.partial");
        assert_eq!(name(&[0, 0]), "f.1-2-ab.partial");
        assert_eq!(name(&[0, 1]), "f.1-2-ab-1.partial");
    }

    #[test]
    fn an_export_above_a_limit_fails_and_names_the_way_out() {
        let mut passes = 0;
        (0..EXPORT_PASSES_MAX).for_each(|_| count_pass(&mut passes, "t").unwrap());
        assert!(count_pass(&mut passes, "t").unwrap_err().to_string().contains("update t --compact-after"));

        let mut exported = Exported::default();
        for (delayed, has_room) in [(EXPORT_DELAYED_MAX - 1, true), (EXPORT_DELAYED_MAX, false)] {
            exported.delayed = delayed;
            let advice =
                check_room_for_delayed(&exported).err().map(|it| it.to_string().contains("--no-delayed"));
            assert_eq!(advice, (!has_room).then_some(true));
        }
    }
}
