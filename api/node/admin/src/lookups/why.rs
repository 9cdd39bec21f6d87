//! Explains why a message is not delivered to a consumer group: one reason, with a code and a sentence.
//!
//! The state of the message comes from the leader. The connected clients and their filters come from all nodes that answer.

use broker::delivery::filter::{self, Expression};
use broker::names::DEAD_LETTERS;
use broker::session::report::ClientReport;
use broker::{Administrator, Caller, Fault, remote};
use machine::catalog::{ConsumerGroup, StartFrom, Topic, TopicType};
use machine::hash::hash64;
use machine::names::QueueKey;
use machine::query::{By, Delivery, DeliveryEventKind, DeliveryState, JournalFound, Wait};
use machine::request::Handling;
use machine::settings::Rate;
use proto::admin::{ExplainDeliveryRequest, ExplainDeliveryResponse};
use raft::node::{Cause, FoundMessage, MessageQuery};
use store::record::MessageRecord;
use tokio::time::Instant;
use wire::localized::LocalizedText;
use wire::values::Millis;

use super::failures;
use super::find::{is_at, selected, wire_message};
use super::trace::client_name;
use crate::group::known;

pub async fn explain(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: ExplainDeliveryRequest,
    deadline: Instant,
) -> Result<ExplainDeliveryResponse, Fault> {
    let catalog = broker.node.catalog();
    let group = known(catalog.consumers.get(&request.group), &request.group)?.clone();
    let (mut found, cut) =
        selected(broker, caller, &request.id, &request.topic, request.place, deadline).await?;
    let letter = failures::restore_original(broker, caller, (&request, &group), &mut found, deadline).await?;
    // The restored original can be another message with the same id.
    found.retain(|(_, message)| request.place.is_none_or(|place| is_at(message, place)));
    let dead_letters = format!("{DEAD_LETTERS}{}", group.name);
    let buried = found.iter().any(|(topic, _)| topic.name == dead_letters);
    let Some((topic, message)) = found.into_iter().next() else { return Ok(not_found(&request, cut)) };
    let clients = remote::clients_of(broker, &group.name, deadline).await;
    let case = Case { broker, group, topic, message, clients, deadline };
    let mut answer = case.explain().await?;
    let is_dead = letter.as_ref().is_some_and(|letter| letter.handling != Some(Handling::Retried));
    if buried && answer.reason == "passed_over" || is_dead && answer.reason != "dead_lettered" {
        // The delivery journal does not reach back that far.
        let name = &case.group.name;
        let sentence = LocalizedText::new(
            "dead_lettered",
            "{group} acknowledged none of its attempts: it is now in {dead_letters}.",
        );
        answer = caused(Cause::DeadLetters, sentence.with("group", name).with("dead_letters", dead_letters));
    }
    if answer.reason == "ready" && (case.group.settings.isolate_retries || !answer.cause.is_empty()) {
        answer.cause = case.held_by().await.map_or("", Cause::code).to_owned();
    }
    answer.message = wire_message(&case.topic, &case.message);
    answer.failures =
        failures::of_message(broker, (&case.message, &case.group), letter.as_ref(), deadline).await?;
    Ok(answer)
}

fn not_found(request: &ExplainDeliveryRequest, cut: bool) -> ExplainDeliveryResponse {
    let sentence = match (request.topic.as_str(), cut) {
        ("", false) => LocalizedText::new(
            "not_found",
            "No topic has a message with this id: it was never stored, it was recalled or rolled back, or retention \
             deleted it.",
        ),
        ("", true) => LocalizedText::new(
            "not_found_cut",
            "No message with this id was found, but the search was incomplete. Specify the topic to search it fully.",
        ),
        (topic, false) => LocalizedText::new(
            "not_found_in_topic",
            "Topic {topic} has no message with this id: it was never stored, it was recalled or rolled back, or \
             retention deleted it.",
        )
        .with("topic", topic),
        (topic, true) => LocalizedText::new(
            "not_found_in_topic_cut",
            "No message with this id was found in topic {topic}, but the search was incomplete.",
        )
        .with("topic", topic),
    };
    reason("not_found", sentence)
}

