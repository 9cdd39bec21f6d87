//! The causes that hold up messages, in plain words, each with the next command to type.

use std::time::Duration;

use broker::ended::Skipped;
use broker::remote::LagTotals;
use broker::reports::stuck::{DeadLetters, HeldMessage, Overdue, Subscribed, Transactions};
use machine::limits::RECEIVE_SCAN_MAX;
use proto::admin::{Stuck, TierFault};
use raft::limits::STUCK_LEASE;
use raft::node::Cause;
use wire::localized::LocalizedText;
use wire::shell::word;
use wire::values::Millis;

use crate::limits::{HOLD_LONG, LAG_LONG, LAG_RECENT, READER_AWAY, SLOW_LAG_MIN, TRANSACTION_LONG};

/// How long something may last before it is reported, in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    /// Messages that wait for a consumer.
    pub lag_ms: u64,
    /// The pause between two receives of a consumer group.
    pub reader_ms: u64,
    /// A message that a client has.
    pub lease_ms: u64,
    /// An open transaction.
    pub transaction_ms: u64,
    /// A limit that holds back messages.
    pub hold_ms: u64,
    /// Refusals.
    pub refusal_ms: u64,
}

impl Patience {
    /// The same time for everything; 0: the defaults.
    pub fn of(longer_than_ms: u64) -> Patience {
        let or_default = |default: Duration| match longer_than_ms {
            0 => default.as_millis() as u64,
            ms => ms,
        };
        Patience {
            lag_ms: or_default(LAG_LONG),
            reader_ms: or_default(READER_AWAY),
            lease_ms: or_default(STUCK_LEASE),
            transaction_ms: or_default(TRANSACTION_LONG),
            hold_ms: or_default(HOLD_LONG),
            refusal_ms: longer_than_ms,
        }
    }
}

/// A consumer group in a topic.
#[derive(Clone, Copy, Debug)]
pub(super) struct Subscriber<'a> {
    pub lag: &'a LagTotals,
    pub is_paused: bool,
    pub rate: Option<Rate>,
    /// Number of queues of the topic.
    pub queues: usize,
    /// Time since the last receive, in milliseconds.
    pub idle_ms: u64,
    /// Why the object store with the topic's old messages fails.
    pub store_fault: Option<&'a str>,
}

/// The delivery rate of a consumer group.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    /// The number of deliveries in `period_s` seconds.
    pub count: u32,
    pub period_s: u32,
    /// Maximum number of broker groups that share it. All waiting messages may be in one of them.
    pub shares: u64,
    /// The waiting messages of the consumer group, in all topics.
    pub ready: u64,
}

impl Rate {
    /// Whether the waiting messages came faster than it allows. If not, faster consumers would have kept up.
    fn is_exceeded(self, since_ms: u64, now_ms: u64) -> bool {
        self.ready.saturating_mul(self.shares * u64::from(self.period_s))
            >= u64::from(self.count) * (now_ms.saturating_sub(since_ms) / 1000)
    }
}

