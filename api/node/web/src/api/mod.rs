//! The HTTP API: the admin service as JSON under `/api/v1`, for the console and for scripts.
//!
//! Each call is a line of [`calls`]. Its request and answer are messages of `admin.proto` as JSON ([`transcode`]), and
//! [`openapi`] describes them. The calls need the same permissions as over gRPC. The routes of producers and consumers are in
//! [`web_port::queue`].

pub mod calls;
mod events;
mod node_limits;
pub mod oidc;
pub mod openapi;
mod transcode;

use std::sync::Arc;
use std::time::Duration;

use admin::AdminNode;
use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::{ConnectInfo, Query, RawPathParams, Request, State};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, SET_COOKIE, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on};
use axum::{Extension, Json, Router};
use broker::Broker;
use broker::access::session::Owner;
use broker::caller::Credentials;
use broker::connections::Peer;
use bytes::Bytes;
use credentials::signature::AUTHORIZATION;
use machine::access::{Action, User};
use prost::Message as _;
use proto::admin::TraceMessageResponse;
use raft::clock;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use web_port::asking::{self, Asking, caller, known};
use web_port::error::ApiError;
use web_port::limits::SESSION_CONFIRM_WAIT_MAX;
use web_port::session::{self, Session};
use web_port::{Admission, EVENTS, OPENAPI, RequestRoom, browser};
use wire::packed::ZLIB;

use crate::limits::{BODY_BYTES_MAX, LOGIN_BYTES_MAX};
use calls::{CALLS, Call, Verb};
use events::Shared;
use oidc::Oidc;
use transcode::{RequestFields, json_of, method};

/// Time to send a login request. It is short because anyone can send one.
const LOGIN_WAIT_MAX: Duration = Duration::from_secs(5);
/// Delay of the answer to a failed login, against guessing.
const WRONG_LOGIN_PAUSE: Duration = Duration::from_millis(500);

/// The state of the HTTP API.
#[derive(Clone)]
pub struct Api {
    admission: Admission,
    admin: AdminNode,
    shared: Arc<Shared>,
    oidc: Option<Arc<Oidc>>,
    closing: CancellationToken,
}

impl Api {
    /// The calls behind this admission. Their streams end with `closing`.
    pub fn new(
        admission: Admission,
        admin: AdminNode,
        oidc: Option<Arc<Oidc>>,
        closing: CancellationToken,
    ) -> Api {
        Api { admission, admin, shared: Arc::default(), oidc, closing }
    }

    fn edge(&self) -> Result<Arc<Broker>, ApiError> {
        self.admission.edge()
    }

    /// The routes. The port puts its admission in front of them.
    pub fn routes(self) -> Router<Admission> {
        let mut calls = Router::new();
        for call in CALLS {
            calls = calls.route(call.path, on(filter(call.verb), answer).layer(Extension(call)));
        }
        oidc::add_routes(calls)
            .route("/messages/{id}/body", get(body_of))
            .route("/session", get(session_now).post(log_in).delete(log_out))
            .route(EVENTS, get(events_of))
            .route(OPENAPI, get(|| async { Json(openapi::document()) }))
            .with_state(self)
    }
}

fn filter(verb: Verb) -> MethodFilter {
    match verb {
        Verb::Get => MethodFilter::GET,
        Verb::Post => MethodFilter::POST,
        Verb::Put => MethodFilter::PUT,
        Verb::Patch => MethodFilter::PATCH,
        Verb::Delete => MethodFilter::DELETE,
    }
}

/// Handles a call.
async fn answer(
    State(api): State<Api>,
    Extension(call): Extension<&'static Call>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    path: RawPathParams,
    query: GivenQuery,
    request: Request,
) -> Result<Response, ApiError> {
    let edge = api.edge()?;
    let asking = asking::asked(&api.admission, &edge, request.headers(), &peer).asking;
    // Check the credentials before reading the body.
    known(&edge, &asking)?;
    let room = RequestRoom::new(&edge, &edge.usage.holder(peer.address.ip()), request.headers())?;
    let body = request.into_body();
    // Also for GET and DELETE: to ignore a body could widen a deletion.
    let body = room.read(body, BODY_BYTES_MAX).await?;
    room.measure_json(&body)?;
    let encoded = encoded(call.verb, call.method, &body, query, &path)?;
    let json = perform(&api, call.method, asking, encoded).await.map_err(|error| error.of_path(&path))?;
    Ok(([(CONTENT_TYPE, "application/json")], json).into_response())
}

