//! Live updates as server-sent events (the HTML standard, section 9.2).
//!
//! For each reader the node makes the same calls repeatedly, with the reader's credentials. So a reader gets only data it may
//! see, and the stream ends with its session. Results that are equal for all readers are shared.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use broker::Broker;
use broker::access::permission::RequiredPermission::{Cluster, Listing};
use bytes::Bytes;
use futures::Stream;
use grpc::convert::status::ToStatus;
use machine::access::Action;
use raft::clock;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Instant, interval, sleep_until};
use tokio_stream::wrappers::ReceiverStream;
use web_port::asking::{Asking, caller};
use web_port::error::ApiError;
use web_port::session::Session;

use super::{Api, perform};
use crate::limits::EVENTS_QUEUED_MAX;

/// Interval between checks for changes.
const TICK: Duration = Duration::from_millis(500);
/// A stream ends after this time; the reader then reconnects.
const LASTS_MAX: Duration = Duration::from_secs(5 * 60);
/// How long a reader waits before it reconnects.
const COMES_BACK_AFTER: Duration = Duration::from_millis(500);
/// After this time without another event, the reader gets the event `alive`: the calls may take long, and a user with few
/// rights gets few events.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// A kind of event.
struct Topic {
    name: &'static str,
    method: &'static str,
    request: fn() -> Bytes,
    /// Ticks between calls.
    ticks: u32,
    /// After this number of ticks the event is sent even if nothing changed.
    silence_ticks: u32,
    /// Whether the result is equal for all readers that may see the cluster.
    is_same: bool,
}

/// The last shared result, and its time.
type Kept = Mutex<Option<(Instant, Arc<str>)>>;

/// The results that readers share. The mutexes are tokio's, because a second reader waits while the first one calls.
#[derive(Default)]
pub struct Shared([Kept; TOPICS.len()]);

const TOPICS: [Topic; 4] = [
    Topic {
        name: "cluster",
        method: "ClusterStatus",
        request: Bytes::new,
        ticks: 1,
        silence_ticks: 4,
        is_same: true,
    },
    Topic {
        name: "traffic",
        method: "Traffic",
        request: no_history,
        ticks: 4,
        silence_ticks: 4,
        is_same: true,
    },
    Topic {
        name: "lags",
        method: "ListLags",
        request: worst_lags,
        ticks: 10,
        silence_ticks: 10,
        is_same: false,
    },
    Topic {
        name: "doctor",
        method: "Doctor",
        request: Bytes::new,
        ticks: 20,
        silence_ticks: 20,
        is_same: true,
    },
];

fn no_history() -> Bytes {
    prost::Message::encode_to_vec(&proto::admin::TrafficRequest { since_unix_ms: i64::MAX }).into()
}

fn worst_lags() -> Bytes {
    let request = proto::admin::ListLagsRequest { limit: 100, ..Default::default() };
    prost::Message::encode_to_vec(&request).into()
}

/// Sends events until the reader disconnects, the node stops, or the credentials are no longer valid. The stream also ends
/// after [`LASTS_MAX`] and when its cookie expires, so that the reader reconnects with its newest cookie.
pub fn stream(
    api: Api,
    edge: Arc<Broker>,
    asking: Asking,
    session: Option<&Session>,
) -> Sse<impl Stream<Item = Result<Event, Infallible>> + use<>> {
    let left = |session: &Session| Duration::from_millis(session.ends_ms().saturating_sub(clock::now_ms()));
    let ends = Instant::now() + session.map_or(LASTS_MAX, left).min(LASTS_MAX);
    let (events, told) = mpsc::channel(EVENTS_QUEUED_MAX);
    tokio::spawn(async move {
        let caller = caller(&asking);
        tokio::select! {
            biased;
            _ = edge.access.until_refused(&caller, &[Listing]) => {
                // A reader that is too slow for it learns the same when it reconnects.
                let _ = events.try_send(Ok(Event::default().event("over").data("{}")));
            }
            () = sleep_until(ends) => {}
            () = tell(&api, &asking, &events) => {}
            () = events.closed() => {}
            () = api.closing.cancelled() => {}
        }
    });
    let alive = KeepAlive::new().interval(SILENCE_MAX).event(Event::default().event("alive").data("{}"));
    Sse::new(ReceiverStream::new(told)).keep_alive(alive)
}

/// Sends events. Returns when the reader has disconnected.
async fn tell(api: &Api, asking: &Asking, events: &mpsc::Sender<Result<Event, Infallible>>) {
    let _ = events.send(Ok(Event::default().retry(COMES_BACK_AFTER))).await;
    let mut last: [(Option<Arc<str>>, u32); TOPICS.len()] = Default::default();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for tick in 0_u32.. {
        ticks.tick().await;
        for (at, (before, told_at)) in last.iter_mut().enumerate() {
            let topic = &TOPICS[at];
            if tick % topic.ticks != 0 {
                continue;
            }
            // The reader may not see it, or the call failed.
            let Ok(json) = asked(api, asking, at).await else { continue };
            if Some(&json) == before.as_ref() && tick - *told_at < topic.silence_ticks {
                continue;
            }
            let event = Event::default().event(topic.name).data(&json);
            (*before, *told_at) = (Some(json), tick);
            if events.send(Ok(event)).await.is_err() {
                return;
            }
        }
    }
}

/// The current data of an event, for this reader.
async fn asked(api: &Api, asking: &Asking, at: usize) -> Result<Arc<str>, ApiError> {
    let topic = &TOPICS[at];
    let perform = async {
        let json = perform(api, topic.method, asking.clone(), (topic.request)()).await?;
        Ok::<Arc<str>, ApiError>(String::from_utf8_lossy(&json).into())
    };
    if !topic.is_same {
        return perform.await;
    }
    api.edge()?.access.admit(&caller(asking), &[Cluster(Action::Get)]).map_err(|fault| fault.grpc())?;
    let mut kept = api.shared.0[at].lock().await;
    let fresh = TICK * topic.ticks * 4 / 5;
    if let Some((_, json)) = kept.as_ref().filter(|(since, _)| since.elapsed() < fresh) {
        return Ok(json.clone());
    }
    let json = perform.await?;
    *kept = Some((Instant::now(), json.clone()));
    Ok(json)
}
