//! The life of one job in a worker: its turn, its handler, the extensions of its lease, and its end.

use std::any::Any;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;

use futures::FutureExt;
use futures::future::BoxFuture;
use proto::v2::Code;
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::limits::{CANCEL_WAIT, EXTENSIONS_PER_LEASE, LAST_STEP_WAIT, LOOP_PAUSE, SEND_REPEATED_WITHIN};
use crate::{Error, ErrorKind, Failure, Job, Message, Outcome};

type Handled = Result<Vec<Message>, Failure>;
pub type Handler = Arc<dyn Fn(Job) -> BoxFuture<'static, Handled> + Send + Sync>;
pub type Observer = Box<dyn Fn(&Job, &Outcome) + Send + Sync>;

/// The state that the jobs of a worker share.
pub struct Crew {
    pub handler: Handler,
    pub observer: Observer,
    /// See [`Worker::results_have_no_keys`](super::Worker::results_have_no_keys).
    pub is_keyless: bool,
    /// No further handler starts.
    pub stopping: CancellationToken,
    /// The time for running handlers is over.
    pub cancelling: CancellationToken,
    /// The time for the broker's answers is over, too.
    pub leaving: CancellationToken,
    /// The refusal of a step that has stopped the worker.
    pub refusal: OnceLock<Error>,
    /// The jobs that only wait for the answer to their acknowledgement, or for the worker to count them after it.
    pub acknowledging: AtomicUsize,
}

/// The task of a handler. It ends with the worker.
struct Running(JoinHandle<Handled>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub struct Attended {
    pub outcome: Outcome,
    pub has_started: bool,
    /// Whether it counts in [`Crew::acknowledging`].
    pub is_acknowledging: bool,
}

impl Crew {
    /// `turn` gets a value when the earlier job of the message group is done, and `done` is the same for the next one.
    ///
    /// The rare steps are boxed: their futures are large, and each job would allocate and copy them.
    pub async fn attend(
        self: Arc<Self>,
        job: Job,
        turn: Option<oneshot::Receiver<()>>,
        done: Option<oneshot::Sender<()>>,
    ) -> Attended {
        let has_started = match turn {
            Some(turn) => {
                matches!(Box::pin(keeping(&job, self.stopping.run_until_cancelled(turn))).await, Some(Ok(())))
            }
            None => true,
        } && !self.stopping.is_cancelled()
            && !job.is_lease_lost();
        let handled = if has_started { self.handle(&job).await } else { None };
        let mut is_acknowledging = false;
        let outcome = tokio::select! {
            biased;
            outcome = self.end(&job, handled, &mut is_acknowledging) => outcome,
            () = self.leaving.cancelled() => {
                let error = Error::new(ErrorKind::Unavailable, "no broker has answered before the end of the worker");
                Outcome::Unknown(error.unknown_if(true))
            }
        };
        match &outcome {
            Outcome::Done(_) => done.and_then(|done| done.send(()).ok()).unwrap_or_default(),
            Outcome::Failed(failure) => {
                tracing::info!(id = job.id(), attempt = job.attempt(), %failure, "job has failed")
            }
            Outcome::GivenBack => {}
            Outcome::LeaseLost => {
                tracing::warn!(id = job.id(), "the lease of a job has ended before the job")
            }
            Outcome::Unknown(error) => {
                tracing::warn!(id = job.id(), %error, "cannot end a job: it may come again")
            }
        }
        (self.observer)(&job, &outcome);
        Attended { outcome, has_started, is_acknowledging }
    }

    /// Tells the broker the end of a job. `handled` is `None` if no handler has finished.
    async fn end(&self, job: &Job, handled: Option<Handled>, is_acknowledging: &mut bool) -> Outcome {
        // The handler may have ended the job itself. Or it has seen the loss of the lease, and has left the work undone.
        match (job.outcome(), handled) {
            (Some(outcome), _) => outcome,
            (None, None) => Box::pin(fail(job, Failure::give_back())).await,
            (None, Some(Ok(results))) if results.is_empty() => {
                *is_acknowledging = true;
                self.acknowledging.fetch_add(1, Ordering::Relaxed);
                outcome_of(job.ack().await, Outcome::Done(Vec::new()))
            }
            (None, Some(Ok(results))) => Box::pin(self.step(job, results)).await,
            (None, Some(Err(failure))) => Box::pin(fail(job, failure)).await,
        }
    }

    /// Runs the handler in a task of its own, which a panic ends alone. `None` if it was cancelled.
    async fn handle(&self, job: &Job) -> Option<Handled> {
        let handler = self.handler.clone();
        let own = job.clone();
        let mut task = Running(tokio::spawn(async move { handler(own).await }));
        // A handler that ends at once needs no timer for its lease.
        step_back().await;
        let ended = match (&mut task.0).now_or_never() {
            Some(ended) => ended,
            None => Box::pin(keeping(job, self.until_end(&mut task.0))).await?,
        };
        match ended {
            Ok(handled) => Some(handled),
            Err(error) => {
                Some(Err(Failure::retry(format!("panicked: {}", text_of(&*error.try_into_panic().ok()?)))))
            }
        }
    }

    /// `None` if the handler still blocks its thread after it was cancelled.
    async fn until_end(&self, task: &mut JoinHandle<Handled>) -> Option<Result<Handled, JoinError>> {
        if let Some(ended) = self.cancelling.run_until_cancelled(&mut *task).await {
            return Some(ended);
        }
        task.abort();
        timeout(CANCEL_WAIT, task).await.ok()
    }

    /// Ends a job whose step no repeat can mend.
    async fn refused(&self, job: &Job, error: &Error) -> Outcome {
        match error.kind() {
            ErrorKind::LeaseLost => Outcome::LeaseLost,
            // Every job would fail in this way, and all of them would become dead letters.
            _ if concerns_every_job(error, self.is_keyless) => {
                self.refusal.get_or_init(|| error.clone());
                self.stopping.cancel();
                fail(job, Failure::give_back()).await
            }
            _ => fail(job, Failure::retry(format!("cannot store the results: {error}"))).await,
        }
    }

    /// Ends a step soon after the grace, while there is still time to return its job. The broker may have a call of that step.
    async fn out_of_time(&self) -> Error {
        self.cancelling.cancelled().await;
        sleep(LAST_STEP_WAIT).await;
        Error::new(ErrorKind::Unavailable, "no broker has confirmed the results before the end of the worker")
            .unknown_if(true)
    }

    /// Repeats the step for as long as the lease can be kept: a full topic of results must not use up the attempts of the jobs.
    async fn step(&self, job: &Job, results: Vec<Message>) -> Outcome {
        let results: Vec<Message> = results.into_iter().map(Message::into_result).collect();
        let patience = job.timeout().min(SEND_REPEATED_WITHIN);
        let (mut kept_at, mut is_unknown, mut has_warned) = (Instant::now(), false, false);
        loop {
            let step = job.step(results.clone(), patience.min(job.lease() / EXTENSIONS_PER_LEASE));
            let answer = tokio::select! {
                biased;
                answer = step => answer,
                error = self.out_of_time() => Err(error),
            };
            let error = match answer {
                Ok(sent) => return Outcome::Done(sent),
                Err(error) => error,
            };
            is_unknown |= error.is_outcome_unknown();
            if !error.is_passing() {
                return match self.refused(job, &error).await {
                    Outcome::LeaseLost if is_unknown => Outcome::Unknown(error.unknown_if(true)),
                    outcome => outcome,
                };
            }
            if !self.cancelling.is_cancelled() && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(id = job.id(), %error, "cannot store the results of a job yet: trying again");
            }
            // An extension replaces the receipt. So it also proves that no earlier attempt has happened, or ever will.
            if job.extend(job.lease()).await.is_ok() {
                (kept_at, is_unknown) = (Instant::now(), false);
            }
            match is_unknown {
                true if self.cancelling.is_cancelled() || kept_at.elapsed() >= patience => {
                    return Outcome::Unknown(error.unknown_if(true));
                }
                false if job.is_lease_lost() => return Outcome::LeaseLost,
                false if self.cancelling.is_cancelled() => return fail(job, Failure::give_back()).await,
                _ => sleep(LOOP_PAUSE).await,
            }
        }
    }
}

