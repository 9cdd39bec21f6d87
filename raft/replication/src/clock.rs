//! The clock for the log time. It is used only for the log time in a leader's frames.
//!
//! Messages become due and leases end by log time. So the log time must not jump when a leader's wall clock does.
//! This clock runs with the machine's monotonic time, and slowly follows the wall clock while the two differ by at
//! most [`SKEW_MAX_MS`]. A greater difference has one of two causes. Either the wall clock has jumped, or the machine
//! has slept (a suspended laptop, a paused virtual machine), which stops monotonic time. The nodes send each other
//! the readings of both clocks to distinguish these cases:
//!
//! - If a node's clock differs from the median of all nodes by more than the limit, it is set to the median. The node
//!   started with a wrong wall clock, or its machine slept.
//! - If several machines slept at the same time, most wall clocks show the same later time, and none shows the log
//!   time. After [`AWAKE_FOR`] each of these nodes sets its clock to that time. A node that did not sleep does not go
//!   back to the time of those that did.
//! - As long as one wall clock shows the log time, the others have jumped, and this clock follows none of them. So no
//!   message is released early.
//! - If the wall clock jumps back, nothing is delayed, because monotonic time continues. A jump within the limit
//!   changes the log time by at most [`SLEW_MS`] per second.
//! - A node that starts with a wrong wall clock writes no frame with it, even if it leads at once. The first frame
//!   waits until the clocks of the peers are known, for at most [`SYNCHRONIZED_WITHIN`]. Until then the node sets its
//!   clock to the median if it differs by more than [`SKEW_AT_START_MAX_MS`].
//! - A node without peers cannot distinguish a sleep from a wall clock that was set forward. It follows both. A pair of
//!   nodes follows if both wall clocks agree.
//! - A start is like a sleep (`start.rs`), and a long step forward stays in doubt for a while (`jump.rs`). A node
//!   that joins meanwhile takes the doubt from its peers (`newcomer.rs`).

mod jump;
mod newcomer;
mod start;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::timeout;

use crate::latest::Latest;
use crate::limits::{CLOCK_COMPARED_WITHIN, CLOCK_RETURNED_FOR, CLOCK_SET_ALONE_FOR};
use crate::platform;

pub use jump::{Jump, Jumps};
pub(crate) use newcomer::learn_jump;
pub use newcomer::{reported_jumps, stop_learning};
pub use start::{Remembered, Started, remembered, resume};

/// Greater differences between clocks are not followed slowly. One of the clocks is corrected.
pub const SKEW_MAX_MS: u64 = 1_000;
/// The same limit before the first frame after a start. At that time a process knows only its wall clock. With the
/// other limit, a cluster that was killed as a whole could shorten leases by almost a second.
pub const SKEW_AT_START_MAX_MS: u64 = 100;
/// Maximum change of the clock per update.
pub const SLEW_MS: u64 = 5;
/// Interval of the clock's updates.
pub const LEAD_EVERY: Duration = Duration::from_secs(1);
/// Two clocks must be read within this time to be compared.
const READING_MAX: Duration = Duration::from_millis(1);
/// Number of peers whose clocks are needed to find the wrong one.
pub const PEERS_MIN: usize = 2;
/// Maximum time that the first frame after a start waits for the peers' clocks. Some peers may be down.
const SYNCHRONIZED_WITHIN: Duration = Duration::from_millis(1_500);
/// Wall clocks must show a later time for this long before the log time follows. A clock that is corrected at once
/// has no effect.
const AWAKE_FOR: Duration = Duration::from_secs(3);
/// The longest possible sleep. A wall clock that is further ahead was set wrong. If the log time followed it,
/// retention would delete everything.
const SLEEP_MAX_MS: u64 = 90 * 24 * 3_600_000;

/// The result of an update of the clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockUpdate {
    /// The clocks agree. This one may have changed a little.
    Agrees,
    /// The wall clock is ahead by this many milliseconds (negative: behind), and is not followed.
    WallJumped(i64),
    /// The clocks could not be read precisely enough. Nothing changed.
    Unread,
    /// The clock differed by this many milliseconds from the median of all nodes, and was set to it.
    Corrected(i64),
    /// The machine seems to have slept. The clock will follow the wall clock if that lasts.
    Waking,
    /// The machine slept for this many milliseconds, and the clock was set forward.
    Woke(i64),
    /// The wall clocks have taken back a jump, and the clock was changed by this many milliseconds.
    Returned(i64),
}

/// The readings of a peer's clocks, and the moment when they arrived.
#[derive(Clone, Debug)]
pub struct Reading {
    at: Instant,
    log_ms: u64,
    wall_ms: u64,
    /// The peer's [`reported_jumps`]. `None`: it cannot tell.
    jumps: Option<Jumps>,
}

