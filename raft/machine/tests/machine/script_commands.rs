//! Reads the commands of the golden scripts: see [`crate::scripts`].

use bytes::{Bytes, BytesMut};
use machine::catalog::StartFrom;
use machine::command::{
    Abandoned, Arrival, Commit, CompactCommand, KeptStart, LetterAction, OffsetTarget, Outdated, Verdict,
    encode_abandon, encode_acknowledge, encode_acknowledge_and_publish, encode_allow_deliveries,
    encode_change_lease, encode_commit, encode_compact, encode_delete_consumer, encode_delete_subscription,
    encode_delete_subscription_at, encode_delete_topic, encode_end_transaction, encode_end_transaction_at,
    encode_expire_lite, encode_failure, encode_handle_dead_letters, encode_kept_start, encode_last_failure,
    encode_late_dead_letter, encode_note_checks, encode_postpone, encode_publish, encode_publish_all,
    encode_purge, encode_recall, encode_receive, encode_receive_with_verdicts, encode_recovered,
    encode_release_client, encode_release_due, encode_renew_leases_except, encode_resend, encode_reset,
    encode_set_back, encode_short_publish_in, encode_shorten_leases, encode_subscribe, encode_subscribe_from,
    encode_trim, encode_trim_acknowledged,
};
use machine::features::FeatureLevel;
use machine::hash::{hash64, hash128};
use machine::names::{ClientLeases, ConsumerGroupId, QueueKey, QueueOffset, RaftGroupId, TopicId};
use machine::request::{
    BusinessKey, CompactedKey, Filter, KeyTimes, Publish, PublishOptions, Receipt, Receive, Resolution,
    Timer, TopicRules, Transaction,
};

use crate::rig::{EPOCH_MS, Words, time_ms};

const GROUP: RaftGroupId = RaftGroupId(1);

pub fn queue(words: &Words) -> QueueKey {
    QueueKey { topic: TopicId(words.number("t", 1) as u32), number: words.number("q", 0) as u32 }
}

