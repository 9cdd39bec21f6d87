//! A change of the cluster that takes several calls, with its progress bar and its timeout.

use std::time::{Duration, Instant};

use client::access::ClientError;
use indicatif::ProgressBar;
use terminal::exit::Failure;
use terminal::output::progress;

/// Timeout of one call. It is longer than an election takes, and short enough to update the progress bar.
pub(super) const STEP: Duration = Duration::from_secs(8);
/// Maximum time without an answer. Meanwhile a new leader can be elected, or the node at the endpoint restart.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Pause after a call without an answer.
const PAUSE: Duration = Duration::from_millis(300);

/// The progress of the change.
pub(super) struct Steps {
    bar: ProgressBar,
    begun: Instant,
    until: Instant,
    /// The most entries that the replica was behind.
    behind_max: u64,
    /// When the first call without an answer failed.
    silent_since: Option<Instant>,
    /// The advice that the user gets after the timeout.
    next: String,
}

impl Steps {
    pub(super) fn begin(what: &str, until: Instant) -> Steps {
        let next = "repeat the command with a longer --wait".to_owned();
        Steps {
            bar: progress(1, what),
            begun: Instant::now(),
            until,
            behind_max: 1,
            silent_since: None,
            next,
        }
    }

    /// Advises `command` after the timeout. Use it if a repeat of the running command would skip the unfinished change.
    pub(super) fn continued_by(self, command: &str) -> Steps {
        Steps {
            next: format!("run `{command}` with a longer --wait, before you repeat any other command"),
            ..self
        }
    }

    /// The answer to a call. `None` after an error that may pass: the caller repeats the call, which is one step.
    pub(super) async fn answer<T>(&mut self, result: Result<T, ClientError>) -> Result<Option<T>, Failure> {
        let error = match result {
            Ok(answer) => {
                self.silent_since = None;
                return Ok(Some(answer));
            }
            Err(error) => error,
        };
        let since = *self.silent_since.get_or_insert_with(Instant::now);
        if !error.is_passing() || since.elapsed() >= SILENCE_MAX || Instant::now() >= self.until {
            self.bar.abandon();
            return Err(with_way_out(error.into()));
        }
        tracing::info!(%error, "a step has no answer: repeating it");
        tokio::time::sleep(PAUSE).await;
        Ok(None)
    }

    /// Shows how many parts are done.
    pub(super) fn show(&self, done: u64, total: u64) {
        self.bar.set_length(total);
        self.bar.set_position(done);
    }

    /// Shows how many entries the replica is behind.
    pub(super) fn show_behind(&mut self, entries: u64) {
        self.behind_max = self.behind_max.max(entries);
        self.show(self.behind_max - entries, self.behind_max);
    }

    /// Fails after the timeout. `state`: a sentence about the unfinished change.
    pub(super) fn check_time(&self, state: impl FnOnce() -> String) -> Result<(), Failure> {
        if Instant::now() < self.until {
            return Ok(());
        }
        self.bar.abandon();
        let state = state();
        Err(Failure::Failed(format!("{state}. Nothing is lost")).advise(&self.next))
    }

    /// Removes the bar. Returns the duration of the change in milliseconds.
    pub(super) fn finish(self) -> u64 {
        self.bar.finish_and_clear();
        self.begun.elapsed().as_millis() as u64
    }
}

/// Adds the next step if `meta` has no leader: no change of the cluster works without one.
fn with_way_out(failure: Failure) -> Failure {
    if !failure.to_string().contains(&errors::no_leader_now("meta").to_string()) {
        return failure;
    }
    failure.advise(
        "start a majority of its voters, and repeat the command. If they are lost for good, stop the remaining nodes, and run \
         `ledgermq cluster recover --data DIR --dry-run` on each",
    )
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;

    #[test]
    fn a_bar_fills_as_a_replica_catches_up() {
        let mut steps = Steps::begin("g1", Instant::now() + Duration::from_secs(3600));
        let mut shown = |behind| {
            steps.show_behind(behind);
            (steps.bar.position(), steps.bar.length())
        };
        assert_eq!([shown(40), shown(10), shown(60), shown(0)].map(|(done, _)| done), [0, 30, 0, 60]);
        assert_eq!(shown(0), (60, Some(60)));
        assert!(steps.check_time(|| unreachable!("there is time left")).is_ok());
    }

    #[test]
    fn a_timeout_names_the_command_that_continues_the_change() {
        let steps = Steps::begin("g1", Instant::now()).continued_by("ledgermq cluster move-replica g1");
        let failure = steps.check_time(|| "g1 has not moved yet".to_owned()).expect_err("the time is over");
        let Failure::Advised { next, .. } = failure else { panic!("no advice: {failure}") };
        assert!(next.starts_with("run `ledgermq cluster move-replica g1` with a longer --wait"), "{next}");
    }

    #[test]
    fn an_unfinished_change_says_how_to_continue() {
        let steps = Steps::begin("g1", Instant::now());
        let failure = steps.check_time(|| "g1 has not moved yet".to_owned()).unwrap_err();
        let expected = "g1 has not moved yet. Nothing is lost: repeat the command with a longer --wait";
        assert_eq!(failure.to_string(), expected);
    }

    #[test]
    fn an_election_does_not_end_a_change() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let failed = |status: Status| Err::<u32, _>(ClientError::Status(Box::new(status)));
            let no_leader = || failed(Status::resource_exhausted("g1 has no leader at the moment"));
            let mut steps = Steps::begin("g1", Instant::now() + Duration::from_secs(60));
            assert_eq!(steps.answer(no_leader()).await.unwrap(), None);
            assert_eq!(steps.answer(Ok(1)).await.unwrap(), Some(1));
            let refused = steps.answer(failed(Status::invalid_argument("there is no node 9"))).await;
            assert_eq!(refused.unwrap_err().to_string(), "there is no node 9");
            let mut late = Steps::begin("g1", Instant::now());
            assert!(late.answer(no_leader()).await.is_err(), "it waits longer than --wait");
            let no_meta = failed(Status::resource_exhausted("meta has no leader at the moment"));
            let said = late.answer(no_meta).await.unwrap_err().to_string();
            assert!(said.contains("start a majority") && said.contains("cluster recover"), "{said}");
        });
    }
}
