//! Prints the state of mirrors.

use client::source_address::SourceAddress;
use doctor::log_time::span;
use proto::admin;
use serde_json::{Value, json};
use wire::health::{GOOD, UNKNOWN};
use wire::moment::print_unix_ms;
use wire::table::table;

use super::inventory;

/// `12 messages, 3 s`
fn lag(messages: u64, ms: u64) -> String {
    match messages {
        0 => "nothing".to_owned(),
        messages => format!("{messages} messages, {} s", ms.div_ceil(1000)),
    }
}

/// Whether `behind` counts all that the copies lack.
fn is_counted(mirror: &admin::Mirror) -> bool {
    mirror.health != UNKNOWN && mirror.copies.iter().all(|copy| copy.health == GOOD)
}

/// How far a mirror is behind, or the age of the last count.
pub(super) fn behind(mirror: &admin::Mirror) -> String {
    match mirror.age_ms {
        _ if is_counted(mirror) => lag(mirror.behind, mirror.behind_ms),
        _ if mirror.health != UNKNOWN && mirror.state != "paused" => {
            format!("{} messages, and others that are not copied", mirror.behind)
        }
        Some(age_ms) => format!("unknown (last answer {} ago)", span(age_ms)),
        None => UNKNOWN.to_owned(),
    }
}

/// Why the health of a mirror is unknown, if it is.
pub(super) fn unknown(mirror: &admin::Mirror) -> Option<String> {
    (mirror.health == UNKNOWN).then(|| format!("mirror {}: {}", mirror.name, mirror.health_reason))
}

/// A mirror as JSON.
pub(super) fn value(mirror: &admin::Mirror) -> Value {
    let copies = mirror.copies.iter().map(|copy| {
        json!({
            "topic": copy.topic, "state": copy.state, "behind": copy.behind, "behind_ms": copy.behind_ms,
            "missed": copy.missed, "error": copy.error, "nodes": copy.nodes, "read_unix_ms": copy.read_unix_ms,
            "promoted_unix_ms": copy.promoted_unix_ms, "missing": copy.missing,
            "source_answered": copy.source_answered, "health": copy.health,
            "compared_brokers": copy.compared_brokers, "timers_compared": copy.timers_compared,
        })
    });
    let refused = mirror.refused.iter().map(|it| json!({ "topic": it.topic, "why": it.why }));
    json!({
        "name": mirror.name, "from": mirror.from, "source": mirror.source, "source_id": mirror.source_id,
        "topics": mirror.topics, "groups": mirror.groups, "access_key": mirror.access_key, "state": mirror.state,
        "left_behind": inventory::value(&mirror.left_behind),
        "created_unix_ms": mirror.created_unix_ms, "error": mirror.error, "waiting": mirror.waiting,
        "behind": mirror.behind, "behind_ms": mirror.behind_ms, "read_unix_ms": mirror.read_unix_ms,
        "health": mirror.health, "health_reason": mirror.health_reason, "age_ms": mirror.age_ms,
        "copies": copies.collect::<Vec<_>>(), "refused": refused.collect::<Vec<_>>(),
    })
}

