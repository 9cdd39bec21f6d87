//! Calls the identity provider.
//!
//! The end of each sign-in reads the provider's metadata and keys anew, so a new key works at once, and a withdrawn key is refused
//! at once. Anyone can start or finish a sign-in: all share one call for the metadata, and take [turns](super::turns) for the rest.

use std::error::Error;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use credentials::pem::Trust;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, timeout};
use web_port::error::ApiError;

use super::OidcOptions;
use super::attempt::Attempt;
use super::claims::Claims;
use super::token::{self, Expected, Keys};
use super::turns::{Sender, Turns};
use crate::limits::{
    PROVIDER_ANSWER_BYTES_MAX, PROVIDER_CALL_TIMEOUT, PROVIDER_METADATA_AGE_MAX, PROVIDER_TEXT_CHARS_MAX,
};

/// A client of the provider.
#[derive(Debug)]
pub struct Provider {
    options: OidcOptions,
    issuer: Url,
    http: Client,
    turns: Turns,
    /// The last call for the metadata, which may be under way.
    discovery: Mutex<Option<Discovery>>,
    call_timeout: Duration,
}

/// A call for the metadata. Its result has the time of the answer.
type Discovery = Shared<BoxFuture<'static, Result<(Instant, Arc<Metadata>), ApiError>>>;

/// The provider's description of itself (OpenID Connect Discovery 3).
#[derive(Debug, Deserialize)]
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
        let _ = credentials::crypto::provider().install_default();
        // A redirect could lead the client's secret to another host.
        let builder = Client::builder().redirect(Policy::none()).user_agent("ledgermq");
        let builder = if is_loopback(&issuer) { builder.no_proxy() } else { builder };
        let builder = match &options.authority {
            Some(file) => {
                let trust = Trust::read(file).map_err(|error| format!("oidc.authority: {error}"))?;
                let tls = rustls::ClientConfig::builder_with_provider(credentials::crypto::provider().into())
                    .with_safe_default_protocol_versions()
                    .map_err(|error| format!("oidc.authority: {error}"))?
                    .dangerous()
                    .with_custom_certificate_verifier(trust);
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
        Ok(Provider {
            options: options.clone(),
            issuer,
            http,
            turns: Turns::default(),
            discovery: Mutex::default(),
            call_timeout: PROVIDER_CALL_TIMEOUT,
        })
    }

    /// The issuer's host.
    pub fn host(&self) -> &str {
        self.issuer.host_str().unwrap_or_default()
    }

    /// The page of the provider at which a person signs in.
    pub async fn authorization_url(&self, attempt: &Attempt) -> Result<Url, ApiError> {
        let mut url =
            self.endpoint(&self.metadata(PROVIDER_METADATA_AGE_MAX).await?.authorization_endpoint)?;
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
    pub async fn claims(&self, attempt: &Attempt, code: &str, sender: Sender) -> Result<Claims, ApiError> {
        let OidcOptions { issuer, client_id, groups_claim, .. } = &self.options;
        let turn = timeout(self.call_timeout, self.turns.take(sender)).await.ok().flatten();
        let _turn = turn.ok_or_else(|| unusable("too many sign-ins at the same time"))?;
        let metadata = self.metadata(Duration::ZERO).await?;
        let tokens: Tokens =
            self.call("token endpoint", self.token_request(&metadata, attempt, code)?).await?;
        let keys: Keys = self.call("keys", self.http.get(self.endpoint(&metadata.jwks_uri)?)).await?;
        let expected = Expected { issuer, client_id, nonce: &attempt.nonce };
        let mut claims = token::verify(&tokens.id_token, &keys, &expected).map_err(invalid)?;
        let Some(access_token) = tokens.access_token.filter(|_| claims.get(groups_claim).is_none()) else {
            return Ok(claims);
        };

        // The standard lets a provider keep the claims of scopes out of the ID token.
        if let Some(url) = &metadata.userinfo_endpoint {
            let more = match self.user_info(url, &access_token, &keys, &expected).await {
                // The ID token already says why it has no groups, and "try again" would not help.
                Err(_) if claims.leaves_out(groups_claim) => return Ok(claims),
                more => more?,
            };
            if more.subject() != claims.subject() {
                return Err(invalid("the UserInfo endpoint describes another person"));
            }
            claims.add(groups_claim, &more);
            claims = claims.complete(more);
        }
        // Keycloak's default mappers put roles only into the access token.
        let access = token::verify_access(&access_token, &keys, &expected);
        if let Some(access) = access.filter(|access| access.subject() == claims.subject()) {
            claims.add(groups_claim, &access);
        }
        Ok(claims)
    }

    /// The answer of the UserInfo endpoint, which is JSON or a signed token.
    async fn user_info(
        &self,
        url: &str,
        access_token: &str,
        keys: &Keys,
        expected: &Expected<'_>,
    ) -> Result<Claims, ApiError> {
        const WHAT: &str = "UserInfo endpoint";
        let request = self.http.get(self.endpoint(url)?).bearer_auth(access_token);
        let body =
            fetch(WHAT, request.header(ACCEPT, "application/json, application/jwt"), self.call_timeout)
                .await?;
        let is_token = |text: &&str| {
            text.contains('.')
                && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
        };
        match str::from_utf8(body.trim_ascii()).ok().filter(is_token) {
            Some(token) => token::verify_user_info(token, keys, expected)
                .map_err(|reason| invalid(&format!("{WHAT}: {reason}"))),
            None => parse(WHAT, &body),
        }
    }

    /// The metadata of the call that is under way, or else of an answer younger than `age_max`, or else of a new call.
    async fn metadata(&self, age_max: Duration) -> Result<Arc<Metadata>, ApiError> {
        let serves = |call: &Discovery| {
            call.peek().is_none_or(|result| result.as_ref().is_ok_and(|(at, _)| at.elapsed() < age_max))
        };
        let call = {
            let mut last = self.discovery.lock().unwrap_or_else(PoisonError::into_inner);
            match last.clone().filter(serves) {
                Some(call) => call,
                None => last.insert(self.discover()?).clone(),
            }
        };
        Ok(call.await?.1)
    }

    /// Starts a call for the metadata. The call continues if its client disconnects.
    fn discover(&self) -> Result<Discovery, ApiError> {
        let (issuer, wait_max) = (self.options.issuer.clone(), self.call_timeout);
        let url =
            self.endpoint(&format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))?;
        let request = self.http.get(url).header(ACCEPT, "application/json");
        let call = async move {
            let metadata: Metadata = parse("discovery", &fetch("discovery", request, wait_max).await?)?;
            match metadata.issuer == issuer {
                true => Ok((Instant::now(), Arc::new(metadata))),
                false => Err(unusable(&format!(
                    "its issuer is {}, but oidc.issuer is {issuer}",
                    quoted(&metadata.issuer)
                ))),
            }
        };
        let call = call.boxed().shared();
        tokio::spawn(call.clone());
        Ok(call)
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
        parse(what, &fetch(what, request.header(ACCEPT, "application/json"), self.call_timeout).await?)
    }
}

