//! Several steps within a day: none of them counts towards the age of a message, and each doubt ends.

use super::tests::{HOUR_MS, START_MS};
use super::*;
use crate::limits::{JUMP_DOUBTED_MS, JUMP_MIN_MS, JUMPS_MAX};

/// A clock whose wall clock agrees with it, and the present moment.
struct Node {
    clock: LogClock,
    now: Instant,
}

impl Node {
    fn new() -> Node {
        let now = Instant::now();
        Node { clock: LogClock::at(START_MS, now), now }
    }

    fn now_ms(&self) -> u64 {
        self.clock.now_ms(self.now)
    }

    fn run(&mut self, hours: u64) {
        self.now += Duration::from_millis(hours * HOUR_MS);
    }

    fn step(&mut self, hours: i64) {
        self.clock.step(self.now, hours * HOUR_MS as i64);
    }

    /// Starts again with a wall clock that is this much later (negative: earlier).
    fn restart(&mut self, hours: i64) -> Started {
        let (log_ms, remembered) = (self.now_ms(), self.clock.remembered(self.now));
        let wall_ms = log_ms.saturating_add_signed(hours * HOUR_MS as i64);
        self.clock = LogClock::at(wall_ms, self.now);
        self.clock.resume((self.now, wall_ms), Some(remembered), log_ms)
    }

    /// The longest retention, in whole hours, that deletes a message with this time.
    fn age(&self, stored_ms: u64) -> u64 {
        let deletes =
            |hours: &u64| stored_ms <= self.clock.stored_before_ms(self.now, self.now_ms(), hours * HOUR_MS);
        (1..1_000).take_while(deletes).last().unwrap_or(0)
    }
}

#[test]
fn no_step_in_doubt_adds_to_an_age() {
    for steps in [[14, 4, 1], [1, 4, 14], [4, 14, 1], [4, 4, 4]] {
        // Each bit says whether a step is a shutdown.
        for shutdowns in 0..8 {
            let (mut node, mut stored) = (Node::new(), Vec::new());
            for (at, hours) in steps.into_iter().enumerate() {
                stored.push(node.now_ms());
                node.run(1);
                if shutdowns & (1 << at) == 0 {
                    node.step(hours);
                } else {
                    assert_eq!(node.restart(hours), Started::AfterJump(hours as u64 * HOUR_MS));
                }
            }
            assert_eq!(node.restart(0), Started::AtWall);
            let ages: Vec<u64> = stored.iter().map(|stored_ms| node.age(*stored_ms)).collect();
            assert_eq!(ages, [3, 2, 1], "steps {steps:?}, shutdowns {shutdowns:03b}");
        }
    }
}

#[test]
fn a_step_that_only_a_frame_has_is_doubted_after_a_crash() {
    let mut node = Node::new();
    node.run(1);
    let saved = Remembered { log_ms: node.now_ms(), jumps: Jumps::default(), is_new: false };
    let applied_ms = node.now_ms() + 96 * HOUR_MS;
    node.clock = LogClock::at(applied_ms, node.now);
    node.clock.resume((node.now, applied_ms), Some(saved), applied_ms);
    assert_eq!(node.age(START_MS), 1);
}

#[test]
fn a_step_back_leaves_the_earlier_steps_in_doubt() {
    for (first, second, back) in [(14, 8, 8), (8, 14, 14), (8, 14, 5), (14, 8, 12), (8, 8, 17)] {
        let mut node = Node::new();
        node.run(2);
        node.step(first);
        node.run(1);
        node.step(second);
        node.step(-back);
        // A step back to before the second step also takes back the hour between the two.
        let age = if back > second { 2 } else { 3 };
        assert_eq!(node.age(START_MS), age, "{first} h and {second} h forward, {back} h back");
    }
}

