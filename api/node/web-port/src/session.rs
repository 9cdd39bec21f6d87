//! Sessions of the console: a cookie that every node of the cluster accepts.
//!
//! The cookie contains the user's name and secret, encrypted with the cluster's secrets key. So nodes store no sessions, and
//! only they can create a cookie. [`broker::access::session`] decides whether its session still lives.
//!
//! A node of an older version drops the fields that it does not know when it renews a cookie, so each needs a safe default.
//!
//! The session of a person from an identity provider has their groups instead of a secret. Each request gets the current rules of
//! the users that these groups are mapped to.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::http::HeaderMap;
use broker::access::person::Person;
use credentials::secrets_key::SecretsKey;
use machine::catalog::Catalog;
use machine::names::ClusterId;
use serde::{Deserialize, Serialize};

use crate::cookie::SealedCookie;
use crate::error::ApiError;

/// A session ends after this time without a request.
pub const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
/// A session ends at the latest this time after the login.
pub const AGE_MAX: Duration = Duration::from_secs(12 * 60 * 60);
const _: () = assert!(AGE_MAX.as_millis() < machine::limits::SESSION_END_KEPT_MS as u128);
/// Age at which the cookie is replaced. It contains the time of the last request, with this precision.
const RENEWED_AFTER: Duration = Duration::from_secs(60);

const SESSION: SealedCookie = SealedCookie {
    name: "ledgermq_session",
    path: "/",
    sealed_for: " session of the console",
    age_max: AGE_MAX,
};

/// The session of a user or a person.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The name of the user or person.
    pub user: String,
    /// The user's secret. Empty for a person.
    pub secret: String,
    /// The sign-in of a person.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sign_in: Option<SignIn>,
    /// The time of the login, in milliseconds since 1970.
    pub(crate) begun_ms: u64,
    /// The time of the last request, in milliseconds since 1970, up to [`RENEWED_AFTER`] too early.
    used_ms: u64,
    /// The version of the catalog before the login was checked.
    #[serde(default)]
    pub(crate) catalog_version: u64,
    /// The id of the cluster at the login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster: Option<ClusterId>,
    /// Whether the client used TLS at the login. Behind a proxy, later requests may not show that.
    #[serde(default)]
    is_tls: bool,
}

/// The result of a sign-in at an identity provider.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignIn {
    /// The provider. The groups mean nothing for another provider.
    pub issuer: String,
    /// The person's groups that were mapped to users.
    pub groups: BTreeSet<String>,
    /// A hash of the users that `groups` mapped to at the sign-in. Their names may not fit into a cookie.
    /// 0 in cookies of older versions.
    #[serde(default)]
    pub users_hash: u64,
    /// The session ends this long after the sign-in.
    pub age_max_ms: u64,
}

/// The identity provider of a node, as far as the requests of an open session need it.
pub trait IdentityProvider: Send + Sync {
    /// The session under the options of now, which may allow less time. `None` if it began elsewhere, or has expired.
    fn adopt(&self, session: Session) -> Option<Session>;

    /// The person of a session, with the users that their groups are mapped to now. `None` if the session began elsewhere.
    fn person(&self, session: &Session) -> Option<Person>;
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Session({}, ..)", self.user)
    }
}

impl Session {
    /// A new session.
    pub fn begin(user: String, secret: String, now_ms: u64) -> Session {
        Session {
            user,
            secret,
            sign_in: None,
            begun_ms: now_ms,
            used_ms: now_ms,
            catalog_version: 0,
            cluster: None,
            is_tls: false,
        }
    }

    /// The session with the circumstances of its login.
    pub fn begun_with(self, catalog: &Catalog, is_tls: bool) -> Session {
        Session { catalog_version: catalog.version, cluster: catalog.cluster_id, is_tls, ..self }
    }

    /// A new session of a person.
    pub fn of_person(name: String, sign_in: SignIn, now_ms: u64) -> Session {
        Session { sign_in: Some(sign_in), ..Session::begin(name, String::new(), now_ms) }
    }

    /// Reads the session from the cookie in the headers. `None` if there is none or it has expired. A cookie from a clock that was
    /// far ahead counts as expired: it would outlast its limits by that clock's error.
    pub fn of_headers(headers: &HeaderMap, key: &SecretsKey, now_ms: u64) -> Option<Session> {
        let valid_ms = |it: &Session| it.used_ms.saturating_sub(IDLE_MAX.as_millis() as u64)..it.ends_ms();
        SESSION.read(headers, key).filter(|session: &Session| valid_ms(session).contains(&now_ms))
    }

    /// As [`Session::of_headers`], but also if this cookie was idle for too long: a copy of it may have been renewed.
    pub fn to_log_out(headers: &HeaderMap, key: &SecretsKey, now_ms: u64) -> Option<Session> {
        SESSION.read(headers, key).filter(|session: &Session| now_ms < session.last_ms())
    }

    /// When it ends without further requests, in milliseconds since 1970.
    pub fn ends_ms(&self) -> u64 {
        (self.used_ms + IDLE_MAX.as_millis() as u64).min(self.last_ms())
    }

