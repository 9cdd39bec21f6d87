//! A connected client.

use std::collections::HashMap;
use std::sync::atomic::{AtomicI32, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use broker::connections::Peer;
use broker::connections::usage::{LimitedResource, Reservation, ResourceUsage};
use bytes::Bytes;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::pulled_topics::PulledTopics;
use super::signers::Signers;
use super::skipped_runs::SkippedRuns;
use crate::frame::{Fields, Frame};
use crate::handlers::awaited::AwaitedReplies;
use crate::handlers::callers::LastCaller;
use crate::handlers::locking::Unlocks;
use crate::limits::{LANGUAGE_LETTERS_MAX, QUESTIONS_PER_CLIENT_MAX, SILENCE_MAX};

/// A frame for a client.
#[derive(Debug)]
pub struct Outgoing {
    /// The frame.
    pub frame: Frame,
    /// Counts its bytes until the client has read them.
    pub unread: Option<Reservation>,
}

/// When the heartbeats of a client last named each of its consumer groups.
#[derive(Debug, Default)]
pub struct NamedGroups(Mutex<HashMap<String, Instant>>);

impl NamedGroups {
    /// Notes the consumer groups of a heartbeat. Returns those that the client has left without a request. Java clients send
    /// no such request while a heartbeat to another node takes long.
    pub fn note(&self, named: impl IntoIterator<Item = String>, now: Instant) -> Vec<String> {
        let mut groups = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        groups.extend(named.into_iter().map(|group| (group, now)));
        let is_left = |_: &String, at: &mut Instant| now.saturating_duration_since(*at) >= SILENCE_MAX;
        groups.extract_if(is_left).map(|(group, _)| group).collect()
    }
}

/// The connection of a client. A client has one to each broker of its routes.
#[derive(Debug)]
pub struct Client {
    /// The other end.
    pub peer: Peer,
    /// The address of the other end. Each of its messages names it.
    pub address: String,
    /// Cancelled when the connection ends.
    pub gone: CancellationToken,
    /// The number of producer groups in which it is listed.
    pub producer_groups: AtomicUsize,
    usage: Arc<ResourceUsage>,
    outgoing: mpsc::Sender<Outgoing>,
    /// The client's id, which its first heartbeat names.
    id: OnceLock<String>,
    /// The id in its first request message, which can come before a heartbeat.
    pub replies_to: OnceLock<String>,
    /// Its request messages, with access control.
    pub awaited: AwaitedReplies,
    /// Its language and version, which every frame names.
    program: OnceLock<(String, i32)>,
    /// The caller of its last request.
    pub last_caller: LastCaller,
    /// The secrets that have signed its requests.
    pub signers: Signers,
    /// The consumer groups in its heartbeats.
    pub named_groups: NamedGroups,
    /// The topics to which its offsets belong.
    pub pulled_topics: PulledTopics,
    /// The messages that its lite pulls have skipped.
    pub skipped_runs: SkippedRuns,
    /// Notifies of a heartbeat that has changed its filters.
    pub resubscribed: Notify,
    /// Its requests that unlock queues now.
    pub unlocks: Unlocks,
    last_opaque: AtomicI32,
    /// The requests that it has not answered yet, by number.
    // A mutex is enough: only administrators' requests wait for a client's answer.
    questions: Mutex<HashMap<i32, oneshot::Sender<Frame>>>,
}

impl Client {
    /// A new connection; `outgoing` writes to it.
    pub fn new(peer: Peer, usage: Arc<ResourceUsage>, outgoing: mpsc::Sender<Outgoing>) -> Client {
        Client {
            address: peer.address.to_string(),
            peer,
            gone: CancellationToken::new(),
            producer_groups: AtomicUsize::new(0),
            usage,
            outgoing,
            id: OnceLock::new(),
            replies_to: OnceLock::new(),
            awaited: AwaitedReplies::default(),
            program: OnceLock::new(),
            last_caller: LastCaller::default(),
            signers: Signers::default(),
            named_groups: NamedGroups::default(),
            pulled_topics: PulledTopics::default(),
            skipped_runs: SkippedRuns::default(),
            resubscribed: Notify::new(),
            unlocks: Unlocks::default(),
            last_opaque: AtomicI32::new(0),
            questions: Mutex::default(),
        }
    }

    /// The client's id, if it has sent a heartbeat on this connection.
    pub fn id(&self) -> Option<&str> {
        self.id.get().map(String::as_str)
    }

    /// Notes the client's id, and returns it. It never changes.
    pub fn identify(&self, id: &str) -> &str {
        self.id.get_or_init(|| id.to_owned())
    }

    /// The language and the version of the client's program. Unknown before its first request.
    pub fn program(&self) -> (&str, i32) {
        self.program.get().map_or(("", 0), |(language, version)| (language.as_str(), *version))
    }

    /// Notes what a request says about the client's program.
    pub fn note_program(&self, request: &Frame) {
        let language = || request.language.chars().take(LANGUAGE_LETTERS_MAX).collect();
        self.program.get_or_init(|| (language(), request.version));
    }

    /// Sends an answer. It is lost if the client has disconnected.
    pub async fn send(&self, outgoing: Outgoing) {
        let _ = self.outgoing.send(outgoing).await;
    }

    /// Sends a request that the client does not answer. Returns whether the connection accepts it: it does not if the client is
    /// gone, or does not read.
    pub fn request(&self, code: i32, fields: Fields, body: Bytes) -> bool {
        let opaque = self.last_opaque.fetch_add(1, Ordering::Relaxed);
        self.push(Frame::one_way(code, opaque, fields, body))
    }

    fn push(&self, frame: Frame) -> bool {
        let unread = self.usage.take(&self.peer.holder, LimitedResource::AnswerBytes, frame.body.len());
        if unread.is_none() && !frame.body.is_empty() {
            return false;
        }
        self.outgoing.try_send(Outgoing { frame, unread }).is_ok()
    }

    /// Whether the client is still connected.
    pub fn is_connected(&self) -> bool {
        !self.gone.is_cancelled() && !self.outgoing.is_closed()
    }

    /// Sends a request, and returns the client's answer. `None` if there is none until the deadline.
    pub async fn ask(&self, code: i32, fields: Fields, body: Bytes, deadline: Instant) -> Option<Frame> {
        let opaque = self.last_opaque.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        {
            let mut questions = self.questions();
            questions.retain(|_, asker| !asker.is_closed());
            if questions.len() >= QUESTIONS_PER_CLIENT_MAX {
                return None;
            }
            questions.insert(opaque, sender);
        }
        if !self.push(Frame::request(code, opaque, fields, body)) {
            return None;
        }
        tokio::select! {
            answer = timeout_at(deadline, answer) => answer.ok()?.ok(),
            () = self.gone.cancelled() => None,
        }
    }

    /// Passes an answer to the one who asked. A late answer is dropped.
    pub fn answered(&self, answer: Frame) {
        let asker = self.questions().remove(&answer.opaque);
        if let Some(asker) = asker {
            let _ = asker.send(answer);
        }
    }

    fn questions(&self) -> MutexGuard<'_, HashMap<i32, oneshot::Sender<Frame>>> {
        self.questions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until nothing can be written to the client.
    pub async fn closed(&self) {
        self.outgoing.closed().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_has_left_the_groups_that_its_heartbeats_do_not_name() {
        let (groups, start) = (NamedGroups::default(), Instant::now());
        let named = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        assert!(groups.note(named(&["orders", "mails"]), start).is_empty());
        assert!(groups.note(named(&["orders"]), start + SILENCE_MAX / 2).is_empty());
        assert_eq!(groups.note(named(&["orders"]), start + SILENCE_MAX), ["mails"]);
        assert!(groups.note(named(&["orders"]), start + SILENCE_MAX).is_empty());
    }
}
