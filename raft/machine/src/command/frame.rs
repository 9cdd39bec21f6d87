//! Collects commands into the body of one frame.

use bytes::{Bytes, BytesMut};

use super::decode::plain_publish;
use super::{Command, CommandError, LeaseRef, NewMessage, QueuedMessage, ReceiveCommand, decode};
use crate::limits::FRAME_BODY_BYTES_MAX;
use crate::names::{ConsumerGroupId, TopicId};
use crate::request::Isolation;

/// The facts of a command by which a leader wakes polls, and decides when to propose a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pushed {
    /// It stores messages.
    Send {
        /// Their topic.
        topic: TopicId,
        /// Whether the topic has a maximum backlog.
        has_backlog_max: bool,
        /// The message, if it is a single one that enters its queue at once.
        queued: Option<QueuedMessage>,
    },
    /// It leases messages.
    Receive {
        /// The consumer group.
        consumer: ConsumerGroupId,
        /// Whether an unacked message can hold other messages back.
        awaits_acks: bool,
    },
    /// It acknowledges these leases.
    Acknowledge(Vec<LeaseRef>),
    /// Any other command.
    Other,
}

impl Pushed {
    fn of(command: &Bytes) -> Result<Pushed, CommandError> {
        if let Some(message) = plain_publish(command) {
            return Ok(Pushed::send(&message, message.queued()));
        }
        Ok(match decode(command)? {
            Command::Publish(publish) => Pushed::send(&publish.message(), publish.message().queued()),
            Command::PublishAll(messages) => Pushed::send(&messages[0].1.message(), None),
            Command::Receive(ReceiveCommand { receive, .. }) => {
                let isolates = receive.rules.isolation != Isolation::None;
                let awaits_acks = receive.fifo || receive.in_flight_max.is_some() || isolates;
                Pushed::Receive { consumer: receive.consumer, awaits_acks }
            }
            Command::Acknowledge(leases) => Pushed::Acknowledge(leases),
            _ => Pushed::Other,
        })
    }

    fn send(first: &NewMessage<'_>, queued: Option<QueuedMessage>) -> Pushed {
        Pushed::Send { topic: first.queue.topic, has_backlog_max: first.options.backlog_max != 0, queued }
    }

    /// The message that the command adds to a queue, if it adds one.
    pub fn queued(&self) -> Option<QueuedMessage> {
        match self {
            Pushed::Send { queued, .. } => *queued,
            _ => None,
        }
    }
}

/// Builds the body of a frame from encoded commands.
#[derive(Debug, Default)]
pub struct FrameBuilder {
    body: BytesMut,
    count: u32,
    /// Length of the last body. The next one probably has about the same, so this capacity avoids reallocations.
    last_bytes: usize,
}

impl FrameBuilder {
    /// An empty body with a capacity of `bytes`.
    pub fn with_capacity(bytes: usize) -> FrameBuilder {
        FrameBuilder { body: BytesMut::with_capacity(bytes), count: 0, last_bytes: bytes }
    }

    /// Copies a command of one of the `encode_*` functions. Commands from other nodes are checked here, so that
    /// everything in the log can be applied.
    ///
    /// # Errors
    /// It is not a command, or the frame has no space for it. The body is unchanged.
    pub fn push(&mut self, command: &Bytes) -> Result<Pushed, CommandError> {
        let pushed = Pushed::of(command)?;
        if self.body.len() + command.len() > FRAME_BODY_BYTES_MAX {
            return Err(CommandError::TooLarge { bytes: command.len() });
        }
        if self.body.is_empty() {
            self.body.reserve(self.last_bytes.max(command.len()));
        }
        self.body.extend_from_slice(command);
        self.count += 1;
        Ok(pushed)
    }

    /// Length of the body in bytes.
    pub fn len(&self) -> usize {
        self.body.len()
    }