impl Reading {
    /// A reading that has just arrived. An older version sends no wall clock (0), which agrees with no other clock.
    pub(crate) fn new(log_ms: u64, wall_ms: u64, jumps: Option<Jumps>) -> Reading {
        Reading { at: platform::monotonic(), log_ms, wall_ms, jumps }
    }

    /// The age of the reading.
    pub(crate) fn age(&self) -> Duration {
        platform::monotonic().saturating_duration_since(self.at)
    }

    /// The expected readings of the two clocks at the moment `now`.
    fn shown(&self, now: Instant) -> (u64, u64) {
        let since_ms = now.saturating_duration_since(self.at).as_millis() as u64;
        (self.log_ms.saturating_add(since_ms), self.wall_ms.saturating_add(since_ms))
    }

    /// Whether the peer is known to keep a later log time, although its wall clock shows `wall_ms`.
    fn stays_ahead_of(&self, wall_ms: u64, now: Instant) -> bool {
        let (log_ms, _) = self.shown(now);
        log_ms > wall_ms.saturating_add(SKEW_MAX_MS)
            && self.jumps.as_ref().is_some_and(|jumps| !jumps.skipped(wall_ms))
    }
}

/// The known clocks of the other nodes.
#[derive(Clone, Debug)]
pub struct PeerReadings {
    /// Their recent readings.
    pub readings: Vec<Reading>,
    /// Whether these include all live peers.
    pub are_all: bool,
    /// Number of nodes in the cluster, including this one.
    pub nodes: usize,
}

/// How far the first time is ahead of the second.
fn ahead_ms(of_ms: u64, than_ms: u64) -> i64 {
    (of_ms as i64).saturating_sub(than_ms as i64)
}

/// Monotonic time with an anchor: `now = anchor + elapsed`.
#[derive(Debug)]
struct LogClock {
    anchor_ms: u64,
    since: Instant,
    /// The moment since when the machine seems to have slept, and the length of the sleep.
    waking: Option<(Instant, i64)>,
    /// The recent long steps forward. Only those of `doubted` have an effect.
    jumps: Jumps,
    /// Set while the node is new, and takes `jumps` from its peers: the last moment at which it had met none.
    new_at: Option<Instant>,
    /// Whether it has started with a remembered time, and nothing has confirmed or corrected that yet.
    is_held: bool,
    /// When it took back a jump.
    returned_at: Option<Instant>,
    /// When it was set along with all other clocks. For a moment, the readings of the peers may be from before that.
    set_at: Option<Instant>,
}

impl LogClock {
    fn at(wall_ms: u64, now: Instant) -> LogClock {
        LogClock {
            anchor_ms: wall_ms,
            since: now,
            waking: None,
            jumps: Jumps::default(),
            new_at: None,
            is_held: false,
            returned_at: None,
            set_at: None,
        }
    }

    fn now_ms(&self, now: Instant) -> u64 {
        self.anchor_ms + now.saturating_duration_since(self.since).as_millis() as u64
    }

    fn shift(&mut self, by_ms: i64) {
        self.anchor_ms = self.anchor_ms.saturating_add_signed(by_ms);
    }

    /// The jumps that are still in doubt.
    fn doubted(&self, now: Instant) -> Jumps {
        self.jumps.doubted_at(self.now_ms(now))
    }

    /// Sets the clock at once.
    fn step(&mut self, now: Instant, by_ms: i64) {
        let (from_ms, jumps) = (self.now_ms(now), self.doubted(now));
        let to_ms = from_ms.saturating_add_signed(by_ms);
        (self.anchor_ms, self.since) = (to_ms, now);
        self.returned_at = match jumps.skipped(to_ms) {
            true => Some(now),
            false => self.returned_at.filter(|_| by_ms <= SKEW_MAX_MS as i64),
        };
        self.jumps = self.jumps.after_step(from_ms, to_ms);
        (self.waking, self.is_held) = (None, false);
    }

    /// How far the only peer's clock is ahead of this one, if it knows better: its two clocks agree, and it contradicts a jump
    /// of this clock, confirms the wall clock that this one did not trust at its start, or has the time of the data that this
    /// new node gets.
    fn witness_ms(&self, now: Instant, wall_ms: u64, peers: &PeerReadings) -> Option<i64> {
        let [only] = peers.readings.as_slice() else { return None };
        let (log_ms, peer_wall_ms) = only.shown(now);
        // With more nodes, the median decides. If this clock contradicts a jump of the peer, the peer follows instead.
        let is_joined = self.new_at.is_some()
            && peers.nodes <= PEERS_MIN
            && only.jumps.as_ref().is_some_and(|jumps| !jumps.skipped(self.now_ms(now)));
        let knows = is_joined
            || self.doubted(now).skipped(log_ms)
            || (self.is_held && log_ms.abs_diff(wall_ms) <= SKEW_MAX_MS);
        (knows && log_ms.abs_diff(peer_wall_ms) <= SKEW_MAX_MS).then(|| ahead_ms(log_ms, self.now_ms(now)))
    }

