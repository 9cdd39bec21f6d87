//! Encodes requests as commands.

use bytes::{BufMut, Bytes, BytesMut};
use store::coding::put_varint;
use store::position::LogPosition;
use store::tables::queues::deleted::Deleted;

use super::waiting::encode_extras;
use super::{
    COMMAND_HEADER_BYTES, Kind, LeaseRef, OffsetTarget, PUBLISH_HEADER_BYTES, RELOCATE_HEADER_BYTES, Verdict,
};
use crate::catalog::StartFrom;
use crate::features::FeatureLevel;
use crate::names::{ClientLeases, ConsumerGroupId, QueueKey, TopicId};
use crate::request::{BatchSize, ChangeKind, Filter, Publish, PublishOptions, Receipt, Receive};

/// The optional last flags of a receive. The two bits below them are its isolation.
pub(super) const LAST_FLAG_BYTES: u8 = 4;
pub(super) const LAST_FLAG_LARGE: u8 = 8;
pub(super) const LAST_FLAG_SENDER: u8 = 16;
pub(super) const LAST_FLAG_FOLLOWERS: u8 = 32;
pub(super) const LAST_FLAG_REPEATS: u8 = 64;
pub(super) const LAST_FLAG_TURNS: u8 = 128;
/// The optional byte after the fields of the last flags.
pub(super) const NOTES_READ: u8 = 1;
/// In the same byte as [`NOTES_READ`].
pub(super) const ONE_PER_GROUP: u8 = 2;

/// Space for the options of most messages.
const USUAL_EXTRAS_BYTES: usize = 32;

pub(super) const FLAG_FIFO: u8 = 1;
pub(super) const FLAG_AUTO_RENEW: u8 = 2;
pub(super) const FLAG_FILTER: u8 = 4;
pub(super) const FLAG_IN_FLIGHT: u8 = 8;
pub(super) const FLAG_BY_PRIORITY: u8 = 16;
pub(super) const FLAG_TTL: u8 = 32;
pub(super) const FLAG_LONE_RETRIES: u8 = 64;
pub(super) const FLAG_INTERVAL: u8 = 128;

pub(super) const HAS_TURN: u8 = 1;
/// The last byte of a subscription's deletion whose time is kept.
pub(super) const IS_DATED: u8 = 1;

pub(super) const START_FIRST: u8 = 0;
pub(super) const START_LAST: u8 = 1;
pub(super) const START_TIME: u8 = 2;
pub(super) const TO_OFFSET: u8 = 3;

/// The command that stores a message.
pub fn encode_publish(publish: &Publish) -> Bytes {
    encode_publish_in(&mut BytesMut::with_capacity(publish_bytes(publish)), publish)
}

/// The command that stores a message, as a part of a buffer that several commands share.
pub fn encode_publish_in(out: &mut BytesMut, publish: &Publish) -> Bytes {
    let (kind, options) = match publish.options == PublishOptions::default() {
        true => (Kind::Publish, None),
        false => (Kind::PublishWithOptions, Some(encode_extras(&publish.options))),
    };
    let extras_bytes = options.as_ref().map_or(0, |options| 2 + options.len());
    let payload_bytes = PUBLISH_HEADER_BYTES + extras_bytes + publish.record.len();
    out.reserve(COMMAND_HEADER_BYTES + payload_bytes);
    out.put_u32_le(payload_bytes as u32 + 1);
    out.put_u8(kind as u8);
    out.put_u32_le(publish.queue.topic.0);
    out.put_u32_le(publish.queue.number);
    out.put_u128_le(publish.dedup);
    out.put_u64_le(publish.tag_hash);
    out.put_u64_le(publish.order_hash);
    if let Some(options) = options {
        let length = u16::try_from(options.len()).expect("a message has too few keys for that");
        out.put_u16_le(length);
        out.put_slice(&options);
    }
    out.put_slice(&publish.record);
    out.split().freeze()
}

/// The size of the command that stores a message. With many keys it is longer.
pub fn publish_bytes(publish: &Publish) -> usize {
    COMMAND_HEADER_BYTES + PUBLISH_HEADER_BYTES + USUAL_EXTRAS_BYTES + publish.record.len()
}

