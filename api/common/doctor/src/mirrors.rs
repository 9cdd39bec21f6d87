//! Decides whether a mirror is good, bad or unknown. The API, the commands and the console all show this verdict.

use std::time::{SystemTime, UNIX_EPOCH};

use proto::admin::{Mirror, MirroredTopic};
use wire::health::{BAD, GOOD, UNKNOWN, is_recent};
use wire::localized::LocalizedText;

use crate::{Finding, Level, next};

const CHECK: &str = "mirrors";

/// A health that is not good, with the reason.
type Problem = (&'static str, String);

/// Sets the health of a mirror and of its copies, and its error if only a copy has one. `looked_ms`: when the source last listed its topics.
pub fn assess(mirror: &mut Mirror, looked_ms: Option<u64>, now_ms: u64) {
    let of_link = match mirror.state.as_str() {
        "promoted" => None,
        "paused" => Some((BAD, "it is paused".to_owned())),
        _ if !mirror.error.is_empty() => Some((UNKNOWN, mirror.error.clone())),
        "copying" if !is_recent(looked_ms, now_ms) => {
            Some((UNKNOWN, "the source has not listed its topics recently".to_owned()))
        }
        _ => mirror.refused.first().map(|refused| (BAD, refused.why.clone())),
    };
    let of_copies: Vec<_> = mirror.copies.iter().map(|copy| of_copy(mirror, copy, now_ms)).collect();
    for (copy, problem) in mirror.copies.iter_mut().zip(&of_copies) {
        problem.as_ref().map_or(GOOD, |(health, _)| *health).clone_into(&mut copy.health);
    }
    let problems = of_link.into_iter().chain(of_copies.into_iter().flatten());
    let (health, reason) =
        problems.min_by_key(|(health, _)| *health != UNKNOWN).unwrap_or((GOOD, String::new()));
    (mirror.health, mirror.health_reason) = (health.to_owned(), reason);
    // A copy notices a silent source seconds before the link does. A new copy has no answer yet, and that is no error.
    let has_failed = |copy: &&MirroredTopic| {
        copy.health == UNKNOWN && copy.read_unix_ms.is_some() && !copy.error.is_empty()
    };
    // Without a node that reports on the copy, its error says nothing about the source.
    if mirror.error.is_empty()
        && let Some(copy) = mirror.copies.iter().filter(|copy| !copy.nodes.is_empty()).find(has_failed)
    {
        mirror.error.clone_from(&copy.error);
    }
    mirror.age_ms = mirror.read_unix_ms.map(|read_ms| now_ms.saturating_sub(read_ms as u64));
}

/// Adds the health that a node of version 0.2.0 does not report.
pub fn assessed(mut mirror: Mirror) -> Mirror {
    if mirror.health.is_empty() {
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64);
        let looked_ms = (!mirror.source.is_empty()).then_some(now_ms);
        assess(&mut mirror, looked_ms, now_ms);
    }
    mirror
}

fn of_copy(mirror: &Mirror, copy: &MirroredTopic, now_ms: u64) -> Option<Problem> {
    let MirroredTopic { topic, missed, .. } = copy;
    if !matches!(copy.state.as_str(), "copying" | "promoting") {
        None
    } else if mirror.state == "paused" {
        Some((BAD, "it is paused".to_owned()))
    } else if !copy.error.is_empty() {
        Some((UNKNOWN, copy.error.clone()))
    } else if !is_recent(copy.read_unix_ms.map(|ms| ms as u64), now_ms) {
        Some((UNKNOWN, format!("the source has not answered for topic {topic} recently")))
    } else if *missed > 0 {
        Some((BAD, format!("the source deleted {missed} messages of topic {topic} before they were copied")))
    } else {
        mirror.refused.iter().find(|it| it.topic == *topic).map(|it| (BAD, it.why.clone()))
    }
}