/// A mirror with its copies, for people.
pub(super) fn text(mirror: &admin::Mirror) -> String {
    let source = if mirror.source.is_empty() { &mirror.source_id } else { &mirror.source };
    let mut text = format!(
        "mirror {} of cluster {source} ({}): {}, behind: {}\n",
        mirror.name,
        mirror.from.join(", "),
        mirror.state,
        behind(mirror)
    );
    if mirror.health != GOOD {
        text += &format!("health: {}: {}\n", mirror.health, mirror.health_reason);
    }
    let row = |copy: &admin::MirroredTopic| {
        let nodes: Vec<String> = copy.nodes.iter().map(ToString::to_string).collect();
        let behind = match copy.behind {
            None => "-".to_owned(),
            Some(0) if copy.health != GOOD => UNKNOWN.to_owned(),
            Some(messages) if copy.health != GOOD => format!("{messages} at the last count"),
            Some(messages) => lag(messages, copy.behind_ms),
        };
        [copy.topic.clone(), copy.state.clone(), behind, nodes.join(","), note(mirror, copy)]
    };
    let rows: Vec<_> = mirror.copies.iter().map(row).collect();
    if !rows.is_empty() {
        text += &format!("\n{}", table(["TOPIC", "STATE", "BEHIND", "NODES", "NOTE"], &rows));
    }
    for refused in &mirror.refused {
        text += &format!("\nnot copied: {}", refused.why);
    }
    if !mirror.left_behind.is_empty() {
        text += &format!("\nLeft at the source, and warnings:{}", inventory::lines(&mirror.left_behind));
        if mirror.left_behind.len() >= machine::limits::LEFT_BEHIND_MAX {
            text += "\nThere may be more: the log of the node that promoted has all";
        }
    }
    if let Some(loss) = loss(mirror) {
        text += &format!("\n{loss}");
    }
    text
}

/// The messages that would be missing if the source was lost at this moment. `None` if the mirror writes no copy.
/// The text must name every kind of [`machine::handover::Cause`] that can apply, also those that only a promotion counts.
fn loss(mirror: &admin::Mirror) -> Option<String> {
    let mut written =
        mirror.copies.iter().filter(|copy| matches!(copy.state.as_str(), "copying" | "promoting")).peekable();
    written.peek()?;
    let mut text = "If the source were lost now:\n".to_owned();
    text += &match !is_counted(mirror) || written.any(|copy| copy.behind.is_none()) {
        true => "- an unknown number of messages would be missing\n".to_owned(),
        false if mirror.behind == 0 => {
            "- the mirror knows of no new message in the queues of the copied topics\n".to_owned()
        }
        false => format!("- {} messages would be missing\n", mirror.behind),
    };
    if let Some(read_ms) = mirror.read_unix_ms {
        text += &format!("- messages that came there after {} would be missing\n", print_unix_ms(read_ms));
    }
    let missed: u64 = mirror.copies.iter().map(|copy| copy.missed).sum();
    if missed > 0 {
        text += &format!(
            "- {missed} messages are missing already: the source deleted them before they were copied\n"
        );
    }
    if !mirror.refused.is_empty() {
        text += "- everything that is listed above as `not copied` would be missing: the number of messages is unknown\n";
    }
    text += &match mirror.waiting {
        Some(0) => String::new(),
        Some(waiting) => format!(
            "- {waiting} delayed messages and open transactions would be missing: they are copied when they become visible\n"
        ),
        None => "- delayed messages and open transactions would be missing: the mirror cannot count them\n"
            .to_owned(),
    };
    text += "- open dead letters and retries of RocketMQ 4 would be missing: their number is unknown\n";
    text += "- messages that retention or compaction has removed before a consumer group finished them would be missing: \
             their number is unknown\n";
    text += match mirror.groups.is_empty() {
        true => "- consumer groups would start anew: the mirror does not copy them (--groups)\n",
        false => {
            "- copied consumer groups would get some messages of the last 10 seconds again, and others would start anew\n"
        }
    };
    text += &format!(
        "While the source answers, `ledgermq mirror promote {} --dry-run` has the numbers. It also lists the settings and the \
         progress that cannot be copied",
        mirror.name
    );
    Some(text)
}

/// Whether the source is read through name servers, which do not know all brokers.
pub(super) fn is_from_rocketmq(mirror: &admin::Mirror) -> bool {
    mirror.from.iter().any(|address| matches!(address.parse(), Ok(SourceAddress::NameServer(_))))
}

