//! Facts about the client of a request. The node's connection may come from a proxy, so they follow from the headers.

use std::net::IpAddr;

use axum::http::header::{ACCEPT_LANGUAGE, FORWARDED, ORIGIN, USER_AGENT};
use axum::http::{HeaderMap, HeaderValue};
use broker::connections::Peer;

use crate::asking::FETCH_SITE;
use crate::basic::BASIC_CHALLENGE;
use crate::session;

/// A browser answers `Basic` with its own box for a password, and keeps that password after a logout. It ignores this scheme.
const SESSION_CHALLENGE: &str = "Session realm=\"LedgerMQ\"";

/// The header `WWW-Authenticate` of a 401 to this request.
pub(crate) fn challenge(headers: &HeaderMap) -> HeaderValue {
    // Without TLS, a browser's GET has neither of the first two headers. PowerShell also says Mozilla, but names no language.
    let is_browser = headers.contains_key(FETCH_SITE)
        || headers.contains_key(ORIGIN)
        || session::has_cookie(headers)
        || headers.contains_key(ACCEPT_LANGUAGE)
            && text(headers, USER_AGENT.as_str()).starts_with("Mozilla/");
    HeaderValue::from_static(if is_browser { SESSION_CHALLENGE } else { BASIC_CHALLENGE })
}

/// Whether the client uses TLS, which a proxy may have ended. A client that lies only gets a stricter cookie.
pub fn uses_tls(headers: &HeaderMap, peer: &Peer) -> bool {
    // The first entry of a list is about the client's own connection.
    let first = |name: &str| text(headers, name).split(',').next().unwrap_or_default().to_ascii_lowercase();
    peer.is_tls
        || first(ORIGIN.as_str()).starts_with("https://")
        || first("x-forwarded-proto").trim() == "https"
        || first(FORWARDED.as_str()).split(';').any(|pair| pair.trim().replace('"', "") == "proto=https")
}

/// The client's address as the nearest proxy names it. Anyone can send the header, so it must give no right and no larger share.
pub fn claimed_address(headers: &HeaderMap) -> Option<IpAddr> {
    let last = headers.get_all("x-forwarded-for").iter().next_back()?.to_str().ok()?;
    last.rsplit(',').next()?.trim().parse().ok()
}

fn text<'h>(headers: &'h HeaderMap, name: &str) -> &'h str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