/// Whether messages wait because no consumer reads them, because the object store fails, because of the delivery rate, or because
/// the consumers are too slow.
pub(super) fn waiting(subscriber: Subscriber<'_>, patience: Patience, now_ms: u64) -> Option<Stuck> {
    let Subscriber { lag, is_paused, rate, queues, idle_ms, store_fault } = subscriber;
    let LagTotals { group, topic, ready, .. } = lag;
    let is_old = lag.oldest_ms.is_none_or(|oldest_ms| oldest_ms.saturating_add(patience.lag_ms) <= now_ms);
    if *ready == 0 || !is_old {
        return None;
    }
    let about = |text: LocalizedText| {
        let text = text.with("group", group).with("topic", topic).with("messages", ready);
        text.at("since_unix_ms", lag.oldest_ms.unwrap_or(now_ms) as i64)
    };
    let describe = format!("ledgermq group describe {}", word(group));
    let found = if is_paused {
        let text = about(LocalizedText::new(
            "stuck_paused",
            "Consumer group {group} is paused. Waiting messages of {topic}: {messages}, the oldest from \
             {since_unix_ms}.",
        ));
        Stuck {
            urgent: false,
            ..stuck(Cause::GroupPaused, &text, format!("ledgermq group resume {}", word(group)))
        }
    } else if idle_ms >= patience.reader_ms {
        let grows = lag.newest_ms.is_some_and(|ms| ms.saturating_add(LAG_RECENT.as_millis() as u64) > now_ms);
        let text = match lag.grown {
            Some(grown @ 1..) => about(LocalizedText::new(
                "stuck_no_consumer_growing",
                "No consumer of {group} reads {topic}. Waiting messages: {messages}, the oldest from {since_unix_ms}. \
                 Their number grew by {grown} in {minutes} min.",
            ))
            .with("grown", grown)
            .with("minutes", lag.grown_over_ms / 60_000),
            _ => about(LocalizedText::new(
                "stuck_no_consumer",
                "No consumer of {group} reads {topic}. Waiting messages: {messages}, the oldest from {since_unix_ms}.",
            )),
        };
        Stuck { urgent: grows, ..stuck(Cause::NoConsumer, &text, describe) }
    } else if let Some(fault) = store_fault {
        let text = about(LocalizedText::new(
            "stuck_object_store",
            "The object store fails, so {group} may have to wait for tiered messages of {topic}: {reason}. Waiting messages: \
             {messages}, the oldest from {since_unix_ms}.",
        ));
        stuck(Cause::ObjectStore, &text.with("reason", fault), "ledgermq tier status".to_owned())
    } else if let Some(rate) = rate.filter(|rate| rate.is_exceeded(lag.oldest_ms.unwrap_or(now_ms), now_ms)) {
        // At a slow rate a few messages can be days of work.
        if rate.period_s == 1 && !is_slow(lag, queues) {
            return None;
        }
        let (text, option) = match rate.period_s {
            1 => (LocalizedText::new(
                "stuck_rate",
                "Messages arrive faster than the delivery rate of {group} allows, {rate} a second. Waiting messages of {topic}: \
                 {messages}, the oldest from {since_unix_ms}.",
            ), "--max-per-second N"),
            period_s => (LocalizedText::new(
                "stuck_rate_in_period",
                "Messages arrive faster than the delivery rate of {group} allows, {rate} in {period}. Waiting messages of {topic}: \
                 {messages}, the oldest from {since_unix_ms}.",
            ).with("period", Millis(u64::from(period_s) * 1000)), "--max-rate N/m"),
        };
        let next = format!("ledgermq group update {} {option}", word(group));
        Stuck { urgent: false, ..stuck(Cause::RateLimit, &about(text).with("rate", rate.count), next) }
    } else {
        let grown = lag.grown.filter(|_| is_slow(lag, queues))?;
        let text = LocalizedText::new(
            "stuck_slow",
            "The consumers of {group} are slower than the producers of {topic}. Waiting messages: {messages}, the oldest \
             from {since_unix_ms}. Their number grew by {grown} in {minutes} min.",
        );
        let text = about(text).with("grown", grown).with("minutes", lag.grown_over_ms / 60_000);
        stuck(Cause::SlowConsumers, &text, describe)
    };
    Some(Stuck {
        group: group.clone(),
        topic: topic.clone(),
        messages: *ready,
        since_unix_ms: lag.oldest_ms.unwrap_or(0) as i64,
        grown: lag.grown,
        ..found
    })
}

/// Whether the waiting messages became at least a tenth more over some minutes. A filter may leave up to
/// [`RECEIVE_SCAN_MAX`] messages of each queue unread, although the consumers are in time.
fn is_slow(lag: &LagTotals, queues: usize) -> bool {
    let least = SLOW_LAG_MIN.max((queues * RECEIVE_SCAN_MAX) as u64);
    let before = lag.grown.map(|grown| lag.ready as i64 - grown);
    lag.ready > least
        && lag.grown_over_ms >= LAG_LONG.as_millis() as u64
        && before.is_some_and(|before| lag.ready as i64 * 10 >= before * 11)
}