    /// When it ends in spite of further requests, in milliseconds since 1970.
    pub(crate) fn last_ms(&self) -> u64 {
        let age_ms = AGE_MAX.as_millis() as u64;
        self.begun_ms + self.sign_in.as_ref().map_or(age_ms, |sign_in| sign_in.age_max_ms.min(age_ms))
    }

    /// The session with a new time of the last request. `None` if the cookie is still new enough.
    pub fn used(&self, now_ms: u64) -> Option<Session> {
        let is_due = now_ms >= self.used_ms + RENEWED_AFTER.as_millis() as u64;
        is_due.then(|| Session { used_ms: now_ms, ..self.clone() })
    }

    /// The header that sets the cookie.
    pub fn set_cookie(&self, key: &SecretsKey, is_tls: bool) -> Result<String, ApiError> {
        SESSION.set(self, key, is_tls || self.is_tls)
    }
}

/// Whether the headers have a cookie with the name of a session's, valid or not.
pub(crate) fn has_cookie(headers: &HeaderMap) -> bool {
    SESSION.texts(headers).next().is_some()
}

/// The header that deletes the cookie.
pub fn no_cookie(is_tls: bool) -> String {
    SESSION.delete(is_tls)
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;
    use axum::http::header::COOKIE;
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;

    use super::*;

    fn headers(cookie: &str) -> HeaderMap {
        HeaderMap::from_iter([(COOKIE, HeaderValue::from_str(cookie).unwrap())])
    }

    fn value_of(set_cookie: &str) -> String {
        set_cookie.split(';').next().unwrap().to_owned()
    }

    #[test]
    fn a_cookie_is_a_session_until_it_is_over() {
        let (key, minute_ms) = (SecretsKey::of_bytes(&[7; 32]), 60_000);
        let session = Session::begin("eve".into(), "secret".into(), 1_000_000);
        let set = session.set_cookie(&key, true).unwrap();
        assert!(set.contains("HttpOnly; SameSite=Strict; Secure") && !set.contains("secret"), "{set}");
        let sent = headers(&format!("theme=dark; {}", value_of(&set)));
        let at = |now_ms| Session::of_headers(&sent, &key, now_ms);
        assert_eq!(at(1_000_000), Some(session.clone()));
        assert_eq!(at(1_000_000 + 30 * minute_ms - 1), Some(session.clone()));
        assert_eq!(at(1_000_000 + 30 * minute_ms), None, "idle for too long");

        assert_eq!(session.used(1_000_000 + minute_ms - 1), None);
        let mut used = session;
        for minute in 1..=12 * 60 {
            used = used.used(1_000_000 + minute * minute_ms).expect("a minute has passed");
        }
        assert_eq!(used.ends_ms(), 1_000_000 + 12 * 60 * minute_ms, "a session lasts at most twelve hours");
        assert_eq!(Session::of_headers(&headers("theme=dark"), &key, 0), None);
    }

    #[test]
    fn a_cookie_from_a_clock_that_was_far_ahead_is_no_session() {
        let (key, hour_ms) = (SecretsKey::of_bytes(&[7; 32]), 3_600_000);
        let session = Session::begin("eve".into(), "secret".into(), 72 * hour_ms);
        let sent = headers(&value_of(&session.set_cookie(&key, true).unwrap()));
        assert_eq!(Session::of_headers(&sent, &key, 71 * hour_ms), None);
        assert_eq!(Session::of_headers(&sent, &key, 72 * hour_ms - 60_000), Some(session));
    }

    #[test]
    fn a_cookie_of_a_released_version_is_found_among_those_of_others() {
        let key = SecretsKey::of_bytes(&[7; 32]);
        let released = serde_json::json!({ "user": "eve", "secret": "s", "begun_ms": 1, "used_ms": 1 });
        let own = value_of(&SESSION.set(&released, &key, false).unwrap());
        let line = [b"town=K\xf6ln; ledgermq_session=AQAA; ledgermq_session_2=x;", own.as_bytes()].concat();
        let sent = HeaderMap::from_iter([(COOKIE, HeaderValue::from_bytes(&line).unwrap())]);
        assert_eq!(Session::of_headers(&sent, &key, 1), Some(Session::begin("eve".into(), "s".into(), 1)));
        assert!(has_cookie(&sent) && !has_cookie(&headers("route=ledgermq_session; ledgermq_session_2=x")));
    }

    #[test]
    fn nobody_makes_one_without_the_key_and_what_is_sealed_for_users_is_none() {
        let (key, other) = (SecretsKey::of_bytes(&[7; 32]), SecretsKey::of_bytes(&[8; 32]));
        let session = Session::begin("eve".into(), "secret".into(), 1);
        let sent = headers(&value_of(&session.set_cookie(&other, false).unwrap()));
        assert_eq!(Session::of_headers(&sent, &key, 1), None);
        let plain = serde_json::to_vec(&session).unwrap();
        for sealed in [key.seal("eve", &plain).unwrap(), plain, Vec::new()] {
            let sent = headers(&format!("{}={}", SESSION.name, BASE64_URL_SAFE_NO_PAD.encode(sealed)));
            assert_eq!(Session::of_headers(&sent, &key, 1), None);
        }
        assert!(no_cookie(false).starts_with("ledgermq_session=; Path=/; Max-Age=0"));
    }
}
