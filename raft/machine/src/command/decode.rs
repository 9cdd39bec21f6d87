//! Decodes commands, without copying their contents.

use bytes::Bytes;
use store::coding::Reader;
use store::position::LogPosition;
use store::tables::queues::deleted::Deleted;

use super::encode::{
    FLAG_AUTO_RENEW, FLAG_BY_PRIORITY, FLAG_FIFO, FLAG_FILTER, FLAG_IN_FLIGHT, FLAG_INTERVAL,
    FLAG_LONE_RETRIES, FLAG_TTL, HAS_TURN, IS_DATED, LAST_FLAG_BYTES, LAST_FLAG_FOLLOWERS, LAST_FLAG_LARGE,
    LAST_FLAG_REPEATS, LAST_FLAG_SENDER, LAST_FLAG_TURNS, NOTES_READ, ONE_PER_GROUP, START_FIRST, START_LAST,
    START_TIME, SUBSCRIBE_COMMITS, SUBSCRIBE_NAMED, TO_OFFSET,
};
use super::{
    COMMAND_HEADER_BYTES, Command, CommandError, Kind, LeaseRef, NewMessage, OffsetTarget, PublishCommand,
    RELOCATE_HEADER_BYTES, ReceiveCommand, Verdict, abandon, acknowledge_runs, batch, commit, compact,
    drop_timers, failure, kept_start, lite, mirror, resent, short_publish, spread, tier, type_fence, waiting,
    work_queue,
};
use crate::catalog::StartFrom;
use crate::names::{ClientLeases, ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
use crate::request::{ChangeKind, Filter, Isolation, LargeBatch, PublishOptions, Receive, TopicRules};

/// The options of a message that has none.
pub(super) static NO_OPTIONS: PublishOptions = PublishOptions {
    due_ms: None,
    check_after_ms: None,
    dedup_window_ms: None,
    key_hashes: Vec::new(),
    lite_hash: None,
    generation: 0,
    compacted: None,
    business_key: None,
    backlog_max: 0,
    timer_key: 0,
    replaces: 0,
    must_be_new: false,
    content: 0,
    other_content: 0,
};

/// The message, if the bytes are exactly one command that stores a message without options.
pub(super) fn plain_publish(bytes: &Bytes) -> Option<NewMessage<'static>> {
    let mut commands = Commands::new(bytes);
    let (_, message) = commands.next_plain_publish()?;
    (commands.at == bytes.len()).then_some(message)
}

/// Decodes one command with its length, as written by the `encode_*` functions.
///
/// # Errors
/// The bytes are not exactly one command of this version.
pub fn decode(bytes: &Bytes) -> Result<Command, CommandError> {
    let mut commands = Commands::new(bytes);
    let empty = CommandError::Length { at: 0, length: COMMAND_HEADER_BYTES, rest: bytes.len() };
    let (_, command) = commands.next().unwrap_or(Err(empty))?;
    match commands.next() {
        None => Ok(command),
        Some(_) => Err(CommandError::Length { at: commands.at, length: 0, rest: bytes.len() }),
    }
}

/// The commands of a frame's body, each with its offset in the body. The iteration ends after the first error.
#[derive(Debug)]
pub struct Commands<'a> {
    body: &'a Bytes,
    at: usize,
}