    /// See [`stored_before_ms`].
    fn stored_before_ms(&self, now: Instant, wall_ms: u64, age_ms: u64) -> u64 {
        let before_ms = self.now_ms(now).min(wall_ms.saturating_add(SKEW_MAX_MS)).saturating_sub(age_ms);
        self.doubted(now).discounted(before_ms)
    }

    /// Updates the clock. `bound_ms`: the greatest allowed difference from the median of all clocks.
    fn lead(&mut self, now: Instant, wall_ms: u64, peers: &PeerReadings, bound_ms: u64) -> ClockUpdate {
        self.learn_jump(now, &peers.readings);
        let log_ms = self.now_ms(now);
        let (logs, walls): (Vec<u64>, Vec<u64>) =
            peers.readings.iter().map(|reading| reading.shown(now)).unzip();
        let is_near = |one_ms: u64, other_ms: u64| one_ms.abs_diff(other_ms) <= SKEW_MAX_MS;
        let showing = |time_ms: u64| walls.iter().filter(|wall_ms| is_near(**wall_ms, time_ms)).count();
        let off_ms = ahead_ms(wall_ms, log_ms);

        let was_set = self.set_at.is_some_and(|at| now.saturating_duration_since(at) < CLOCK_SET_ALONE_FOR);
        let others_ms = middle_ms(log_ms, logs).or_else(|| self.witness_ms(now, wall_ms, peers));
        if let Some(middle_ms) = others_ms.filter(|middle| !was_set && middle.unsigned_abs() > bound_ms) {
            // Peers that slept are behind, and about to be set. Then most wall clocks show this clock's time, and
            // none shows theirs.
            let is_right = 2 * (showing(log_ms) + usize::from(is_near(wall_ms, log_ms))) > walls.len() + 1;
            let peers_slept = middle_ms < -(SKEW_MAX_MS as i64)
                && is_right
                && showing(log_ms.saturating_add_signed(middle_ms)) == 0;
            if !peers_slept {
                self.correct(now, middle_ms, &peers.readings);
                return ClockUpdate::Corrected(middle_ms);
            }
        }
        if is_near(wall_ms, log_ms) {
            (self.waking, self.is_held) = (None, false);
            self.shift(off_ms.clamp(-(SLEW_MS as i64), SLEW_MS as i64));
            return ClockUpdate::Agrees;
        }
        // A clock that returns without most others is set to their median again. That step would end leases early.
        let staying = peers.readings.iter().filter(|reading| reading.stays_ahead_of(wall_ms, now)).count();
        let returns = 2 * staying <= peers.readings.len() && self.doubted(now).skipped(wall_ms);
        let slept = (returns || (0..=SLEEP_MAX_MS as i64).contains(&off_ms))
            && peers.are_all
            && 2 * (showing(wall_ms) + 1) > peers.nodes
            && showing(log_ms) == 0;
        if !slept {
            self.waking = None;
            return ClockUpdate::WallJumped(off_ms);
        }
        match self.waking {
            Some((since, slept_ms)) if slept_ms.abs_diff(off_ms) <= SKEW_MAX_MS => {
                if now.saturating_duration_since(since) < AWAKE_FOR {
                    return ClockUpdate::Waking;
                }
                self.step(now, off_ms);
                if returns {
                    self.set_at = Some(now);
                    return ClockUpdate::Returned(off_ms);
                }
                ClockUpdate::Woke(off_ms)
            }
            _ => {
                self.waking = Some((now, off_ms));
                ClockUpdate::Waking
            }
        }
    }
}

/// How far the median of all clocks is ahead of this one. `None` if there are too few to find the wrong one.
fn middle_ms(own_ms: u64, mut all_ms: Vec<u64>) -> Option<i64> {
    if all_ms.len() < PEERS_MIN {
        return None;
    }
    all_ms.push(own_ms);
    all_ms.sort_unstable();
    // Of an even number of clocks the lower middle one: late is better than early.
    Some(ahead_ms(all_ms[(all_ms.len() - 1) / 2], own_ms))
}

/// The clock of a process, and whether it is ready for the first frame.
#[derive(Debug)]
pub(crate) struct ProcessClock {
    // Locked only for a moment.
    clock: Mutex<LogClock>,
    /// Whether the clock was compared with enough peers since the process started, or the cluster has too few.
    synchronized: watch::Sender<bool>,
    /// False from a start with a doubtful time until the clock was compared with that of a peer.
    compared: watch::Sender<bool>,
}

