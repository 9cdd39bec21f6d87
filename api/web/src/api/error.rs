//! Errors of the HTTP API: a status, and a JSON object with code and message.

use std::collections::BTreeMap;
use std::error::Error;

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse, Response};
use errors::ErrorText;
use serde_json::json;
use tonic::{Code, Status};

/// The error of a failed request.
#[derive(Clone, Debug)]
pub struct ApiError {
    status: StatusCode,
    code: &'static str,
    message: ErrorText,
}

impl ApiError {
    /// The request is invalid.
    pub fn bad_request(message: impl Into<ErrorText>) -> ApiError {
        ApiError { status: StatusCode::BAD_REQUEST, code: "INVALID_ARGUMENT", message: message.into() }
    }

    /// The request has no valid credentials, or its session has expired.
    pub fn nobody(message: impl Into<ErrorText>) -> ApiError {
        ApiError { status: StatusCode::UNAUTHORIZED, code: "UNAUTHENTICATED", message: message.into() }
    }

    /// The user is disabled.
    pub fn disabled() -> ApiError {
        ApiError::nobody(errors::user_disabled())
    }

    /// The request is not allowed.
    pub fn forbidden(message: impl Into<ErrorText>) -> ApiError {
        ApiError { status: StatusCode::FORBIDDEN, code: "PERMISSION_DENIED", message: message.into() }
    }

    /// This node cannot answer at the moment.
    pub fn unavailable(message: impl Into<ErrorText>) -> ApiError {
        ApiError { status: StatusCode::SERVICE_UNAVAILABLE, code: "UNAVAILABLE", message: message.into() }
    }

    /// An error with another HTTP status.
    pub fn with(status: StatusCode, message: impl Into<ErrorText>) -> ApiError {
        let code = if status == StatusCode::NOT_FOUND { "NOT_FOUND" } else { "INVALID_ARGUMENT" };
        ApiError { status, code, message: message.into() }
    }

    /// The error for a failed login. It hides whether the user exists. A disabled user gets the reason if the secret was right.
    pub fn of_login(self) -> ApiError {
        match self.message == errors::user_disabled() {
            true => self,
            false => ApiError::nobody(errors::login_wrong()),
        }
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
        ApiError { status: http, code, message: text.cloned().unwrap_or_else(|| status.message().into()) }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut error = json!({ "code": self.code, "message": *self.message });
        if let Some(errors::Code { declaration, values }) = self.message.code() {
            let values: BTreeMap<_, _> = declaration.names.iter().zip(values).collect();
            error["localized"] =
                json!({ "code": declaration.code, "template": declaration.template, "values": values });
            // Its old name.
            error["said"] = error["localized"].clone();
        }
        let body = Json(json!({ "error": error }));
        match self.status {
            StatusCode::SERVICE_UNAVAILABLE => (self.status, [(RETRY_AFTER, "1")], body).into_response(),
            status => (status, body).into_response(),
        }
    }
}