impl<'a> Commands<'a> {
    /// Starts at the first command.
    pub fn new(body: &'a Bytes) -> Commands<'a> {
        Commands { body, at: 0 }
    }

    /// The next command, if it stores a message without options: the offset of the record in the body, and the message.
    /// Most commands of a busy frame do, and this is much cheaper than a [`Command`]. Otherwise it reads nothing.
    pub(crate) fn next_plain_publish(&mut self) -> Option<(u64, NewMessage<'static>)> {
        let mut rest = Reader::new(&self.body[self.at..]);
        let length = rest.u32()? as usize;
        let mut reader = Reader::new(rest.take(length)?);
        let message = match reader.u8()? {
            kind if kind == Kind::ShortPublish as u8 => {
                let (message, options) = short_publish::read(&mut reader)?;
                options.is_none().then_some(message)?
            }
            kind if kind == Kind::Publish as u8 => NewMessage {
                queue: QueueKey { topic: TopicId(reader.u32()?), number: reader.u32()? },
                dedup: reader.u128()?,
                tag_hash: reader.u64()?,
                order_hash: reader.u64()?,
                content: 0,
                options: &NO_OPTIONS,
                length: reader.rest().len() as u32,
            },
            _ => return None,
        };
        let end = self.at + rest.at();
        self.at = end;
        Some(((end - reader.rest().len()) as u64, message))
    }

    fn read(&mut self) -> Result<(usize, Command), CommandError> {
        let at = self.at;
        self.at = self.body.len();
        let rest = self.body.len() - at;
        let mut reader = Reader::new(&self.body[at..]);
        let length = reader.u32().unwrap_or(0) as usize;
        if length == 0 || length > rest - 4 {
            return Err(CommandError::Length { at, length, rest });
        }
        let end = at + 4 + length;
        let byte = self.body[at + 4];
        let kind = Kind::of(byte).ok_or(CommandError::UnknownKind { kind: byte })?;
        let command = payload(kind, self.body, at + COMMAND_HEADER_BYTES, end);
        self.at = end;
        command.map(|command| (at, command)).ok_or(CommandError::Malformed { kind: byte })
    }
}

impl Iterator for Commands<'_> {
    type Item = Result<(usize, Command), CommandError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.at == self.body.len() {
            return None;
        }
        let item = self.read();
        if item.is_err() {
            self.at = self.body.len();
        }
        Some(item)
    }
}

