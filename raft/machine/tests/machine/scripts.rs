//! The golden scripts in `tests/machine/scripts`: the specification of a broker group's machine.
//!
//! A script consists of blocks: commands, a line `---`, and the expected answers. Each command is a frame of its own;
//! one that starts with `&` joins the frame of the command before it. `UPDATE_SCRIPTS=1` writes the answers instead of
//! comparing them: check the difference before you commit it.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use machine::command::{encode_drop_timers, encode_raise_floor};
use machine::hash::{hash64, hash128};
use machine::names::{ConsumerGroupId, QueueKey, TopicId};
use machine::outcome::Outcome;
use machine::query::FailuresOf;
use machine::request::{Handling, MessageLocation, Published, Receive, ResendResult};
use machine::{AppliedFrame, StateMachine};
use store::tables::{MemoryTables, RowKind};

use crate::compaction::{clean, read};
use crate::rig::{EPOCH_MS, Rig, Words, time_ms};
use crate::script_commands::{command, dead_letters, queue, receive};
use crate::work_queue::{rows, timer_with_key};

struct Script {
    rig: Rig<MemoryTables>,
    tables: MemoryTables,
    /// The numbers of delayed messages and half messages, by message id. A line refers to one as `#id`.
    numbers: BTreeMap<String, String>,
}

