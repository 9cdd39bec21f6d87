//! A sign-in that has begun: its secrets, in an encrypted cookie. Only the browser with that cookie can finish the sign-in.

use axum::http::HeaderMap;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use credentials::secret;
use credentials::secrets_key::SecretsKey;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use web_port::cookie::SealedCookie;
use web_port::error::ApiError;

use crate::limits::{SIGN_IN_ORIGIN_BYTES_MAX, SIGN_IN_PAGE_BYTES_MAX, SIGN_IN_TIME_MAX};

const COOKIE: SealedCookie = SealedCookie {
    name: "ledgermq_sign_in",
    path: "/api/v1/session/oidc",
    sealed_for: " sign-in to the console",
    age_max: SIGN_IN_TIME_MAX,
};
/// The page that the provider sends the browser back to.
const LOGIN_PAGE: &str = "/console/login";

/// A sign-in between its start and the return from the provider.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    /// Binds the provider's redirect to this browser.
    pub state: String,
    /// Binds the ID token to this attempt.
    pub nonce: String,
    /// Binds the code to this attempt (PKCE).
    pub verifier: String,
    /// The address of the login page.
    pub redirect_uri: String,
    /// The page to open afterwards.
    pub to: String,
    ends_ms: u64,
}

impl Attempt {
    /// An attempt with new secrets, for the console at `origin`.
    pub fn begin(origin: &str, to: String, now_ms: u64) -> Result<Attempt, ApiError> {
        let url = Url::parse(origin).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.filter(|url| url.origin().ascii_serialization().len() <= SIGN_IN_ORIGIN_BYTES_MAX);
        let url =
            url.ok_or_else(|| ApiError::bad_request("origin must be the console's URL: https://HOST:PORT"))?;
        Ok(Attempt {
            state: secret::new(),
            nonce: secret::new(),
            verifier: secret::new(),
            redirect_uri: url.origin().ascii_serialization() + LOGIN_PAGE,
            // A browser would drop a larger cookie. The person then starts at the overview.
            to: if to.len() <= SIGN_IN_PAGE_BYTES_MAX { to } else { String::new() },
            ends_ms: now_ms + SIGN_IN_TIME_MAX.as_millis() as u64,
        })
    }

    /// The attempt in the cookie of the headers, if it has this state and has not expired.
    pub fn of_headers(headers: &HeaderMap, key: &SecretsKey, state: &str, now_ms: u64) -> Option<Attempt> {
        COOKIE.read(headers, key).filter(|it: &Attempt| it.state == state && now_ms < it.ends_ms)
    }

    /// The header that sets the cookie.
    pub fn set_cookie(&self, key: &SecretsKey, is_tls: bool) -> Result<String, ApiError> {
        COOKIE.set(self, key, is_tls || self.is_tls())
    }

    /// Whether the browser reaches the console with TLS, which a proxy may end.
    pub fn is_tls(&self) -> bool {
        self.redirect_uri.starts_with("https://")
    }

    /// The verifier's challenge by the method S256.
    pub fn challenge(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, self.verifier.as_bytes()))
    }
}

/// The header that deletes the cookie.
pub fn no_cookie(is_tls: bool) -> String {
    COOKIE.delete(is_tls)
}

#[cfg(test)]
mod tests {
    use axum::http::header::COOKIE;

    use super::*;

    #[test]
    fn only_the_browser_that_began_an_attempt_finishes_it_and_only_in_time() {
        let key = SecretsKey::of_bytes(&[7; 32]);
        let begin = || Attempt::begin("https://mq.example:8082/x?y", "topics".into(), 0).unwrap();
        let (attempt, other) = (begin(), begin());
        assert_eq!(attempt.redirect_uri, "https://mq.example:8082/console/login");
        let set = attempt.set_cookie(&key, true).unwrap();
        let sent = HeaderMap::from_iter([(COOKIE, set.split(';').next().unwrap().parse().unwrap())]);
        let found =
            |headers, state, now_ms| Attempt::of_headers(headers, &key, state, now_ms).map(|it| it.nonce);
        let (none, end_ms) = (HeaderMap::new(), SIGN_IN_TIME_MAX.as_millis() as u64);
        assert_eq!(found(&sent, &attempt.state, end_ms - 1), Some(attempt.nonce.clone()));
        assert_eq!(found(&sent, &attempt.state, end_ms), None);
        assert_eq!(found(&sent, &other.state, 0), None);
        assert_eq!(found(&sent, "", 0), None);
        assert_eq!(found(&none, &attempt.state, 0), None);
        assert!(Attempt::begin("file:///console", String::new(), 0).is_err());
    }
}
