//! Machines that sleep, and wall clocks that jump: the clocks of the nodes must show the right time.

use super::tests::{HOUR_MS, START_MS};
use super::*;

const TICK: Duration = Duration::from_millis(100);
/// After a sleep the clocks must be right again within this time. Nodes update them once a second.
const AWAKE_WITHIN: Duration = Duration::from_secs(6);

struct Machine {
    /// Its monotonic time.
    ran: Duration,
    wall_ms: u64,
    clock: LogClock,
    heard: Vec<Option<Reading>>,
}

/// Nodes that exchange their readings, and update their clocks once a second, one after the other.
struct Machines {
    start: Instant,
    ticks: usize,
    all: Vec<Machine>,
}

impl Machines {
    fn new(count: usize) -> Machines {
        let start = Instant::now();
        let machine = |_| Machine {
            ran: Duration::ZERO,
            wall_ms: START_MS,
            clock: LogClock::at(START_MS, start),
            heard: vec![None; count],
        };
        Machines { start, ticks: 0, all: (0..count).map(machine).collect() }
    }

    fn shown_ms(&self, at: usize) -> u64 {
        self.all[at].clock.now_ms(self.start + self.all[at].ran)
    }

    /// These machines sleep for an hour, while the others continue.
    fn sleep(&mut self, asleep: &[usize]) {
        for (at, machine) in self.all.iter_mut().enumerate() {
            machine.wall_ms += HOUR_MS;
            if !asleep.contains(&at) {
                machine.ran += Duration::from_millis(HOUR_MS);
            }
        }
    }

    fn lead(&mut self, at: usize) {
        for peer in (0..self.all.len()).filter(|peer| *peer != at) {
            let now = self.start + self.all[at].ran;
            let (log_ms, wall_ms) = (self.shown_ms(peer), self.all[peer].wall_ms);
            self.all[at].heard[peer] = Some(Reading { at: now, log_ms, wall_ms, jumps: None });
        }
        let (now, nodes) = (self.start + self.all[at].ran, self.all.len());
        let machine = &mut self.all[at];
        let readings = machine.heard.iter().flatten().cloned().collect();
        machine.clock.lead(
            now,
            machine.wall_ms,
            &PeerReadings { readings, are_all: true, nodes },
            SKEW_MAX_MS,
        );
    }

    /// Lets time pass. No clock may go back.
    fn run(&mut self, lasting: Duration) {
        let ticks = (lasting.as_millis() / TICK.as_millis()) as usize;
        for _ in 0..ticks {
            self.ticks += 1;
            for at in 0..self.all.len() {
                let before_ms = self.shown_ms(at);
                self.all[at].ran += TICK;
                self.all[at].wall_ms += TICK.as_millis() as u64;
                if (self.ticks + 3 * at).is_multiple_of(10) {
                    self.lead(at);
                }
                assert!(self.shown_ms(at) >= before_ms, "the clock of machine {at} went back");
            }
        }
    }

    /// Whether all clocks show the right time, which is `ahead_ms` ahead of the ticks.
    fn are_right(&self, ahead_ms: u64) -> bool {
        let right_ms = START_MS + ahead_ms + self.ticks as u64 * TICK.as_millis() as u64;
        (0..self.all.len()).all(|at| self.shown_ms(at).abs_diff(right_ms) <= SKEW_MAX_MS)
    }
}

#[test]
fn machines_that_slept_show_the_right_time_soon() {
    for (count, asleep) in [
        (1, vec![0]),
        (2, vec![0]),
        (2, vec![0, 1]),
        (3, vec![0]),
        (3, vec![0, 2]),
        (3, vec![0, 1, 2]),
        (5, vec![1, 2, 3, 4]),
        (5, vec![0, 1, 2, 3, 4]),
    ] {
        let mut machines = Machines::new(count);
        machines.run(Duration::from_secs(5));
        machines.sleep(&asleep);
        machines.run(AWAKE_WITHIN);
        assert!(machines.are_right(HOUR_MS), "{asleep:?} of {count} slept");
        machines.run(Duration::from_secs(60));
        assert!(machines.are_right(HOUR_MS), "{asleep:?} of {count} slept a minute ago");
    }
}

#[test]
fn machines_that_slept_do_not_follow_the_one_whose_clock_is_wrong() {
    let mut machines = Machines::new(3);
    machines.all[1].wall_ms += 2 * HOUR_MS;
    machines.run(Duration::from_secs(5));
    assert!(machines.are_right(0));
    machines.sleep(&[0, 1, 2]);
    machines.run(AWAKE_WITHIN + Duration::from_secs(2));
    assert!(machines.are_right(HOUR_MS));
}

#[test]
fn wall_clocks_that_jump_are_not_followed_while_one_stands_by_the_log() {
    for (count, jumped) in [(2, 1), (3, 1), (3, 2), (5, 4)] {
        let mut machines = Machines::new(count);
        machines.all[..jumped].iter_mut().for_each(|machine| machine.wall_ms += HOUR_MS);
        machines.run(Duration::from_secs(60));
        assert!(machines.are_right(0), "{jumped} of {count} jumped");
    }
}

#[test]
fn a_jump_that_does_not_last_or_is_too_long_for_a_sleep_is_not_followed() {
    let mut machines = Machines::new(1);
    machines.all[0].wall_ms += HOUR_MS;
    machines.run(AWAKE_FOR - Duration::from_secs(1));
    machines.all[0].wall_ms -= HOUR_MS;
    machines.run(Duration::from_secs(60));
    assert!(machines.are_right(0), "the clock followed a jump that did not last");
    machines.all[0].wall_ms += SLEEP_MAX_MS + HOUR_MS;
    machines.run(Duration::from_secs(60));
    assert!(machines.are_right(0), "the clock followed a jump that is too long for a sleep");
}
