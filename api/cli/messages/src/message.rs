//! `ledgermq message`

use clap::{Args, Subcommand};
use proto::admin;
use proto::admin::query_messages_request::{self, By};
use serde_json::{Map, Value, json};
use terminal::ask;
use terminal::exit::Failure;
use terminal::{CommonArgs, Running};
use wire::moment::{Span, print_unix_ms};
use wire::printable::one_line;
use wire::shell::word;
use wire::table::table;

use super::list::ListArgs;
use super::recall::RecallArgs;
use super::{body, failures, times};

/// `ledgermq message ...`
#[derive(Debug, Subcommand)]
pub enum MessageCommand {
    /// List the newest messages of a topic
    List(ListArgs),
    /// Find messages of a topic by id, key, time or offset
    Query(QueryArgs),
    /// Show the history of a message: sent, stored, committed, leased, acknowledged
    Trace(TraceArgs),
    /// Explain why a consumer group does not get a message
    Why(WhyArgs),
    /// Cancel a delayed message before its delivery time
    Recall(RecallArgs),
}

impl MessageCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            MessageCommand::List(args) => args.run().await,
            MessageCommand::Query(args) => args.run().await,
            MessageCommand::Trace(args) => args.run().await,
            MessageCommand::Why(args) => args.run().await,
            MessageCommand::Recall(args) => args.run().await,
        }
    }
}

/// Arguments of `message query`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq message query orders --key order-4711
  ledgermq message query orders --id 01F7C52316412B65310B138CEA0A694A6D
  ledgermq message query orders --time 2h..1h --limit 100 -o json
  ledgermq message query orders --queue 3 --offset 1200

Prints one page, oldest messages first, and the --continuation token of the next page. Exits with 3 if nothing was found.")]
pub struct QueryArgs {
    /// The topic
    topic: String,
    /// Messages with this key
    #[arg(long, group = "what")]
    key: Option<String>,
    /// The message with this id
    #[arg(long, group = "what")]
    id: Option<String>,
    /// Messages stored in a time range, both ends included: A..B, A.. (since A) or ..B (until B)
    #[arg(long, group = "what", value_name = "A..B", value_parser = times::span)]
    time: Option<Span>,
    /// Messages of this queue, starting at --offset
    #[arg(long, group = "what", value_name = "N", requires = "offset")]
    queue: Option<u32>,
    /// The first offset to show
    #[arg(long, value_name = "N", requires = "queue")]
    offset: Option<u64>,
    /// Maximum number of messages to show
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    /// Show the next page: the token that the previous page printed
    #[arg(long, value_name = "TOKEN", default_value = "", hide_default_value = true)]
    continuation: String,
    /// Read only from the node at --endpoint, even if it is not the leader; its data may be slightly out of date
    #[arg(long)]
    from_replica: bool,
    #[command(flatten)]
    common: CommonArgs,
}

impl QueryArgs {
    fn by(&self) -> Option<By> {
        let id = self.id.clone().map(By::Id);
        let key = self.key.clone().map(By::Key);
        let time = self.time.map(|span| {
            // This machine's clock may be behind the log time. A node of version 0.1.0 would not take 0 for an open end.
            let (from_unix_ms, to_unix_ms) = (span.from_ms.unwrap_or(0), span.to_ms.unwrap_or(i64::MAX));
            By::Time(query_messages_request::Time { from_unix_ms, to_unix_ms })
        });
        let place = self.queue.map(|queue| {
            let offset = self.offset.unwrap_or_default();
            By::Offset(query_messages_request::Offset { queue, offset })
        });
        id.or(key).or(time).or(place)
    }

