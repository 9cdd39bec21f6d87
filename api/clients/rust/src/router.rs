//! Leads the calls about one topic to a node, and to another one when that fails.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::v2;
use tokio::time::{Instant, sleep};
use wire::LEVEL_HEADER;

use crate::access::{Broker, ClientError, HostPort, remark, resource};
use crate::cluster::{Cluster, Open, Place};
use crate::error::Error;
use crate::limits::{
    ATTEMPT_TIMEOUT, AVOID_BUSY, AVOID_FAILED, BACKOFF_MAX, BACKOFF_MIN, BUSY_BACKOFF_MAX, LEARNED_MAX,
    LOST_REPEATS_MAX, ROUTE_FRESH,
};
use crate::locked;

/// The nodes that serve a topic.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// The live nodes.
    pub nodes: Vec<HostPort>,
    /// Those that lead a broker group of the topic. An older node names all.
    pub leaders: Vec<HostPort>,
    /// The feature level of the cluster. An older node names none.
    pub level: Option<u32>,
    /// The broker's remark about the topic, for people.
    pub remark: Option<String>,
    /// The type of its messages, unless it accepts several.
    pub sole_type: Option<v2::MessageType>,
}

impl Broker {
    /// The nodes that serve a topic, this one first.
    pub async fn route(&self, topic: &str, timeout: Duration) -> Result<Route, ClientError> {
        let message = v2::QueryRouteRequest {
            topic: Some(resource(topic)),
            endpoints: Some(self.endpoint.endpoints()),
        };
        let result = self.messaging().query_route(self.headers.request(message, timeout)).await;
        let level =
            result.as_ref().ok().and_then(|it| it.metadata().get(LEVEL_HEADER)?.to_str().ok()?.parse().ok());
        let answer = self.answer(result)?;
        let (nodes, remark) = (vec![self.endpoint.clone()], remark(answer.status.as_ref()));
        ClientError::of_answer(answer.status)?;
        let sole_type = answer.message_queues.iter().find_map(|queue| match queue.accept_message_types[..] {
            [only] => v2::MessageType::try_from(only).ok(),
            _ => None,
        });
        let mut route = Route { nodes, leaders: Vec::new(), level, remark, sole_type };
        for broker in answer.message_queues.into_iter().filter_map(|queue| queue.broker) {
            let Some(name) = broker.endpoints.as_ref().and_then(HostPort::of) else { continue };
            if broker.id == 0 && !route.leaders.contains(&name) {
                route.leaders.push(name.clone());
            }
            if !route.nodes.contains(&name) {
                route.nodes.push(name);
            }
        }
        Ok(route)
    }
}

/// The way to the nodes for one topic.
pub struct Router {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) topic: String,
    state: Mutex<State>,
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router").field("topic", &self.topic).finish_non_exhaustive()
    }
}

#[derive(Default)]
struct State {
    route: Route,
    /// When to read the route again. `None` until there is one.
    stale_at: Option<Instant>,
    /// The places that have failed, the latest last, and until when calls avoid them.
    avoided: Vec<(Place, Instant)>,
}

impl Router {
    pub(crate) fn new(cluster: Arc<Cluster>, topic: &str) -> Arc<Router> {
        Arc::new(Router { cluster, topic: topic.to_owned(), state: Mutex::default() })
    }

    /// The router of a command. It stays with `first` while that serves. `others`: further addresses of the cluster.
    pub fn of_command(first: &Broker, others: &[HostPort], topic: &str) -> Arc<Router> {
        Router::new(Arc::new(Cluster::of_command(first, others)), topic)
    }

    /// The names of all known nodes.
    pub fn names(&self) -> Vec<HostPort> {
        self.cluster.names()
    }

    /// The feature level in the last route.
    pub fn level(&self) -> Option<u32> {
        locked(&self.state).route.level
    }

    /// The only type of messages that the topic accepted in the last route.
    pub fn sole_type(&self) -> Option<v2::MessageType> {
        locked(&self.state).route.sole_type
    }

