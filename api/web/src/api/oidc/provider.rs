//! Calls the identity provider.
//!
//! Each sign-in reads the provider's metadata and keys anew. Sign-ins are rare, and without a cache a new key works at once, and
//! a withdrawn key is refused at once.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use credentials::pem::Trust;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::OidcOptions;
use super::attempt::Attempt;
use super::claims::Claims;
use super::token::{self, Expected, Keys};
use crate::api::error::ApiError;
use crate::limits::{
    PROVIDER_ANSWER_BYTES_MAX, PROVIDER_CALL_TIMEOUT, PROVIDER_CALLS_MAX, PROVIDER_TEXT_CHARS_MAX,
};

/// A client of the provider.
#[derive(Debug)]
pub struct Provider {
    options: OidcOptions,
    issuer: Url,
    http: Client,
    calls: Semaphore,
    call_timeout: Duration,
}

/// The provider's description of itself (OpenID Connect Discovery 3).
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: Option<String>,
}

impl Provider {
    /// Reads the files of the options. The error names the key to correct.
    pub fn new(options: &OidcOptions) -> Result<Provider, String> {
        let issuer =
            Url::parse(&options.issuer).map_err(|error| format!("oidc.issuer is no URL: {error}"))?;
        options.client_secret.as_deref().map(read_secret).transpose()?;
        // This fails only if it is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        // A redirect could lead the client's secret to another host.
        let builder = Client::builder().redirect(Policy::none()).user_agent("ledgermq");
        let builder = if is_loopback(&issuer) { builder.no_proxy() } else { builder };
        let builder = match &options.authority {
            Some(file) => {
                let trust = Trust::read(file).map_err(|error| format!("oidc.authority: {error}"))?;
                let tls = rustls::ClientConfig::builder().dangerous().with_custom_certificate_verifier(trust);
                builder.tls_backend_preconfigured(tls.with_no_client_auth())
            }
            // Without TLS the machine needs no authorities.
            None if issuer.scheme() == "http" => builder.tls_certs_only([]),
            None => builder,
        };
        let http = builder.build().map_err(|error| {
            format!(
                "cannot use this machine's authorities for oidc.issuer ({}): set oidc.authority",
                cause(&error)
            )
        })?;
        let calls = Semaphore::new(PROVIDER_CALLS_MAX);
        Ok(Provider { options: options.clone(), issuer, http, calls, call_timeout: PROVIDER_CALL_TIMEOUT })
    }

    /// The issuer's host.
    pub fn host(&self) -> &str {
        self.issuer.host_str().unwrap_or_default()
    }

