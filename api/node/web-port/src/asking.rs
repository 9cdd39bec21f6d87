//! Authenticates HTTP requests, and rejects requests that a page of another site made a browser send.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, REFERER};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use broker::access::session::{self as access, Owner};
use broker::caller::Credentials;
use broker::connections::Peer;
use broker::{Broker, Caller};
use credentials::signature::{DATE_TIME, sign};
use grpc::convert::status::ToStatus;
use machine::access::User;
use raft::clock;
use tonic::Extensions;
use tonic::metadata::MetadataMap;

use crate::error::ApiError;
use crate::session::{Session, has_cookie};
use crate::{Admission, basic};

/// The client id, which every call of the protocol has.
const CLIENT_ID: &str = "x-mq-client-id";
/// Set by browsers: whether a page of another site sent the request (W3C Fetch Metadata).
pub(crate) const FETCH_SITE: &str = "sec-fetch-site";

/// The credentials and the connection of an HTTP request.
#[derive(Clone, Debug)]
pub struct Asking {
    /// The headers that the authorizer checks.
    pub headers: MetadataMap,
    /// Data about the connection.
    pub extensions: Extensions,
}

/// The credentials of a request, with its session if it has one.
pub struct Asked {
    /// The credentials for calls of the admin service.
    pub asking: Asking,
    /// The session from the cookie.
    pub session: Option<Session>,
}

/// Reads the credentials from a cookie, Basic credentials or a signature. The authorizer checks them later.
pub fn asked(admission: &Admission, edge: &Broker, headers: &HeaderMap, peer: &Peer) -> Asked {
    let session = session(admission, edge, headers);
    let asking = match &session {
        Some(session) => of_session(admission, session, peer),
        None => asking(basic::signed(headers).into_owned(), peer),
    };
    Asked { asking, session }
}

/// The session of a request that has no other credentials. `None` if it is idle, or from a provider that this node does not use.
pub(crate) fn session(admission: &Admission, edge: &Broker, headers: &HeaderMap) -> Option<Session> {
    let key = edge.access.authorizer.key().filter(|_| !headers.contains_key(AUTHORIZATION))?;
    let session = Session::of_headers(headers, key, clock::now_ms())?;
    match session.sign_in {
        Some(_) => admission.provider.as_ref()?.adopt(session),
        None => Some(session),
    }
}

/// A session as the authorizer knows it.
pub fn decided(admission: &Admission, session: &Session) -> access::Session {
    let owner = match admission.provider.as_ref().and_then(|provider| provider.person(session)) {
        Some(person) => Owner::Person(person),
        None => Owner::user(session.user.clone(), &session.secret),
    };
    let Session { begun_ms, catalog_version, cluster, .. } = *session;
    access::Session { owner, begun_ms, catalog_version, cluster, ends_ms: session.last_ms() }
}

/// The credentials of a session. They are an extension of the request, which no client can set. A session is not idle during
/// its request, so only its age can end it by time.
pub fn of_session(admission: &Admission, session: &Session, peer: &Peer) -> Asking {
    let session = decided(admission, session);
    let mut asking = asking(HeaderMap::new(), peer);
    let caller = Caller { credentials: Credentials::Session(Arc::new(session)), ..caller(&asking) };
    asking.extensions.insert(caller);
    asking
}

/// The credentials of a user with this secret.
pub fn showing(user: &str, secret: &str, peer: &Peer) -> Asking {
    asking(signed_by(user, secret), peer)
}

/// The caller with these credentials.
pub fn caller(asking: &Asking) -> Caller {
    let of_headers = || grpc::caller::of_headers(asking.headers.as_ref(), asking.extensions.get().cloned());
    asking.extensions.get().cloned().unwrap_or_else(of_headers)
}

/// The user of a request; `None` without access control. A disabled user cannot have a session.
pub fn known(edge: &Broker, asking: &Asking) -> Result<Option<User>, ApiError> {
    let catalog = edge.facts.catalog();
    let user = edge.access.authorizer.identify(&catalog, &caller(asking)).map_err(|fault| fault.grpc())?;
    match user.as_ref().is_some_and(|user| !user.enabled) {
        true => Err(ApiError::disabled()),
        false => Ok(user.map(Cow::into_owned)),
    }
}

fn signed_by(user: &str, secret: &str) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let date = (clock::now_ms() / 1_000).to_string();
    if let Ok(signature) = HeaderValue::from_str(&sign(user, secret.as_bytes(), date.as_bytes())) {
        headers.insert(AUTHORIZATION, signature);
        headers.insert(DATE_TIME, date.parse().expect("a number"));
    }
    headers
}