/// A message that a consumer group does not finish, and maybe the message group that waits for it.
pub(super) fn held(message: &HeldMessage, client: &str) -> Stuck {
    let HeldMessage { group, topic, message_group, queue, offset, .. } = message;
    let id = match message.message_id.as_str() {
        "" => format!("{queue}/{offset}"),
        id => id.to_owned(),
    };
    let message_group = if message_group.is_empty() { "?" } else { message_group };
    let blocks = message.behind > 0;
    // The lease tells more than the attempts, if it is the first one.
    let text = match (blocks, message.held_since_ms.filter(|_| message.attempt < 2)) {
        (false, Some(since_ms)) => LocalizedText::new(
            "stuck_message_held",
            "Client {client} has had message {id} of {topic} since {since_unix_ms}, and has not acknowledged it.",
        )
        .at("since_unix_ms", since_ms as i64),
        (false, None) => LocalizedText::new(
            "stuck_message_failing",
            "The consumers of {group} got message {id} of {topic} {attempts} times, and have not acknowledged it. The last \
             client was {client}.",
        )
        .with("group", group)
        .with("attempts", message.attempt),
        (true, Some(since_ms)) => LocalizedText::new(
            "stuck_group_held",
            "Message group {message_group} of {topic} waits for message {id}. Client {client} has had it since \
             {since_unix_ms}, and has not acknowledged it. Later messages that wait: {messages}.",
        )
        .at("since_unix_ms", since_ms as i64)
        .with("message_group", message_group)
        .with("messages", message.behind),
        (true, None) => LocalizedText::new(
            "stuck_group_failing",
            "Message group {message_group} of {topic} waits for message {id}. The consumers of {group} have not \
             acknowledged it after attempt {attempts}. The last client was {client}. Later messages that wait: {messages}.",
        )
        .with("group", group)
        .with("attempts", message.attempt)
        .with("message_group", message_group)
        .with("messages", message.behind),
    };
    let text = text.with("client", client).with("id", id).with("topic", topic);
    let next = match message.message_id.as_str() {
        "" => format!("ledgermq message query {} --queue {queue} --offset {offset} --limit 1", word(topic)),
        id => format!("ledgermq message trace {} --topic {}", word(id), word(topic)),
    };
    let reason = if blocks { Cause::MessageGroupBlocked } else { Cause::MessageUnfinished };
    Stuck {
        group: group.clone(),
        topic: topic.clone(),
        messages: message.behind + 1,
        since_unix_ms: message.held_since_ms.or(message.blocked_since_ms).unwrap_or(0) as i64,
        message_id: message.message_id.clone(),
        attempt: u32::from(message.attempt),
        client: client.to_owned(),
        ..stuck(reason, &text, next)
    }
}

/// Two clients of one consumer group, if their subscriptions differ. `lags`: those of all consumer groups.
pub(super) fn subscriptions(one: &Subscribed, other: &Subscribed, lags: &[LagTotals]) -> Option<Stuck> {
    let mut topics = one.filters.keys().chain(other.filters.keys());
    let (group, topic) =
        (&one.group, topics.find(|topic| one.filters.get(*topic) != other.filters.get(*topic))?);
    let text = LocalizedText::new(
        "stuck_subscriptions",
        "The clients {client} and {other} of {group} have different subscriptions to {topic}. They share out the queues, so some \
         messages reach no client. Give all clients the same subscriptions, or different consumer groups.",
    );
    let text = text.with("client", &one.client).with("other", &other.client);
    let text = text.with("group", group).with("topic", topic);
    Some(Stuck {
        group: group.clone(),
        topic: topic.clone(),
        messages: lags.iter().filter(|lag| lag.group == *group).map(|lag| lag.ready).sum(),
        client: other.client.clone(),
        ..stuck(Cause::SubscriptionsDiffer, &text, format!("ledgermq group describe {}", word(group)))
    })
}

pub(super) fn skipped(Skipped { group, topic, messages }: Skipped) -> Stuck {
    let text = LocalizedText::new(
        "stuck_skipped",
        "The first read of {group} has skipped messages of {topic} that nobody has acknowledged: {messages}. They stay, and so do \
         all later messages of their queues. Give them up, or get them with `{command}`.",
    );
    let names = format!("{} {}", word(&group), word(&topic));
    let text = text.with("group", &group).with("topic", &topic).with("messages", messages);
    let text = text.with("command", format!("ledgermq group reset-offset {names} --from first"));
    let next = format!("ledgermq group subscribe {names} --from last");
    Stuck { group, topic, messages, ..stuck(Cause::SkippedAtStart, &text, next) }
}

pub(super) fn dead_letters(letters: &DeadLetters) -> Stuck {
    let text = LocalizedText::new(
        "stuck_dead_letters",
        "The consumers of {group} failed to process messages. New dead letters: {messages}, the first from {since_unix_ms}.",
    );
    let text = text.with("group", &letters.group).with("messages", counted(letters.messages, letters.is_cut));
    let text = text.at("since_unix_ms", letters.since_ms as i64);
    Stuck {
        group: letters.group.clone(),
        topic: letters.topic.clone(),
        messages: letters.messages,
        since_unix_ms: letters.since_ms as i64,
        ..stuck(Cause::DeadLetters, &text, format!("ledgermq dlq list {}", word(&letters.group)))
    }
}

