//! Cookies that are encrypted with the cluster's secrets key: every node can read them, and only a node can create one.

use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::COOKIE;
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use credentials::secrets_key::SecretsKey;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::ApiError;

/// A kind of cookie.
pub struct SealedCookie {
    /// Its name in the headers.
    pub name: &'static str,
    /// A browser sends it only to paths below this one.
    pub path: &'static str,
    /// The name that its encrypted value is bound to. It has a space, so a user's encrypted secret is never such a value.
    pub sealed_for: &'static str,
    /// How long a browser keeps it. The value must contain its own end.
    pub age_max: Duration,
}

impl SealedCookie {
    /// The value of this cookie in the headers of a request. Another cluster of the same domain may have set one of the same name.
    pub fn read<T: DeserializeOwned>(&self, headers: &HeaderMap, key: &SecretsKey) -> Option<T> {
        self.texts(headers).find_map(|text| {
            let opened = key.open(self.sealed_for, &BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()?;
            serde_json::from_slice(&opened).ok()
        })
    }

    /// The encrypted values with this name. The cookies of others, such as a proxy, can have any bytes.
    pub(crate) fn texts<'h>(&self, headers: &'h HeaderMap) -> impl Iterator<Item = &'h [u8]> + use<'h> {
        let name = self.name.as_bytes();
        let cookies =
            headers.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies.filter_map(move |cookie| cookie.trim_ascii().strip_prefix(name)?.strip_prefix(b"="))
    }

    /// The header that sets this cookie.
    pub fn set(&self, value: &impl Serialize, key: &SecretsKey, is_tls: bool) -> Result<String, ApiError> {
        let plain = serde_json::to_vec(value).expect("a cookie has only texts and numbers");
        let sealed =
            key.seal(self.sealed_for, &plain).map_err(|error| ApiError::unavailable(error.to_string()))?;
        Ok(self.header(&BASE64_URL_SAFE_NO_PAD.encode(sealed), self.age_max.as_secs(), is_tls))
    }

    /// The header that deletes this cookie.
    pub fn delete(&self, is_tls: bool) -> String {
        self.header("", 0, is_tls)
    }

    fn header(&self, value: &str, age_s: u64, is_tls: bool) -> String {
        let SealedCookie { name, path, .. } = self;
        let secure = if is_tls { "; Secure" } else { "" };
        format!("{name}={value}; Path={path}; Max-Age={age_s}; HttpOnly; SameSite=Strict{secure}")
    }
}