    async fn run(self) -> Result<(), Failure> {
        let Some(by) = self.by() else {
            let advice = "give --key, --id, --time A..B, or --queue N --offset N";
            return Err(Failure::Usage("nothing to search for".to_owned()).advise(advice));
        };
        let request = admin::QueryMessagesRequest {
            topic: self.topic.clone(),
            by: Some(by),
            limit: self.limit,
            continuation: self.continuation,
            from_replica: self.from_replica,
        };
        let broker = self.common.target.connect().await?;
        let answer =
            ask!(broker.query_messages(request)).map_err(|error| Failure::topic_error(error, &self.topic))?;
        let messages: Vec<Value> = answer.messages.iter().map(value).collect();
        let next = (!answer.continuation.is_empty()).then_some(&answer.continuation);
        let page = json!({ "messages": messages, "continuation": next, "incomplete": answer.incomplete });
        if answer.messages.is_empty() && next.is_none() {
            return Err(Failure::Nothing(format!(
                "no matching message was found{}",
                cut_note(answer.incomplete)
            )));
        }
        self.common.output.print(&page, || {
            let mut text: String = answer.messages.iter().map(|message| text_of(message) + "\n").collect();
            if let Some(next) = next {
                text += &format!("There are more messages: repeat the command with --continuation {next}\n");
            }
            text + cut_note(answer.incomplete)
        });
        Ok(())
    }
}

fn cut_note(cut: bool) -> &'static str {
    match cut {
        true => {
            " (the search stopped at a limit, for an id or a dead letter's key 20,000 messages or 256 MiB of old ones per broker \
             group, or 64 keys of a message; a message may be missing here: name its topic, or search with \
             `ledgermq message list TOPIC --key KEY` or `ledgermq message query TOPIC --time A..B`)"
        }
        false => "",
    }
}

/// Arguments of `message trace`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  ledgermq message trace 01F7C52316412B65310B138CEA0A694A6D --topic orders

Deliveries are recorded for 24 hours, for less time under load.")]
pub struct TraceArgs {
    /// The message id
    id: String,
    /// The topic [default: search all topics, including dead letters]
    #[arg(long, default_value = "", hide_default_value = true)]
    topic: String,
    #[command(flatten)]
    common: CommonArgs,
}

impl TraceArgs {
    async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let request = admin::TraceMessageRequest { id: self.id, topic: self.topic.clone(), place: None };
        let answer =
            ask!(broker.trace_message(request)).map_err(|error| Failure::topic_error(error, &self.topic))?;
        if answer.messages.is_empty() {
            return Err(Failure::Nothing(format!("no message has this id{}", cut_note(answer.incomplete))));
        }
        let copies: Vec<Value> = answer.messages.iter().map(traced_value).collect();
        self.common.output.print(&json!({ "messages": copies, "incomplete": answer.incomplete }), || {
            answer.messages.iter().map(traced_text).collect::<Vec<_>>().join("\n")
                + cut_note(answer.incomplete)
        });
        Ok(())
    }
}

fn traced_value(traced: &admin::TracedMessage) -> Value {
    let event = |event: &admin::DeliveryEvent| {
        json!({
            "unix_ms": event.unix_ms, "what": event.what, "group": event.group, "attempt": known(event.attempt),
            "client": (!event.client.is_empty()).then_some(&event.client),
            "until_unix_ms": event.until_unix_ms, "reason": event.reason,
        })
    };
    json!({
        "message": traced.message.as_ref().map(value),
        "term": traced.term, "index": traced.index, "leader": traced.leader_node,
        "committed_unix_ms": traced.committed_unix_ms,
        "original": traced.original.as_ref().map(|entry| json!({
            "term": entry.term, "index": entry.index, "leader": entry.leader_node,
            "committed_unix_ms": entry.committed_unix_ms,
        })),
        "deliveries": traced.events.iter().map(event).collect::<Vec<_>>(),
        "deliveries_since_unix_ms": traced.events_since_unix_ms,
    })
}

fn known(attempt: u32) -> Option<u32> {
    (attempt > 0).then_some(attempt)
}