    /// Whether there are no commands.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Number of commands.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// Returns the body and its number of commands. The builder is empty afterwards.
    pub fn finish(&mut self) -> (Bytes, u32) {
        self.last_bytes = self.body.len();
        (self.body.split().freeze(), std::mem::take(&mut self.count))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::{FrameBuilder, Pushed};
    use crate::catalog::StartFrom;
    use crate::command::PublishCommand;
    use crate::command::{Command, CommandError, Commands, OffsetTarget, ReceiveCommand, Verdict, decode};
    use crate::command::{encode_publish, encode_receive, encode_receive_with_verdicts, encode_set_offset};
    use crate::names::{ConsumerGroupId, QueueKey, RaftGroupId, TopicId};
    use crate::request::Isolation;
    use crate::request::{BatchSize, Filter, LargeBatch, Publish, PublishOptions, Receive, TopicRules};

    const QUEUE: QueueKey = QueueKey { topic: TopicId(1), number: 2 };

    fn publish() -> Publish {
        let record = Bytes::from_static(b"record");
        let options = PublishOptions::default();
        Publish { queue: QUEUE, group: RaftGroupId(1), dedup: 3, tag_hash: 4, order_hash: 5, options, record }
    }

    fn receive(filter: Filter) -> Receive {
        Receive {
            consumer: ConsumerGroupId(1),
            topic: TopicId(2),
            group: RaftGroupId(1),
            queues: vec![3, 1],
            max: 32,
            invisible_ms: 30_000,
            fifo: true,
            auto_renew: true,
            client: 7,
            attempt: 8,
            filter,
            max_attempts: 16,
            start: StartFrom::Time(9),
            dead_letters: QUEUE,
            in_flight_max: None,
            interval_ns: 0,
            rules: TopicRules::default(),
            lite: None,
        }
    }

    #[test]
    fn the_bytes_of_commands_are_part_of_the_format() {
        let hex = |bytes: Bytes| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        assert_eq!(
            hex(encode_publish(&publish())),
            "2f0000000101000000020000000300000000000000000000000000000004000000000000000500000000000000\
             7265636f7264"
        );
        let verdict = Verdict { queue: 3, from: 300, to: 310, matches: vec![300, 305] };
        assert_eq!(
            hex(encode_receive_with_verdicts(&receive(Filter::Sql("a".into())), &[verdict])),
            "2800000011010202030120b0ea01100102070000000000000008000000000000000209030103ac020a020004"
        );
        assert_eq!(
            hex(encode_receive(&receive(Filter::AnyOf(vec![1])))),
            "2900000002010202030120b0ea01100102070000000000000008000000000000000209070101000000\
             00000000"
        );
        let mut large = receive(Filter::All);
        large.rules.size =
            BatchSize { bytes_max: Some(300), large: Some(LargeBatch { max: 1024, bytes: 200, one_in: 3 }) };
        assert_eq!(
            hex(encode_receive(&large)),
            "2800000002010202030120b0ea0110010207000000000000000800000000000000020903\
             0cac028008c80103"
        );
    }

    #[test]
    fn a_frame_gives_its_commands_back_with_their_places() {
        let mut frame = FrameBuilder::default();
        let first = encode_receive(&receive(Filter::All));
        frame.push(&first).unwrap();
        frame.push(&encode_publish(&publish())).unwrap();
        let (body, count) = frame.finish();
        assert_eq!((count, frame.is_empty()), (2, true));
        let commands = Commands::new(&body).collect::<Result<Vec<_>, _>>().unwrap();
        assert_eq!(commands[0].0, 0);
        assert_eq!(commands[1].0, first.len());
        let Command::Publish(PublishCommand { record, .. }) = &commands[1].1 else {
            panic!("{:?}", commands[1])
        };
        assert_eq!(record.as_ptr(), body[body.len() - 6..].as_ptr(), "the record was copied");
    }

    #[test]
    fn a_message_without_options_is_read_like_any_command() {
        let keyed = PublishOptions { key_hashes: vec![1], ..PublishOptions::default() };
        let mut frame = FrameBuilder::default();
        for options in [PublishOptions::default(), keyed, PublishOptions::default()] {
            frame.push(&encode_publish(&Publish { options, ..publish() })).unwrap();
        }
        let (body, _) = frame.finish();
        let (mut plain, mut whole) = (Commands::new(&body), Commands::new(&body));
        for is_plain in [true, false, true] {
            let Some(Ok((at, Command::Publish(command)))) = whole.next() else {
                panic!("no publish command")
            };
            let found = plain.next_plain_publish();
            let expected = (at as u64 + u64::from(command.record_at), command.message());
            assert_eq!(found, is_plain.then_some(expected));
            if !is_plain {
                assert_eq!(plain.next(), Some(Ok((at, Command::Publish(command)))));
            }
        }
        assert_eq!((plain.next_plain_publish(), plain.next()), (None, None));
        // Only the decoder of all commands reports damage.
        let command = encode_publish(&publish());
        for end in 0..command.len() {
            assert_eq!(Commands::new(&command.slice(..end)).next_plain_publish(), None);
        }
    }

    #[test]
    fn only_a_message_that_enters_its_queue_at_once_is_reported() {
        let queued = |command: Bytes| FrameBuilder::default().push(&command).map(|it| it.queued());
        let pushed = |options| queued(encode_publish(&Publish { options, ..publish() }));
        let none = PublishOptions::default;
        for options in [none(), PublishOptions { key_hashes: vec![1], ..none() }] {
            assert_eq!(pushed(options), Ok(Some(super::QueuedMessage { queue: QUEUE, tag_hash: 4 })));
        }
        assert_eq!(pushed(PublishOptions { due_ms: Some(1), ..none() }), Ok(None));
        assert_eq!(pushed(PublishOptions { check_after_ms: Some(1), ..none() }), Ok(None));
        assert_eq!(pushed(PublishOptions { lite_hash: Some(1), ..none() }), Ok(None));
        assert_eq!(queued(encode_receive(&receive(Filter::All))), Ok(None));
    }

    #[test]
    fn a_command_tells_whether_it_waits_for_acknowledgements() {
        let free = Receive { fifo: false, ..receive(Filter::All) };
        let rules = TopicRules { isolation: Isolation::Client, ..TopicRules::default() };
        for (receive, awaits_acks) in [
            (Receive { fifo: true, ..free.clone() }, true),
            (Receive { in_flight_max: Some(9), ..free.clone() }, true),
            (Receive { rules, ..free.clone() }, true),
            (free, false),
        ] {
            let expected = Pushed::Receive { consumer: receive.consumer, awaits_acks };
            assert_eq!(Pushed::of(&encode_receive(&receive)), Ok(expected));
        }
        let options = PublishOptions { backlog_max: 9, ..PublishOptions::default() };
        let limited = Pushed::of(&encode_publish(&Publish { options, ..publish() }));
        assert!(matches!(limited, Ok(Pushed::Send { has_backlog_max: true, .. })));
    }

    #[test]
    fn what_is_not_a_command_does_not_enter_a_frame() {
        let mut frame = FrameBuilder::default();
        let good = encode_set_offset(ConsumerGroupId(1), QUEUE, OffsetTarget::Offset(3));
        let twice = Bytes::from([&good[..], &good[..]].concat());
        let unknown = Bytes::from_static(&[1, 0, 0, 0, 200]);
        assert_eq!(frame.push(&unknown), Err(CommandError::UnknownKind { kind: 200 }));
        for bad in [Bytes::new(), good.slice(..good.len() - 1), twice, Bytes::from_static(&[2, 0, 0, 0, 9])] {
            assert!(frame.push(&bad).is_err(), "{bad:?}");
        }
        assert!(frame.is_empty());
    }

    #[test]
    fn a_receive_survives_its_encoding() {
        let filters = [Filter::All, Filter::AnyOf(vec![3, 5])];
        for bits in 0..768u16 {
            let isolation = [Isolation::None, Isolation::Receive, Isolation::Client][usize::from(bits / 256)];
            let large = (bits & 64 != 0).then_some(LargeBatch { max: 1024, bytes: 4 << 20, one_in: 256 });
            let size = BatchSize { bytes_max: (bits & 128 != 0).then_some(u32::MAX), large };
            let filter = filters[usize::from(bits & 1)].clone();
            let in_flight_max = (bits & 2 != 0).then_some(300);
            let (by_priority, ttl_ms) = (bits & 4 != 0, if bits & 8 != 0 { 60_000 } else { 0 });
            let (lone_retries, sender) = (bits & 16 != 0, u64::from(bits % 3));
            let takes_followers = bits % 5 == 0;
            let only_repeats = bits % 7 == 0;
            let rules = TopicRules {
                by_priority,
                in_turns: bits % 11 == 0,
                ttl_ms,
                lone_retries,
                takes_followers,
                isolation,
                size,
                sender,
                only_repeats,
                notes_read: bits % 13 == 0,
                one_per_group: bits % 6 == 0,
            };
            let interval_ns = if bits & 32 != 0 { 20_000_000 } else { 0 };
            let sent =
                Receive { in_flight_max, interval_ns, rules, group: RaftGroupId(0), ..receive(filter) };
            let read = decode(&encode_receive(&sent)).unwrap();
            assert_eq!(read, Command::Receive(ReceiveCommand { receive: sent, verdicts: Vec::new() }));
        }
    }

    #[test]
    fn verdicts_survive_their_encoding() {
        let verdicts = vec![
            Verdict { queue: 0, from: 0, to: 0, matches: vec![] },
            Verdict { queue: 3, from: 1 << 40, to: (1 << 40) + 500, matches: vec![1 << 40, (1 << 40) + 499] },
        ];
        let bytes = encode_receive_with_verdicts(&receive(Filter::Sql("a = 1".into())), &verdicts);
        let sent = Receive { group: RaftGroupId(0), ..receive(Filter::Sql(String::new())) };
        let expected = Command::Receive(ReceiveCommand { receive: sent, verdicts });
        assert_eq!(decode(&bytes).unwrap(), expected);
        // A match outside its range is malformed.
        let wrong = Verdict { queue: 3, from: 5, to: 6, matches: vec![6] };
        assert!(
            decode(&encode_receive_with_verdicts(&receive(Filter::Sql("a = 1".into())), &[wrong])).is_err()
        );
    }

    proptest! {
        #[test]
        fn any_bytes_are_decoded_without_panic(bytes in any::<Vec<u8>>(), kind in 0u8..40) {
            let bytes = Bytes::from(bytes);
            let _ = decode(&bytes);
            let mut framed = (bytes.len() as u32 + 1).to_le_bytes().to_vec();
            framed.push(kind);
            framed.extend_from_slice(&bytes);
            let _ = decode(&framed.into());
        }
    }
}
