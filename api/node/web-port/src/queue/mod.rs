//! The routes of producers and consumers: send, receive, acknowledge, extend and give back.
//!
//! They are a protocol of the broker, as gRPC is: each one fills a caller, gets a permit and calls one operation. They do not go
//! through the admin service, whose JSON is slow to convert and has every body as base64.

mod call;
mod delivered;
mod duration;
mod leases;
mod message;
mod receive;
mod send;

use std::sync::Arc;

use axum::extract::rejection::PathRejection;
use axum::extract::{ConnectInfo, Path, Request, State};
use axum::http::header::CONNECTION;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Extension, Router};
use broker::connections::Peer;

use crate::Admission;
use crate::connection::HttpConnection;
use crate::error::ApiError;
use call::Call;
pub(crate) use call::invalid;

/// A route. All have the method POST.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Sends one message.
    Send,
    /// Sends several messages.
    SendBatch,
    /// Leases messages.
    Receive,
    /// Ends leases as done.
    Acknowledge,
    /// Moves the end of a lease.
    Extend,
    /// Ends a lease for another attempt.
    GiveBack,
}

/// The path of each route, below the API's root.
pub const ROUTES: [(&str, Route); 6] = [
    ("/topics/{name}/send", Route::Send),
    ("/topics/{name}/send-batch", Route::SendBatch),
    ("/groups/{group}/receive", Route::Receive),
    ("/groups/{group}/acknowledge", Route::Acknowledge),
    ("/groups/{group}/extend", Route::Extend),
    ("/groups/{group}/give-back", Route::GiveBack),
];

/// Adds the routes.
pub(crate) fn add_routes(router: Router<Admission>) -> Router<Admission> {
    ROUTES
        .into_iter()
        .fold(router, |router, (path, route)| router.route(path, post(answer).layer(Extension(route))))
}

/// Whether a path below the API's root is one of these routes.
pub fn has_path(path: &str) -> bool {
    ROUTES.iter().any(|(pattern, _)| {
        let mut steps = path.split('/');
        let fits = |wanted: &str| steps.next().is_some_and(|step| step == wanted || wanted.starts_with('{'));
        pattern.split('/').all(fits) && steps.next().is_none()
    })
}

/// Whether a path is that of the route whose body is not JSON.
pub(crate) fn takes_bytes(path: &str) -> bool {
    path.ends_with("/send") && has_path(path)
}

async fn answer(
    State(admission): State<Admission>,
    Extension(route): Extension<Route>,
    Extension(connection): Extension<Arc<HttpConnection>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Response {
    match Call::admit(&admission, &connection, &peer, request.headers(), route) {
        Ok(call) => perform(&call, route, name, request).await.into_response(),
        // A refused worker tries again and again. Its connection must not keep a place of the port meanwhile.
        Err(error) => ([(CONNECTION, "close")], error).into_response(),
    }
}

async fn perform(
    call: &Call,
    route: Route,
    name: Result<Path<String>, PathRejection>,
    request: Request,
) -> Result<Response, ApiError> {
    let Path(name) = name.map_err(|error| invalid(error.body_text()))?;
    match route {
        Route::Send => send::one(call, &name, request).await,
        Route::SendBatch => send::batch(call, &name, request).await,
        Route::Receive => receive::receive(call, &name, call.json(request).await?).await,
        Route::Acknowledge => leases::acknowledge(call, &name, call.json(request).await?).await,
        Route::Extend => leases::extend(call, &name, call.json(request).await?).await,
        Route::GiveBack => leases::give_back(call, &name, call.json(request).await?).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_path_counts_as_one_of_these_routes() {
        assert!(has_path("/topics/jobs/send") && has_path("/groups/send/give-back"));
        for other in ["/topics/send", "/topics/jobs/send/more", "/groups/jobs/send", "/session", ""] {
            assert!(!has_path(other), "{other}");
        }
    }
}
