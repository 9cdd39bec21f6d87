//! Sign-in to the console by OpenID Connect: the authorization code flow with PKCE (OpenID Connect Core 3.1, RFC 7636).
//!
//! 1. The console calls `start`. It gets the provider's address, and a cookie with the secrets of this [`attempt`].
//! 2. The provider sends the browser back to the login page, with a code.
//! 3. The console passes the code to `finish`. The node exchanges it at the [`provider`], checks the [`token`], reads the
//!    person's [`claims`], and sets the cookie of a session.
//!
//! The provider redirects to the page, not to the API, so the API refuses all requests from other sites, and its cookies are
//! `SameSite=Strict`. A node stores nothing between the steps, so each step may reach another node.

mod attempt;
mod claims;
mod provider;
mod token;
mod turns;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::HeaderMap;
use axum::http::header::SET_COOKIE;
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use broker::Broker;
use broker::access::person::Person;
use broker::connections::Peer;
use credentials::secrets_key::SecretsKey;
use machine::hash::hash64;
use raft::clock;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use web_port::error::ApiError;
use web_port::session::{IdentityProvider, Session, SignIn};
use web_port::{asking, browser};

use super::{Api, LOGIN_WAIT_MAX, describe_session, whole};
use crate::limits::{SESSION_GROUPS_BYTES_MAX, SIGN_IN_BYTES_MAX};
use attempt::Attempt;
use claims::Claims;
use provider::Provider;
use turns::Sender;

/// The path of these routes in the API.
const PATH: &str = "/session/oidc";
/// The start of a person's name. No user has a colon in its name, so a person never counts as a user.
const NAME_PREFIX: &str = "oidc:";

/// The provider, and the rights of its groups. The section `[oidc]` of the configuration explains the fields.
#[derive(Clone, Debug, Default)]
pub struct OidcOptions {
    /// The provider's issuer URL.
    pub issuer: String,
    /// The console's client at the provider.
    pub client_id: String,
    /// The file with that client's secret; `None` for a public client.
    pub client_secret: Option<PathBuf>,
    /// The authorities of the provider's certificate; `None` for those of the machine.
    pub authority: Option<PathBuf>,
    /// Groups of the provider, each with a user of the cluster.
    pub users_by_group: Vec<(String, String)>,
    /// The claim with a person's groups.
    pub groups_claim: String,
    /// The claim with a person's name.
    pub name_claim: String,
    /// The scopes besides `openid`.
    pub scopes: Vec<String>,
    /// The provider's name for people; empty for the issuer's host.
    pub provider_name: String,
    /// How long a session lasts at most.
    pub session: Duration,
}

/// Signs people in at one provider.
#[derive(Debug)]
pub struct Oidc {
    options: OidcOptions,
    provider: Provider,
}

impl Oidc {
    /// Reads the files of the options. It does not call the provider: a node must start while the provider is down.
    ///
    /// # Errors
    /// A message that names the key to correct.
    pub fn new(options: OidcOptions) -> Result<Oidc, String> {
        Ok(Oidc { provider: Provider::new(&options)?, options })
    }

    /// A session for the person with these claims. It has only the mapped groups: a cookie is too small for all.
    fn session(&self, claims: &Claims) -> Result<Session, ApiError> {
        let OidcOptions { issuer, name_claim, groups_claim, users_by_group, session, .. } = &self.options;
        let nameless = || ApiError::nobody(errors::sign_in_token("it has no usable name"));
        let name = claims.name(name_claim).ok_or_else(nameless)?;
        let theirs = claims.groups(groups_claim);
        if theirs.is_empty() && claims.leaves_out(groups_claim) {
            return Err(ApiError::forbidden(errors::sign_in_many_groups(name, groups_claim)));
        }
        if theirs.is_empty() {
            return Err(ApiError::forbidden(errors::sign_in_no_claim(name, groups_claim)));
        }
        let mapped = users_by_group.iter().map(|(group, _)| group);
        let groups: BTreeSet<String> = mapped.filter(|it| theirs.contains(&it.as_str())).cloned().collect();
        if groups.is_empty() {
            return Err(ApiError::forbidden(errors::sign_in_no_group(name)));
        }
        // To leave groups out could drop a rule that denies.
        if json!(groups).to_string().len() > SESSION_GROUPS_BYTES_MAX {
            return Err(ApiError::forbidden(errors::text!(
                "{name} is in too many groups of oidc.groups: their names may have {SESSION_GROUPS_BYTES_MAX} bytes \
                 together. Ask an administrator to map fewer groups"
            )));
        }
        let (users_hash, age_max_ms) = (hash_of(&self.users_of(&groups)), session.as_millis() as u64);
        let sign_in = SignIn { issuer: issuer.clone(), groups, users_hash, age_max_ms };
        Ok(Session::of_person(format!("{NAME_PREFIX}{name}"), sign_in, clock::now_ms()))
    }