/// The finding for a mirror. `None` if it has ended.
pub fn finding(mirror: Mirror) -> Option<Finding> {
    let Mirror { name, state, health, health_reason, copies, read_unix_ms, .. } = assessed(mirror);
    let place = format!("mirror {name}");
    let level = match (state.as_str(), health.as_str()) {
        ("promoted", _) => return None,
        (_, GOOD) => {
            return Some(Finding::ok(
                CHECK,
                place,
                LocalizedText::new("mirror_copies", "it copies from its source"),
            ));
        }
        // An operator may intend a pause, or a selection that matches more than can be copied.
        (_, BAD) if state == "paused" || copies.iter().all(|copy| copy.health == GOOD) => Level::Warn,
        (_, BAD) => Level::Bad,
        _ => Level::Unknown,
    };
    let what = match read_unix_ms {
        Some(read_ms) => LocalizedText::new("mirror_problem", "{reason} (last answer: {read_unix_ms})")
            .at("read_unix_ms", read_ms),
        None => LocalizedText::new("mirror_unanswered", "{reason} (no answer for its copies is known)"),
    };
    Some(Finding::new(
        level,
        CHECK,
        place,
        what.with("reason", health_reason),
        next(&format!("ledgermq mirror status {name}")),
    ))
}

#[cfg(test)]
mod tests {
    use proto::admin::RefusedTopic;

    use super::*;

    const NOW_MS: u64 = 600_000;

    fn level(looked_ms: Option<u64>, change: fn(&mut Mirror)) -> Option<Level> {
        let copy = MirroredTopic {
            topic: "orders".into(),
            state: "copying".into(),
            behind: Some(0),
            read_unix_ms: Some(NOW_MS as i64),
            ..MirroredTopic::default()
        };
        let mut mirror = Mirror { state: "copying".into(), copies: vec![copy], ..Mirror::default() };
        change(&mut mirror);
        assess(&mut mirror, looked_ms, NOW_MS);
        finding(mirror).map(|finding| finding.level)
    }

    fn refused(topic: &str) -> RefusedTopic {
        RefusedTopic { topic: topic.into(), why: "no".into() }
    }

    #[test]
    fn a_mirror_has_an_error_as_soon_as_a_copy_loses_its_source() {
        for (state, read_unix_ms, error) in
            [("copying", Some(1), "silent"), ("copying", None, ""), ("paused", Some(1), "")]
        {
            let copy = MirroredTopic {
                state: "copying".into(),
                error: "silent".into(),
                nodes: vec![1],
                read_unix_ms,
                ..MirroredTopic::default()
            };
            let mut mirror = Mirror { state: state.into(), copies: vec![copy], ..Mirror::default() };
            assess(&mut mirror, Some(NOW_MS), NOW_MS);
            assert_eq!(mirror.error, error, "{state} {read_unix_ms:?}");
        }
    }

    #[test]
    fn a_mirror_is_good_only_with_recent_answers_for_everything() {
        let (now, unknown) = (Some(NOW_MS), Some(Level::Unknown));
        assert_eq!(level(now, |_| ()), Some(Level::Ok));
        assert_eq!(level(None, |it| it.copies.clear()), unknown);
        assert_eq!(level(now, |it| it.copies[0].read_unix_ms = Some(60_000)), unknown);
        assert_eq!(level(now, |it| it.copies[0].read_unix_ms = None), unknown);
        assert_eq!(level(now, |it| it.copies[0].error = "refused".into()), unknown);
        assert_eq!(level(now, |it| it.error = "refused".into()), unknown);
        assert_eq!(level(now, |it| it.copies[0].missed = 1), Some(Level::Bad));
        assert_eq!(level(now, |it| it.refused.push(refused("orders"))), Some(Level::Bad));
        assert_eq!(level(now, |it| it.refused.push(refused("other"))), Some(Level::Warn));
        assert_eq!(level(None, |it| it.state = "paused".into()), Some(Level::Warn));
        assert_eq!(level(None, |it| it.state = "promoted".into()), None);
    }
}
