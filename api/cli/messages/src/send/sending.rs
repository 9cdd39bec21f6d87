//! The connection and the counts of `send`, whether its messages come from its options or from a file.

use client::access::{Broker, remark};
use client::producer::{Content, Producer, Sent, Unsent};
use proto::v2;
use terminal::exit::Failure;
use terminal::output::{Format, line, note};
use wire::message_id::MessageIds;
use wire::plural::counted;
use wire::properties::{ACKNOWLEDGE, TIMER_KEY};

use super::report::with_counts;
use super::transaction::{end_transaction, is_left_open};
use super::{SendArgs, TransactionEnd};
use crate::record::Record;
use crate::{late_repeats, work_queues};

/// The command while it sends.
pub struct Sending<'a> {
    args: &'a SendArgs,
    broker: Broker,
    pub producer: Producer,
    ids: MessageIds,
    /// Whether the command is known to have a single message.
    is_alone: bool,
    /// The only type of messages that the topic accepts.
    sole_type: Option<v2::MessageType>,
    /// The number of messages that are stored.
    pub sent: u64,
    /// Those of them that the broker had already.
    repeats: u64,
    has_remarked: bool,
}

impl<'a> Sending<'a> {
    /// `count`: the number of messages, if it is known.
    pub async fn open(args: &'a SendArgs, count: Option<u64>) -> Result<Sending<'a>, Failure> {
        let broker = args.target.connect().await?;
        let producer = Producer::open(&broker, &args.topic, args.timeout).await;
        let producer = producer.map_err(|error| Failure::topic_error(error, &args.topic))?;
        if let Some(option) = args.work_queue_option() {
            work_queues::require_everywhere(&broker, &args.topic, option).await?;
        }
        let (ids, is_alone, sole_type) = (MessageIds::new(), count == Some(1), producer.router().sole_type());
        Ok(Sending {
            args,
            broker,
            producer,
            ids,
            is_alone,
            sole_type,
            sent: 0,
            repeats: 0,
            has_remarked: false,
        })
    }

    /// The messages of one call. They are new ones, even if the records were exported.
    pub fn messages(&self, mut records: Vec<Record>) -> Vec<v2::Message> {
        let (args, properties) = (self.args, &mut records[0].properties);
        if !args.receipts.is_empty() {
            properties.insert(ACKNOWLEDGE.to_owned(), args.receipts.join(","));
        }
        properties.extend(args.timer_key.clone().map(|key| (TIMER_KEY.to_owned(), key)));
        let message = |record| {
            let new = Record { message_id: self.ids.next(), born_unix_ms: None, born_host: None, ..record };
            let mut new = args.completed(new);
            new.fit_delay_topic(self.sole_type);
            match new.dead_letter.is_some() && self.commits_dead_letters() {
                true => new.into_committed(&args.topic),
                false => new.into_message(&args.topic, args.transaction.is_some()),
            }
        };
        records.into_iter().map(message).collect()
    }

    /// Whether the topic takes only transactions, and the user has begun none. The original of a dead letter was committed.
    fn commits_dead_letters(&self) -> bool {
        self.sole_type == Some(v2::MessageType::Transaction) && self.args.transaction.is_none()
    }

    /// Warns if these messages of a call may be stored twice.
    pub async fn look_for_doubles(&self, all: impl Iterator<Item = &Sent> + Clone) {
        late_repeats::look_for_doubles(all, &self.broker, &self.args.topic).await;
    }

    /// Sends the next messages of `--count` in one call. A call that fails can have stored some of them.
    pub async fn send_numbered(&mut self, records: Vec<Record>) -> Result<(), Failure> {
        let (args, first, messages) = (self.args, self.sent, self.messages(records));
        let (stored, error, is_unknown): (Vec<_>, _, _) =
            match self.producer.send_each(messages, Content::New, args.timeout).await {
                Ok(all) => (all.into_iter().map(Some).collect(), None, false),
                Err(Unsent { stored, error, is_unknown }) => (stored, Some(error), is_unknown),
            };
        self.look_for_doubles(stored.iter().flatten()).await;
        for (number, sent) in (first..).zip(&stored) {
            let Some(sent) = sent else { continue };
            self.stored(sent, number, None).await.map_err(|failure| with_counts(failure, number, 0))?;
        }
        let Some(error) = error else { return Ok(()) };
        let unknown = if is_unknown { stored.iter().filter(|sent| sent.is_none()).count() } else { 0 };
        Err(with_counts(args.failure(error), self.sent, unknown))
    }

    /// Counts a stored message, ends its transaction, and prints it. `input_line`: its line in a file.
    pub async fn stored(&mut self, sent: &Sent, number: u64, input_line: Option<u64>) -> Result<(), Failure> {
        let args = self.args;
        self.sent += 1;
        self.repeats += u64::from(sent.is_repeat);
        if let Some(remark) = remark(sent.entry.status.as_ref())
            && !std::mem::replace(&mut self.has_remarked, true)
        {
            note(&format!("note: {remark}"));
        }
        let resolution = match args.transaction {
            Some(TransactionEnd::Commit) => Some(v2::TransactionResolution::Commit),
            Some(TransactionEnd::Rollback) => Some(v2::TransactionResolution::Rollback),
            None if self.commits_dead_letters() && is_left_open(&sent.entry) => {
                Some(v2::TransactionResolution::Commit)
            }
            Some(TransactionEnd::LeaveOpen) | None => None,
        };
        if let Some(resolution) = resolution {
            end_transaction(self.producer.router(), &args.topic, &sent.entry, resolution, args.timeout)
                .await?;
        }
        args.print(sent, number, input_line, self.is_alone);
        Ok(())
    }

    /// Prints the result of several messages.
    pub fn finish(&self) {
        let Sending { args, sent, repeats, .. } = self;
        if *repeats > 0 {
            let repeats = counted(*repeats, "repeat");
            note(&format!(
                "note: the broker found {repeats}, which it did not store again: by the topic's --dedup-property, or because a node sent \
                 a message anew during a failover"
            ));
        }
        if !self.is_alone && args.output.output == Format::Text {
            line(&format!(
                "sent {} to {}{}{}",
                counted(*sent, "message"),
                args.topic,
                args.acknowledged(),
                args.how_to_go_on()
            ));
        }
    }
}
