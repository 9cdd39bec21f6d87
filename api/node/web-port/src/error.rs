//! Errors of the HTTP API: a status, and a JSON object with code and message.

use std::collections::BTreeMap;
use std::error::Error;

use axum::Json;
use axum::extract::RawPathParams;
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use broker::Fault;
use broker::shorten::shortened_error;
use errors::ErrorText;
use grpc::convert::status::ToStatus;
use serde::{Serialize, Serializer};
use serde_json::json;
use tonic::{Code, Status};

/// The error of a failed request.
#[derive(Clone, Debug)]
pub struct ApiError {
    status: StatusCode,
    code: &'static str,
    /// The name of the code that a gRPC client gets for this error of the broker.
    reason: Option<&'static str>,
    message: ErrorText,
}

impl ApiError {
    fn new(status: StatusCode, code: &'static str, message: ErrorText) -> ApiError {
        ApiError { status, code, reason: None, message: message.redacted(shortened_error) }
    }

    /// The request is invalid.
    pub fn bad_request(message: impl Into<ErrorText>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", message.into())
    }

    /// The request has no valid credentials, or its session has expired.
    pub fn nobody(message: impl Into<ErrorText>) -> ApiError {
        ApiError::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message.into())
    }

    /// The user is disabled.
    pub fn disabled() -> ApiError {
        ApiError::nobody(errors::user_disabled())
    }

    /// The request may have had its effect or not.
    pub fn outcome_unknown(message: impl Into<ErrorText>) -> ApiError {
        ApiError::new(StatusCode::GATEWAY_TIMEOUT, "DEADLINE_EXCEEDED", message.into())
    }

    /// The request is not allowed.
    pub fn forbidden(message: impl Into<ErrorText>) -> ApiError {
        ApiError::new(StatusCode::FORBIDDEN, "PERMISSION_DENIED", message.into())
    }

    /// This node cannot answer at the moment.
    pub fn unavailable(message: impl Into<ErrorText>) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", message.into())
    }

    /// An error with another HTTP status.
    pub fn with(status: StatusCode, message: impl Into<ErrorText>) -> ApiError {
        let code = if status == StatusCode::NOT_FOUND { "NOT_FOUND" } else { "INVALID_ARGUMENT" };
        ApiError::new(status, code, message.into())
    }

    /// The error for a failed login. It hides whether the user exists. A disabled user gets the reason if the secret was right.
    pub fn of_login(self) -> ApiError {
        match self.message == errors::user_disabled() {
            true => self,
            false => ApiError::nobody(errors::login_wrong()),
        }
    }

    /// The error as 404 if it says that the node or the Raft group of the path is missing. Over gRPC these are invalid arguments.
    pub fn of_path(self, path: &RawPathParams) -> ApiError {
        let is_missing = path.iter().any(|(field, name)| match field {
            "node" => self.message == errors::node_missing(name),
            "group" => {
                self.message == errors::raft_group_missing(name)
                    || self.message == errors::broker_group_missing(name)
            }
            _ => false,
        });
        if is_missing { ApiError::with(StatusCode::NOT_FOUND, self.message) } else { self }
    }

    /// The text for people.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Whether the request has no valid credentials.
    pub fn is_of_nobody(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED
    }
}

impl From<Status> for ApiError {
    fn from(status: Status) -> ApiError {
        let (http, code) = match status.code() {
            Code::InvalidArgument => (StatusCode::BAD_REQUEST, "INVALID_ARGUMENT"),
            Code::Unauthenticated => (StatusCode::UNAUTHORIZED, "UNAUTHENTICATED"),
            Code::PermissionDenied => (StatusCode::FORBIDDEN, "PERMISSION_DENIED"),
            Code::NotFound => (StatusCode::NOT_FOUND, "NOT_FOUND"),
            Code::AlreadyExists => (StatusCode::CONFLICT, "ALREADY_EXISTS"),
            Code::FailedPrecondition => (StatusCode::PRECONDITION_FAILED, "FAILED_PRECONDITION"),
            Code::ResourceExhausted => (StatusCode::SERVICE_UNAVAILABLE, "RESOURCE_EXHAUSTED"),
            Code::DeadlineExceeded => (StatusCode::GATEWAY_TIMEOUT, "DEADLINE_EXCEEDED"),
            Code::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
            Code::Unimplemented => (StatusCode::NOT_IMPLEMENTED, "UNIMPLEMENTED"),
            _ => (StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL"),
        };
        let text = status.source().and_then(|source| source.downcast_ref::<ErrorText>());
        ApiError::new(http, code, text.cloned().unwrap_or_else(|| status.message().into()))
    }
}

impl From<Fault> for ApiError {
    fn from(fault: Fault) -> ApiError {
        let error = ApiError::from(fault.grpc());
        let is_large = matches!(fault, Fault::BodyTooLarge { .. });
        let status = if is_large { StatusCode::PAYLOAD_TOO_LARGE } else { error.status };
        ApiError { status, reason: Some(fault.code().1), ..error }
    }
}

impl Serialize for ApiError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut error = json!({ "code": self.code, "message": *self.message });
        if let Some(reason) = self.reason {
            error["reason"] = reason.into();
        }
        if let Some(errors::Code { declaration, values }) = self.message.code() {
            let values: BTreeMap<_, _> = declaration.names.iter().zip(values).collect();
            error["localized"] =
                json!({ "code": declaration.code, "template": declaration.template, "values": values });
            // Its old name.
            error["said"] = error["localized"].clone();
        }
        error.serialize(serializer)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        answer(self.status, json!({ "error": self }))
    }
}

/// The answer to a call with a result for each entry. It has the status and the error of the first failure, so that a client
/// which looks only at the status does not miss it.
pub(crate) fn answer_each<T: Serialize>(results: &[T], error: Option<&ApiError>) -> Response {
    #[derive(Serialize)]
    struct Each<'a, T> {
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<&'a ApiError>,
        results: &'a [T],
    }
    answer(error.map_or(StatusCode::OK, |error| error.status), Each { error, results })
}

fn answer(status: StatusCode, body: impl Serialize) -> Response {
    (status, Json(body)).into_response()
}

/// Tells a client when to repeat a request that got 503. Every answer of the port passes here, also those of the health checks.
pub(crate) async fn with_retry_after(mut response: Response) -> Response {
    if response.status() == StatusCode::SERVICE_UNAVAILABLE {
        response.headers_mut().entry(RETRY_AFTER).or_insert(HeaderValue::from_static("1"));
    }
    response
}