    /// The users that these groups are mapped to, sorted by name.
    fn users_of(&self, groups: &BTreeSet<String>) -> Vec<String> {
        let mapped = self.options.users_by_group.iter().filter(|(group, _)| groups.contains(group));
        let users: BTreeSet<_> = mapped.map(|(_, user)| user.clone()).collect();
        users.into_iter().collect()
    }
}

/// See [`SignIn::users_hash`]. No user has a colon in its name.
fn hash_of(users: &[String]) -> u64 {
    hash64(users.join(":").as_bytes())
}

impl IdentityProvider for Oidc {
    fn adopt(&self, mut session: Session) -> Option<Session> {
        let sign_in = session.sign_in.as_mut().filter(|it| it.issuer == self.options.issuer)?;
        sign_in.age_max_ms = sign_in.age_max_ms.min(self.options.session.as_millis() as u64);
        (clock::now_ms() < session.ends_ms()).then_some(session)
    }

    fn person(&self, session: &Session) -> Option<Person> {
        let sign_in = session.sign_in.as_ref().filter(|it| it.issuer == self.options.issuer)?;
        let users = self.users_of(&sign_in.groups);
        let is_remapped = hash_of(&users) != sign_in.users_hash;
        Some(Person { name: session.user.clone(), users, is_remapped })
    }
}

/// A person as the description of a session shows them.
pub(super) fn describe_person(person: &Person) -> Value {
    json!({ "name": person.name.strip_prefix(NAME_PREFIX), "users": person.users })
}

pub(super) fn add_routes(routes: Router<Api>) -> Router<Api> {
    routes
        .route(PATH, get(describe))
        .route(&format!("{PATH}/start"), post(start))
        .route(&format!("{PATH}/finish"), post(finish))
}

/// Tells the login page whether to show its button.
async fn describe(State(api): State<Api>) -> Json<Value> {
    let name = api.oidc.as_ref().map(|oidc| match oidc.options.provider_name.as_str() {
        "" => oidc.provider.host(),
        name => name,
    });
    Json(json!({ "enabled": name.is_some(), "provider": name.unwrap_or_default() }))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Start {
    /// The console's origin as the browser sees it, perhaps through a proxy. The provider accepts only registered ones.
    origin: String,
    /// The page to open after the sign-in.
    #[serde(default)]
    to: String,
}

async fn start(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
) -> Result<Response, ApiError> {
    let edge = api.edge()?;
    let (oidc, key) = configured(&api, &edge)?;
    let is_tls = browser::uses_tls(request.headers(), &peer);
    let Start { origin, to } = body(request).await?;
    let attempt = Attempt::begin(&origin, to, clock::now_ms())?;
    let url =
        oidc.provider.authorization_url(&attempt).await.inspect_err(|error| log_refusal(&peer, error))?;
    let cookie = attempt.set_cookie(key, is_tls)?;
    Ok(([(SET_COOKIE, cookie)], Json(json!({ "url": url.as_str() }))).into_response())
}

/// The parameters with which the provider has sent the browser back.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Finish {
    state: String,
    code: String,
    error: String,
}

async fn finish(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
    request: Request,
) -> Result<Response, ApiError> {
    let returned = body(request).await?;
    sign_in(&api, &peer, &headers, returned).await.inspect_err(|error| log_refusal(&peer, error))
}

async fn sign_in(
    api: &Api,
    peer: &Peer,
    headers: &HeaderMap,
    returned: Finish,
) -> Result<Response, ApiError> {
    let edge = api.edge()?;
    let (oidc, key) = configured(api, &edge)?;
    let attempt = Attempt::of_headers(headers, key, &returned.state, clock::now_ms())
        .ok_or_else(|| ApiError::nobody(errors::sign_in_expired()))?;
    if !returned.error.is_empty() {
        return Err(ApiError::nobody(errors::sign_in_denied(provider::quoted(&returned.error))));
    }
    let claims = oidc.provider.claims(&attempt, &returned.code, Sender::of(peer, headers)).await?;
    let is_tls = attempt.is_tls() || browser::uses_tls(headers, peer);
    let session = oidc.session(&claims)?.begun_with(&edge.facts.catalog(), is_tls);
    let person = oidc.person(&session).expect("the session is of this provider");
    let (user, users) = (person.name, person.users.join(","));
    let described =
        describe_session(&edge, &asking::of_session(&api.admission, &session, peer), Some(&session))?;
    let cookies = [session.set_cookie(key, is_tls)?, attempt::no_cookie(is_tls)];
    let source = peer.address.ip().to_canonical();
    tracing::info!(target: "audit", user, subject = claims.subject(), users, %source, "signed in");
    let answer = Json(json!({ "session": described, "to": attempt.to }));
    Ok((AppendHeaders(cookies.map(|cookie| (SET_COOKIE, cookie))), answer).into_response())
}