/// The query parameters. A field may occur more than once.
type GivenQuery = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// Encodes the request of a method, from the body, the query and the path.
fn encoded(
    verb: Verb,
    name: &str,
    body: &[u8],
    query: GivenQuery,
    path: &RawPathParams,
) -> Result<Bytes, ApiError> {
    let Query(query) = query.map_err(|error| ApiError::bad_request(error.body_text()))?;
    let mut fields = RequestFields::of_body(method(name).input(), body).map_err(ApiError::bad_request)?;
    for (name, value) in query.iter().map(|(name, value)| (&**name, &**value)).chain(path) {
        fields.put(verb, name, value).map_err(ApiError::bad_request)?;
    }
    Ok(fields.encoded().map_err(ApiError::bad_request)?.into())
}

/// Returns the body of a message exactly as the producer sent it, compressed or not. The headers prevent that a browser shows
/// it as a page or runs it as a script.
async fn body_of(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    path: RawPathParams,
    query: GivenQuery,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let edge = api.edge()?;
    let asking = asking::asked(&api.admission, &edge, &headers, &peer).asking;
    known(&edge, &asking)?;
    let wanted = encoded(Verb::Get, "TraceMessage", &[], query, &path)?;
    let answer = done(&api, "TraceMessage", asking, wanted).await?;
    let traced = TraceMessageResponse::decode(answer.as_slice())
        .map_err(|error| tonic::Status::internal(error.to_string()))?;
    let found = traced.messages.into_iter().find_map(|copy| copy.message);
    let message = found.ok_or_else(|| ApiError::with(StatusCode::NOT_FOUND, errors::message_not_found()))?;
    let kind = match message.gzip {
        // The protocol calls both gzip.
        true if message.body.first() == Some(&ZLIB) => "application/zlib",
        true => "application/gzip",
        false => "application/octet-stream",
    };
    let headers =
        [(CONTENT_TYPE, kind), (CONTENT_DISPOSITION, "attachment"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    Ok((headers, message.body).into_response())
}

/// Calls a method, and returns the encoded answer.
async fn done(api: &Api, name: &str, asking: Asking, encoded: Bytes) -> Result<Vec<u8>, ApiError> {
    let call = CALLS.iter().find(|call| call.method == name).expect("a call of ours");
    let service = api.admin.service(api.edge()?);
    (call.perform)(service, asking, encoded).await.map_err(ApiError::from)
}

/// Calls a method, and returns the answer as JSON.
async fn perform(api: &Api, name: &str, asking: Asking, encoded: Bytes) -> Result<Vec<u8>, ApiError> {
    let answer = done(api, name, asking, encoded).await?;
    json_of(method(name).output(), &answer).map_err(|error| {
        tracing::error!(name, %error, "cannot convert an answer to JSON");
        ApiError::from(tonic::Status::internal("cannot convert the answer to JSON"))
    })
}

/// Reads the body of a request that anyone can send. `bytes_max` must be small: only the limit of connections bounds the sum.
async fn whole(body: Body, bytes_max: usize, wait_max: Duration) -> Result<Bytes, ApiError> {
    match timeout(wait_max, axum::body::to_bytes(body, bytes_max)).await {
        Ok(Ok(body)) => Ok(body),
        Ok(Err(_)) => {
            let why = format!("the request body is too large: at most {} KiB are allowed", bytes_max >> 10);
            Err(ApiError::with(StatusCode::PAYLOAD_TOO_LARGE, why))
        }
        Err(_) => Err(ApiError::with(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")),
    }
}

/// Describes the session and this node.
async fn session_now(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Result<Json<Value>, ApiError> {
    let edge = api.edge()?;
    let asked = asking::asked(&api.admission, &edge, &headers, &peer);
    let told = describe_session(&edge, &asked.asking, asked.session.as_ref());
    let shows_nothing = asked.session.is_none() && !asked.asking.headers.contains_key(AUTHORIZATION);
    told.map(Json).map_err(|error| match error.is_of_nobody() && shows_nothing {
        true => ApiError::nobody(errors::session_over()),
        false => error,
    })
}

/// The session and the node, as JSON.
fn describe_session(edge: &Broker, asking: &Asking, session: Option<&Session>) -> Result<Value, ApiError> {
    let user = known(edge, asking)?;
    let person = match caller(asking).credentials {
        Credentials::Session(session) => match &session.owner {
            Owner::Person(person) => Some(oidc::describe_person(person)),
            Owner::User { .. } => None,
        },
        _ => None,
    };
    let id = edge.facts.id();
    let name = edge.live_nodes().iter().find(|node| node.id == id).map(|node| node.name.clone());
    Ok(json!({
        "access_control": edge.access.authorizer.is_closed(),
        "user": user.as_ref().map_or("", |user| &user.name),
        "person": person,
        "role": user.as_ref().map_or("administer", role),
        "expires_unix_ms": session.map(Session::ends_ms),
        "cluster": edge.options.cluster,
        "node": { "id": id.0, "name": name.unwrap_or_default() },
        "version": env!("CARGO_PKG_VERSION"),
        "limits": node_limits::limits(edge),
        "defaults": node_limits::defaults(edge),
    }))
}

/// An approximate role for the console. The exact permissions are in the user's rules.
fn role(user: &User) -> &'static str {
    let changes = [Action::Publish, Action::Create, Action::Update, Action::Delete];
    let may_change = |rule: &machine::access::Rule| {
        rule.effect == machine::access::Effect::Allow
            && changes.iter().any(|action| rule.actions.contains(action))
    };
    match user.is_acting_admin() {
        true => "administer",
        false if user.rules.iter().any(may_change) => "operate",
        false => "see",
    }
}

/// The body of a login request.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Login {
    user: String,
    secret: String,
}

async fn log_in(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    request: Request,
) -> Result<Response, ApiError> {
    let edge = api.edge()?;
    let Some(key) = edge.access.authorizer.key().filter(|_| edge.access.authorizer.is_closed()) else {
        return Err(ApiError::bad_request("this cluster has no access control: no login is needed"));
    };
    let is_tls = browser::uses_tls(request.headers(), &peer);
    let body = whole(request.into_body(), LOGIN_BYTES_MAX, LOGIN_WAIT_MAX).await?;
    let Login { user, secret } =
        serde_json::from_slice(&body).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let asking = asking::showing(&user, &secret, &peer);
    let session = Session::begin(user, secret, clock::now_ms()).begun_with(&edge.facts.catalog(), is_tls);
    let told = match describe_session(&edge, &asking, Some(&session)) {
        Ok(told) => told,
        Err(error) if error.is_of_nobody() => {
            sleep(WRONG_LOGIN_PAUSE).await;
            return Err(error.of_login());
        }
        Err(error) => return Err(error),
    };
    let cookie = session.set_cookie(key, is_tls)?;
    Ok(([(SET_COOKIE, cookie)], Json(told)).into_response())
}

async fn log_out(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Response {
    // The browser forgets the cookie even if the logout fails.
    let cookie = session::no_cookie(browser::uses_tls(&headers, &peer));
    let ended = end_session(&api, &headers).await.map(|everywhere| Json(json!({ "everywhere": everywhere })));
    ([(SET_COOKIE, cookie)], ended).into_response()
}

/// Returns whether all nodes refuse the session of these headers from now on.
async fn end_session(api: &Api, headers: &HeaderMap) -> Result<bool, ApiError> {
    let edge = api.edge()?;
    let key = edge.access.authorizer.key();
    let Some(session) = key.and_then(|key| Session::to_log_out(headers, key, clock::now_ms())) else {
        return Ok(true);
    };
    let deadline = tokio::time::Instant::now() + SESSION_CONFIRM_WAIT_MAX;
    let ended = edge.access.log_out(&asking::decided(&api.admission, &session), deadline).await;
    ended.map_err(|_| ApiError::outcome_unknown(errors::logout_unconfirmed()))
}

async fn events_of(
    State(api): State<Api>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let edge = api.edge()?;
    let asked = asking::asked(&api.admission, &edge, &headers, &peer);
    known(&edge, &asked.asking)?;
    // Without this header nginx keeps the events back until its buffer is full.
    let unbuffered = [("x-accel-buffering", "no")];
    Ok((unbuffered, events::stream(api, edge, asked.asking, asked.session.as_ref())).into_response())
}