/// Open transactions, if the oldest one is open for long. `producers`: whether a producer of the topic is connected.
pub(super) fn transactions(
    open: &Transactions,
    producers: bool,
    patience: Patience,
    now_ms: u64,
) -> Option<Stuck> {
    if open.since_ms.saturating_add(patience.transaction_ms) > now_ms {
        return None;
    }
    let text = match producers {
        true => LocalizedText::new(
            "stuck_transactions",
            "Open transactions of {topic}: {messages}, the oldest since {since_unix_ms}. Its producer on {host} has to \
             commit it or to roll it back. Checks by the broker so far: {checks}.",
        )
        .with("checks", open.checks),
        false => LocalizedText::new(
            "stuck_transactions_alone",
            "Open transactions of {topic}: {messages}, the oldest since {since_unix_ms}. No producer of the topic is \
             connected that could end them. The oldest came from {host}.",
        ),
    };
    let host = if open.host.is_empty() { "?" } else { &open.host };
    let text = text.with("topic", &open.topic).with("messages", open.messages).with("host", host);
    let text = text.at("since_unix_ms", open.since_ms as i64);
    Some(Stuck {
        topic: open.topic.clone(),
        messages: open.messages,
        since_unix_ms: open.since_ms as i64,
        ..stuck(Cause::TransactionOpen, &text, "ledgermq transaction list".to_owned())
    })
}

/// Old messages that the object store does not return.
pub(super) fn unreadable(topic: &str, fault: &TierFault) -> Stuck {
    let text = LocalizedText::new(
        "stuck_unreadable",
        "Consumers of {topic} may wait for tiered messages that cannot be read from the object store: {reason}.",
    );
    let text = text.with("topic", topic).with("reason", &fault.text);
    Stuck {
        topic: topic.to_owned(),
        since_unix_ms: fault.since_unix_ms,
        ..stuck(Cause::ObjectStore, &text, "ledgermq tier check".to_owned())
    }
}

pub(super) fn overdue(timers: &Overdue) -> Stuck {
    let text = LocalizedText::new(
        "stuck_timers",
        "Delayed messages of {topic} are overdue: {messages}, the first since {since_unix_ms}. The leader of their broker \
         group does not release them.",
    );
    let text = text.with("topic", &timers.topic).with("messages", counted(timers.messages, timers.is_cut));
    let text = text.at("since_unix_ms", timers.since_ms as i64);
    Stuck {
        topic: timers.topic.clone(),
        messages: timers.messages,
        since_unix_ms: timers.since_ms as i64,
        ..stuck(Cause::TimersOverdue, &text, "ledgermq cluster status".to_owned())
    }
}

/// `1000`, or `1000+` if the count stopped at a limit.
fn counted(messages: u64, is_cut: bool) -> String {
    format!("{messages}{}", if is_cut { "+" } else { "" })
}

