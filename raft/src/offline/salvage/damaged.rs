//! Saves the intact messages of a damaged frame.
//!
//! Only a record has a checksum of its own: the command around it may be wrong in any field. So a command only gives its message
//! a position in the order, and only if it agrees with the record. Every other intact record is visited without a position.

use std::ops::ControlFlow;

use bytes::Bytes;
use machine::catalog::Catalog;
use machine::command::{Command, Commands, PublishCommand};
use machine::hash::{hash64, hash128};
use machine::limits::DEDUP_WINDOW_MS;
use machine::names::RaftGroupId;
use machine::outcome::Outcome;
use machine::request::Published;
use machine::{MachineFailure, Replica};
use store::commit_log::{Damage, Piece};
use store::record::MessageRecord;

use super::{Found, FoundVisitor, MessageState, Salvaged, context};

/// Applies or visits each intact message of a damaged frame, as far as its commands can be separated. Then visits the loss.
pub(super) fn save(
    group: RaftGroupId,
    catalog: &Catalog,
    replica: &mut Replica,
    (piece, damage): (&Piece, &Damage),
    visit: &mut FoundVisitor<'_>,
) -> Result<ControlFlow<()>, MachineFailure> {
    if let Replica::Broker(machine) = replica {
        machine.accept_all();
        if may_have_half(piece) {
            machine.skip_spreads();
        }
    }
    let mut saved = 0;
    for (record, send) in Commands::new(&piece.body).map_while(Result::ok).flat_map(messages) {
        let Ok(record) = MessageRecord::decode(&record) else { continue };
        if let Some((at, message)) = send
            && agrees(catalog, &message, &record)
            && (is_repeat(replica, &message, &record) || is_stored(replica, piece, at, &message)?)
        {
            saved += 1;
            continue;
        }
        // The message comes before all others, so an older value of its key would replace it. It must count as lost.
        let topic = catalog.topics.get(&record.topic);
        saved += u32::from(!topic.is_some_and(|topic| topic.settings.is_compacted()));
        if visit(without_place(group, time_of(piece), 0, record)).is_break() {
            return Ok(ControlFlow::Break(()));
        }
    }
    Ok(visit(lost_frame(group, piece, damage.clone(), saved)))
}

/// The records of the new messages in a command. A sent one comes with its own command, and the start of that in the body.
fn messages((at, command): (usize, Command)) -> Vec<(Bytes, Option<(usize, PublishCommand)>)> {
    let sent = |at: usize, message: PublishCommand| (message.record.clone(), Some((at, message)));
    match command {
        Command::Publish(message) => vec![sent(at, message)],
        Command::PublishAll(messages) | Command::AcknowledgeAndPublish { messages, .. } => {
            messages.into_iter().map(|(inner, message)| sent(at + inner as usize, message)).collect()
        }
        // The tables still have this message at its old position.
        Command::Relocate { .. } => Vec::new(),
        other => other.into_records().into_iter().map(|(_, record)| (record, None)).collect(),
    }
}

/// Whether a piece may have a half message. Either its command or its record shows that, unless both are damaged.
fn may_have_half(piece: &Piece) -> bool {
    let has_half = |command: (usize, Command)| {
        messages(command).into_iter().any(|(record, send)| {
            send.is_some_and(|(_, message)| message.options.check_after_ms.is_some())
                || MessageRecord::decode(&record).is_ok_and(|record| record.half)
        })
    };
    piece.body.is_empty() || Commands::new(&piece.body).any(|command| command.ok().is_none_or(has_half))
}

/// Whether a send certainly repeats a stored message. The answer of the state machine does not prove that: the id in the command
/// may be damaged, and the log time may be lost with the header. So the id and the time must be those of the record.
fn is_repeat(replica: &Replica, command: &PublishCommand, record: &MessageRecord) -> bool {
    let (id, options) = (&record.message_id, &command.options);
    // A command has the bytes of an official id, and the hash of any other.
    let has_its_id = id.eq_ignore_ascii_case(&format!("01{:032x}", command.dedup))
        || command.dedup == hash128(id.as_bytes());
    let window_ms = options.dedup_window_ms.unwrap_or(DEDUP_WINDOW_MS);
    let first =
        replica.broker().known_message(command.queue.topic, command.dedup, Some(window_ms), record.born_ms);
    has_its_id && first.is_some_and(|first| first.content == options.content)
}

/// Whether a command stores its record in the topic that the record names, and as the same kind of message.
fn agrees(catalog: &Catalog, command: &PublishCommand, record: &MessageRecord) -> bool {
    let (queue, options) = (command.queue, &command.options);
    let topic = catalog.topics.get(&record.topic);
    topic.is_some_and(|topic| topic.id == queue.topic && (queue.number as usize) < topic.queues.len())
        && options.due_ms == record.due_ms
        && options.lite_hash == record.lite_topic.as_ref().map(|name| hash64(name.as_bytes()))
        && (record.half || options.check_after_ms.is_none())
}

/// Applies the command that starts at byte `at` of the body. False if the state machine refuses it, or takes it for a repeat.
fn is_stored(
    replica: &mut Replica,
    piece: &Piece,
    at: usize,
    command: &PublishCommand,
) -> Result<bool, MachineFailure> {
    // The record is at the end of its command, and must keep its position in the log.
    let end = at + command.record_at as usize + command.record.len();
    let frame = context(replica, piece, at as u64);
    let applied = replica.apply(frame, &piece.body.slice(at..end))?;
    Ok(matches!(applied.outcomes.as_slice(), [Outcome::Published(Published { duplicate: false, .. })]))
}

/// The log time of a piece, if its header is intact.
pub(super) fn time_of(piece: &Piece) -> Option<u64> {
    piece.header.map(|header| header.log_time_ms)
}

/// A message that no table lists. Its topic is the one in its record.
pub(super) fn without_place(
    group: RaftGroupId,
    stored_ms: Option<u64>,
    queue: u32,
    record: MessageRecord,
) -> Found {
    Found::Message(Box::new(Salvaged {
        group,
        topic: record.topic.clone(),
        queue,
        offset: None,
        stored_ms,
        state: MessageState::Unknown,
        unacked_by: None,
        record: Ok(record),
    }))
}

/// The loss in a damaged frame, beside its `saved` messages. A batch is one command with many messages, and any command that
/// cannot be read may be a batch.
pub(super) fn lost_frame(group: RaftGroupId, piece: &Piece, damage: Damage, saved: u32) -> Found {
    let Some(header) = piece.header else {
        return Found::LostFrame { group, damage, messages: 0, may_be_more: true };
    };
    let (mut most, mut may_be_more) = (header.command_count, false);
    for command in Commands::new(&piece.body) {
        match command {
            Ok((_, command)) => most += (command.into_records().len() as u32).saturating_sub(1),
            Err(_) => may_be_more = true,
        }
    }
    Found::LostFrame { group, damage, messages: most.saturating_sub(saved), may_be_more }
}