fn payload(kind: Kind, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let mut reader = Reader::new(&body[start..end]);
    let command = match kind {
        Kind::Publish | Kind::PublishWithOptions => return publish(kind, body, start, end),
        Kind::ShortPublish => return short_publish::payload(body, start, end),
        Kind::PublishAll => return batch::payload(body, start, end),
        Kind::AcknowledgeAndPublish
        | Kind::TrimAcknowledged
        | Kind::Purge
        | Kind::HandleDeadLetters
        | Kind::AllowDeliveries => return work_queue::payload(kind, body, start, end),
        Kind::Relocate => {
            let from = LogPosition(reader.u64()?);
            return Some(Command::Relocate { from, record: body.slice(start + RELOCATE_HEADER_BYTES..end) });
        }
        Kind::Meta => {
            return Some(Command::Meta { request: reader.u128()?, json: body.slice(start + 16..end) });
        }
        Kind::MirrorStart | Kind::MirrorNoCursor | Kind::TakeOver => {
            return super::handover::payload(kind, body, start, end);
        }
        Kind::MirrorAppend | Kind::SealMirrored | Kind::MirrorCursor | Kind::MirrorLapsed => {
            return mirror::payload(kind, body, start, end);
        }
        Kind::Receive => {
            let receive = receive(&mut reader)?;
            with_last_flags(receive, Vec::new(), &mut reader)?
        }
        Kind::ReceiveWithVerdicts => {
            let receive = receive(&mut reader)?;
            let count = reader.varint()?;
            let verdicts = (0..count).map(|_| verdict(&mut reader)).collect::<Option<_>>()?;
            let receive = Receive { filter: Filter::Sql(String::new()), ..receive };
            with_last_flags(receive, verdicts, &mut reader)?
        }
        Kind::Acknowledge => {
            let count = reader.varint()?;
            let leases = (0..count).map(|_| lease(&mut reader)).collect::<Option<_>>()?;
            Command::Acknowledge(leases)
        }
        Kind::AcknowledgeRuns => acknowledge_runs::payload(&mut reader)?,
        Kind::ChangeLease | Kind::Postpone | Kind::ExactChange => Command::ChangeLease {
            lease: lease(&mut reader)?,
            invisible_ms: reader.varint()?,
            kind: match if kind == Kind::ExactChange {
                reader.u8()?
            } else {
                u8::from(kind == Kind::ChangeLease)
            } {
                0 => ChangeKind::Postpones,
                1 => ChangeKind::Answers,
                2 => ChangeKind::Extends,
                3 => ChangeKind::Moves,
                4 => ChangeKind::Withdraws,
                5 => ChangeKind::WithdrawsUpTo(reader.varint()?),
                6 => ChangeKind::PostponesWithin(reader.varint()?),
                7 => ChangeKind::FailsWithin(reader.varint()?),
                _ => return None,
            },
            is_exact: kind == Kind::ExactChange,
            reason: if kind == Kind::ExactChange { failure::reason(&mut reader)? } else { String::new() },
        },
        Kind::DeadLetter | Kind::LateDeadLetter => Command::DeadLetter {
            lease: lease(&mut reader)?,
            dead_letters: queue(&mut reader)?,
            late: kind == Kind::LateDeadLetter,
            reason: if kind == Kind::DeadLetter { failure::reason(&mut reader)? } else { String::new() },
        },
        Kind::Abandon => abandon::payload(&mut reader)?,
        Kind::NoteResent => resent::payload(&mut reader)?,
        Kind::Resend => {
            let queue = queue(&mut reader)?;
            let count = reader.varint()?;
            Command::Resend { queue, offsets: (0..count).map(|_| reader.varint()).collect::<Option<_>>()? }
        }
        Kind::ReleaseClient => Command::ReleaseClient { client: reader.u64()? },
        Kind::RenewLeases => {
            let (ending_by_ms, extend_ms) = (reader.varint()?, reader.varint()?);
            let count = reader.varint()?;
            let clients = (0..count).map(|_| reader.u64()).collect::<Option<_>>()?;
            let mut except = Vec::new();
            while !reader.is_empty() {
                except.push(ClientLeases {
                    client: reader.u64()?,
                    consumer: ConsumerGroupId(reader.varint32()?),
                    topic: TopicId(reader.varint32()?),
                });
            }
            Command::RenewLeases { clients, except, ending_by_ms, extend_ms }
        }
        Kind::ShortenLeases => {
            Command::ShortenLeases { given_from_ms: reader.varint()?, end_within_ms: reader.varint()? }
        }
        Kind::SetOffset => Command::SetOffset {
            consumer: ConsumerGroupId(reader.varint32()?),
            queue: queue(&mut reader)?,
            to: target(&mut reader)?,
            dead_letters: if reader.is_empty() { None } else { Some(queue(&mut reader)?) },
        },
        Kind::Commit => commit::payload(&mut reader)?,
        Kind::KeptStart => kept_start::payload(&mut reader)?,
        Kind::Subscribe => {
            let (consumer, queue) = (ConsumerGroupId(reader.varint32()?), queue(&mut reader)?);
            let (start, offset, flags) = (start_from(&mut reader)?, reader.varint()?, reader.u8()?);
            let (commits, is_named) = (flags & SUBSCRIBE_COMMITS != 0, flags & SUBSCRIBE_NAMED != 0);
            Command::Subscribe { consumer, queue, start, offset, commits, is_named }
        }
        Kind::Trim => Command::Trim { queue: queue(&mut reader)?, first: reader.varint()? },
        Kind::ExpireLite => lite::payload(&mut reader)?,
        Kind::FenceType => type_fence::payload(&mut reader)?,
        Kind::Compact => compact::payload(&mut reader)?,
        Kind::FenceGrowth | Kind::FenceQueues | Kind::ClearSpread => spread::payload(kind, &mut reader)?,
        Kind::RaiseFloor => Command::RaiseFloor(LogPosition(reader.varint()?)),
        Kind::TierTopic | Kind::BeginPack | Kind::FinishPack | Kind::EndPack | Kind::PinInPack => {
            tier::payload(kind, &mut reader)?
        }
        Kind::ReleaseDue | Kind::Recall | Kind::EndTransaction | Kind::NoteChecks => {
            waiting::payload(kind, &mut reader)?
        }
        Kind::Recovered => Command::Recovered,
        Kind::SetBack => Command::SetBack,
        Kind::DeleteTopic => deletion(Deleted::Topic, &mut reader)?,
        Kind::DropTimers => drop_timers::payload(&mut reader)?,
        Kind::DeleteSubscription => Command::DeleteSubscription {
            consumer: ConsumerGroupId(reader.varint32()?),
            topic: TopicId(reader.varint32()?),
            is_dated: match reader.u8() {
                None => false,
                Some(IS_DATED) => true,
                Some(_) => return None,
            },
        },
        Kind::DeleteConsumer => deletion(Deleted::Consumer, &mut reader)?,
    };
    reader.is_empty().then_some(command)
}

