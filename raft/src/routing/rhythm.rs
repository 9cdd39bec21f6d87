//! Lets the periodic tasks of a node wake together. To wake a thread costs more than most of them do, and a node has dozens.

use std::time::Duration;

use tokio::time::Instant;

/// The moment from which a node counts all of its intervals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rhythm(Instant);

impl Rhythm {
    pub(crate) fn from_now() -> Rhythm {
        Rhythm(Instant::now())
    }

    /// The next multiple of `every` that is in the future. It is at most `every` from now.
    pub(crate) fn next(self, every: Duration) -> Instant {
        assert!(!every.is_zero(), "a periodic task needs an interval");
        let now = Instant::now();
        now + every - Duration::from_nanos(((now - self.0).as_nanos() % every.as_nanos()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tasks_that_begin_at_different_times_wake_together() {
        let (hour, began) = (Duration::from_secs(3600), Instant::now() - Duration::from_secs(5));
        assert_eq!([Rhythm(began).next(hour), Rhythm(began).next(hour)], [began + hour; 2]);
        let second = Rhythm(began).next(Duration::from_secs(1));
        assert!(second > began + Duration::from_secs(5));
        assert_eq!((second - began).subsec_nanos(), 0);
    }
}