/// Sends a request, and returns the body of its successful answer.
async fn fetch(what: &str, request: RequestBuilder, wait_max: Duration) -> Result<Vec<u8>, ApiError> {
    let failed = |reason: String| unusable(&format!("{what}: {reason}"));
    let late = |_| Err(format!("no answer within {wait_max:?}"));
    let (status, body) = timeout(wait_max, answer_of(request)).await.unwrap_or_else(late).map_err(failed)?;
    if status.is_success() {
        return Ok(body);
    }
    let refusal: Value = serde_json::from_slice(&body).unwrap_or_default();
    Err(match refusal["error"].as_str() {
        // The code is wrong, used or old. The provider works, and the same request can never succeed.
        Some(code @ "invalid_grant") => ApiError::nobody(errors::sign_in_denied(code)),
        Some(code) => failed(format!("status {}, {}", status.as_u16(), quoted(code))),
        None => failed(format!("status {}", status.as_u16())),
    })
}

async fn answer_of(request: RequestBuilder) -> Result<(StatusCode, Vec<u8>), String> {
    let mut response = request.send().await.map_err(|error| cause(&error))?;
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(|error| cause(&error))? {
        if body.len() + part.len() > PROVIDER_ANSWER_BYTES_MAX {
            return Err(format!("the answer has more than {} KiB", PROVIDER_ANSWER_BYTES_MAX >> 10));
        }
        body.extend_from_slice(&part);
    }
    Ok((response.status(), body))
}

fn parse<T: DeserializeOwned>(what: &str, body: &[u8]) -> Result<T, ApiError> {
    // The parser's message could quote a token.
    serde_json::from_slice(body)
        .map_err(|_| unusable(&format!("{what}: the answer is not the JSON of OpenID Connect")))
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

fn invalid(reason: &str) -> ApiError {
    ApiError::nobody(errors::sign_in_token(reason))
}

fn unusable(reason: &str) -> ApiError {
    ApiError::unavailable(errors::sign_in_provider(reason))
}

#[cfg(test)]
mod tests;
