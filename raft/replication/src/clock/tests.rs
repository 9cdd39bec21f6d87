//! One clock and the readings of its peers.

use super::*;
use crate::limits::JUMP_LEARNED_FOR;

pub(super) const START_MS: u64 = 1_700_000_000_000;
pub(super) const HOUR_MS: u64 = 3_600_000;

/// A clock that has run for ten seconds, and the current moment.
fn after_ten_seconds() -> (LogClock, Instant) {
    let start = Instant::now();
    (LogClock::at(START_MS, start), start + Duration::from_secs(10))
}

/// Peers whose clocks are ahead of the right time by these differences at the moment `now`.
fn peers(now: Instant, ahead_ms: &[i64]) -> PeerReadings {
    let reading = |ahead_ms: &i64| {
        let shown_ms = (START_MS + 10_000).saturating_add_signed(*ahead_ms);
        Reading { at: now, log_ms: shown_ms, wall_ms: shown_ms, jumps: None }
    };
    let readings = ahead_ms.iter().map(reading).collect();
    PeerReadings { readings, are_all: true, nodes: ahead_ms.len() + 1 }
}

#[test]
fn a_wall_clock_that_jumps_alone_is_not_followed() {
    for jump_ms in [3_600_000i64, -3_600_000, 1_001, -1_001] {
        let (mut clock, now) = after_ten_seconds();
        let wall_ms = (START_MS + 10_000).saturating_add_signed(jump_ms);
        assert_eq!(
            clock.lead(now, wall_ms, &peers(now, &[0, 0]), SKEW_MAX_MS),
            ClockUpdate::WallJumped(jump_ms)
        );
        assert_eq!(clock.now_ms(now), START_MS + 10_000, "a jump of {jump_ms} ms was followed");
    }
}

#[test]
fn a_small_difference_is_made_up_for_slowly() {
    for (off_ms, moved_ms) in [(1_000i64, 5i64), (3, 3), (0, 0), (-2, -2), (-900, -5)] {
        let (mut clock, now) = after_ten_seconds();
        let wall_ms = (START_MS + 10_000).saturating_add_signed(off_ms);
        assert_eq!(clock.lead(now, wall_ms, &peers(now, &[]), SKEW_MAX_MS), ClockUpdate::Agrees);
        assert_eq!(clock.now_ms(now) as i64 - (START_MS + 10_000) as i64, moved_ms, "off by {off_ms} ms");
    }
}

#[test]
fn a_clock_that_the_others_contradict_is_set_right() {
    let (mut clock, now) = after_ten_seconds();
    let others = peers(now, &[-60_000, -60_010]);
    assert_eq!(clock.lead(now, START_MS + 10_000, &others, SKEW_MAX_MS), ClockUpdate::Corrected(-60_000));
    assert_eq!(clock.now_ms(now), START_MS - 50_000);
    // Its own wall clock is the wrong one, and has no influence.
    assert_eq!(clock.lead(now, START_MS + 10_000, &others, SKEW_MAX_MS), ClockUpdate::WallJumped(60_000));
    assert_eq!(clock.now_ms(now), START_MS - 50_000);
}

#[test]
fn one_wrong_peer_moves_nobody_and_a_pair_cannot_tell() {
    for ahead_ms in [vec![3_600_000, 2], vec![-3_600_000, 2], vec![3_600_000]] {
        let (mut clock, now) = after_ten_seconds();
        let led = clock.lead(now, START_MS + 10_000, &peers(now, &ahead_ms), SKEW_MAX_MS);
        assert_eq!(led, ClockUpdate::Agrees, "{ahead_ms:?}");
    }
}

#[test]
fn before_its_first_stamp_a_clock_is_held_to_the_middle_more_strictly() {
    let wall_ms = START_MS + 10_000;
    for (ahead_ms, led) in [
        ([-640, -650], ClockUpdate::Corrected(-640)),
        ([640, 650], ClockUpdate::Corrected(640)),
        ([-90, -95], ClockUpdate::Agrees),
        // A single wrong peer has no influence.
        ([640, 0], ClockUpdate::Agrees),
    ] {
        let (mut clock, now) = after_ten_seconds();
        let others = peers(now, &ahead_ms);
        assert_eq!(clock.lead(now, wall_ms, &others, SKEW_AT_START_MAX_MS), led, "{ahead_ms:?}");
        let (mut clock, now) = after_ten_seconds();
        assert_eq!(
            clock.lead(now, wall_ms, &peers(now, &ahead_ms), SKEW_MAX_MS),
            ClockUpdate::Agrees,
            "{ahead_ms:?}"
        );
    }
}

