//! Access control of the metrics: a user needs the permission `get` on the cluster.
//!
//! A request is signed like those of gRPC, or has the user and secret as HTTP Basic credentials (RFC 7617), as Prometheus does.

use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::StatusCode;
use axum::http::header::WWW_AUTHENTICATE;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use broker::access::authorizer::{AccessControl, Authorizer};
use broker::access::permission::RequiredPermission::Cluster;
use broker::connections::Peer;
use broker::{Fault, NodeFacts};
use machine::access::Action;
use web_port::basic::{BASIC_CHALLENGE, signed};

/// Checks requests for the metrics.
pub(super) struct Guard {
    authorizer: Authorizer,
    node: NodeFacts,
    cluster: String,
}

impl Guard {
    pub(super) fn new(node: NodeFacts, control: AccessControl, cluster: String) -> Arc<Guard> {
        Arc::new(Guard { authorizer: Authorizer::new(control), node, cluster })
    }

    /// Passes allowed requests on, and rejects all others.
    pub(super) async fn admit(
        State(guard): State<Arc<Guard>>,
        ConnectInfo(peer): ConnectInfo<Peer>,
        request: Request,
        next: Next,
    ) -> Response {
        let caller = grpc::caller::of_headers(&signed(request.headers()), Some(peer));
        let catalog = guard.node.catalog();
        let admitted =
            guard.authorizer.admit(&catalog, &guard.cluster, &caller, &[Cluster(Action::Get)]).map(drop);
        match admitted {
            Ok(()) => next.run(request).await,
            Err(Fault::Forbidden(why)) => (StatusCode::FORBIDDEN, format!("{why}\n")).into_response(),
            Err(fault) => {
                let asks = [(WWW_AUTHENTICATE, BASIC_CHALLENGE)];
                (StatusCode::UNAUTHORIZED, asks, format!("{fault}\n")).into_response()
            }
        }
    }
}