pub fn command(line: &str) -> Bytes {
    let words = Words::of(line.split_whitespace());
    let consumer = ConsumerGroupId(words.number("c", 1) as u32);
    let reason = words.text("reason").unwrap_or_default();
    match words.plain[0].as_str() {
        "publish" => encode_publish(&publish(&words)),
        "batch" => encode_publish_all(&inner_messages(&words, queue(&words))),
        "finish" => finish(&words),
        "subscribe" if words.has("named") => {
            encode_subscribe_from(consumer, queue(&words), start(words.text("from").unwrap_or("first")))
        }
        "subscribe" => encode_subscribe(
            consumer,
            queue(&words),
            start(words.text("from").unwrap_or("first")),
            words.number("offset", 0),
            !words.has("unknown"),
        ),
        "kept-start" => encode_kept_start(KeptStart {
            consumer,
            queue: queue(&words),
            start: words.text("offset").map(|_| (0, words.number("offset", 0))),
        }),
        "commit-offset" => encode_commit(Commit {
            consumer,
            queue: queue(&words),
            offset: words.number("to", 0),
            dead_letters: dead_letters(&words),
            arrival: Arrival {
                at_ms: EPOCH_MS + words.time_ms("arrived", 0),
                is_deferred: words.has("deferred"),
                follows_freeze: words.has("thawed"),
            },
        }),
        "trim-acked" => encode_trim_acknowledged(queue(&words), words.number("first", 0)),
        "purge" => encode_purge(queue(&words), words.number("first", 0)),
        "retry" => {
            let times_to_live =
                Vec::from_iter(words.text("ttl").map(|ttl| (queue(&words).topic, time_ms(ttl))));
            handle(
                &words,
                &LetterAction::Retry { fifo: words.has("fifo"), times_to_live, outlives_commits: true },
            )
        }
        "note-retried" => handle(&words, &LetterAction::NoteRetried),
        "discard" => handle(&words, &LetterAction::Discard),
        "allow" => encode_allow_deliveries(consumer, interval_ns(&words), words.number("count", 1)),
        "release-due" => {
            encode_release_due(EPOCH_MS + words.time_ms("to", 0), words.number("max", 100) as u32)
        }
        "recall" => encode_recall(&Timer {
            group: GROUP,
            topic: queue(&words).topic,
            due_ms: EPOCH_MS + words.time_ms("due", 0),
            number: words.number("number", 0),
            id: words.text("id").map_or(0, |id| u128::from(hash64(id.as_bytes()))),
        }),
        "expire-lite" => {
            let names = words.text("names").unwrap_or_default().split(',');
            let hashes = names.map(|name| hash64(name.as_bytes())).collect::<Vec<_>>();
            encode_expire_lite(queue(&words).topic, words.time_ms("idle", 0), &hashes)
        }
        "commit" => {
            let level = FeatureLevel(words.number("level", FeatureLevel::NEWEST.0.into()) as u32);
            let key_times = words.text("within").map(|_| KeyTimes {
                window_ms: words.time_ms("within", 0),
                life_ms: words.time_ms("life", 0),
                expired_ms: expired_ms(&words),
            });
            encode_end_transaction_at(&transaction(&words), Resolution::Commit, key_times, level)
        }
        "rollback" => encode_end_transaction(&transaction(&words), Resolution::Rollback),
        "give-up" => encode_end_transaction(&transaction(&words), Resolution::GiveUp),
        "checked" => {
            let numbers =
                words.plain[1..].iter().filter_map(|number| number.parse().ok()).collect::<Vec<_>>();
            encode_note_checks(&numbers, words.time_ms("again", 30_000), !words.has("unheard"))
        }
        "receive" => match words.text("judged") {
            Some(judged) => encode_receive_with_verdicts(&receive(&words), &verdicts(judged)),
            None => encode_receive(&receive(&words)),
        },
        "ack" => encode_acknowledge(&receipts(&words)),
        name @ ("change" | "postpone" | "extend" | "move") if words.text("exact").is_some() => {
            let ttl_ms = words.time_ms("ttl", 0);
            let kind = match name {
                "change" if ttl_ms > 0 => machine::request::ChangeKind::FailsWithin(ttl_ms),
                "postpone" if ttl_ms > 0 => machine::request::ChangeKind::PostponesWithin(ttl_ms),
                "change" => machine::request::ChangeKind::Answers,
                "postpone" => machine::request::ChangeKind::Postpones,
                "move" => machine::request::ChangeKind::Moves,
                _ => machine::request::ChangeKind::Extends,
            };
            encode_failure(&receipts(&words)[0], words.time_ms("invisible", 0), kind, reason)
        }
        "withdraw" => {
            let kind = match words.number("upto", 0) {
                0 => machine::request::ChangeKind::Withdraws,
                call => machine::request::ChangeKind::WithdrawsUpTo(call),
            };
            encode_failure(&receipts(&words)[0], 0, kind, "")
        }
        "change" => encode_change_lease(&receipts(&words)[0], words.time_ms("invisible", 0)),
        "postpone" => encode_postpone(&receipts(&words)[0], words.time_ms("invisible", 0)),
        "bury-late" => encode_late_dead_letter(&receipts(&words)[0], dead_letters(&words)),
        "bury" => encode_last_failure(&receipts(&words)[0], dead_letters(&words), reason),
        "abandon" => encode_abandon(&Abandoned {
            consumer,
            queue: queue(&words),
            offset: QueueOffset(words.number("offset", 0)),
            attempts: words.number("attempts", 1) as u16,
            dead_letters: dead_letters(&words),
            while_open: words.has("while-open"),
        }),
        "resend" => {
            let offsets = words.plain[1..].iter().map(|offset| offset.parse().unwrap()).collect::<Vec<_>>();
            encode_resend(dead_letters(&words), &offsets)
        }
        "release" => encode_release_client(words.number("client", 7)),
        "renew" => {
            let client = words.number("client", 7);
            let leases = |topic: &str| ClientLeases {
                client,
                consumer,
                topic: TopicId(topic.parse().expect("a topic")),
            };
            let except = Vec::from_iter(words.text("except").map(leases));
            let ending_by_ms = EPOCH_MS + words.time_ms("by", 0);
            encode_renew_leases_except(&[client], &except, ending_by_ms, words.time_ms("extend", 60_000))
        }
        "doubt" => encode_shorten_leases(EPOCH_MS + words.time_ms("from", 0), words.time_ms("within", 0)),
        "move" => {
            let to = words.text("to").expect("move needs to=");
            let to = match to.parse() {
                Ok(offset) => OffsetTarget::Offset(offset),
                Err(_) => OffsetTarget::Start(start(to)),
            };
            encode_reset(consumer, queue(&words), to, words.text("dlq").map(|_| dead_letters(&words)))
        }
        "compact" => encode_compact(&CompactCommand {
            queue: queue(&words),
            from: words.number("from", 0),
            to: words.number("to", 0),
            deletes_kept_ms: words.time_ms("kept", 0),
            outdated: words.plain[1..].iter().map(|word| outdated(word)).collect(),
        }),
        "recovered" => encode_recovered(),
        "set-back" => encode_set_back(),
        "trim" => encode_trim(queue(&words), words.number("first", 0)),
        "delete-topic" => encode_delete_topic(queue(&words).topic),
        "delete-subscription" if words.has("dated") => {
            encode_delete_subscription_at(consumer, queue(&words).topic, FeatureLevel::NEWEST)
        }
        "delete-subscription" => encode_delete_subscription(consumer, queue(&words).topic),
        "delete-consumer" => encode_delete_consumer(consumer),
        other => panic!("no such command: {other}"),
    }
}