    /// Reads the route, and returns its remark. From then on calls keep the route fresh.
    pub async fn learn(&self, timeout: Duration) -> Result<Option<String>, ClientError> {
        let read = |left| async move {
            let link = self.best()?;
            link.run(link.broker().route(&self.topic, left)).await
        };
        let route = again_if_lost(timeout, read).await?;
        self.cluster.learn(route.nodes.iter());
        let mut state = locked(&self.state);
        (state.route, state.stale_at) = (route, Some(Instant::now() + ROUTE_FRESH));
        Ok(state.route.remark.clone())
    }

    /// Reads the route unless there is one, so that the other nodes are known before the first one fails.
    pub(crate) async fn prepare(&self, timeout: Duration) -> Result<(), Error> {
        let mut tries = Tries::within(timeout);
        while !self.has_route() {
            if let Err(error) = self.learn(ATTEMPT_TIMEOUT).await {
                tries.after(error).await.map_err(|error| Error::of(error, false))?;
            }
        }
        Ok(())
    }

    fn has_route(&self) -> bool {
        locked(&self.state).stale_at.is_some()
    }

    fn best(&self) -> Result<Link<'_>, ClientError> {
        let state = locked(&self.state);
        let avoided =
            |place: &Place| state.avoided.iter().find(|(it, _)| it == place).map(|(_, until)| *until);
        Ok(Link { open: self.cluster.open(&state.route.leaders, avoided)?, router: self })
    }

    /// The connection for the next call.
    pub fn link(self: &Arc<Self>) -> Result<Link<'_>, ClientError> {
        let now = Instant::now();
        let is_stale = locked(&self.state).stale_at.as_mut().filter(|at| **at <= now).is_some_and(|at| {
            *at = now + ROUTE_FRESH;
            true
        });
        if is_stale {
            let router = self.clone();
            // A call that needs the node reports the failure.
            tokio::spawn(async move { drop(router.learn(ATTEMPT_TIMEOUT).await) });
        }
        self.best()
    }

    /// Makes a call once, at the best node.
    pub async fn attempt<T, F>(
        self: &Arc<Self>,
        call: impl FnOnce(Arc<Broker>) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let link = self.link()?;
        link.run(call(link.open.broker.clone())).await
    }

    /// Repeats a call until it has an answer, or its time is over. The broker must recognize a repeat of it (rule R7).
    pub async fn repeat_within<T, F>(
        self: &Arc<Self>,
        tries: &mut Tries,
        mut call: impl FnMut(Arc<Broker>) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        loop {
            match self.attempt(&mut call).await {
                Ok(answer) => return Ok(answer),
                Err(error) => tries.after(error).await?,
            }
        }
    }

    /// The same for the library, which learns the other nodes first.
    pub(crate) async fn repeat<T, F>(
        self: &Arc<Self>,
        timeout: Duration,
        call: impl FnMut(Arc<Broker>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, ClientError>>,
    {
        let mut tries = Tries::within(timeout);
        self.prepare(timeout).await?;
        let answer = self.repeat_within(&mut tries, call).await;
        answer.map_err(|error| Error::of(error, tries.is_unknown))
    }
}

/// The connection to one node, for one or a few calls.
pub struct Link<'a> {
    router: &'a Router,
    open: Open,
}

impl Link<'_> {
    /// The node.
    pub fn broker(&self) -> &Broker {
        &self.open.broker
    }

    /// Awaits a call to this node, unless the watch gives the node up first.
    pub async fn run<T>(&self, call: impl Future<Output = Result<T, ClientError>>) -> Result<T, ClientError> {
        let result = match &self.open.choice {
            None => call.await,
            Some(choice) => match choice.cut.run_until_cancelled(call).await {
                Some(result) => result.inspect(|_| choice.node.heard()),
                None => Err(ClientError::Unreachable {
                    endpoint: self.broker().endpoint.clone(),
                    reason: "it is silent, or cut off from its cluster".to_owned(),
                }),
            },
        };
        result.inspect_err(|error| self.blame(error))
    }

    /// As [`Link::run`], for a call with a result for each of its entries.
    pub async fn run_each<T>(
        &self,
        call: impl Future<Output = Result<Vec<Result<T, ClientError>>, ClientError>>,
    ) -> Result<Vec<Result<T, ClientError>>, ClientError> {
        let results = self.run(call).await?;
        if let Some(error) = first_passing(&results) {
            self.blame(error);
        }
        Ok(results)
    }

    /// Leads the next calls to other nodes, if those may not have this failure.
    fn blame(&self, error: &ClientError) {
        if !error.is_passing() {
            return;
        }
        if error.is_connection() {
            self.router.cluster.forget(&self.open);
        }
        let until = Instant::now() + if error.is_connection() { AVOID_FAILED } else { AVOID_BUSY };
        let avoided = &mut locked(&self.router.state).avoided;
        avoided.retain(|(place, _)| *place != self.open.place);
        if avoided.len() >= LEARNED_MAX {
            avoided.remove(0);
        }
        avoided.push((self.open.place.clone(), until));
    }
}