/// The command that leases messages. With a SQL filter it has no verdicts, so it leases no unread message.
pub fn encode_receive(receive: &Receive) -> Bytes {
    match receive.filter {
        Filter::All | Filter::AnyOf(_) => {
            let mut out = begin(Kind::Receive, 96);
            put_receive(&mut out, receive);
            finish_receive(out, receive)
        }
        Filter::Sql(_) => encode_receive_with_verdicts(receive, &[]),
    }
}

/// The command that leases messages for a receive with a SQL filter. `verdicts` has the leader's results of the filter.
pub fn encode_receive_with_verdicts(receive: &Receive, verdicts: &[Verdict]) -> Bytes {
    let mut out = begin(Kind::ReceiveWithVerdicts, 96 + verdicts.len() * 16);
    put_receive(&mut out, receive);
    put_varint(&mut out, verdicts.len() as u64);
    for verdict in verdicts {
        put_varint(&mut out, u64::from(verdict.queue));
        put_varint(&mut out, verdict.from);
        put_varint(&mut out, verdict.to - verdict.from);
        put_varint(&mut out, verdict.matches.len() as u64);
        let mut behind = verdict.from;
        for offset in &verdict.matches {
            put_varint(&mut out, offset - behind);
            behind = offset + 1;
        }
    }
    finish_receive(out, receive)
}

fn finish_receive(mut out: Vec<u8>, receive: &Receive) -> Bytes {
    let BatchSize { bytes_max, large } = receive.rules.size;
    let sender = Some(receive.rules.sender).filter(|sender| *sender != 0);
    let flags = receive.rules.isolation as u8
        | bytes_max.map_or(0, |_| LAST_FLAG_BYTES)
        | large.map_or(0, |_| LAST_FLAG_LARGE)
        | sender.map_or(0, |_| LAST_FLAG_SENDER)
        | if receive.rules.takes_followers { LAST_FLAG_FOLLOWERS } else { 0 }
        | if receive.rules.only_repeats { LAST_FLAG_REPEATS } else { 0 }
        | if receive.rules.in_turns { LAST_FLAG_TURNS } else { 0 };
    let end = if receive.rules.notes_read { NOTES_READ } else { 0 }
        | if receive.rules.one_per_group { ONE_PER_GROUP } else { 0 };
    out.extend((flags != 0 || end != 0).then_some(flags));
    if let Some(bytes_max) = bytes_max {
        put_varint(&mut out, bytes_max.into());
    }
    if let Some(large) = large {
        put_varint(&mut out, large.max.into());
        put_varint(&mut out, large.bytes.into());
        put_varint(&mut out, large.one_in.into());
    }
    if let Some(sender) = sender {
        put_varint(&mut out, sender);
    }
    out.extend((end != 0).then_some(end));
    finish(out)
}

/// The command that acknowledges leases: one result for each receipt, in order.
pub fn encode_acknowledge(receipts: &[Receipt]) -> Bytes {
    let mut out = begin(Kind::Acknowledge, 2 + receipts.len() * 16);
    put_varint(&mut out, receipts.len() as u64);
    for receipt in receipts {
        put_lease(&mut out, &LeaseRef::from(receipt));
    }
    finish(out)
}

/// The command that changes the end of a lease to `invisible_ms` from now.
pub fn encode_change_lease(receipt: &Receipt, invisible_ms: u64) -> Bytes {
    let mut out = begin(Kind::ChangeLease, 32);
    put_lease(&mut out, &LeaseRef::from(receipt));
    put_varint(&mut out, invisible_ms);
    finish(out)
}

/// The command that changes the end of a lease to `invisible_ms` from now, and does not count the delivery as an
/// attempt.
pub fn encode_postpone(receipt: &Receipt, invisible_ms: u64) -> Bytes {
    let mut out = begin(Kind::Postpone, 32);
    put_lease(&mut out, &LeaseRef::from(receipt));
    put_varint(&mut out, invisible_ms);
    finish(out)
}

/// As [`encode_change_lease`] or [`encode_postpone`]. Another change with the same receipt is
/// refused, instead of being taken for a repeat. A repeat counts its time anew. Needs [`crate::features::FeatureLevel::EXACT_CHANGES`].
pub fn encode_exact_change(receipt: &Receipt, invisible_ms: u64, kind: ChangeKind) -> Bytes {
    let mut out = begin(Kind::ExactChange, 32);
    put_lease(&mut out, &LeaseRef::from(receipt));
    put_varint(&mut out, invisible_ms);
    out.push(kind.code());
    if let ChangeKind::WithdrawsUpTo(value)
    | ChangeKind::PostponesWithin(value)
    | ChangeKind::FailsWithin(value) = kind
    {
        put_varint(&mut out, value);
    }
    finish(out)
}