pub(super) fn stuck(of: Cause, text: &LocalizedText, next: String) -> Stuck {
    let (reason, effect) = (of.code().to_owned(), of.effect().name().to_owned());
    let (cause, said) = (text.to_string(), Some(text.wire()));
    Stuck { reason, effect, cause, said, next, urgent: true, ..Stuck::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 100 * 60_000;

    fn lag(ready: u64, grown: i64) -> LagTotals {
        LagTotals {
            group: "billing".into(),
            topic: "orders".into(),
            messages: ready,
            in_flight: 0,
            ready,
            oldest_ms: Some(NOW_MS - 30 * 60_000),
            newest_ms: Some(NOW_MS - 60_000),
            grown: Some(grown),
            grown_over_ms: 5 * 60_000,
        }
    }

    fn reason(lag: &LagTotals, is_paused: bool, idle_ms: u64) -> Option<(String, bool)> {
        let subscriber = Subscriber { lag, is_paused, rate: None, queues: 2, idle_ms, store_fault: None };
        waiting(subscriber, Patience::of(0), NOW_MS).map(|found| (found.reason, found.urgent))
    }

    #[test]
    fn the_cause_of_a_lag_is_named_and_a_busy_consumer_is_none() {
        let some = |reason: &str, urgent| Some((reason.to_owned(), urgent));
        let away = 3 * 60_000;
        assert_eq!(reason(&lag(5, 5), false, away), some("no_consumer", true));
        let old = LagTotals { newest_ms: Some(NOW_MS - 20 * 60_000), ..lag(5, 0) };
        assert_eq!(reason(&old, false, away), some("no_consumer", false), "nothing new arrives");
        assert_eq!(reason(&lag(5, 5), true, 0), some("group_paused", false));
        assert_eq!(reason(&lag(20_000, 10_000), false, 0), some("slow_consumers", true));
        // Consumers that read, with a long lag that does not grow, or with a short one.
        assert_eq!(reason(&lag(20_000, 1_000), false, 0), None);
        assert_eq!(reason(&lag(8_000, 8_000), false, 0), None);
        let unknown = LagTotals { grown: None, grown_over_ms: 0, ..lag(20_000, 0) };
        assert_eq!(reason(&unknown, false, 0), None);
        // Consumers that are away for a moment, or have nothing to do.
        let young = LagTotals { oldest_ms: Some(NOW_MS - 60_000), ..lag(5, 5) };
        assert_eq!(reason(&young, false, away), None);
        assert_eq!(reason(&lag(0, 0), false, away), None);
    }

    #[test]
    fn consumers_are_not_blamed_for_their_rate() {
        // 18,000 messages in 30 minutes are 10 a second.
        let reason = |per_s, grown| {
            let (lag, rate) =
                (&lag(18_000, grown), Some(Rate { count: per_s, period_s: 1, shares: 1, ready: 18_000 }));
            let subscriber =
                Subscriber { lag, is_paused: false, rate, queues: 2, idle_ms: 0, store_fault: None };
            waiting(subscriber, Patience::of(0), NOW_MS).map(|found| (found.reason, found.urgent))
        };
        assert_eq!(reason(5, 3_000), Some(("rate_limit".to_owned(), false)));
        assert_eq!(reason(5, -1_500), None, "it catches up");
        assert_eq!(reason(100, 3_000), Some(("slow_consumers".to_owned(), true)));
    }

    #[test]
    fn a_lag_without_a_consumer_is_named_with_its_growth() {
        let cause = |lag: &LagTotals| {
            let idle_ms = 3 * 60_000;
            let subscriber =
                Subscriber { lag, is_paused: false, rate: None, queues: 2, idle_ms, store_fault: None };
            waiting(subscriber, Patience::of(0), NOW_MS).map(|found| found.cause)
        };
        let begins = "No consumer of billing reads orders. Waiting messages: 5";
        let grown = cause(&lag(5, 3)).unwrap_or_default();
        assert!(grown.starts_with(&format!("{begins}, the oldest from 1970-")), "{grown}");
        assert!(grown.ends_with(". Their number grew by 3 in 5 min."), "{grown}");
        let steady = cause(&lag(5, 0)).unwrap_or_default();
        assert!(steady.starts_with(&format!("{begins}, the oldest from 1970-")), "{steady}");
        assert!(!steady.contains("grew"), "{steady}");
    }

    #[test]
    fn who_reads_old_messages_waits_for_the_object_store() {
        let cause = |lag: &LagTotals, idle_ms| {
            let store_fault = Some("bucket old: access denied");
            let subscriber =
                Subscriber { lag, is_paused: false, rate: None, queues: 2, idle_ms, store_fault };
            waiting(subscriber, Patience::of(0), NOW_MS)
        };
        let found = cause(&lag(20_000, 0), 0).expect("a cause");
        assert_eq!((found.reason.as_str(), found.next.as_str()), ("object_store", "ledgermq tier status"));
        assert!(
            found.cause.contains("tiered messages of orders: bucket old: access denied."),
            "{}",
            found.cause
        );
        assert_eq!(cause(&lag(5, 5), 3 * 60_000).expect("a cause").reason, "no_consumer");
        let young = LagTotals { oldest_ms: Some(NOW_MS - 60_000), ..lag(5, 5) };
        assert_eq!(cause(&young, 0), None, "recent messages are on the disks");
    }

    #[test]
    fn a_blocked_message_group_names_the_message_and_the_client() {
        let message = HeldMessage {
            group: "billing".into(),
            topic: "orders".into(),
            queue: 3,
            offset: 17,
            message_id: "01AB".into(),
            message_group: "customer-7".into(),
            attempt: 5,
            client: 1,
            held_since_ms: None,
            blocked_since_ms: None,
            behind: 2,
        };
        let found = held(&message, "host@1");
        assert_eq!((found.reason.as_str(), found.messages), ("message_group_blocked", 3));
        assert_eq!(found.next, "ledgermq message trace 01AB --topic orders");
        assert_eq!(
            found.cause,
            "Message group customer-7 of orders waits for message 01AB. The consumers of billing have not acknowledged it \
             after attempt 5. The last client was host@1. Later messages that wait: 2."
        );
        let alone = HeldMessage { behind: 0, attempt: 1, held_since_ms: Some(0), ..message };
        let found = held(&HeldMessage { message_id: String::new(), ..alone }, "host@1");
        assert_eq!(found.reason, "message_unfinished");
        assert!(
            found.cause.starts_with("Client host@1 has had message 3/17 of orders since 1970-"),
            "{}",
            found.cause
        );
        assert_eq!(found.next, "ledgermq message query orders --queue 3 --offset 17 --limit 1");
    }
}