fn traced_text(traced: &admin::TracedMessage) -> String {
    let message = traced.message.clone().unwrap_or_default();
    let mut rows = vec![
        row(
            message.born_unix_ms,
            "sent",
            &format!(
                "by {}, to {}; time from the sender's clock",
                name(&message.born_host),
                message.original_topic
            ),
        ),
        row(
            message.stored_unix_ms,
            "stored",
            &format!("{}, received by {}", place(&message), message.store_host),
        ),
    ];
    let group = &message.broker_group;
    if let Some(admin::LogEntry { term, index, leader_node, committed_unix_ms }) = traced.original {
        let what = format!(
            "the original message, in {group}, term {term}, index {index}, leader node {leader_node}"
        );
        rows.push(row(committed_unix_ms, "committed", &what));
    }
    if let (Some(term), Some(index), Some(leader)) = (traced.term, traced.index, traced.leader_node) {
        let what = format!("in {group}, term {term}, index {index}, leader node {leader}");
        rows.push(row(traced.committed_unix_ms.unwrap_or_default(), "committed", &what));
    }
    for event in &traced.events {
        let mut what = format!("group {}", event.group);
        if let Some(attempt) = known(event.attempt) {
            what += &format!(", attempt {attempt}");
        }
        if !event.client.is_empty() {
            what += &format!(", client {}", event.client);
        }
        if let Some(until) = event.until_unix_ms {
            what += &format!(", until {}", print_unix_ms(until));
        }
        if let Some(reason) = &event.reason {
            what += &format!(", failed: {}", one_line(reason));
        }
        rows.push(row(event.unix_ms, &event.what.replace('_', " "), &what));
    }
    let mut text = format!("{} in {}\n", one_line(&message.message_id), message.topic);
    text += &table(["TIME", "EVENT", "DETAILS"], &rows);
    if traced.events.is_empty() {
        text += match traced.events_since_unix_ms {
            Some(_) => "No delivery is recorded for this message.\n",
            None => "No deliveries have been recorded.\n",
        };
    }
    text
}

fn row(unix_ms: i64, what: &str, about: &str) -> [String; 3] {
    [print_unix_ms(unix_ms), what.to_owned(), about.to_owned()]
}

fn name(host: &str) -> &str {
    if host.is_empty() { "an unnamed host" } else { host }
}

/// Arguments of `message why`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  ledgermq message why 01F7C52316412B65310B138CEA0A694A6D --group billing --topic orders

The reason in the JSON is one of: not_found, not_due, in_transaction, transaction_given_up, acknowledged,
dead_lettered, filtered, before_start, passed_over, expired, leased, behind_predecessor, behind_spread,
group_paused, in_flight_limit, consumer_offline, not_subscribed, ready. Connected consumers are looked up on all nodes that answer.")]
pub struct WhyArgs {
    /// The message id
    id: String,
    /// The consumer group
    #[arg(long, short = 'g')]
    group: String,
    /// The topic [default: search all topics, which can fail while any broker group has no leader]
    #[arg(long, default_value = "", hide_default_value = true)]
    topic: String,
    /// The queue of the message, if several have its id [default: the first of them]
    #[arg(long, value_name = "N", requires_all = ["topic", "offset"])]
    queue: Option<u32>,
    /// Its offset in --queue
    #[arg(long, value_name = "N", requires = "queue")]
    offset: Option<u64>,
    #[command(flatten)]
    common: CommonArgs,
}