#[test]
fn every_script_answers_as_written() {
    let directory = Path::new("tests/machine/scripts");
    let inside =
        |path: &Path| path.read_dir().unwrap().map(|entry| entry.unwrap().path()).collect::<Vec<_>>();
    let mut paths = inside(directory).iter().flat_map(|subject| inside(subject)).collect::<Vec<_>>();
    paths.sort();
    assert!(paths.len() >= 30, "only {} scripts in {}", paths.len(), directory.display());
    let mut wrong = Vec::new();
    for path in paths {
        let written = std::fs::read_to_string(&path).unwrap();
        let answered = run(&written);
        if std::env::var_os("UPDATE_SCRIPTS").is_some() {
            std::fs::write(&path, &answered).unwrap();
        } else if written != answered {
            wrong.push(format!("{}:\n{}", path.display(), difference(&written, &answered)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn difference(written: &str, answered: &str) -> String {
    let pairs = written.lines().zip(answered.lines()).enumerate();
    let first = pairs.into_iter().find(|(_, (a, b))| a != b);
    first.map_or("one is longer".into(), |(line, (a, b))| format!("line {}:\n- {a}\n+ {b}", line + 1))
}

/// The script with the answers that the machine gives.
fn run(script: &str) -> String {
    let tables = MemoryTables::new();
    let mut state = Script { rig: Rig::open(tables.clone()), tables, numbers: BTreeMap::new() };
    let mut out = String::new();
    for block in script.trim_end().split("\n\n") {
        let commands = block.lines().take_while(|line| *line != "---").collect::<Vec<_>>();
        let mut answers = String::new();
        let mut frame: Vec<&str> = Vec::new();
        for (number, line) in commands.iter().enumerate() {
            if line.starts_with('#') || line.is_empty() {
                continue;
            }
            frame.push(line.trim_start_matches("& "));
            if !commands.get(number + 1).is_some_and(|next| next.starts_with('&')) {
                state.step(&std::mem::take(&mut frame), &mut answers);
            }
        }
        out += &commands.join("\n");
        if !answers.is_empty() || block.contains("\n---") {
            let _ = write!(out, "\n---\n{}", answers.trim_end());
        }
        out += "\n\n";
    }
    out.trim_end().to_string() + "\n"
}

impl Script {
    /// Runs one frame of commands, or one instruction for the rig.
    fn step(&mut self, lines: &[&str], answers: &mut String) {
        let words = Words::of(lines[0].split_whitespace());
        match words.plain[0].as_str() {
            "tick" => self.rig.now_ms += time_ms(&words.plain[1]),
            "back" => self.rig.now_ms -= time_ms(&words.plain[1]),
            "flush" => self.rig.machine.durability().flush().map(|_| ()).unwrap(),
            "restart" | "crash" => {
                let before = self.rig.machine.digest().unwrap();
                if words.plain[0] == "restart" {
                    self.rig.machine.durability().flush().unwrap();
                }
                self.tables = self.tables.crashed();
                let again = self.rig.reopen(self.tables.clone());
                assert_eq!(self.rig.machine.digest().unwrap(), before, "another state after {}", lines[0]);
                let _ = writeln!(answers, "the same state, {again} frames applied again");
            }
            "state" => self.state(&words, answers),
            // Relocates all pinned records in one frame, as a leader does before it deletes a part of the log.
            "carry" => {
                let commands = self.rig.carries(self.rig.end(), usize::MAX);
                let applied = self.rig.apply(&commands).unwrap();
                self.answer(&applied, answers);
            }
            // Raises the floor to the start of the frame with this index, or of this command's frame.
            "floor" => {
                let frame = words.number("frame", self.rig.frames.len() as u64 + 1) as usize - 1;
                let to = self.rig.frames.get(frame).map_or(self.rig.end(), |(frame, _)| frame.position);
                let applied = self.rig.apply(&[encode_raise_floor(to)]).unwrap();
                self.answer(&applied, answers);
            }
            "would" => {
                let receive = receive(&words);
                let yes = self.rig.machine.would_deliver(&receive, self.rig.now_ms);
                let (machine, consumer) = (&self.rig.machine, receive.consumer);
                let wake = match receive.in_flight_max {
                    Some(_) => machine.next_end_ms(consumer, self.rig.now_ms),
                    None => machine.next_wake_ms(consumer, receive.topic, &receive.queues),
                };
                let wake = machine.next_in_rate_ms(consumer, receive.interval_ns, self.rig.now_ms).or(wake);
                let wake = wake.map_or("never".into(), seconds);
                let _ = writeln!(answers, "would deliver: {yes}, wake: {wake}");
            }
            "busy" => {
                let until_ms = self.rig.machine.busy_until_ms(&receive(&words), self.rig.now_ms);
                let _ = writeln!(answers, "busy until: {}", until_ms.map_or("not busy".into(), seconds));
            }
            "exhausted" => {
                let max = words.number("max-attempts", 16) as u16;
                let limit = machine::AttemptLimit { max, isolates: words.text("isolate").is_some() };
                let (found, _) =
                    self.rig.machine.exhausted(None, usize::MAX, |_| Some(limit), self.rig.now_ms);
                let offsets = found.iter().map(|lease| format!("{}@{}", lease.offset.0, lease.lease));
                let _ = writeln!(answers, "exhausted: {}", offsets.collect::<Vec<_>>().join(" "));
            }
            "waiting" => {
                let machine = &self.rig.machine;
                let (due, check) = (machine.next_due_ms(), machine.next_check_ms());
                let (due, check) =
                    (due.map_or("never".into(), seconds), check.map_or("never".into(), seconds));
                let (timers, halves) = (machine.timer_count(), machine.half_messages().count());
                let given_up = machine.given_up().count();
                let _ = writeln!(
                    answers,
                    "timers={timers} due={due} halves={halves} check={check} given_up={given_up}"
                );
            }
            "timer" => {
                let found =
                    timer_with_key(&self.rig, queue(&words).topic, hash128(words.plain[1].as_bytes()));
                let line = found.map_or("no timer".into(), |timer| {
                    let body = self.rig.bytes_at(timer.position, timer.length);
                    format!("due={} body={}", seconds(timer.due_ms), String::from_utf8_lossy(&body))
                });
                let _ = writeln!(answers, "{line}");
            }
            "rows" => {
                let [keys, rates, retained] = [RowKind::KeyedTimer, RowKind::Rate, RowKind::Retained]
                    .map(|kind| rows(&self.tables, kind));
                let _ = writeln!(answers, "timer_keys={keys} rates={rates} retained={retained}");
            }
            // Deletes the delayed messages of deleted topics, as the leader does.
            "drop-timers" => {
                let (keys, _) = self.rig.machine.leftover_timers(Default::default()).unwrap();
                let applied = self.rig.apply(&[encode_drop_timers(&keys)]).unwrap();
                self.answer(&applied, answers);
            }
            "lite" => {
                let names = words.text("names").unwrap_or_default().split(',');
                let lite = names.map(|name| hash64(name.as_bytes())).collect();
                let receive = Receive { lite: Some(lite), ..receive(&words) };
                let queues = self.rig.machine.lite_queues(&receive, self.rig.now_ms);
                let count = self.rig.machine.lite_topic_count();
                let _ = writeln!(answers, "of {count} lite topics: {queues:?}");
            }
            "idle" => {
                let idle_ms = words.time_ms("after", 0);
                let machine = &self.rig.machine;
                let look = machine.idle_lite_topics(None, 100, |_| Some(idle_ms), self.rig.now_ms);
                let _ = writeln!(answers, "idle: {} of {}", look.idle.len(), machine.lite_topic_count());
            }
            "checks" => {
                let due = self.rig.machine.checks_due(self.rig.now_ms, words.number("max", 10) as usize);
                let lines = due.iter().map(|half| format!("number={} checks={}", half.number, half.checks));
                let _ = writeln!(answers, "to check: {}", lines.collect::<Vec<_>>().join(", "));
            }
            "dead-letters" => {
                let rows = self.rig.machine.dead_letters(dead_letters(&words), words.number("from", 0), 10);
                for (row, record) in rows.unwrap() {
                    let body = record.map_or("gone".into(), |(position, length)| {
                        String::from_utf8(self.rig.bytes_at(position, length).to_vec()).unwrap()
                    });
                    let from = QueueKey { topic: TopicId(row.from.0), number: row.from.1 };
                    let again = row.resent.map_or(String::new(), |resent| match resent.handling {
                        Handling::Resent => {
                            format!(" resent at {} to offset={}", seconds(resent.resent_ms), resent.offset)
                        }
                        Handling::Retried => format!(" retried at {}", seconds(resent.resent_ms)),
                        Handling::Discarded => format!(" discarded at {}", seconds(resent.resent_ms)),
                    });
                    let _ = writeln!(
                        answers,
                        "{}: c={} {} offset={} attempts={} at {} body={body}{again}",
                        row.offset,
                        row.consumer,
                        name(from),
                        row.from_offset,
                        row.attempts,
                        seconds(row.dead_lettered_ms)
                    );
                }
            }
            // Removes the outdated messages of a queue, as the leader does.
            "clean" => {
                let removed = clean(&mut self.rig, queue(&words), words.time_ms("kept", 0)).removed;
                let _ = writeln!(answers, "removed {removed}");
            }
            "read" => {
                let found = read(&self.rig, queue(&words), words.number("from", 0));
                let found =
                    found.iter().map(|(offset, body)| format!("{offset}:{}", String::from_utf8_lossy(body)));
                let _ = writeln!(answers, "{}", found.collect::<Vec<_>>().join(" "));
            }
            "value" => {
                let hash = hash128(words.text("key").expect("value needs key=").as_bytes());
                let found = self.rig.machine.newest_of_key(queue(&words), hash).unwrap();
                let line = found.map_or("no value".to_string(), |found| {
                    let body = self.rig.bytes_at(found.place.position, found.place.length);
                    match found.deletes {
                        true => format!("deleted at offset={}", found.place.number),
                        false => {
                            format!("offset={} body={}", found.place.number, String::from_utf8_lossy(&body))
                        }
                    }
                });
                let _ = writeln!(answers, "{line}");
            }
            "lag" => {
                let consumer = ConsumerGroupId(words.number("c", 1) as u32);
                let state = self.rig.machine.queue_state(queue(&words), Some(consumer));
                let (messages, lag, unread) = (state.messages(), state.lag(), state.unread());
                let _ = writeln!(answers, "messages={messages} lag={lag} unread={unread}");
            }
            // `c=0`: those that made the message a dead letter.
            "failures" => {
                let consumer = Some(ConsumerGroupId(words.number("c", 1) as u32)).filter(|it| it.0 > 0);
                let of = FailuresOf { queue: queue(&words), offset: words.number("offset", 0), consumer };
                let found = self.rig.machine.failures(&[of]).unwrap().remove(0);
                let each =
                    found.iter().map(|it| format!("{} at {}: {}", it.attempt, seconds(it.at_ms), it.reason));
                let (each, rows) =
                    (each.collect::<Vec<_>>().join(", "), rows(&self.tables, RowKind::Failures));
                let _ = writeln!(answers, "[{each}] rows={rows}");
            }
            "journal" => self.journal(&words, answers),
            "unfinished" => {
                let _ = writeln!(answers, "{}", crate::lookup::unfinished(&self.rig.machine).join("\n"));
            }
            "stands" => {
                let (consumer, order) = (ConsumerGroupId(words.number("c", 1) as u32), words.text("group"));
                let order_hash = order.map_or(0, |group| hash64(group.as_bytes()));
                let offset = words.number("offset", 0);
                let state =
                    self.rig.machine.delivery(consumer, queue(&words), offset, order_hash, self.rig.now_ms);
                let _ = writeln!(answers, "{}", crate::lookup::standing(&state));
            }
            "find" => {
                let key = words.text("key").expect("find needs key=");
                for line in
                    crate::lookup::find(&self.rig.machine, queue(&words).topic, hash64(key.as_bytes()))
                {
                    let _ = writeln!(answers, "{line}");
                }
            }
            "expiring" => {
                let expiring = self.rig.machine.expiring_auto_leases(EPOCH_MS + words.time_ms("by", 0));
                let clients: Vec<u64> = expiring.iter().map(|leases| leases.client).collect();
                let _ = writeln!(answers, "clients {clients:?}");
            }
            _ => {
                let commands = lines.iter().map(|line| command(&self.numbered(line))).collect::<Vec<_>>();
                let applied = self.rig.apply(&commands).unwrap();
                self.note_numbers(lines, &applied);
                self.answer(&applied, answers);
            }
        }
    }

    /// The line with the numbers in place of `#id`.
    fn numbered(&self, line: &str) -> String {
        let word = |word: &str| match word.split_once('#') {
            Some((before, id)) => format!("{before}{}", self.numbers[id]),
            None => word.to_string(),
        };
        line.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
    }

    fn note_numbers(&mut self, lines: &[&str], applied: &AppliedFrame) {
        for (line, outcome) in lines.iter().zip(&applied.outcomes) {
            if let Outcome::Published(it) = outcome
                && let MessageLocation::Waiting(number) = it.place
                && let Some(id) = Words::of(line.split_whitespace()).text("id")
            {
                self.numbers.insert(id.to_string(), number.to_string());
            }
        }
    }

    fn journal(&self, words: &Words, answers: &mut String) {
        let consumer = words.text("c").map(|c| ConsumerGroupId(c.parse().expect("a number")));
        let since_ms = EPOCH_MS + words.time_ms("since", 0);
        let offset = words.number("offset", 0);
        let found = self.rig.machine.journal().find(queue(words), offset, consumer, since_ms).unwrap();
        for line in crate::lookup::events(&found) {
            let _ = writeln!(answers, "{line}");
        }
    }

    fn state(&self, words: &Words, answers: &mut String) {
        let consumer = ConsumerGroupId(words.number("c", 1) as u32);
        let state = self.rig.machine.queue_state(queue(words), Some(consumer));
        let _ = writeln!(
            answers,
            "first={} end={} settled={} next={} in_flight={}",
            state.first, state.end, state.settled, state.next, state.in_flight
        );
    }

    fn answer(&self, applied: &AppliedFrame, answers: &mut String) {
        for outcome in &applied.outcomes {
            let line = match outcome {
                Outcome::Published(it) => published(it),
                Outcome::AllPublished(all) => all.iter().map(published).collect::<Vec<_>>().join(", "),
                Outcome::Purged { messages, delayed } => format!("purged {messages}, delayed={delayed}"),
                Outcome::Allowed { count, wait_ms } => format!("allowed {count}, next in {wait_ms}ms"),
                Outcome::Received { messages, .. } if messages.is_empty() => "nothing".into(),
                Outcome::Received { messages, .. } => {
                    let lines = messages.iter().map(|it| {
                        let body = String::from_utf8(self.rig.record(it).to_vec()).unwrap();
                        let receipt = format!("{}@{}.{}", it.offset.0, it.lease, it.revision);
                        let until = seconds(it.until_ms);
                        format!(
                            "{} {receipt} attempt={} until={until} body={body}",
                            name(it.queue),
                            it.attempt
                        )
                    });
                    lines.collect::<Vec<_>>().join("\n")
                }
                Outcome::Acknowledged(entries) => {
                    let word = |entry: &Result<(), _>| if entry.is_ok() { "settled" } else { "invalid" };
                    entries.iter().map(word).collect::<Vec<_>>().join(" ")
                }
                Outcome::Changed { revision } => format!("changed revision={revision}"),
                Outcome::Trimmed { first, skipped } => {
                    let missed =
                        skipped.iter().map(|(consumer, it)| format!(" c={} misses {it}", consumer.0));
                    format!("trimmed first={first}{}", missed.collect::<String>())
                }
                Outcome::Relocated { owners } => format!("carried for {owners}"),
                Outcome::Compacted { reached, removed } => {
                    format!("compacted to {reached}, removed {removed}")
                }
                Outcome::Floor(position) => {
                    let frame = self.rig.frames.iter().find(|(frame, _)| frame.position == *position);
                    format!("floor at frame {}", frame.expect("a frame begins there").0.index)
                }
                Outcome::LiteGone { lite_topics, unread } => {
                    format!("{lite_topics} lite topics gone, unread={unread}")
                }
                Outcome::Released { released, more } => format!("released {released}, more: {more}"),
                Outcome::Resent(results) => {
                    let word = |result: &ResendResult| match result {
                        ResendResult::Resent { queue, offset } => {
                            format!("resent to {} offset={}", name(*queue), offset.0)
                        }
                        ResendResult::Already { queue, offset } => {
                            format!("was resent to {} offset={}", name(*queue), offset.0)
                        }
                        ResendResult::Unknown => "unknown".into(),
                        ResendResult::TopicGone => "topic gone".into(),
                        ResendResult::Compacted => "compacted".into(),
                        ResendResult::Discarded => "discarded".into(),
                        ResendResult::NotLeasing => "not leasing".into(),
                        ResendResult::Unsubscribed => "unsubscribed".into(),
                        ResendResult::Full => "full".into(),
                        ResendResult::Expired => "expired".into(),
                    };
                    results.iter().map(word).collect::<Vec<_>>().join("\n")
                }
                Outcome::Done => "done".into(),
                Outcome::Rejected(rejection) => format!("rejected: {rejection}"),
                other => panic!("not an answer of a broker group: {other:?}"),
            };
            let _ = writeln!(answers, "{line}");
        }
        for dead in &applied.effects.dead_lettered {
            let (from, to) = (dead.from, dead.to);
            let (from, to) = ((name(from.0), from.1), (name(to.0), to.1));
            let _ =
                writeln!(answers, "dead letter: {} offset={} -> {} offset={}", from.0, from.1, to.0, to.1);
        }
    }
}

fn published(message: &Published) -> String {
    let (queue, duplicate) = (name(message.queue), if message.duplicate { " duplicate" } else { "" });
    match message.place {
        MessageLocation::Queued(offset) => format!("published {queue} offset={}{duplicate}", offset.0),
        MessageLocation::Waiting(number) => format!("waiting {queue} number={number}{duplicate}"),
    }
}

fn seconds(time_ms: u64) -> String {
    let passed_ms = time_ms - EPOCH_MS;
    match passed_ms % 1000 {
        0 => format!("{}s", passed_ms / 1000),
        _ => format!("{passed_ms}ms"),
    }
}

fn name(queue: QueueKey) -> String {
    match queue.topic.0 {
        1 => format!("q={}", queue.number),
        topic => format!("t={topic} q={}", queue.number),
    }
}