impl ChangeKind {
    /// Its number in commands and revisions.
    pub(crate) fn code(self) -> u8 {
        match self {
            ChangeKind::Postpones => 0,
            ChangeKind::Answers => 1,
            ChangeKind::Extends => 2,
            ChangeKind::Moves => 3,
            ChangeKind::Withdraws => 4,
            ChangeKind::WithdrawsUpTo(_) => 5,
            ChangeKind::PostponesWithin(_) => 6,
            ChangeKind::FailsWithin(_) => 7,
        }
    }
}

/// The flags of a subscription.
pub(super) const SUBSCRIBE_COMMITS: u8 = 1;
pub(super) const SUBSCRIBE_NAMED: u8 = 2;

/// See [`super::Command::Subscribe`].
pub fn encode_subscribe(
    consumer: ConsumerGroupId,
    queue: QueueKey,
    start: StartFrom,
    offset: u64,
    commits: bool,
) -> Bytes {
    subscribe(consumer, queue, start, offset, if commits { SUBSCRIBE_COMMITS } else { 0 })
}

/// As [`encode_subscribe`], in advance, and with another start than that of the consumer group.
pub fn encode_subscribe_from(consumer: ConsumerGroupId, queue: QueueKey, start: StartFrom) -> Bytes {
    subscribe(consumer, queue, start, u64::MAX, SUBSCRIBE_NAMED)
}

fn subscribe(consumer: ConsumerGroupId, queue: QueueKey, start: StartFrom, offset: u64, flags: u8) -> Bytes {
    let mut out = begin(Kind::Subscribe, 32);
    put_varint(&mut out, u64::from(consumer.0));
    put_queue(&mut out, queue);
    put_start(&mut out, start);
    put_varint(&mut out, offset);
    out.push(flags);
    finish(out)
}

/// The command that moves a message to the dead letters, even if its lease has ended. It has no effect if the message
/// was acknowledged or is leased again.
pub fn encode_late_dead_letter(receipt: &Receipt, dead_letters: QueueKey) -> Bytes {
    let mut out = begin(Kind::LateDeadLetter, 32);
    put_lease(&mut out, &LeaseRef::from(receipt));
    put_queue(&mut out, dead_letters);
    finish(out)
}

/// The command that moves a leased message to the dead letters.
pub fn encode_dead_letter(receipt: &Receipt, dead_letters: QueueKey) -> Bytes {
    let mut out = begin(Kind::DeadLetter, 32);
    put_lease(&mut out, &LeaseRef::from(receipt));
    put_queue(&mut out, dead_letters);
    finish(out)
}

/// The command that sends dead letters again: to the end of their original queues.
pub fn encode_resend(queue: QueueKey, offsets: &[u64]) -> Bytes {
    let mut out = begin(Kind::Resend, 12 + offsets.len() * 3);
    put_queue(&mut out, queue);
    put_varint(&mut out, offsets.len() as u64);
    offsets.iter().for_each(|offset| put_varint(&mut out, *offset));
    finish(out)
}

/// The command that ends all leases of a client.
pub fn encode_release_client(client: u64) -> Bytes {
    let mut out = begin(Kind::ReleaseClient, 8);
    out.extend_from_slice(&client.to_le_bytes());
    finish(out)
}

/// The command that renews leases of `clients`: those that end by `ending_by_ms` (log time) then end `extend_ms` from
/// now.
pub fn encode_renew_leases(clients: &[u64], ending_by_ms: u64, extend_ms: u64) -> Bytes {
    encode_renew_leases_except(clients, &[], ending_by_ms, extend_ms)
}

/// As [`encode_renew_leases`], without the leases in `except`. Any of those need [`FeatureLevel::PARTIAL_RENEWALS`].
pub fn encode_renew_leases_except(
    clients: &[u64],
    except: &[ClientLeases],
    ending_by_ms: u64,
    extend_ms: u64,
) -> Bytes {
    let mut out = begin(Kind::RenewLeases, 16 + clients.len() * 8 + except.len() * 16);
    put_varint(&mut out, ending_by_ms);
    put_varint(&mut out, extend_ms);
    put_varint(&mut out, clients.len() as u64);
    for client in clients {
        out.extend_from_slice(&client.to_le_bytes());
    }
    for leases in except {
        out.extend_from_slice(&leases.client.to_le_bytes());
        put_varint(&mut out, u64::from(leases.consumer.0));
        put_varint(&mut out, u64::from(leases.topic.0));
    }
    finish(out)
}

