//! The routes of the HTTP port that no message passes: health checks, metrics, the admin calls, the sign-in and the console.
//! [`web_port`] serves them, beside its own routes for producers and consumers.

pub mod api;
mod console;
mod guard;
mod limits;
pub mod metrics;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use admin::AdminNode;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::routing::get;
use broker::NodeFacts;
use broker::access::authorizer::{AccessControl, Authorizer};
use broker::options::TlsOptions;
use futures::future::BoxFuture;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
pub use web_port::HttpServer;
use web_port::session::IdentityProvider;
use web_port::{Admission, PortOptions};

use crate::api::Api;
use crate::api::oidc::Oidc;
use crate::metrics::Exporter;
use guard::Guard;

/// How long `/readyz` waits for the node to become ready.
const READY_TIMEOUT: Duration = Duration::from_millis(500);

/// Options of the HTTP port.
#[derive(Clone, Debug)]
pub struct HttpOptions {
    /// The address to listen on.
    pub bind: SocketAddr,
    /// TLS on the same port, with the gRPC port's certificate.
    pub tls: TlsOptions,
    /// Access control of the metrics.
    pub access: AccessControl,
    /// The cluster's name.
    pub cluster: String,
    /// The identity provider for the console, if there is one.
    pub oidc: Option<Arc<Oidc>>,
}

/// Starts the HTTP port.
pub fn serve(
    node: NodeFacts,
    admin: AdminNode,
    exporter: Arc<Exporter>,
    options: HttpOptions,
) -> BoxFuture<'static, anyhow::Result<HttpServer>> {
    let HttpOptions { bind, tls, access, cluster, oidc } = options;
    let trusts_all = !matches!(access, AccessControl::On(_)) && bind.ip().is_loopback();
    let authorizer = Arc::new(Authorizer::new(access.clone()));
    let guard = from_fn_with_state(Guard::new(node.clone(), access, cluster), Guard::admit);
    let closing = CancellationToken::new();
    let provider = oidc.clone().map(|oidc| oidc as Arc<dyn IdentityProvider>);
    let admission = Admission::new(exporter.edge.clone(), trusts_all, provider);
    let calls = Api::new(admission.clone(), admin, oidc, closing.clone()).routes();
    let metrics = Router::new().route("/metrics", get(metrics::answer).with_state(exporter)).layer(guard);
    let pages = Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/startupz", get(started))
        .route("/readyz", get(ready).with_state((node.clone(), authorizer)))
        .with_state(node)
        .merge(metrics)
        .merge(console::routes());
    web_port::serve(PortOptions { bind, tls, admission, calls, pages, closing })
}

/// Answers `/startupz`: whether the node has joined. It listens here only after it has read its data.
async fn started(State(node): State<NodeFacts>) -> (StatusCode, String) {
    match node.has_joined() {
        true => (StatusCode::OK, "started\n".to_owned()),
        false => {
            (StatusCode::SERVICE_UNAVAILABLE, "joining: this node gets its replicas and votes\n".to_owned())
        }
    }
}

/// Answers `/readyz`: see [`NodeFacts::ready`] and [`Authorizer::check_key`].
async fn ready(State((node, authorizer)): State<(NodeFacts, Arc<Authorizer>)>) -> (StatusCode, String) {
    let ready = match node.ready(Instant::now() + READY_TIMEOUT).await {
        Ok(()) => authorizer.check_key(&node.catalog()).map_err(|why| why.to_string()),
        Err(why) => Err(why.to_string()),
    };
    match ready {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")),
    }
}