fn reason(reason: &str, sentence: LocalizedText) -> ExplainDeliveryResponse {
    ExplainDeliveryResponse {
        reason: reason.to_owned(),
        sentence: sentence.to_string(),
        localized: Some(sentence.wire()),
        ..ExplainDeliveryResponse::default()
    }
}

/// The answer for a message that something holds up. `stuck` lists the same cause.
fn caused(cause: Cause, sentence: LocalizedText) -> ExplainDeliveryResponse {
    ExplainDeliveryResponse { cause: cause.code().to_owned(), ..reason(cause.code_of_message(), sentence) }
}

/// A message, and the consumer group that did not get it.
struct Case<'a> {
    broker: &'a Administrator<'a>,
    group: ConsumerGroup,
    topic: Topic,
    message: FoundMessage,
    /// The clients of the consumer group, on all nodes.
    clients: Vec<ClientReport>,
    deadline: Instant,
}

impl Case<'_> {
    async fn explain(&self) -> Result<ExplainDeliveryResponse, Fault> {
        match self.message.place.wait {
            None => {}
            Some(Wait::Timer { due_ms }) => {
                let sentence = LocalizedText::new("not_due", "It is not due until {due_unix_ms}.");
                let sentence = sentence.at("due_unix_ms", due_ms as i64);
                let unix_ms = Some(due_ms as i64);
                return Ok(ExplainDeliveryResponse { unix_ms, ..reason("not_due", sentence) });
            }
            Some(Wait::Transaction { next_check_ms, checks }) => {
                let sentence = LocalizedText::new(
                    "in_transaction",
                    "Its transaction is open. The broker has checked it with the producer {checks} times. The next check is at \
                     {next_unix_ms}.",
                );
                let sentence = sentence.with("checks", checks).at("next_unix_ms", next_check_ms as i64);
                return Ok(caused(Cause::TransactionOpen, sentence));
            }
            Some(Wait::GivenUp { checks }) => {
                let sentence = LocalizedText::new(
                    "transaction_given_up",
                    "Its transaction expired after {checks} checks with the producer. The message will not be delivered.",
                );
                return Ok(reason("transaction_given_up", sentence.with("checks", checks)));
            }
        }
        let place = &self.message.place;
        let order_hash = if self.group.fifo { place.order_hash } else { 0 };
        let at = (place.queue, place.number);
        let (holder, id) = (self.message.group, self.group.id);
        let state =
            self.broker.node.search().delivery_state(holder, id, at, order_hash, self.deadline).await?;
        match state.delivery {
            Delivery::Settled | Delivery::Gone => self.explain_past(&state).await,
            Delivery::Leased { client, attempt, until_ms, changed, renewed, .. } => {
                Ok(self.leased(client, attempt, until_ms, (changed, renewed)))
            }
            Delivery::Parked { behind: Some(behind) }
            | Delivery::Ahead { behind: Some(behind) }
            | Delivery::Returned { behind: Some(behind), .. } => self.behind(behind).await,
            _ => Ok(self.explain_pending(&state)),
        }
    }

    /// The limit that holds up a ready message now. A setting alone holds up nothing.
    async fn held_by(&self) -> Option<Cause> {
        let reports = remote::stuck(self.broker, self.deadline).await;
        let holds = reports.iter().filter_map(|report| report.holds.as_ref()).flatten();
        let own = holds.filter(|hold| hold.group == self.group.name && hold.topic == self.topic.name);
        own.map(|hold| hold.cause).find(|cause| matches!(cause, Cause::RateLimit | Cause::RetryIsolation))
    }

    /// Explains a message before the consumer group's cursor: it was acknowledged or skipped.
    async fn explain_past(&self, state: &DeliveryState) -> Result<ExplainDeliveryResponse, Fault> {
        let place = &self.message.place;
        let at = (place.queue, place.number);
        let (holder, consumer) = (self.message.group, Some(self.group.id));
        let journal = self
            .broker
            .node
            .search()
            .deliveries(holder, at, consumer, place.stored_ms, self.deadline)
            .await?;
        let name = &self.group.name;
        let ended =
            journal.events.iter().rev().find(|event| {
                matches!(event.what, DeliveryEventKind::Settled | DeliveryEventKind::DeadLettered)
            });
        if let Some(ended) = ended {
            let (cause, sentence) = match ended.what {
                DeliveryEventKind::DeadLettered => (
                    Some(Cause::DeadLetters),
                    LocalizedText::new(
                        "dead_lettered_at",
                        "{group} acknowledged none of its attempts: it was moved to %DLQ%{group} at {at_unix_ms}.",
                    ),
                ),
                _ => (None, LocalizedText::new("acknowledged", "{group} acknowledged it at {at_unix_ms}.")),
            };
            let sentence = sentence.with("group", name).at("at_unix_ms", ended.at_ms as i64);
            let unix_ms = Some(ended.at_ms as i64);
            let answer = match cause {
                Some(cause) => caused(cause, sentence),
                None => reason("acknowledged", sentence),
            };
            return Ok(ExplainDeliveryResponse { unix_ms, ..answer });
        }
        if state.delivery == Delivery::Gone {
            let sentence = LocalizedText::new(
                "removed",
                "Retention deleted it: the first offset of its queue is {offset}.",
            );
            return Ok(reason("expired", sentence.with("offset", state.place.state.first)));
        }
        Ok(self.passed_over(&journal, state.now_ms))
    }

    /// Explains a message that the consumer group skipped.
    fn passed_over(&self, journal: &JournalFound, now_ms: u64) -> ExplainDeliveryResponse {
        let name = &self.group.name;
        if let Some(sentence) = self.outlived(now_ms) {
            return reason("expired", sentence);
        }
        if let Some(sentence) = self.excluded() {
            return reason("filtered", sentence);
        }
        if let Some(sentence) = self.before_start(None) {
            return reason("before_start", sentence);
        }
        let sentence = match journal.since_ms {
            Some(since_ms) if since_ms <= self.message.place.stored_ms && !journal.cut => LocalizedText::new(
                "passed_over",
                "{group} skipped it: the message was never leased. The filter at that time excluded it, or the group was \
                 moved past it.",
            ),
            _ => LocalizedText::new(
                "past",
                "{group} is past it, and the reason is no longer known: it was acknowledged, or excluded by a \
                 filter, or the group was moved past it.",
            ),
        };
        reason("passed_over", sentence.with("group", name))
    }

    /// Explains a message that is neither leased nor acknowledged.
    fn explain_pending(&self, state: &DeliveryState) -> ExplainDeliveryResponse {
        let name = &self.group.name;
        let settings = &self.group.settings;
        if let Some(sentence) = self.outlived(state.now_ms).filter(|_| !state.is_retried) {
            return reason("expired", sentence);
        }
        if let Some(sentence) = self.excluded().filter(|_| !state.is_retried) {
            return reason("filtered", sentence);
        }
        // Without a copied start, a consumer group can begin earlier in a copy than its settings say.
        let start_ms = self.broker.node.catalog().start_of(&self.group, &self.topic).time_ms();
        let is_before = state.is_before_start.unwrap_or(self.message.place.stored_ms < start_ms);
        if state.delivery == Delivery::NotReadYet
            && let Some(sentence) = self.before_start(Some(is_before))
        {
            return reason("before_start", sentence);
        }
        // The reasons above would outlast the pause.
        if settings.paused {
            let sentence = LocalizedText::new(
                "group_paused",
                "Consumer group {group} is paused: resume it with `ledgermq group resume {group}`.",
            );
            return caused(Cause::GroupPaused, sentence.with("group", name));
        }
        let in_flight = state.in_flight;
        let is_fresh = matches!(state.delivery, Delivery::Ahead { .. } | Delivery::NotReadYet);
        if (is_fresh && state.is_full) || settings.in_flight_max.is_some_and(|max| in_flight >= max) {
            let sentence = LocalizedText::new(
                "in_flight_limit",
                "{group} gets no new messages until it acknowledges some: {in_flight} are in flight, and {unsettled} of this queue \
                 are unacknowledged.",
            );
            let sentence = sentence.with("group", name).with("in_flight", in_flight);
            return caused(Cause::InFlightLimit, sentence.with("unsettled", state.unsettled));
        }
        if self.clients.is_empty() {
            let sentence = LocalizedText::new(
                "consumer_offline",
                "No client of {group} is connected, so it waits for the next receive.",
            );
            return caused(Cause::NoConsumer, sentence.with("group", name));
        }
        let record = MessageRecord::decode(&self.message.record).ok();
        if let Some(lite) = record.and_then(|record| record.lite_topic)
            && !self.broker.clients.lite.is_read(self.topic.id, self.group.id, hash64(lite.as_bytes()))
        {
            let sentence = LocalizedText::new(
                "not_subscribed",
                "No connected client of {group} subscribes to the lite topic {lite_topic}.",
            );
            return reason("not_subscribed", sentence.with("group", name).with("lite_topic", lite));
        }
        if state.behind_spread {
            let sentence = LocalizedText::new(
                "behind_spread",
                "It waits until {group} has acknowledged the messages from before the last spread over more queues: \
                 `ledgermq topic describe {topic}`.",
            );
            return caused(Cause::BehindSpread, sentence.with("group", name).with("topic", &self.topic.name));
        }
        let before = self.message.place.number.saturating_sub(state.place.state.next);
        if let Some(Rate { count, period_s: period_s @ 2.. }) = settings.rate() {
            let sentence = LocalizedText::new(
                "ready_at_rate_in_period",
                "It is ready, but {group} gets at most {rate} messages in {period}. Messages before it in its queue: {before}.",
            );
            let sentence = sentence.with("rate", count).with("period", Millis(u64::from(period_s) * 1000));
            return caused(Cause::RateLimit, sentence.with("group", name).with("before", before));
        }
        if let Some(rate) = settings.max_per_s {
            let sentence = LocalizedText::new(
                "ready_at_rate",
                "It is ready, but {group} gets at most {rate} messages a second. Messages before it in its queue: {before}.",
            );
            return caused(
                Cause::RateLimit,
                sentence.with("group", name).with("rate", rate).with("before", before),
            );
        }
        let sentence = match state.delivery {
            Delivery::Returned { attempt, .. } if settings.isolate_retries => LocalizedText::new(
                "ready_alone",
                "Attempt {attempt} ended without an acknowledgement. Retries are isolated, so it waits for a client that has no other.",
            )
            .with("attempt", attempt),
            Delivery::Returned { attempt, since_ms, .. } => LocalizedText::new(
                "ready_again",
                "Attempt {attempt} ended at {since_unix_ms} without an acknowledgement. The next receive gets it.",
            )
            .at("since_unix_ms", since_ms as i64)
            .with("attempt", attempt),
            _ => LocalizedText::new(
                "ready",
                "It is ready for the next receive. Messages before it in its queue: {before}.",
            )
            .with("before", before),
        };
        reason("ready", sentence)
    }

    fn leased(
        &self,
        client: u64,
        attempt: u16,
        until_ms: u64,
        (changed, renewed): (bool, bool),
    ) -> ExplainDeliveryResponse {
        let known = self.clients.iter().find(|known| hash64(known.client_id.as_bytes()) == client);
        let client = known.map_or_else(|| client_name(self.broker, client), |known| known.client_id.clone());
        let sentence = match (changed, renewed) {
            (true, _) => LocalizedText::new(
                "leased_changed",
                "Client {client} leased it (attempt {attempt}), and asked for redelivery at {until_unix_ms}. It is \
                 not acknowledged yet.",
            ),
            (false, true) => LocalizedText::new(
                "leased_renewed",
                "Client {client} leased it (attempt {attempt}) until {until_unix_ms}, renewed while the client is online. It is \
                 not acknowledged yet.",
            ),
            (false, false) => LocalizedText::new(
                "leased",
                "Client {client} leased it (attempt {attempt}) until {until_unix_ms}. It is not acknowledged yet.",
            ),
        };
        let sentence = sentence.with("client", &client).with("attempt", attempt);
        ExplainDeliveryResponse {
            attempt: Some(u32::from(attempt)),
            client: Some(client),
            unix_ms: Some(until_ms as i64),
            ..reason("leased", sentence.at("until_unix_ms", until_ms as i64))
        }
    }

    /// Explains a message that waits for another message of its message group.
    async fn behind(&self, offset: u64) -> Result<ExplainDeliveryResponse, Fault> {
        let QueueKey { number: queue, .. } = self.message.place.queue;
        let by = By::Offset { queue, offset };
        let topic = self.topic.clone();
        // Each broker group has its own numbers for the queues of lite topics.
        let limit = topic.groups().len();
        let query = MessageQuery { topic, by, after: None, limit, from_replica: false };
        let page = self.broker.node.search().messages(query, self.deadline).await?;
        let id = page
            .messages
            .iter()
            .find(|found| found.group == self.message.group && found.place.number == offset)
            .and_then(|found| MessageRecord::peek_id(&found.record).map(|id| id.as_str().to_owned()));
        let sentence = match &id {
            _ if offset > self.message.place.number => LocalizedText::new(
                "behind_later",
                "It was retried, and waits for a later message of its message group that is in flight: queue {queue}, offset {offset}.",
            ),
            Some(id) => LocalizedText::new(
                "behind_predecessor",
                "It waits for an earlier message of its message group or lite topic: queue {queue}, offset {offset}, \
                 id {id}. Check why that message is not acknowledged.",
            )
            .with("id", id),
            None => LocalizedText::new(
                "behind_unknown",
                "It waits for an earlier message of its message group or lite topic: queue {queue}, offset {offset}. \
                 Check why that message is not acknowledged.",
            ),
        };
        let answer = caused(Cause::MessageGroupBlocked, sentence.with("queue", queue).with("offset", offset));
        Ok(ExplainDeliveryResponse { behind_offset: Some(offset), behind_id: id, ..answer })
    }

    /// Explains a message whose time to live is over.
    fn outlived(&self, now_ms: u64) -> Option<LocalizedText> {
        let ttl_ms = self.topic.settings.ttl_ms.filter(|ttl_ms| *ttl_ms > 0)?;
        let ended_ms = self.message.place.stored_ms.saturating_add(ttl_ms);
        (ended_ms <= now_ms).then(|| {
            let sentence = LocalizedText::new(
                "outlived",
                "Messages of {topic} expire after {ttl_ms} ms. This one expired at {ended_unix_ms}.",
            );
            let sentence = sentence.with("topic", &self.topic.name).with("ttl_ms", ttl_ms);
            sentence.at("ended_unix_ms", ended_ms as i64)
        })
    }

    /// Explains a message that the filters of all connected clients exclude.
    fn excluded(&self) -> Option<LocalizedText> {
        let filters: Vec<Expression> =
            self.clients.iter().filter_map(|client| client.filter(&self.topic.name)).collect();
        let (tag_hash, record) = (self.message.place.tag_hash, &self.message.record);
        let wants = |expression: &Expression| filter::lets_through(expression, tag_hash, record);
        if filters.is_empty() || filters.iter().any(wants) {
            return None;
        }
        let record = MessageRecord::decode(&self.message.record).ok()?;
        let sentence = match record.tag {
            Some(tag) => LocalizedText::new(
                "filtered",
                "The filter {filter} of {group} excludes it: its tag is {tag}.",
            )
            .with("tag", format!("{tag:?}")),
            None => LocalizedText::new(
                "filtered_untagged",
                "The filter {filter} of {group} excludes it: it has no tag.",
            ),
        };
        Some(sentence.with("group", &self.group.name).with("filter", format!("{:?}", filters[0].text)))
    }

    /// Explains a message from before the start of the consumer group. In a copy, `is_before` decides instead of the time.
    fn before_start(&self, is_before: Option<bool>) -> Option<LocalizedText> {
        let stored_ms = self.message.place.stored_ms;
        let sentence = match self.group.start_in(self.topic.id) {
            // There the client's subscription names the start.
            _ if self.topic.kind == TopicType::Lite => return None,
            StartFrom::First => return None,
            StartFrom::Last if !is_before.unwrap_or(stored_ms < self.group.created_ms) => return None,
            StartFrom::Time(from_ms) if !is_before.unwrap_or(stored_ms < from_ms) => return None,
            StartFrom::Last => LocalizedText::new(
                "before_group",
                "{group} started after the last message, and was created after this one was stored.",
            ),
            StartFrom::Time(from_ms) => LocalizedText::new(
                "before_start",
                "{group} starts at {from_unix_ms}, and this message was stored earlier.",
            )
            .at("from_unix_ms", from_ms as i64),
        };
        Some(sentence.with("group", &self.group.name))
    }
}