fn publish(words: &Words) -> Publish {
    let keys = words.text("keys").into_iter().flat_map(|keys| keys.split(','));
    Publish {
        queue: queue(words),
        group: GROUP,
        dedup: words.text("id").map_or(0, |id| u128::from(hash64(id.as_bytes()))),
        tag_hash: words.text("tag").map_or(0, |tag| hash64(tag.as_bytes())),
        order_hash: words.text("group").map_or(0, |group| hash64(group.as_bytes())),
        options: PublishOptions {
            due_ms: words.text("due").map(|due| EPOCH_MS + time_ms(due)),
            check_after_ms: words.text("check").map(time_ms),
            dedup_window_ms: words.text("window").map(time_ms),
            key_hashes: keys.map(|key| hash64(key.as_bytes())).collect(),
            lite_hash: words.text("lite").map(|name| hash64(name.as_bytes())),
            generation: words.number("generation", 0) as u32,
            compacted: words
                .text("key")
                .map(|key| CompactedKey { hash: hash128(key.as_bytes()), deletes: words.has("delete") }),
            business_key: words.text("value").map(|value| BusinessKey {
                hash: hash128(value.as_bytes()),
                window_ms: words.time_ms("within", 600_000),
                life_ms: words.time_ms("life", 0),
                expired_ms: expired_ms(words),
            }),
            backlog_max: words.number("backlog", 0),
            timer_key: words.text("timer").map_or(0, |key| hash128(key.as_bytes())),
            replaces: words.number("replaces", 0),
            must_be_new: words.text("own").is_some(),
            content: words.number("content", 0) as u32,
            other_content: words.number("other", 0) as u32,
        },
        record: Bytes::from(words.text("body").unwrap_or("x").to_string()),
    }
}

/// Acknowledges the receipts, and publishes messages to the topic `to`.
fn finish(words: &Words) -> Bytes {
    let queue = QueueKey { topic: TopicId(words.number("to", 2) as u32), number: 0 };
    encode_acknowledge_and_publish(&receipts(words), &inner_messages(words, queue))
}

/// A message for each name in `send`. The name is its id and its body.
fn inner_messages(words: &Words, queue: QueueKey) -> Vec<Bytes> {
    let message = |name: &str| {
        let (dedup, record) = (u128::from(hash64(name.as_bytes())), Bytes::from(name.to_owned()));
        encode_short_publish_in(&mut BytesMut::new(), &Publish { queue, dedup, record, ..publish(words) })
    };
    words.text("send").expect("the command needs send=").split(',').map(message).collect()
}

fn handle(words: &Words, action: &LetterAction) -> Bytes {
    let offsets: Vec<u64> = words.plain[1..].iter().filter_map(|offset| offset.parse().ok()).collect();
    encode_handle_dead_letters(dead_letters(words), &offsets, action)
}

fn interval_ns(words: &Words) -> u64 {
    words.time_ms("interval", 0) * 1_000_000
}

/// An offset, its key, and the offset of a newer message, such as `5:eur:7`. Without the last one it is a delete marker.
fn outdated(word: &str) -> Outdated {
    let mut parts = word.split(':');
    let mut next = || parts.next().filter(|part| !part.is_empty());
    let number = |text: &str| text.parse::<u64>().unwrap_or_else(|_| panic!("not a number: {text:?}"));
    let (offset, key) = (number(next().expect("an offset")), next().expect("a key"));
    Outdated { offset, hash: hash128(key.as_bytes()), newer: next().map(number) }
}