#[test]
fn a_start_days_ahead_that_the_peers_correct_leaves_an_earlier_step_in_doubt() {
    for starts in [vec![48], vec![48, 0], vec![48, 48], vec![200]] {
        let mut node = Node::new();
        node.step(96);
        node.run(1);
        let (now, right_ms) = (node.now, node.now_ms());
        for hours in &starts {
            node.restart(*hours);
        }
        let reading = Reading { at: now, log_ms: right_ms, wall_ms: right_ms, jumps: None };
        let peers = PeerReadings { readings: vec![reading; 2], are_all: true, nodes: 3 };
        let wall_ms = node.now_ms();
        node.clock.lead(now, wall_ms, &peers, SKEW_MAX_MS);
        assert_eq!((node.now_ms(), node.age(START_MS)), (right_ms, 1), "starts {starts:?}");
        node.run(23);
        assert_eq!(node.age(START_MS), 96 + 24, "starts {starts:?}");
    }
}

#[test]
fn a_step_is_forgotten_only_after_a_day_that_has_really_passed() {
    for (hours, jumps) in [(22, 2), (23, 1), (24, 0)] {
        let mut node = Node::new();
        node.step(96);
        node.run(1);
        node.step(48);
        node.run(hours);
        assert_eq!(node.clock.remembered(node.now).jumps.all().len(), jumps, "after {hours} h");
    }
}

#[test]
fn a_step_whose_day_a_later_one_has_ended_allows_no_return() {
    let mut node = Node::new();
    node.step(96);
    node.step(48);
    assert_eq!(node.restart(-100), Started::Held(-100 * HOUR_MS as i64));
    assert_eq!(node.restart(-48), Started::Returned);
    assert_eq!(node.age(START_MS), 0);
}

#[test]
fn a_start_returns_only_into_the_longest_step() {
    for (first, second, started) in [(8, 14, Started::Returned), (14, 8, Started::Held(-8 * HOUR_MS as i64))]
    {
        let mut node = Node::new();
        node.step(first);
        node.run(1);
        node.step(second);
        assert_eq!(node.restart(-second), started);
        assert_eq!(node.age(START_MS), 1, "{first} h and {second} h forward");
    }
}

#[test]
fn a_new_leader_takes_all_steps_from_the_peer_that_doubts_least() {
    let (mut peer, mut lone) = (Node::new(), Node::new());
    peer.step(14);
    peer.run(1);
    peer.step(8);
    lone.step(12);
    lone.step(11);
    let (now, log_ms) = (peer.now, peer.now_ms());
    let readings = [lone, peer].map(|node| {
        let jumps = Some(Jumps::of(node.clock.reported_jumps(node.now)));
        Reading { at: now, log_ms, wall_ms: log_ms, jumps }
    });
    let mut new = Node { clock: LogClock::at(log_ms, now), now };
    new.clock.resume((now, log_ms), None, 0);
    new.clock.learn_jump(now, &readings);
    assert_eq!(new.age(START_MS), 1);
}

#[test]
fn each_doubt_ends_a_day_after_its_own_step() {
    let mut node = Node::new();
    node.step(14);
    node.run(1);
    node.step(8);
    for (hours, age) in [(14, 15), (1, 16 + 14), (8, 24 + 14), (1, 25 + 14 + 8)] {
        node.run(hours);
        assert_eq!(node.age(START_MS), age);
    }
    assert_eq!(node.clock.reported_jumps(node.now), [Jump::NONE]);
}

#[test]
fn repeated_steps_delay_retention_by_about_a_day() {
    for step_ms in [JUMP_MIN_MS, HOUR_MS, 14 * HOUR_MS, 30 * HOUR_MS] {
        let mut node = Node::new();
        for _ in 0..3 * JUMPS_MAX {
            node.clock.step(node.now, step_ms as i64);
            let (now_ms, jumps) = (node.now_ms(), node.clock.doubted(node.now));
            assert_eq!(jumps.all().last().map(|jump| jump.to_ms), Some(now_ms), "the limit dropped a step");
            assert!(node.clock.jumps.all().len() <= JUMPS_MAX);
            let delay_ms = now_ms - HOUR_MS - node.clock.stored_before_ms(node.now, now_ms, HOUR_MS);
            assert!(delay_ms < JUMP_DOUBTED_MS + step_ms, "steps of {step_ms} ms: {delay_ms} ms");
        }
    }
}
