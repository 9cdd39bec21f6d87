//! `ledgermq message list`

use clap::Args;
use client::access::Broker;
use client::puller::{Begin, Puller};
use client::session::tag_filter;
use proto::{admin, v2};
use serde_json::{Value, json};
use terminal::CommonArgs;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::Format;
use wire::moment::print_unix_ms;
use wire::shell::word;
use wire::table::{aligned, table};

use super::message::facts;
use super::pull::{QueueEnd, Reader, queue_ends};
use super::receive::FOREVER;
use super::received::{sent_properties, unix_ms};
use super::{body, times};

/// Bytes of a body that a line needs.
const LINE_BYTES: u32 = 1024;
/// Characters of a body in a line.
const BODY_CHARACTERS: usize = 60;
/// Widths of the columns while the command follows a topic: later messages are not known yet.
const WIDTHS: [usize; 6] = [24, 8, 34, 12, 8, 0];

/// Arguments of `message list`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq message list orders
  ledgermq message list orders --last 100 --tag 'paid||refunded' -o json
  ledgermq message list orders --contains 4711 --since 2h
  ledgermq message list orders --follow

The newest message is first. With --follow it is last, and new messages follow it. Other clients still get all messages.
`ledgermq message why` says why a consumer group does not get a message.

A search with --key, --tag or --contains ends when it has compared many messages. Then it says how far it came, and how to
continue. Exits with 3 if nothing was found.")]
pub struct ListArgs {
    /// The topic
    topic: String,
    /// Maximum number of messages to show
    #[arg(long, short = 'n', value_name = "N", default_value_t = 20,
        value_parser = clap::value_parser!(u32).range(1..=1000))]
    last: u32,
    /// Only messages with this key
    #[arg(long, default_value = "", hide_default_value = true)]
    key: String,
    /// Only messages with one of these tags
    #[arg(long, value_name = "TAG||TAG", default_value = "", hide_default_value = true)]
    tag: String,
    /// Only messages whose body contains this text
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    contains: String,
    /// Only messages of this queue
    #[arg(long, value_name = "N")]
    queue: Option<u32>,
    /// Only messages stored at this time or later (2h: in the last two hours)
    #[arg(long, value_name = "TIME", value_parser = times::past)]
    since: Option<i64>,
    /// Only messages stored until this time
    #[arg(long, value_name = "TIME", value_parser = times::past, conflicts_with = "follow")]
    until: Option<i64>,
    /// Continue with older messages: the token that the last command printed
    #[arg(
        long,
        value_name = "TOKEN",
        default_value = "",
        hide_default_value = true,
        conflicts_with = "follow"
    )]
    continuation: String,
    /// Then print new messages as they come, until Ctrl-C
    #[arg(long, short = 'f')]
    follow: bool,
    #[command(flatten)]
    common: CommonArgs,
}