    /// The page of the provider at which a person signs in.
    pub async fn authorization_url(&self, attempt: &Attempt) -> Result<Url, ApiError> {
        let mut url = self.endpoint(&self.metadata().await?.authorization_endpoint)?;
        let others = self.options.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        let scopes: Vec<&str> = ["openid"].into_iter().chain(others).collect();
        url.query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.options.client_id)
            .append_pair("redirect_uri", &attempt.redirect_uri)
            .append_pair("scope", &scopes.join(" "))
            .append_pair("state", &attempt.state)
            .append_pair("nonce", &attempt.nonce)
            .append_pair("code_challenge", &attempt.challenge())
            .append_pair("code_challenge_method", "S256");
        Ok(url)
    }

    /// Exchanges a code for the verified claims of its person.
    pub async fn claims(&self, attempt: &Attempt, code: &str) -> Result<Claims, ApiError> {
        let OidcOptions { issuer, client_id, groups_claim, .. } = &self.options;
        let invalid = |reason: &str| ApiError::nobody(errors::sign_in_token(reason));
        let metadata = self.metadata().await?;
        let tokens: Tokens =
            self.call("token endpoint", self.token_request(&metadata, attempt, code)?).await?;
        let keys: Keys = self.call("keys", self.http.get(self.endpoint(&metadata.jwks_uri)?)).await?;
        let expected = Expected { issuer, client_id, nonce: &attempt.nonce };
        let claims = token::verify(&tokens.id_token, &keys, &expected).map_err(invalid)?;

        // The standard lets a provider keep the claims of scopes out of the ID token.
        let user_info = metadata.userinfo_endpoint.zip(tokens.access_token);
        let Some((url, access_token)) = user_info.filter(|_| claims.get(groups_claim).is_none()) else {
            return Ok(claims);
        };
        let request = self.http.get(self.endpoint(&url)?).bearer_auth(access_token);
        let more: Claims = self.call("UserInfo endpoint", request).await?;
        match more.subject() == claims.subject() {
            true => Ok(claims.complete(more)),
            false => Err(invalid("the UserInfo endpoint describes another person")),
        }
    }

    async fn metadata(&self) -> Result<Metadata, ApiError> {
        let issuer = &self.options.issuer;
        let url =
            self.endpoint(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))?;
        let metadata: Metadata = self.call("discovery", self.http.get(url)).await?;
        match metadata.issuer == *issuer {
            true => Ok(metadata),
            false => Err(unusable(&format!(
                "its issuer is {}, but oidc.issuer is {issuer}",
                quoted(&metadata.issuer)
            ))),
        }
    }

    /// Parses an address of the provider. Only a provider on loopback may have addresses without TLS, and only on loopback.
    fn endpoint(&self, address: &str) -> Result<Url, ApiError> {
        let is_local = |url: &Url| url.scheme() == "http" && is_loopback(url);
        let is_safe = |url: &Url| url.scheme() == "https" || is_local(url) && is_local(&self.issuer);
        let url = Url::parse(address).ok().filter(is_safe);
        url.ok_or_else(|| unusable(&format!("its address {} is not HTTPS", quoted(address))))
    }

    fn token_request(
        &self,
        metadata: &Metadata,
        attempt: &Attempt,
        code: &str,
    ) -> Result<RequestBuilder, ApiError> {
        let client_id = self.options.client_id.as_str();
        // It is read for each sign-in, so a new secret needs no restart.
        let secret = self.options.client_secret.as_deref().map(read_secret).transpose().map_err(|error| {
            tracing::error!(error, "cannot sign a person in");
            unusable("this node cannot read oidc.client_secret")
        })?;
        let mut request = self.http.post(self.endpoint(&metadata.token_endpoint)?);
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &attempt.redirect_uri),
            ("code_verifier", &attempt.verifier),
        ];
        let offers =
            |method: &str| metadata.token_endpoint_auth_methods_supported.iter().any(|it| it == method);
        match secret.as_deref() {
            None => fields.push(("client_id", client_id)),
            Some(secret) if offers("client_secret_post") && !offers("client_secret_basic") => {
                fields.extend([("client_id", client_id), ("client_secret", secret)]);
            }
            // RFC 6749, section 2.3.1: both are encoded as in a form first.
            Some(secret) => request = request.basic_auth(encoded(client_id), Some(encoded(secret))),
        }
        let form: Vec<String> =
            fields.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect();
        Ok(request.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form.join("&")))
    }

    /// Sends a request, and parses its answer. `what` names the endpoint in errors.
    async fn call<T: DeserializeOwned>(&self, what: &str, request: RequestBuilder) -> Result<T, ApiError> {
        let in_turn = async {
            let _turn = self.calls.acquire().await;
            answer_of(request).await
        };
        let late = |_| Err(format!("no answer within {:?}", self.call_timeout));
        let answer = timeout(self.call_timeout, in_turn).await.unwrap_or_else(late);
        answer.map_err(|reason| unusable(&format!("{what}: {reason}")))
    }
}

async fn answer_of<T: DeserializeOwned>(request: RequestBuilder) -> Result<T, String> {
    let mut response =
        request.header(ACCEPT, "application/json").send().await.map_err(|error| cause(&error))?;
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(|error| cause(&error))? {
        if body.len() + part.len() > PROVIDER_ANSWER_BYTES_MAX {
            return Err(format!("the answer has more than {} KiB", PROVIDER_ANSWER_BYTES_MAX >> 10));
        }
        body.extend_from_slice(&part);
    }
    if !response.status().is_success() {
        let refusal: Value = serde_json::from_slice(&body).unwrap_or_default();
        let code = refusal["error"].as_str().map(|code| format!(", {}", quoted(code))).unwrap_or_default();
        return Err(format!("status {}{code}", response.status().as_u16()));
    }
    // The parser's message could quote a token.
    serde_json::from_slice(&body).map_err(|_| "the answer is not the JSON of OpenID Connect".to_owned())
}

fn read_secret(file: &Path) -> Result<String, String> {
    match credentials::secret::read(file) {
        Ok(secret) if !secret.is_empty() => Ok(secret),
        Ok(_) => Err(format!("oidc.client_secret: {} is empty", file.display())),
        Err(error) => Err(format!("oidc.client_secret names a file, which cannot be read: {error}")),
    }
}

fn is_loopback(url: &Url) -> bool {
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// A value of a form, percent-encoded.
fn encoded(text: &str) -> String {
    let byte = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}

/// The innermost error: the outer ones only say that a request failed.
fn cause(error: &reqwest::Error) -> String {
    let chain = std::iter::successors(Some(error as &dyn Error), |&error| error.source());
    chain.last().map(|cause| quoted(&cause.to_string())).unwrap_or_default()
}

/// A text of the provider, made fit for an error and a log.
pub fn quoted(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control()).take(PROVIDER_TEXT_CHARS_MAX).collect()
}

fn unusable(reason: &str) -> ApiError {
    ApiError::unavailable(errors::sign_in_provider(reason))
}

#[cfg(test)]
mod tests;
