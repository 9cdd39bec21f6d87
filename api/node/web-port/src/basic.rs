//! HTTP Basic credentials (RFC 7617). They become a signature, so that the authorizer checks them as it does those of gRPC.

use std::borrow::Cow;

use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use credentials::signature::{DATE_TIME, sign};

/// Asks for Basic credentials. Many HTTP libraries send them only after this challenge.
pub const BASIC_CHALLENGE: &str = "Basic realm=\"LedgerMQ\", charset=\"UTF-8\"";
/// The text that is signed instead of a date, for requests with Basic credentials.
const SHOWN: &str = "shown";

/// The headers, with a signature instead of Basic credentials.
pub fn signed(headers: &HeaderMap) -> Cow<'_, HeaderMap> {
    let Some((name, secret)) = headers.get(AUTHORIZATION).and_then(basic) else {
        return Cow::Borrowed(headers);
    };
    let Ok(value) = HeaderValue::from_str(&sign(&name, secret.as_bytes(), SHOWN.as_bytes())) else {
        return Cow::Borrowed(headers);
    };
    let mut headers = headers.clone();
    headers.insert(AUTHORIZATION, value);
    headers.insert(DATE_TIME, HeaderValue::from_static(SHOWN));
    Cow::Owned(headers)
}

/// The user and the secret of Basic credentials.
fn basic(value: &HeaderValue) -> Option<(String, String)> {
    let (scheme, encoded) = value.to_str().ok()?.split_once(' ')?;
    let decoded =
        BASE64_STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (name, secret) = str::from_utf8(&decoded).ok()?.split_once(':')?;
    Some((name.to_owned(), secret.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn basic_credentials_are_a_user_and_its_secret() {
        let of = |text: &'static str| basic(&HeaderValue::from_static(text));
        // RFC 7617, section 2.
        let aladdin = Some(("Aladdin".to_owned(), "open sesame".to_owned()));
        assert_eq!(of("Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="), aladdin);
        assert_eq!(of("basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="), aladdin);
        assert_eq!(of("Basic YTpiOmM="), Some(("a".to_owned(), "b:c".to_owned())));
        for wrong in ["", "Basic", "Basic !", "Basic YWJj", "Bearer YTpi", "Basic /w=="] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn who_shows_a_secret_is_taken_for_who_signed_with_it() {
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Basic YTpi"));
        let made = signed(&headers);
        assert_eq!(made[AUTHORIZATION], sign("a", b"b", SHOWN.as_bytes()).as_str());
        headers.insert(AUTHORIZATION, HeaderValue::from_static("MQv2-HMAC-SHA1 Credential=a"));
        assert_eq!(signed(&headers).into_owned(), headers);
    }
}