/// The command that ends automatically renewed leases within `end_within_ms`, if they started at `given_from_ms` (log
/// time) or later.
pub fn encode_shorten_leases(given_from_ms: u64, end_within_ms: u64) -> Bytes {
    let mut out = begin(Kind::ShortenLeases, 16);
    put_varint(&mut out, given_from_ms);
    put_varint(&mut out, end_within_ms);
    finish(out)
}

/// The command that sets the cursor of a consumer group in a queue.
pub fn encode_set_offset(consumer: ConsumerGroupId, queue: QueueKey, to: OffsetTarget) -> Bytes {
    encode_reset(consumer, queue, to, None)
}

/// As [`encode_set_offset`], with the queue to which retried messages return: see [`super::Command::SetOffset`].
pub fn encode_reset(
    consumer: ConsumerGroupId,
    queue: QueueKey,
    to: OffsetTarget,
    dead_letters: Option<QueueKey>,
) -> Bytes {
    let mut out = begin(Kind::SetOffset, 32);
    put_varint(&mut out, u64::from(consumer.0));
    put_queue(&mut out, queue);
    match to {
        OffsetTarget::Start(start) => put_start(&mut out, start),
        OffsetTarget::Offset(offset) => {
            out.push(TO_OFFSET);
            put_varint(&mut out, offset);
        }
    }
    if let Some(dead_letters) = dead_letters {
        put_queue(&mut out, dead_letters);
    }
    finish(out)
}

/// The command that deletes a topic's queues or a consumer group's state, in a cluster at this level.
pub fn encode_deletion(gone: Deleted, level: FeatureLevel) -> Bytes {
    let (mut out, number) = match gone {
        Deleted::Topic(number) => (begin(Kind::DeleteTopic, 6), number),
        Deleted::Consumer(number) => (begin(Kind::DeleteConsumer, 6), number),
    };
    put_varint(&mut out, u64::from(number));
    if level >= FeatureLevel::DELETION_TURNS {
        out.put_u8(HAS_TURN);
    }
    finish(out)
}

/// As [`encode_deletion`] for a topic, in the format of the first level.
pub fn encode_delete_topic(topic: TopicId) -> Bytes {
    encode_deletion(Deleted::Topic(topic.0), FeatureLevel::FIRST)
}

/// The same for a consumer group.
pub fn encode_delete_consumer(consumer: ConsumerGroupId) -> Bytes {
    encode_deletion(Deleted::Consumer(consumer.0), FeatureLevel::FIRST)
}

/// The command that deletes a consumer group's state in a topic.
pub fn encode_delete_subscription(consumer: ConsumerGroupId, topic: TopicId) -> Bytes {
    encode_delete_subscription_at(consumer, topic, FeatureLevel::FIRST)
}

/// As [`encode_delete_subscription`], in the newest form that a feature level allows.
pub fn encode_delete_subscription_at(
    consumer: ConsumerGroupId,
    topic: TopicId,
    level: FeatureLevel,
) -> Bytes {
    let mut out = begin(Kind::DeleteSubscription, 11);
    put_varint(&mut out, u64::from(consumer.0));
    put_varint(&mut out, u64::from(topic.0));
    if level >= FeatureLevel::PULL_SUBSCRIPTIONS {
        out.put_u8(IS_DATED);
    }
    finish(out)
}

/// The command that deletes the messages before offset `first` from a queue.
pub fn encode_trim(queue: QueueKey, first: u64) -> Bytes {
    super::work_queue::encode_first(Kind::Trim, queue, first)
}

/// The command that appends the pinned record at `from` to the log again.
pub fn encode_relocate(from: LogPosition, record: &[u8]) -> Bytes {
    let mut out = begin(Kind::Relocate, RELOCATE_HEADER_BYTES + record.len());
    out.extend_from_slice(&from.0.to_le_bytes());
    out.extend_from_slice(record);
    finish(out)
}