#[test]
fn a_clock_without_its_peers_does_not_follow_a_jump() {
    // Disconnected from the two others.
    let (mut clock, now) = after_ten_seconds();
    let nobody = PeerReadings { readings: Vec::new(), are_all: true, nodes: 3 };
    for seconds in 0..10 {
        let now = now + Duration::from_secs(seconds);
        let wall_ms = START_MS + HOUR_MS + 10_000 + seconds * 1_000;
        assert_eq!(clock.lead(now, wall_ms, &nobody, SKEW_MAX_MS), ClockUpdate::WallJumped(HOUR_MS as i64));
    }
}

const DAY_MS: u64 = 24 * HOUR_MS;

/// A clock that starts with this wall clock, after it last showed `START_MS`.
fn resumed(wall_ms: u64, applied_ms: u64) -> (LogClock, Instant, Started) {
    let now = Instant::now();
    let mut clock = LogClock::at(wall_ms, now);
    let remembered = Remembered { log_ms: START_MS, jumps: Jumps::default(), is_new: false };
    let started = clock.resume((now, wall_ms), Some(remembered), applied_ms);
    (clock, now, started)
}

#[test]
fn a_start_follows_only_a_wall_clock_that_a_running_node_would_follow() {
    let later = |days: u64| START_MS + days * DAY_MS;
    for (wall_ms, applied_ms, shown_ms) in [
        (later(30), START_MS, later(30)),
        (later(400), START_MS, START_MS),
        (5, START_MS + 7, START_MS + 7),
        // An older version has run since.
        (later(400), later(399), later(400)),
        // The log time ran ahead.
        (later(1), later(400), later(1)),
    ] {
        let (clock, now, _) = resumed(wall_ms, applied_ms);
        assert_eq!(clock.now_ms(now), shown_ms, "wall clock {wall_ms}, applied {applied_ms}");
    }
}

#[test]
fn retention_counts_a_jump_after_a_day() {
    let wall_ms = START_MS + 30 * DAY_MS;
    let (clock, now, started) = resumed(wall_ms, 0);
    assert_eq!(started, Started::AfterJump(30 * DAY_MS));
    let before_ms = |passed_ms, age_ms| {
        clock.stored_before_ms(now + Duration::from_millis(passed_ms), wall_ms + passed_ms, age_ms)
    };
    assert_eq!(before_ms(HOUR_MS, 3 * DAY_MS), START_MS + HOUR_MS - 3 * DAY_MS);
    assert_eq!(before_ms(2 * HOUR_MS, HOUR_MS), wall_ms + HOUR_MS, "newer messages age as usual");
    assert_eq!(before_ms(DAY_MS, 3 * DAY_MS), wall_ms - 2 * DAY_MS);
}

#[test]
fn one_peer_is_enough_to_correct_a_doubtful_start() {
    for (wall_ms, right_ms) in
        [(START_MS + 30 * DAY_MS, START_MS), (START_MS + 400 * DAY_MS, START_MS + 400 * DAY_MS)]
    {
        let (mut clock, now, _) = resumed(wall_ms, 0);
        let readings = vec![Reading { at: now, log_ms: right_ms, wall_ms: right_ms, jumps: None }];
        clock.lead(now, wall_ms, &PeerReadings { readings, are_all: true, nodes: 3 }, SKEW_MAX_MS);
        assert_eq!(clock.now_ms(now), right_ms);
    }
}

#[test]
fn a_jump_is_taken_back_only_with_most_clocks() {
    let (log_ms, wall_ms) = (START_MS + HOUR_MS, START_MS);
    let (ahead, stays) = ((log_ms, Jump { from_ms: wall_ms, to_ms: log_ms }), (log_ms, Jump::NONE));
    let has_returned = (wall_ms, Jump::NONE);
    for (others, update) in [
        ([stays, stays], ClockUpdate::WallJumped(-(HOUR_MS as i64))),
        ([stays, ahead], ClockUpdate::Waking),
        ([stays, has_returned], ClockUpdate::Waking),
    ] {
        let (mut clock, now, _) = resumed(log_ms, START_MS);
        let readings = others
            .map(|(log_ms, jump)| Reading { at: now, log_ms, wall_ms, jumps: Some(Jumps::of([jump])) })
            .to_vec();
        let peers = PeerReadings { readings, are_all: true, nodes: 3 };
        assert_eq!(clock.lead(now, wall_ms, &peers, SKEW_MAX_MS), update, "{others:?}");
    }
}

/// A jump of this many days that ends at `START_MS`.
fn jump_of(days: u64) -> Option<Jump> {
    Some(Jump { from_ms: START_MS - days * DAY_MS, to_ms: START_MS })
}

/// The clock of a node that starts without data.
fn newcomer(now: Instant, wall_ms: u64) -> LogClock {
    let mut clock = LogClock::at(wall_ms, now);
    clock.resume((now, wall_ms), None, 0);
    clock
}