impl WhyArgs {
    async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let wanted = self.queue.zip(self.offset).map(|(queue, offset)| admin::MessagePlace { queue, offset });
        let request = admin::ExplainDeliveryRequest {
            id: self.id.clone(),
            group: self.group.clone(),
            topic: self.topic.clone(),
            place: wanted,
        };
        let answer = ask!(broker.explain_delivery(request))
            .map_err(|error| Failure::group_in_topic_error(error, &self.group, &self.topic))?;
        if let (Some(wanted), Some(found)) = (wanted, &answer.message)
            && (found.queue, found.offset) != (wanted.queue, Some(wanted.offset))
        {
            return Err(Failure::Failed(
                "this node is too old for --queue and --offset: upgrade it".to_owned(),
            ));
        }
        let explained = json!({
            "id": self.id, "reason": answer.reason, "sentence": answer.sentence,
            "cause": (!answer.cause.is_empty()).then_some(&answer.cause),
            "message": answer.message.as_ref().map(value),
            "attempt": answer.attempt, "client": answer.client, "unix_ms": answer.unix_ms,
            "behind_offset": answer.behind_offset, "behind_id": answer.behind_id,
            "failures": failures::values(&answer.failures),
        });
        self.common.output.print(&explained, || {
            let place = answer
                .message
                .as_ref()
                .map_or(String::new(), |message| format!("\n  topic {}, {}", message.topic, place(message)));
            let mut text = format!("{}: {}{place}", answer.reason, one_line(&answer.sentence));
            text += &failures::lines(&answer.failures);
            if answer.reason == "dead_lettered" {
                let (group, id, flags) = (word(&self.group), word(&self.id), self.common.target.flags());
                text += &format!(
                    "\nIf `ledgermq dlq list {group}` shows it, give it to that consumer group again:\n  \
                     ledgermq dlq retry {group} --id {id}{flags}"
                );
            }
            text
        });
        Ok(())
    }
}

/// The message's offset, or the event that it is waiting for.
fn place(message: &admin::FoundMessage) -> String {
    let queue = message.queue;
    match (message.offset, message.due_unix_ms) {
        (Some(offset), _) => format!("queue {queue}, offset {offset}"),
        (None, Some(due)) => format!("for queue {queue}, due {}", print_unix_ms(due)),
        (None, None) if message.given_up => format!("for queue {queue}, transaction expired"),
        (None, None) => format!("for queue {queue}, transaction open"),
    }
}

pub(crate) fn value(message: &admin::FoundMessage) -> Value {
    let mut value = facts(message);
    let fields: &mut Map<String, Value> = value.as_object_mut().expect("made as an object");
    body::put_stored(&message.body, message.gzip, fields);
    value
}

/// All fields but the body.
pub fn facts(message: &admin::FoundMessage) -> Value {
    json!({
        "topic": message.topic, "original_topic": message.original_topic, "message_id": message.message_id,
        "tag": message.tag, "keys": message.keys, "message_group": message.message_group,
        "properties": message.properties.iter().collect::<std::collections::BTreeMap<_, _>>(),
        "born_host": message.born_host, "born_unix_ms": message.born_unix_ms,
        "store_host": message.store_host, "stored_unix_ms": message.stored_unix_ms,
        "broker_group": message.broker_group, "queue": message.queue, "offset": message.offset,
        "due_unix_ms": message.due_unix_ms, "in_transaction": message.in_transaction,
        "given_up": message.given_up,
        "priority": message.priority, "lite_topic": message.lite_topic, "trace_context": message.trace_context,
    })
}

/// The body, then a line with all other fields.
fn text_of(message: &admin::FoundMessage) -> String {
    let mut facts = vec![format!("id {}", message.message_id), place(message)];
    facts.extend(
        (message.original_topic != message.topic).then(|| format!("sent to {}", message.original_topic)),
    );
    facts.extend(message.tag.as_ref().map(|tag| format!("tag {tag}")));
    facts.extend((!message.keys.is_empty()).then(|| format!("keys {}", message.keys.join(" "))));
    facts.extend(message.message_group.as_ref().map(|group| format!("message group {group}")));
    facts.push(format!("stored {}", print_unix_ms(message.stored_unix_ms)));
    let mut properties: Vec<String> =
        message.properties.iter().map(|(name, value)| format!("{name}={value}")).collect();
    properties.sort();
    facts.extend(properties);
    body::above_facts(&message.body, facts)
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    #[test]
    fn a_range_without_an_end_does_not_end_at_this_clock() {
        let command = QueryArgs::augment_args(Command::new("query"));
        let matches = command.try_get_matches_from(["query", "orders", "--time", "2h.."]).unwrap();
        let by = QueryArgs::from_arg_matches(&matches).unwrap().by();
        assert!(matches!(by, Some(By::Time(time)) if time.from_unix_ms > 0 && time.to_unix_ms == i64::MAX));
    }
}