fn deletion(kind: fn(u32) -> Deleted, reader: &mut Reader<'_>) -> Option<Command> {
    let (gone, has_turn) = (kind(reader.varint32()?), !reader.is_empty());
    (!has_turn || reader.u8()? == HAS_TURN).then_some(Command::Delete { gone, has_turn })
}

fn publish(kind: Kind, body: &Bytes, start: usize, end: usize) -> Option<Command> {
    let mut reader = Reader::new(&body[start..end]);
    let queue = QueueKey { topic: TopicId(reader.u32()?), number: reader.u32()? };
    let dedup = reader.u128()?;
    let (tag_hash, order_hash) = (reader.u64()?, reader.u64()?);
    let options = match kind {
        Kind::PublishWithOptions => {
            let length = usize::from(reader.u16()?);
            waiting::decode_extras(reader.take(length)?)?
        }
        _ => PublishOptions::default(),
    };
    let record_at = (COMMAND_HEADER_BYTES + reader.at()) as u32;
    let record = body.slice(start + reader.at()..end);
    Some(Command::Publish(PublishCommand { queue, dedup, tag_hash, order_hash, options, record_at, record }))
}

fn receive(reader: &mut Reader<'_>) -> Option<Receive> {
    let consumer = ConsumerGroupId(reader.varint32()?);
    let topic = TopicId(reader.varint32()?);
    let count = reader.varint()?;
    let queues = (0..count).map(|_| reader.varint32()).collect::<Option<_>>()?;
    let max = reader.varint()?.try_into().ok()?;
    let invisible_ms = reader.varint()?;
    let max_attempts = reader.varint()?.try_into().ok()?;
    let dead_letters = queue(reader)?;
    let (client, attempt) = (reader.u64()?, reader.u64()?);
    let start = start_from(reader)?;
    let flags = reader.u8()?;
    let filter = match flags & FLAG_FILTER {
        0 => Filter::All,
        _ => {
            let count = reader.varint()?;
            Filter::AnyOf((0..count).map(|_| reader.u64()).collect::<Option<_>>()?)
        }
    };
    let in_flight_max = match flags & FLAG_IN_FLIGHT {
        0 => None,
        _ => Some(reader.varint()?),
    };
    let ttl_ms = if flags & FLAG_TTL == 0 { 0 } else { reader.varint()? };
    Some(Receive {
        consumer,
        topic,
        group: RaftGroupId(0),
        queues,
        max,
        invisible_ms,
        fifo: flags & FLAG_FIFO != 0,
        auto_renew: flags & FLAG_AUTO_RENEW != 0,
        client,
        attempt,
        filter,
        max_attempts,
        start,
        dead_letters,
        in_flight_max,
        interval_ns: if flags & FLAG_INTERVAL == 0 { 0 } else { reader.varint()? },
        rules: TopicRules {
            by_priority: flags & FLAG_BY_PRIORITY != 0,
            ttl_ms,
            lone_retries: flags & FLAG_LONE_RETRIES != 0,
            ..TopicRules::default()
        },
        lite: None,
    })
}

