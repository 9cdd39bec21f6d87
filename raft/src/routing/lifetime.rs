//! Starts background work, and ends it when the node stops.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use machine::names::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::group::Group;
use crate::routing::Router;
use crate::routing::rhythm::Rhythm;

impl Router {
    /// Resolves when the node stops.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut stop = self.stop.subscribe();
        async move {
            // The sender lives as long as the node. Without it the node has stopped.
            let _ = stop.wait_for(|stop| *stop).await;
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    /// Runs `work`. Returns `None` if the node stops first.
    pub(crate) async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        unless_stopped(&mut self.stop.subscribe(), work).await
    }

    /// The timer of a periodic task. It ticks at once, and then at this interval in the node's [`Rhythm`]. Ticks that the task
    /// misses count as one.
    pub(crate) fn ticks(&self, every: Duration) -> Ticks {
        Ticks::new(self.stop.subscribe(), self.rhythm, every)
    }

    /// Starts a task that ends when the node stops; [`Router::join_tasks`] waits for it.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // Boxed, so that tokio's code for a task is compiled once, not for each kind of task.
        let task: BoxFuture<'static, ()> = Box::pin(task);
        let mut tasks = self.tasks.lock().unwrap_or_else(PoisonError::into_inner);
        // The set keeps a task that has ended until it is joined.
        while tasks.try_join_next().is_some() {}
        tasks.spawn(task);
    }

    /// Starts a transfer of the leadership, and the task that ends it if no voter can take over. The error says why Raft has stopped.
    pub(crate) async fn begin_transfer(&self, group: &Group, to: NodeId) -> Result<(), String> {
        let (ending, mut stop) = (group.transfer_leader(self.id, to).await?, self.stop.subscribe());
        self.spawn(async move {
            unless_stopped(&mut stop, ending).await;
        });
        Ok(())
    }

    /// Tells all tasks and requests to end.
    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.stop.send_replace(true);
    }

    /// Becomes true when the node stops.
    pub(crate) fn stop_signal(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Waits for the end of all tasks, also of those that start meanwhile. If it is cancelled, it aborts the tasks that it waits for.
    pub(crate) async fn join_tasks(&self) {
        assert!(self.is_stopping(), "node {} waits for tasks that were not told to end", self.id);
        loop {
            let mut tasks = std::mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
            if tasks.is_empty() {
                return;
            }
            while tasks.join_next().await.is_some() {}
        }
    }

    /// Works on the timers or transactions of a broker group while this node leads it, until the node stops. `work` returns
    /// when more is due. A new timer or transaction starts it earlier. A follower checks at the interval `every` whether it leads.
    pub(crate) async fn when_due<F: Future<Output = Option<Instant>>>(
        &self,
        group: &Group,
        every: Duration,
        work: impl Fn() -> F,
    ) {
        let round = || async {
            let notified = group.wakers.waiting().notified();
            tokio::pin!(notified);
            notified.as_mut().enable();
            let due = if group.serves(self.id) { work().await } else { None };
            let _ = timeout_at(due.unwrap_or_else(|| self.rhythm.next(every)), notified).await;
        };
        while self.unless_stopped(round()).await.is_some() {}
    }
}

/// The timer of a periodic task: see [`Router::ticks`].
pub(crate) struct Ticks {
    stop: watch::Receiver<bool>,
    rhythm: Rhythm,
    every: Duration,
    due: Instant,
}

impl Ticks {
    fn new(stop: watch::Receiver<bool>, rhythm: Rhythm, every: Duration) -> Ticks {
        Ticks { stop, rhythm, every, due: Instant::now() }
    }

    /// Waits for the next tick. Returns false if the node stops.
    pub(crate) async fn next(&mut self) -> bool {
        self.next_or(std::future::pending()).await
    }

    /// Waits for the next tick or for `event`, whichever is first. Returns false if the node stops.
    pub(crate) async fn next_or(&mut self, event: impl Future<Output = ()>) -> bool {
        let due = async {
            tokio::select! {
                biased;
                () = sleep_until(self.due) => self.due = self.rhythm.next(self.every),
                () = event => {}
            }
        };
        unless_stopped(&mut self.stop, due).await.is_some()
    }
}

async fn unless_stopped<T>(stop: &mut watch::Receiver<bool>, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => None,
        done = work => Some(done),
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    const NEVER: Duration = Duration::from_secs(24 * 3600);

    #[tokio::test]
    async fn a_task_runs_at_once_then_early_for_an_event_until_the_node_stops() {
        let (stop, stopped) = watch::channel(false);
        let mut ticks = Ticks::new(stopped, Rhythm::from_now(), NEVER);
        assert!(ticks.next().await, "no tick at the start");
        assert!(ticks.next_or(ready(())).await, "an event did not wake the task");
        let ends = async { stop.send_replace(true) };
        let (goes_on, _) = tokio::join!(ticks.next(), ends);
        assert!(!goes_on, "the task waits for its next tick although the node stops");
        assert!(!ticks.next_or(ready(())).await, "an event woke the task of a stopped node");
    }

    #[tokio::test]
    async fn work_ends_when_the_node_stops() {
        let (stop, mut stopped) = watch::channel(false);
        assert_eq!(unless_stopped(&mut stopped, ready(7)).await, Some(7));
        let ends = async { stop.send_replace(true) };
        let (done, _) = tokio::join!(unless_stopped(&mut stopped, pending::<()>()), ends);
        assert_eq!(done, None);
    }
}