fn transaction(words: &Words) -> Transaction {
    Transaction {
        group: GROUP,
        topic: queue(words).topic,
        number: words.number("number", 0),
        id: words.text("id").map_or(0, |id| u128::from(hash64(id.as_bytes()))),
    }
}

/// Queue, range and matches, such as `0:3-10:4,7`. Several are separated by `/`.
fn verdicts(text: &str) -> Vec<Verdict> {
    let number = |text: &str| text.parse::<u64>().unwrap_or_else(|_| panic!("not a number: {text:?}"));
    let verdict = |text: &str| {
        let [queue, stretch, matches] = text.split(':').collect::<Vec<_>>()[..] else { panic!("{text}") };
        let (from, to) = stretch.split_once('-').unwrap_or_else(|| panic!("not a range: {stretch}"));
        let matches = matches.split(',').filter(|offset| !offset.is_empty()).map(number).collect();
        Verdict { queue: number(queue) as u32, from: number(from), to: number(to), matches }
    };
    text.split('/').map(verdict).collect()
}

pub fn dead_letters(words: &Words) -> QueueKey {
    QueueKey { topic: TopicId(words.number("dlq", 99) as u32), number: 0 }
}

fn start(text: &str) -> StartFrom {
    match text {
        "first" => StartFrom::First,
        "last" => StartFrom::Last,
        time => StartFrom::Time(EPOCH_MS + time_ms(time)),
    }
}

pub fn receive(words: &Words) -> Receive {
    let mut hashes = words
        .text("tags")
        .map_or(vec![], |tags| tags.split(',').map(|tag| hash64(tag.as_bytes())).collect::<Vec<_>>());
    hashes.sort_unstable();
    Receive {
        consumer: ConsumerGroupId(words.number("c", 1) as u32),
        topic: TopicId(words.number("t", 1) as u32),
        group: GROUP,
        queues: words.text("q").unwrap_or("0").split(',').map(|q| q.parse().unwrap()).collect(),
        max: words.number("max", 16) as u16,
        invisible_ms: words.time_ms("invisible", 30_000),
        fifo: words.has("fifo"),
        auto_renew: words.has("renew"),
        client: words.number("client", 7),
        attempt: words.number("attempt", 0),
        filter: if hashes.is_empty() { Filter::All } else { Filter::AnyOf(hashes) },
        max_attempts: words.number("attempts", 16) as u16,
        start: start(words.text("start").unwrap_or("first")),
        dead_letters: dead_letters(words),
        in_flight_max: words.text("in-flight").map(|max| max.parse().unwrap()),
        interval_ns: interval_ns(words),
        rules: TopicRules {
            by_priority: words.has("by-priority"),
            in_turns: words.has("in-turns"),
            ttl_ms: words.time_ms("ttl", 0),
            lone_retries: words.has("lone-retries"),
            takes_followers: words.has("followers"),
            only_repeats: false,
            notes_read: words.has("notes-read"),
            one_per_group: words.has("one-per-group"),
            sender: words.number("sender", 0),
            isolation: match words.text("isolate") {
                None => machine::request::Isolation::None,
                Some("receive") => machine::request::Isolation::Receive,
                Some(_) => machine::request::Isolation::Client,
            },
            size: machine::request::BatchSize {
                bytes_max: words.text("bytes").map(|bytes| bytes.parse().unwrap()),
                large: words.text("large").map(|max| machine::request::LargeBatch {
                    max: max.parse().unwrap(),
                    bytes: words.number("large-bytes", 1 << 20) as u32,
                    one_in: words.number("one-in", 0) as u16,
                }),
            },
        },
        lite: None,
    }
}

/// Receipts: `offset@lease` or `offset@lease.revision`.
fn receipts(words: &Words) -> Vec<Receipt> {
    let receipt = |word: &String| {
        let (offset, lease) = word.split_once('@').unwrap_or_else(|| panic!("not a receipt: {word}"));
        let (lease, revision) = lease.split_once('.').unwrap_or((lease, "0"));
        Receipt {
            consumer: ConsumerGroupId(words.number("c", 1) as u32),
            queue: queue(words),
            group: GROUP,
            offset: QueueOffset(offset.parse().unwrap()),
            lease: lease.parse().unwrap(),
            revision: revision.parse().unwrap(),
        }
    };
    words.plain[1..].iter().map(receipt).collect()
}

/// The log time that `expired=` gives as a time since the start of the script.
fn expired_ms(words: &Words) -> u64 {
    words.text("expired").map_or(0, |_| EPOCH_MS + words.time_ms("expired", 0))
}