fn asking(headers: HeaderMap, peer: &Peer) -> Asking {
    let mut passed_on = HeaderMap::new();
    for name in [AUTHORIZATION.as_str(), DATE_TIME] {
        if let Some(value) = headers.get(name) {
            passed_on.insert(name.parse::<axum::http::HeaderName>().expect("a name"), value.clone());
        }
    }
    passed_on.insert(CLIENT_ID, HeaderValue::from_static("console"));
    let mut extensions = Extensions::new();
    extensions.insert(peer.clone());
    Asking { headers: MetadataMap::from_headers(passed_on), extensions }
}

/// Rejects requests that a page of another site made a browser send (CSRF). POST requests must have JSON: a browser sends JSON
/// to another site only after a preflight request, which this port never allows.
///
/// # Errors
/// [`ApiError`] if the request is rejected.
pub(crate) fn is_own_page(method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    is_not_cross_site(headers)?;
    match *method == Method::POST && !has_content_type(headers, "application/json") {
        true => Err(ApiError::with(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "send JSON with the header `content-type: application/json`",
        )),
        false => Ok(()),
    }
}

/// As [`is_own_page`], but programs may send any content type: `curl --data-binary` calls its bytes a form. A browser sends
/// `origin` with every POST, and a page cannot prevent that. The other headers are for browsers from before that rule. Bytes
/// need a preflight request, as JSON does. Only the console's cookie counts: a program returns those of a load balancer, too.
///
/// # Errors
/// [`ApiError`] if the request is rejected.
pub(crate) fn is_own_page_or_program(method: &Method, headers: &HeaderMap) -> Result<(), ApiError> {
    let is_browser = has_cookie(headers)
        || [ORIGIN.as_str(), REFERER.as_str(), FETCH_SITE].iter().any(|name| headers.contains_key(*name));
    match is_browser && !has_content_type(headers, "application/octet-stream") {
        true => is_own_page(method, headers),
        false => is_not_cross_site(headers),
    }
}

fn is_not_cross_site(headers: &HeaderMap) -> Result<(), ApiError> {
    match headers.get(FETCH_SITE).is_some_and(|site| site == "cross-site") {
        true => Err(ApiError::forbidden("rejected: a page of another site sent this request")),
        false => Ok(()),
    }
}

fn has_content_type(headers: &HeaderMap, kind: &str) -> bool {
    let given = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    given.is_some_and(|given| given.trim().to_ascii_lowercase().starts_with(kind))
}

/// Rejects requests to a host name that is not this machine's own (DNS rebinding). It matters on a loopback port without access
/// control: a page of another site could reach that port by a name that resolves to this machine.
///
/// # Errors
/// [`ApiError`] if the request is rejected.
pub(crate) fn is_own_name(headers: &HeaderMap) -> Result<(), ApiError> {
    let host = headers.get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    let is_own = name.parse::<IpAddr>().is_ok()
        || name.eq_ignore_ascii_case("localhost")
        || name.to_ascii_lowercase().ends_with(".localhost");
    match is_own {
        true => Ok(()),
        false => Err(ApiError::forbidden(
            "this node has no access control, so it answers only to localhost or an IP address: use one of these in the URL",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (axum::http::HeaderName::from_static(name), value.parse().unwrap()))
            .collect()
    }

    #[test]
    fn pages_of_others_get_nothing_done() {
        let json = headers(&[("content-type", "application/json; charset=utf-8")]);
        assert!(is_own_page(&Method::POST, &json).is_ok());
        assert!(is_own_page(&Method::GET, &headers(&[("sec-fetch-site", "same-origin")])).is_ok());
        for form in ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=x"] {
            assert!(is_own_page(&Method::POST, &headers(&[("content-type", form)])).is_err(), "{form}");
        }
        assert!(is_own_page(&Method::POST, &headers(&[])).is_err());
        assert!(is_own_page(&Method::GET, &headers(&[("sec-fetch-site", "cross-site")])).is_err());
    }

    #[test]
    fn a_name_that_anybody_may_give_is_not_ours() {
        for own in
            ["127.0.0.1:8082", "[::1]:8082", "localhost:8082", "LOCALHOST", "node.localhost:1", "10.0.0.7"]
        {
            assert!(is_own_name(&headers(&[("host", own)])).is_ok(), "{own}");
        }
        for other in ["evil.example:8082", "127.0.0.1.evil.example", "localhost.evil.example", ""] {
            assert!(is_own_name(&headers(&[("host", other)])).is_err(), "{other}");
        }
        assert!(is_own_name(&HeaderMap::new()).is_err());
    }
}