/// Makes a call that changes nothing, and repeats it a few times after a lost connection. `call` gets the time that is left.
///
/// A node that stops closes the connections that it has just accepted, and the next connection can reach another node.
///
/// # Errors
/// If no attempt gets an answer, the error of the first one, which has had all of the time.
pub async fn again_if_lost<T, F>(timeout: Duration, call: impl Fn(Duration) -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let deadline = Instant::now() + timeout;
    let lost = match call(timeout).await {
        Err(error) if error.is_connection() => error,
        answered => return answered,
    };
    for _ in 0..LOST_REPEATS_MAX {
        if Instant::now() + BACKOFF_MIN >= deadline {
            break;
        }
        sleep(BACKOFF_MIN).await;
        match call(deadline - Instant::now()).await {
            Err(error) if error.is_connection() => {}
            answered => return answered,
        }
    }
    Err(lost)
}

/// The first failure of an entry that a repeat can mend.
pub fn first_passing<T>(results: &[Result<T, ClientError>]) -> Option<&ClientError> {
    results.iter().filter_map(|result| result.as_ref().err()).find(|error| error.is_passing())
}

/// The time and the pauses of a call that is repeated.
#[derive(Debug)]
pub struct Tries {
    timeout: Duration,
    deadline: Instant,
    backoff: Duration,
    /// Whether an attempt that has failed may have had its effect.
    is_unknown: bool,
}

impl Tries {
    /// The time begins now.
    pub fn within(timeout: Duration) -> Tries {
        Tries { timeout, deadline: Instant::now() + timeout, backoff: BACKOFF_MIN, is_unknown: false }
    }

    /// A part of the call has succeeded, so its time begins again.
    pub(crate) fn progress(&mut self) {
        self.deadline = Instant::now() + self.timeout;
    }

    pub(crate) fn left(&self) -> Duration {
        self.deadline - Instant::now()
    }

    /// Pauses before the next attempt. The last one begins at the end of the time: a leader can appear within a long pause.
    ///
    /// # Errors
    /// If no attempt can succeed, or the time is over.
    pub async fn after(&mut self, error: ClientError) -> Result<(), ClientError> {
        tracing::debug!(%error, "call failed");
        // A node that is short of memory can refuse an answer, too. But these answers are small, or those of reads.
        self.is_unknown |= error.leaves_doubt() && !error.is_transient();
        if !error.is_passing() {
            return Err(error);
        }
        let pause = self.backoff.min(if error.is_transient() { BUSY_BACKOFF_MAX } else { BACKOFF_MAX });
        if self.left().is_zero() {
            return Err(ClientError::OutOfTime { after: self.timeout, last: Box::new(error) });
        }
        sleep(pause.min(self.left())).await;
        self.backoff = pause * 2;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_is_repeated_for_all_of_its_time() {
        let busy = ClientError::Refused { code: v2::Code::TooManyRequests, message: "no leader".to_owned() };
        // The fourth pause would end after it.
        let (began, time) = (Instant::now(), BACKOFF_MIN * 14);
        let mut tries = Tries::within(time);
        while tries.after(busy.clone()).await.is_ok() {}
        assert!(began.elapsed() >= time);
    }
}