impl ProcessClock {
    /// A clock that starts at the wall clock's time.
    pub(crate) fn start() -> ProcessClock {
        ProcessClock::of(platform::wall_ms(), platform::monotonic())
    }

    /// A clock that shows `wall_ms` at the moment `now`.
    pub(crate) fn of(wall_ms: u64, now: Instant) -> ProcessClock {
        ProcessClock {
            clock: Mutex::new(LogClock::at(wall_ms, now)),
            synchronized: watch::Sender::new(false),
            compared: watch::Sender::new(true),
        }
    }

    fn lock(&self) -> MutexGuard<'_, LogClock> {
        self.clock.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The log time in milliseconds since 1970: for frames, and for comparisons with them.
pub fn now_ms() -> u64 {
    platform::process_clock().lock().now_ms(platform::monotonic())
}

/// Updates the clock with the readings of the peers.
pub fn lead(peers: &PeerReadings) -> ClockUpdate {
    let now = platform::monotonic();
    let wall_ms = platform::wall_ms();
    // If the thread was delayed between the two readings, the delay would look like a difference.
    if platform::monotonic().saturating_duration_since(now) > READING_MAX {
        return ClockUpdate::Unread;
    }
    let bound_ms = if is_synchronized() { SKEW_MAX_MS } else { SKEW_AT_START_MAX_MS };
    let process = platform::process_clock();
    let update = process.lock().lead(now, wall_ms, peers, bound_ms);
    if !peers.readings.is_empty() {
        process.compared.send_if_modified(|compared| !std::mem::replace(compared, true));
    }
    update
}

/// What was stored before this log time is surely `age_ms` old, and may be deleted for its age. A jump that is in doubt does
/// not count, nor does time that the wall clock has not reached.
pub fn stored_before_ms(age_ms: u64) -> u64 {
    platform::process_clock().lock().stored_before_ms(platform::monotonic(), platform::wall_ms(), age_ms)
}

/// A log time that has surely come: [`now_ms`] without the jumps that are in doubt.
pub fn sure_ms() -> u64 {
    let jumped_ms = platform::process_clock().lock().doubted(platform::monotonic()).length_ms();
    stored_before_ms(0).min(now_ms().saturating_sub(jumped_ms))
}

/// Sets the clock to the wall clock, as all other nodes do at this moment. Returns the change in milliseconds.
pub fn take_wall() -> i64 {
    let (process, now) = (platform::process_clock(), platform::monotonic());
    let mut clock = process.lock();
    let by_ms = ahead_ms(platform::wall_ms(), clock.now_ms(now));
    clock.set_at = Some(now);
    // A small difference goes away by itself, and a step would shorten leases.
    if by_ms.unsigned_abs() <= SKEW_MAX_MS {
        return 0;
    }
    clock.step(now, by_ms);
    by_ms
}

/// Whether the clock has recently taken back a jump. Logs that have the jump should follow.
pub fn has_returned() -> bool {
    let returned_at = platform::process_clock().lock().returned_at;
    returned_at.is_some_and(|at| platform::monotonic().saturating_duration_since(at) < CLOCK_RETURNED_FOR)
}

/// Whether the clock has started with a doubtful time, and waits for that of a peer.
pub fn awaits_peer() -> bool {
    !platform::process_clock().compared.latest()
}

/// Waits until a doubtful time was compared with that of a peer. A leader has a quorum, so it soon hears of one.
pub(crate) async fn compared() {
    let mut compared = platform::process_clock().compared.subscribe();
    // A timeout is no error: the peers may have no vote, and be down.
    let _ = timeout(CLOCK_COMPARED_WITHIN, compared.wait_for(|compared| *compared)).await;
}

/// Marks the clock as ready for the first frame.
pub fn set_synchronized() {
    let synchronized = &platform::process_clock().synchronized;
    synchronized.send_if_modified(|synchronized| !std::mem::replace(synchronized, true));
}

/// Whether the clock is ready for the first frame.
pub fn is_synchronized() -> bool {
    platform::process_clock().synchronized.latest()
}

/// Waits until the clock is ready for the first frame.
pub(crate) async fn synchronized() {
    let mut synchronized = platform::process_clock().synchronized.subscribe();
    // A timeout is no error: if most peers are down, no node can find out more.
    let _ = timeout(SYNCHRONIZED_WITHIN, synchronized.wait_for(|synchronized| *synchronized)).await;
}

#[cfg(test)]
mod jumps_test;

#[cfg(test)]
mod machines_test;

#[cfg(test)]
mod tests;