/// The result of a promotion from Apache RocketMQ that has found no missing message. It claims only the parts that were checked.
fn compared(copy: &admin::MirroredTopic) -> String {
    let brokers = match copy.compared_brokers.is_empty() {
        true => "the brokers that the mirror knew".to_owned(),
        false => copy.compared_brokers.join(", "),
    };
    match copy.timers_compared {
        true => format!("nothing was missing from {brokers}; other brokers were not checked"),
        false => format!(
            "the queues of {brokers} were copied; delayed messages and other brokers were not checked"
        ),
    }
}

/// The last column of the table of copies.
fn note(mirror: &admin::Mirror, copy: &admin::MirroredTopic) -> String {
    if let Some(at_ms) = copy.promoted_unix_ms {
        let missing = match (copy.missing, copy.source_answered) {
            (Some(0), true) if is_from_rocketmq(mirror) => compared(copy),
            (Some(0), true) => "nothing was missing".to_owned(),
            (Some(missing), true) => format!("{missing} messages were missing"),
            (None, true) => "not everything was copied".to_owned(),
            (None | Some(0), _) => "the source did not answer: messages may be missing".to_owned(),
            (Some(missing), false) => {
                format!("the source did not answer: {missing} messages are missing, and maybe more")
            }
        };
        return format!("{}, {missing}", print_unix_ms(at_ms));
    }
    match (copy.error.is_empty(), copy.missed) {
        (false, _) => copy.error.clone(),
        (true, 0) => String::new(),
        (true, missed) => format!("the source deleted {missed} messages before they were copied"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_says_what_is_missing() {
        let copy = |topic: &str, state: &str| admin::MirroredTopic {
            topic: topic.into(),
            state: state.into(),
            health: GOOD.into(),
            ..admin::MirroredTopic::default()
        };
        let promoted = admin::MirroredTopic { promoted_unix_ms: Some(0), ..copy("prices", "promoted") };
        let behind = admin::MirroredTopic {
            behind: Some(7),
            behind_ms: 1500,
            nodes: vec![1, 3],
            ..copy("orders", "copying")
        };
        let mirror = admin::Mirror {
            name: "dr".into(),
            from: vec!["eu:8081".into()],
            source: "eu".into(),
            state: "copying".into(),
            behind: 7,
            behind_ms: 1500,
            waiting: Some(2),
            copies: vec![behind, promoted],
            ..admin::Mirror::default()
        };
        let text = text(&mirror);
        let parts = [
            "behind: 7 messages, 2 s",
            "1,3",
            "messages may be missing",
            "- 7 messages would be missing",
            "- 2 delayed messages",
            "(--groups)",
            "open dead letters and retries of RocketMQ 4 would be missing: their number is unknown",
            "promote dr --dry-run",
        ];
        for part in parts {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert_eq!(value(&mirror)["copies"][0]["behind"], 7);
        assert_eq!(value(&mirror)["copies"][1]["missing"], Value::Null);
        let unknown = admin::Mirror { copies: vec![copy("orders", "copying")], ..mirror.clone() };
        assert!(loss(&unknown).is_some_and(|loss| loss.contains("an unknown number")));
        let partial = admin::Mirror {
            refused: vec![admin::RefusedTopic::default()],
            copies: vec![admin::MirroredTopic { missed: 4, ..copy("orders", "copying") }],
            ..mirror.clone()
        };
        let partial = loss(&partial).unwrap();
        assert!(
            partial.contains("`not copied`") && partial.contains("- 4 messages are missing"),
            "{partial}"
        );
        let lost =
            admin::Mirror { health: UNKNOWN.into(), behind: 0, age_ms: Some(540_000), ..mirror.clone() };
        assert_eq!(super::behind(&lost), "unknown (last answer 9 min ago)");
        let stale = admin::MirroredTopic { health: UNKNOWN.into(), ..mirror.copies[0].clone() };
        let stale = super::text(&admin::Mirror { copies: vec![stale], ..mirror.clone() });
        assert!(stale.contains("7 at the last count"), "{stale}");
        let ended = admin::Mirror { copies: vec![copy("orders", "promoted")], ..mirror };
        assert_eq!(loss(&ended), None);
    }
}