/// Released nodes have no code for topics in different broker groups, nor for the copy of a mirror. Their texts cannot change any
/// more. Newer nodes give [`Code::IllegalTopic`], unless only the state machine finds that the topic is a copy.
const RELEASED_REFUSALS: [&str; 2] =
    ["only messages of its own broker group", "is a copy of another cluster's"];

/// A compacted topic refuses a message without a key with the code for a malformed key, so only the text tells them apart.
const NEEDS_KEY: &str = "is compacted: a message needs a key";

/// Whether the cause of a refused step is the topic of the results, or the user, and not these messages. A missing key can
/// depend on the data of one job, unless the worker `is_keyless`.
fn concerns_every_job(error: &Error, is_keyless: bool) -> bool {
    let codes = [Code::IllegalTopic, Code::MessagePropertyConflictWithType].map(|code| Some(code as i32));
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Denied | ErrorKind::Unsupported)
        || codes.contains(&error.code())
        || RELEASED_REFUSALS.iter().any(|part| error.to_string().contains(part))
        || (is_keyless && error.to_string().contains(NEEDS_KEY))
}

/// Moves this task to the end of the run queue. There another thread can take it if a handler blocks this thread, which is not so
/// after `yield_now`.
async fn step_back() {
    let mut has_waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Extends the lease while `work` runs. An extension that is under way at its end is repeated by the next call for the job.
async fn keeping<T>(job: &Job, work: impl Future<Output = T>) -> T {
    let extending = async {
        loop {
            job.until_due().await;
            if let Err(error) = job.extend(job.lease()).await {
                tracing::debug!(id = job.id(), %error, "cannot extend a lease");
                sleep(LOOP_PAUSE).await;
            }
        }
    };
    tokio::select! {
        biased;
        value = work => value,
        never = extending => never,
    }
}

async fn fail(job: &Job, failure: Failure) -> Outcome {
    outcome_of(job.fail(failure.clone()).await, failure.into_outcome())
}

fn outcome_of(answer: Result<(), Error>, wanted: Outcome) -> Outcome {
    match answer {
        Ok(()) => wanted,
        Err(error) if error.kind() == ErrorKind::LeaseLost && !error.is_outcome_unknown() => {
            Outcome::LeaseLost
        }
        Err(error) => Outcome::Unknown(error),
    }
}

fn text_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_of_a_released_node_concerns_every_job() {
        let invalid = |text: &str| concerns_every_job(&Error::new(ErrorKind::Invalid, text), false);
        assert!(invalid(
            "a send can acknowledge only messages of its own broker group, and topics a and b are in different ones"
        ));
        assert!(invalid("the topic is a copy of another cluster's, and takes no other messages"));
        assert!(!invalid(&errors::compacted_key("a")));
        assert!(!invalid(&errors::key_blank()));
        assert!(!invalid(&errors::body_empty()));
    }
}
