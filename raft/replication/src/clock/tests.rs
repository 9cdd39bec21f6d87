//! One clock and the readings of its peers.

use super::*;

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
        Reading { at: now, log_ms: shown_ms, wall_ms: shown_ms }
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