fn configured<'a>(api: &'a Api, edge: &'a Broker) -> Result<(&'a Oidc, &'a SecretsKey), ApiError> {
    let missing =
        || ApiError::bad_request("this node has no identity provider: set oidc.issuer on every node");
    api.oidc.as_deref().zip(edge.access.authorizer.key()).ok_or_else(missing)
}

async fn body<T: DeserializeOwned>(request: Request) -> Result<T, ApiError> {
    let body = whole(request.into_body(), SIGN_IN_BYTES_MAX, LOGIN_WAIT_MAX).await?;
    serde_json::from_slice(&body).map_err(|error| ApiError::bad_request(error.to_string()))
}

/// Anyone can cause refusals, so an address gets only some lines.
fn log_refusal(peer: &Peer, error: &ApiError) {
    let Some(suppressed) = peer.holder.may_log() else { return };
    let (source, suppressed) = (peer.address.ip().to_canonical(), (suppressed > 0).then_some(suppressed));
    tracing::warn!(target: "audit", %source, reason = error.message(), suppressed, "refused: sign-in");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn oidc(issuer: &str, users_by_group: &[(&str, &str)]) -> Oidc {
        let options = OidcOptions {
            issuer: issuer.into(),
            users_by_group: users_by_group.iter().map(|&(group, user)| (group.into(), user.into())).collect(),
            groups_claim: "groups".into(),
            session: Duration::from_secs(60),
            ..OidcOptions::default()
        };
        Oidc::new(options).unwrap()
    }

    fn eve(groups: &[&str]) -> Claims {
        serde_json::from_value(json!({ "sub": "eve", "groups": groups })).unwrap()
    }

    #[test]
    fn a_session_has_the_users_that_its_groups_are_mapped_to_now() {
        let first =
            oidc("http://127.0.0.1:1", &[("a", "shop"), ("b", "shop"), ("b", "mail"), ("c", "admin")]);
        let session = first.session(&eve(&["a", "b", "C", "other"])).unwrap();
        let person = first.person(&session).unwrap();
        assert_eq!((&*person.name, &*person.users.join(",")), ("oidc:eve", "mail,shop"));
        assert!(session.ends_ms() <= clock::now_ms() + 60_000);
        assert_eq!(oidc("http://127.0.0.1:1", &[("a", "see")]).person(&session).unwrap().users, ["see"]);
        assert_eq!(oidc("http://127.0.0.1:2", &[("a", "shop")]).person(&session), None);
    }

    #[test]
    fn a_person_is_remapped_only_if_their_own_users_have_changed() {
        let with = |mapping: &[(&str, &str)]| oidc("http://127.0.0.1:1", mapping);
        let session = with(&[("a", "shop"), ("b", "mail")]).session(&eve(&["a", "b"])).unwrap();
        assert!(!with(&[("b", "mail"), ("a", "shop"), ("c", "see")]).person(&session).unwrap().is_remapped);
        assert!(with(&[("a", "shop")]).person(&session).unwrap().is_remapped);
    }

    #[test]
    fn a_shorter_time_in_the_options_applies_to_open_sessions() {
        let oidc = oidc("http://127.0.0.1:1", &[]);
        let begun = |ago_ms: u64| {
            let sign_in = SignIn {
                issuer: oidc.options.issuer.clone(),
                groups: [].into(),
                users_hash: 0,
                age_max_ms: 3_600_000,
            };
            Session::of_person("oidc:eve".into(), sign_in, clock::now_ms() - ago_ms)
        };
        assert!(oidc.adopt(begun(0)).is_some() && oidc.adopt(begun(60_000)).is_none());
    }

    #[test]
    fn groups_that_the_provider_left_out_get_their_own_advice() {
        let oidc = oidc("http://127.0.0.1:1", &[("a", "shop")]);
        for (claim, value, expected) in [
            ("_claim_names", json!({ "groups": "src1" }), "too many"),
            ("hasgroups", json!(true), "too many"),
            ("_claim_names", json!({ "address": "src1" }), "sent no groups"),
        ] {
            let claims = serde_json::from_value(json!({ "sub": "eve", claim: value })).unwrap();
            let error = oidc.session(&claims).unwrap_err();
            assert!(error.message().contains(expected), "{error:?}");
        }
    }

    #[test]
    fn a_person_with_no_mapped_group_or_too_many_is_refused() {
        let long = "g".repeat(SESSION_GROUPS_BYTES_MAX);
        let oidc = oidc("http://127.0.0.1:1", &[("a", "shop"), (&long, "shop")]);
        for (groups, expected) in
            [(&[][..], "sent no groups for eve"), (&["b"], "eve is in no group"), (&["a", &long], "too many")]
        {
            let error = oidc.session(&eve(groups)).unwrap_err();
            assert!(error.message().contains(expected), "{error:?}");
        }
    }
}