/// The command that sets the log time back to the leader's clock.
pub fn encode_set_back() -> Bytes {
    finish(begin(Kind::SetBack, 0))
}

/// See [`super::Command::Recovered`].
pub fn encode_recovered() -> Bytes {
    finish(begin(Kind::Recovered, 0))
}

/// The command that raises the floor: the log is not needed below it.
pub fn encode_raise_floor(floor: LogPosition) -> Bytes {
    let mut out = begin(Kind::RaiseFloor, 10);
    put_varint(&mut out, floor.0);
    finish(out)
}

/// The envelope of a command of `meta`.
pub fn encode_meta(request: u128, json: &[u8]) -> Bytes {
    let mut out = begin(Kind::Meta, 16 + json.len());
    out.extend_from_slice(&request.to_le_bytes());
    out.extend_from_slice(json);
    finish(out)
}

impl From<&Receipt> for LeaseRef {
    fn from(receipt: &Receipt) -> LeaseRef {
        LeaseRef {
            consumer: receipt.consumer,
            queue: receipt.queue,
            offset: receipt.offset,
            lease: receipt.lease,
            revision: receipt.revision,
        }
    }
}

pub(super) fn begin(kind: Kind, payload_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(COMMAND_HEADER_BYTES + payload_bytes);
    out.extend_from_slice(&[0, 0, 0, 0, kind as u8]);
    out
}

pub(super) fn finish(mut out: Vec<u8>) -> Bytes {
    let length = out.len() as u32 - 4;
    out[..4].copy_from_slice(&length.to_le_bytes());
    out.into()
}

fn put_receive(out: &mut Vec<u8>, receive: &Receive) {
    put_varint(out, u64::from(receive.consumer.0));
    put_varint(out, u64::from(receive.topic.0));
    put_varint(out, receive.queues.len() as u64);
    for number in &receive.queues {
        put_varint(out, u64::from(*number));
    }
    put_varint(out, u64::from(receive.max));
    put_varint(out, receive.invisible_ms);
    put_varint(out, u64::from(receive.max_attempts));
    put_queue(out, receive.dead_letters);
    out.extend_from_slice(&receive.client.to_le_bytes());
    out.extend_from_slice(&receive.attempt.to_le_bytes());
    put_start(out, receive.start);
    let flags = [
        (receive.fifo, FLAG_FIFO),
        (receive.auto_renew, FLAG_AUTO_RENEW),
        (matches!(receive.filter, Filter::AnyOf(_)), FLAG_FILTER),
        (receive.in_flight_max.is_some(), FLAG_IN_FLIGHT),
        (receive.rules.by_priority, FLAG_BY_PRIORITY),
        (receive.rules.ttl_ms != 0, FLAG_TTL),
        (receive.rules.lone_retries, FLAG_LONE_RETRIES),
        (receive.interval_ns != 0, FLAG_INTERVAL),
    ];
    out.push(flags.into_iter().filter(|(set, _)| *set).fold(0, |flags, (_, flag)| flags | flag));
    if let Filter::AnyOf(hashes) = &receive.filter {
        put_varint(out, hashes.len() as u64);
        for hash in hashes {
            out.extend_from_slice(&hash.to_le_bytes());
        }
    }
    if let Some(max) = receive.in_flight_max {
        put_varint(out, max);
    }
    if receive.rules.ttl_ms != 0 {
        put_varint(out, receive.rules.ttl_ms);
    }
    if receive.interval_ns != 0 {
        put_varint(out, receive.interval_ns);
    }
}

pub(super) fn put_queue(out: &mut Vec<u8>, queue: QueueKey) {
    put_varint(out, u64::from(queue.topic.0));
    put_varint(out, u64::from(queue.number));
}

pub(super) fn put_lease(out: &mut Vec<u8>, lease: &LeaseRef) {
    put_varint(out, u64::from(lease.consumer.0));
    put_queue(out, lease.queue);
    put_varint(out, lease.offset.0);
    put_varint(out, lease.lease);
    put_varint(out, u64::from(lease.revision));
}

fn put_start(out: &mut Vec<u8>, start: StartFrom) {
    match start {
        StartFrom::First => out.push(START_FIRST),
        StartFrom::Last => out.push(START_LAST),
        StartFrom::Time(time_ms) => {
            out.push(START_TIME);
            put_varint(out, time_ms);
        }
    }
}