/// Peers that show `START_MS` at the moment `now`, and report these jumps.
fn reporting(now: Instant, jumps: &[Option<Jump>]) -> PeerReadings {
    let reading = |jump: &Option<Jump>| Reading {
        at: now,
        log_ms: START_MS,
        wall_ms: START_MS,
        jumps: jump.map(|jump| Jumps::of([jump])),
    };
    PeerReadings { readings: jumps.iter().map(reading).collect(), are_all: true, nodes: jumps.len() + 1 }
}

#[test]
fn a_new_node_takes_the_time_of_its_only_peer_unless_that_peer_is_new_or_may_be_wrong() {
    let now = Instant::now();
    let (ahead_ms, behind_ms) = (START_MS + 4 * DAY_MS, START_MS - 4 * DAY_MS);
    for (reported, wall_ms, shown_ms) in [
        (Some(Jump::NONE), ahead_ms, START_MS),
        (Some(Jump::NONE), behind_ms, START_MS),
        (jump_of(4), behind_ms, behind_ms),
        (None, ahead_ms, ahead_ms),
    ] {
        let mut clock = newcomer(now, wall_ms);
        clock.lead(now, wall_ms, &reporting(now, &[reported]), SKEW_MAX_MS);
        assert_eq!(
            clock.now_ms(now),
            shown_ms,
            "the peer reports {reported:?}, the wall clock shows {wall_ms}"
        );
    }
}

#[test]
fn a_new_node_among_three_does_not_follow_the_first_peer_that_it_hears() {
    let (now, wall_ms) = (Instant::now(), START_MS - HOUR_MS);
    let mut clock = newcomer(now, wall_ms);
    clock.lead(now, wall_ms, &PeerReadings { nodes: 3, ..reporting(now, &[Some(Jump::NONE)]) }, SKEW_MAX_MS);
    assert_eq!(clock.now_ms(now), wall_ms);
}

#[test]
fn a_new_node_doubts_only_the_time_that_no_peer_saw_pass() {
    let now = Instant::now();
    for (reported, learned) in [
        // The second peer is new, too, or an older version.
        ([jump_of(4), None], jump_of(4)),
        ([jump_of(7), jump_of(4)], jump_of(4)),
        ([jump_of(7), Some(Jump::NONE)], None),
        ([None, None], None),
    ] {
        for wall_ms in [START_MS, START_MS - 30 * DAY_MS, START_MS + 30 * DAY_MS] {
            let mut clock = newcomer(now, wall_ms);
            clock.lead(now, wall_ms, &reporting(now, &reported[..1]), SKEW_MAX_MS);
            clock.lead(now, wall_ms, &reporting(now, &reported), SKEW_MAX_MS);
            assert_eq!(
                clock.reported_jumps(now),
                Vec::from_iter(learned),
                "{reported:?}, wall clock {wall_ms}"
            );
        }
    }
}

#[test]
fn a_new_node_that_crashed_before_it_saved_the_jump_takes_it_again() {
    let now = Instant::now();
    let mut clock = LogClock::at(START_MS, now);
    clock.resume(
        (now, START_MS),
        Some(Remembered { log_ms: START_MS, jumps: Jumps::default(), is_new: true }),
        START_MS,
    );
    clock.learn_jump(now, &reporting(now, &[jump_of(4)]).readings);
    assert_eq!(clock.doubted(now), Jumps::of(jump_of(4)));
}

#[test]
fn a_learned_jump_outlasts_its_peer_and_ends_with_the_same_day() {
    let now = Instant::now();
    let mut clock = newcomer(now, START_MS);
    clock.learn_jump(now, &reporting(now, &[jump_of(4)]).readings);
    clock.learn_jump(now, &[]);
    assert_eq!(clock.stored_before_ms(now, START_MS, DAY_MS), START_MS - 5 * DAY_MS);
    assert_eq!(clock.doubted(now + Duration::from_millis(DAY_MS)), Jumps::default());
}

#[test]
fn the_jump_of_one_node_does_not_spread_to_those_that_ran() {
    let now = Instant::now();
    let mut founder = newcomer(now, START_MS);
    let later = now + JUMP_LEARNED_FOR;
    founder.learn_jump(later, &reporting(now, &[None]).readings);
    let (restarted, ..) = resumed(START_MS, START_MS);
    for mut clock in [founder, restarted] {
        let readings = [Reading {
            at: later,
            log_ms: clock.now_ms(later),
            wall_ms: 0,
            jumps: Some(Jumps::of(jump_of(7))),
        }];
        clock.learn_jump(later, &readings);
        assert_eq!(clock.reported_jumps(later), [Jump::NONE]);
    }
}
