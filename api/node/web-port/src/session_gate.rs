//! The steps around every request that concern its session: an up-to-date catalog before it, and a new cookie after it.
//!
//! The authorizer decides by this node's catalog whether a session lives. That catalog can lack a logout at another node, for a
//! moment or since a restart. So a quorum of `meta` confirms it first.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::Request;
use axum::http::header::SET_COOKIE;
use axum::http::{HeaderMap, Method};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker::Broker;
use broker::connections::Peer;
use machine::names::RaftGroupId;
use raft::clock;
use tokio::time::Instant;

use crate::asking::{self, caller};
use crate::error::ApiError;
use crate::limits::{SESSION_CONFIRM_WAIT_MAX, SESSION_READ_WAIT_MAX};
use crate::session::Session;
use crate::{Admission, EVENTS, browser};

/// Header of requests that a page sends without an action of its user. They do not extend the session.
const BACKGROUND: &str = "x-ledgermq-background";

/// This node's knowledge of ended sessions.
#[derive(Debug)]
pub struct SessionGate {
    /// The start of this node. It is no time of the wall clock, which may be set back afterwards.
    started: Instant,
    /// Whether a quorum has confirmed the catalog since then.
    was_confirmed: AtomicBool,
}

impl Default for SessionGate {
    fn default() -> SessionGate {
        SessionGate { started: Instant::now(), was_confirmed: AtomicBool::new(false) }
    }
}

impl SessionGate {
    /// Whether this node has run since a login, so that it has not missed the logout because it was down.
    fn runs_since(&self, begun_ms: u64, now_ms: u64) -> bool {
        u128::from(now_ms.saturating_sub(begun_ms)) <= self.started.elapsed().as_millis()
    }

    /// Brings the catalog up to date. Without a quorum a session may still read, because an operator needs the console most
    /// then, but not if the session may have ended while this node was down.
    async fn confirm(&self, edge: &Broker, session: &Session, only_reads: bool) -> Result<(), ApiError> {
        let is_known =
            self.was_confirmed.load(Ordering::Relaxed) || self.runs_since(session.begun_ms, clock::now_ms());
        let is_optional = only_reads && is_known;
        if is_optional && edge.facts.leader_of(RaftGroupId::META).is_none() {
            return Ok(());
        }
        let wait = if is_optional { SESSION_READ_WAIT_MAX } else { SESSION_CONFIRM_WAIT_MAX };
        match edge.facts.confirm_catalog(Instant::now() + wait).await {
            Ok(()) => {
                self.was_confirmed.store(true, Ordering::Relaxed);
                Ok(())
            }
            Err(_) if is_optional => Ok(()),
            // A 401 leads the console to the login, and a new session may read.
            Err(_) if only_reads => Err(ApiError::nobody(errors::session_unconfirmed())),
            Err(_) => Err(ApiError::unavailable(errors::session_no_quorum())),
        }
    }
}

/// Runs a request. If it has a session, it extends that session.
pub async fn run(admission: &Admission, peer: &Peer, request: Request, next: Next) -> Response {
    let (method, path, headers) = (request.method(), request.uri().path(), request.headers());
    let edge = admission
        .edge()
        .ok()
        .filter(|edge| edge.access.authorizer.is_closed() && !begins_or_ends(method, path));
    let Some((edge, session)) =
        edge.and_then(|edge| asking::session(admission, &edge, headers).map(|it| (edge, it)))
    else {
        return next.run(request).await;
    };
    let (extends, is_tls) = (shows_activity(path, headers), browser::uses_tls(headers, peer));
    let caller = caller(&asking::of_session(admission, &session, peer));
    let lives = || edge.access.authorizer.knows(&edge.facts.catalog(), &caller);
    // The route itself refuses a session that is known to have ended.
    if let Err(error) = admission.gate.confirm(&edge, &session, method.is_safe()).await
        && lives()
    {
        return error.into_response();
    }
    let renewed = session.used(clock::now_ms()).filter(|_| extends);
    let mut response = next.run(request).await;
    // Another page may have logged out meanwhile.
    if let Some(session) = renewed.filter(|_| response.status().is_success() && lives())
        && let Some(key) = edge.access.authorizer.key()
        && let Some(cookie) = session.set_cookie(key, is_tls).ok().and_then(|cookie| cookie.parse().ok())
    {
        response.headers_mut().entry(SET_COOKIE).or_insert(cookie);
    }
    response
}

/// Whether a route belongs to a login or a logout. These must work whatever became of an earlier session.
fn begins_or_ends(method: &Method, path: &str) -> bool {
    path.starts_with("/session/") || path == "/session" && !method.is_safe()
}

/// Automatic requests of a page do not show that its user is active.
fn shows_activity(path: &str, headers: &HeaderMap) -> bool {
    !headers.contains_key(BACKGROUND) && path != EVENTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_login_counts_also_after_the_clock_was_set_back() {
        let (gate, day_ms) = (SessionGate::default(), 24 * 60 * 60 * 1_000);
        let now_ms = clock::now_ms() - day_ms;
        assert!(gate.runs_since(now_ms, now_ms));
        assert!(!gate.runs_since(now_ms - day_ms, now_ms));
    }
}