impl ListArgs {
    pub async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        if !self.follow {
            return self.list(&broker).await;
        }
        tokio::select! {
            ended = self.follow(broker) => ended,
            _ = tokio::signal::ctrl_c() => Ok(()),
        }
    }

    async fn list(&self, broker: &Broker) -> Result<(), Failure> {
        let found = self.newest(broker).await?;
        if found.messages.is_empty() {
            return Err(Failure::Nothing(format!("no message was found. {}", self.reach(&found).trim_end())));
        }
        let next = (!found.continuation.is_empty()).then_some(&found.continuation);
        let page = json!({
            "messages": found.messages.iter().map(value).collect::<Vec<_>>(), "continuation": next,
            "searched": found.searched, "searched_from_unix_ms": found.searched_from_unix_ms,
            "compressed": found.compressed, "incomplete": found.incomplete,
        });
        self.common.output.print(&page, || {
            let rows: Vec<_> = found.messages.iter().map(row).collect();
            table(["STORED", "QUEUE/OFFSET", "MESSAGE", "KEY", "TAG", "BODY"], &rows) + &self.reach(&found)
        });
        Ok(())
    }

    /// The newest messages. Without conditions it asks again if the bodies do not fit into one answer.
    async fn newest(&self, broker: &Broker) -> Result<admin::ListMessagesResponse, Failure> {
        let mut found = admin::ListMessagesResponse {
            continuation: self.continuation.clone(),
            ..admin::ListMessagesResponse::default()
        };
        loop {
            let request = admin::ListMessagesRequest {
                topic: self.topic.clone(),
                limit: self.last - found.messages.len() as u32,
                key: self.key.clone(),
                tag: self.tag.clone(),
                contains: self.contains.clone(),
                queue: self.queue,
                from_unix_ms: self.since.unwrap_or(0),
                to_unix_ms: self.until.unwrap_or(0),
                continuation: found.continuation,
                body_bytes: match self.common.output.output {
                    Format::Text => LINE_BYTES,
                    Format::Json => u32::MAX,
                },
            };
            let page = ask!(broker.list_messages(request))
                .map_err(|error| Failure::topic_error(error, &self.topic))?;
            let is_last = page.continuation.is_empty() || page.messages.is_empty() || self.has_conditions();
            found.messages.extend(page.messages);
            found = admin::ListMessagesResponse {
                messages: found.messages,
                searched: found.searched + page.searched,
                compressed: found.compressed + page.compressed,
                incomplete: found.incomplete || page.incomplete,
                continuation: page.continuation,
                searched_from_unix_ms: page.searched_from_unix_ms,
                unix_ms: page.unix_ms,
            };
            if is_last || found.messages.len() as u32 >= self.last {
                return Ok(found);
            }
        }
    }

    fn has_conditions(&self) -> bool {
        [&self.key, &self.tag, &self.contains].iter().any(|text| !text.is_empty())
    }

    /// How far the search came, and how to continue.
    fn reach(&self, found: &admin::ListMessagesResponse) -> String {
        let mut text = String::new();
        if found.incomplete {
            text += "Only the lite topics with the newest messages were searched.\n";
        }
        if found.compressed > 0 {
            text += &format!(
                "{} messages have a compressed body, which brokers do not search.\n",
                found.compressed
            );
        }
        let next = &found.continuation;
        match found.searched_from_unix_ms.filter(|_| !next.is_empty()) {
            None if found.messages.is_empty() && !found.incomplete => text += "All messages were searched.\n",
            None => {}
            Some(from) if self.has_conditions() => {
                let (searched, from) = (found.searched, print_unix_ms(from));
                text += &format!(
                    "{searched} messages were searched, back to {from}. To search older ones, repeat the command with \
                     --continuation {next}\n"
                );
                if !self.key.is_empty() {
                    text += &format!(
                        "`ledgermq message query {} --key {}` searches the whole topic.\n",
                        self.topic,
                        word(&self.key)
                    );
                }
            }
            Some(_) => {
                text += &format!("There are older messages: repeat the command with --continuation {next}\n");
            }
        }
        text
    }

    async fn follow(&self, broker: Broker) -> Result<(), Failure> {
        // Older messages are listed, and all others are read from these offsets on: none is missing, and none comes twice.
        let mut ends = queue_ends(&broker, &self.topic).await?;
        ends.retain(|end| self.queue.is_none_or(|queue| queue == end.queue as u32));
        let end_of = |queue: u32| ends.iter().find(|end| end.queue as u32 == queue);
        let is_older = |message: &admin::FoundMessage| {
            end_of(message.queue).is_some_and(|end| message.offset < Some(end.offset as u64))
        };
        let found = self.newest(&broker).await?;
        found
            .messages
            .iter()
            .rev()
            .filter(|&message| is_older(message))
            .for_each(|message| self.print(message));
        let puller = Puller::new(&self.topic, &tag_filter(self.tags()), false);
        let queues: Vec<_> = ends.iter().map(|end| (end.queue, Begin::Offset(end.offset))).collect();
        let print = |message: &v2::Message| {
            let system = message.system_properties.clone().unwrap_or_default();
            let has_key = self.key.is_empty() || system.keys.contains(&self.key);
            if let Some(end) = end_of(system.queue_id as u32).filter(|_| has_key)
                && (self.contains.is_empty() || body::contains(&message.body, &self.contains))
            {
                self.print(&as_found(message, system, &self.topic, end));
            }
            Ok(())
        };
        Reader { topic: &self.topic, puller }.read(broker, &queues, (u64::MAX, FOREVER), print).await
    }

    fn tags(&self) -> &str {
        if self.tag.is_empty() { "*" } else { &self.tag }
    }

    fn print(&self, message: &admin::FoundMessage) {
        self.common
            .output
            .print(&value(message), || aligned(row(message).each_ref().map(String::as_str), WIDTHS));
    }
}

/// A message that was pulled, in the form of one that was listed.
fn as_found(
    message: &v2::Message,
    system: v2::SystemProperties,
    topic: &str,
    end: &QueueEnd,
) -> admin::FoundMessage {
    let properties = sent_properties(message).map(|(name, value)| (name.clone(), value.clone()));
    admin::FoundMessage {
        topic: topic.to_owned(),
        original_topic: topic.to_owned(),
        message_id: system.message_id,
        tag: system.tag,
        keys: system.keys,
        message_group: system.message_group,
        properties: properties.collect(),
        body: message.body.clone(),
        gzip: system.body_encoding == v2::Encoding::Gzip as i32,
        born_host: system.born_host,
        born_unix_ms: system.born_timestamp.map_or(0, unix_ms),
        store_host: system.store_host,
        stored_unix_ms: system.store_timestamp.map_or(0, unix_ms),
        broker_group: end.broker_group.clone(),
        queue: system.queue_id as u32,
        offset: system.queue_offset.map(|offset| offset as u64),
        body_bytes: message.body.len() as u64,
        priority: system.priority,
        lite_topic: system.lite_topic,
        trace_context: system.trace_context,
        ..admin::FoundMessage::default()
    }
}

fn value(message: &admin::FoundMessage) -> Value {
    let mut value = facts(message);
    let fields = value.as_object_mut().expect("made as an object");
    fields.insert("body_bytes".to_owned(), message.body_bytes.into());
    fields.insert("body_truncated".to_owned(), message.body_truncated.into());
    body::put(&message.body, message.gzip, fields);
    value
}

/// Time, queue and offset, id, key, tag, and the start of the body.
fn row(message: &admin::FoundMessage) -> [String; 6] {
    let or_none = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    [
        print_unix_ms(message.stored_unix_ms),
        format!("{}/{}", message.queue, message.offset.unwrap_or_default()),
        message.message_id.clone(),
        or_none(message.keys.join(",")),
        or_none(message.tag.clone().unwrap_or_default()),
        body::line(&message.body, BODY_CHARACTERS),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_one_line() {
        let message = admin::FoundMessage {
            stored_unix_ms: 1_609_459_200_001,
            queue: 3,
            offset: Some(42),
            message_id: "01AB".into(),
            keys: vec!["a".into(), "b".into()],
            body: "{\n  \"x\": 1\n}".into(),
            ..Default::default()
        };
        let expected = ["2021-01-01T00:00:00.001Z", "3/42", "01AB", "a,b", "-", "{ \"x\": 1 }"];
        assert_eq!(row(&message), expected);
        assert_eq!(value(&message)["body"], "{\n  \"x\": 1\n}");
    }
}