/// The command of a receive. Its last flags and their fields are optional.
fn with_last_flags(mut receive: Receive, verdicts: Vec<Verdict>, reader: &mut Reader<'_>) -> Option<Command> {
    if !reader.is_empty() {
        let flags = reader.u8().filter(|flags| *flags != 0 || !reader.is_empty())?;
        let isolation = flags
            & !(LAST_FLAG_BYTES
                | LAST_FLAG_LARGE
                | LAST_FLAG_SENDER
                | LAST_FLAG_FOLLOWERS
                | LAST_FLAG_REPEATS
                | LAST_FLAG_TURNS);
        let isolations = [Isolation::None, Isolation::Receive, Isolation::Client];
        receive.rules.isolation = isolations.into_iter().find(|it| *it as u8 == isolation)?;
        receive.rules.takes_followers = flags & LAST_FLAG_FOLLOWERS != 0;
        receive.rules.only_repeats = flags & LAST_FLAG_REPEATS != 0;
        receive.rules.in_turns = flags & LAST_FLAG_TURNS != 0;
        if flags & LAST_FLAG_BYTES != 0 {
            receive.rules.size.bytes_max = Some(reader.varint32()?);
        }
        if flags & LAST_FLAG_LARGE != 0 {
            receive.rules.size.large = Some(LargeBatch {
                max: reader.varint()?.try_into().ok()?,
                bytes: reader.varint32()?,
                one_in: reader.varint()?.try_into().ok()?,
            });
        }
        if flags & LAST_FLAG_SENDER != 0 {
            receive.rules.sender = reader.varint()?;
        }
        if !reader.is_empty() {
            let end = reader.u8().filter(|end| (1..=NOTES_READ | ONE_PER_GROUP).contains(end))?;
            receive.rules.notes_read = end & NOTES_READ != 0;
            receive.rules.one_per_group = end & ONE_PER_GROUP != 0;
        }
    }
    Some(Command::Receive(ReceiveCommand { receive, verdicts }))
}

fn verdict(reader: &mut Reader<'_>) -> Option<Verdict> {
    let (queue, from) = (reader.varint32()?, reader.varint()?);
    let to = from.checked_add(reader.varint()?)?;
    let count = reader.varint()?;
    let mut behind = from;
    let mut offset = |distance: u64| {
        let offset = behind.checked_add(distance).filter(|offset| *offset < to)?;
        behind = offset + 1;
        Some(offset)
    };
    let matches = (0..count).map(|_| offset(reader.varint()?)).collect::<Option<_>>()?;
    Some(Verdict { queue, from, to, matches })
}

pub(super) fn queue(reader: &mut Reader<'_>) -> Option<QueueKey> {
    Some(QueueKey { topic: TopicId(reader.varint32()?), number: reader.varint32()? })
}

pub(super) fn lease(reader: &mut Reader<'_>) -> Option<LeaseRef> {
    Some(LeaseRef {
        consumer: ConsumerGroupId(reader.varint32()?),
        queue: queue(reader)?,
        offset: QueueOffset(reader.varint()?),
        lease: reader.varint()?,
        revision: reader.varint32()?,
    })
}

fn start_from(reader: &mut Reader<'_>) -> Option<StartFrom> {
    match target(reader)? {
        OffsetTarget::Start(start) => Some(start),
        OffsetTarget::Offset(_) => None,
    }
}

fn target(reader: &mut Reader<'_>) -> Option<OffsetTarget> {
    match reader.u8()? {
        START_FIRST => Some(OffsetTarget::Start(StartFrom::First)),
        START_LAST => Some(OffsetTarget::Start(StartFrom::Last)),
        START_TIME => Some(OffsetTarget::Start(StartFrom::Time(reader.varint()?))),
        TO_OFFSET => Some(OffsetTarget::Offset(reader.varint()?)),
        _ => None,
    }
}
