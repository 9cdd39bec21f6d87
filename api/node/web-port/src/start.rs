//! Starts and stops the HTTP port.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::middleware::map_response;
use broker::connections::usage::ResourceUsage;
use broker::options::TlsOptions;
use futures::future::BoxFuture;
use hyper_util::service::TowerToHyperService;
use port::accept::Accepting;
use port::limits::{FIRST_BYTES_TIMEOUT, READY_CONNECTIONS_MAX};
use port::tls::PortTls;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use wire::edge_limits::EdgeLimits;

use crate::error::with_retry_after;
use crate::limits::{HTTP_ANSWER_BYTES_MAX, HTTP_CONNECTIONS_MAX, HTTP_IDLE_MAX};
use crate::serving::{Port, serve_all};
use crate::{Admission, ROOT};

/// The running server.
#[derive(Debug)]
pub struct HttpServer {
    /// The address that it listens on, with the actual port if port 0 was configured.
    pub address: SocketAddr,
    task: JoinHandle<()>,
    closing: CancellationToken,
}

impl HttpServer {
    /// Stops listening, and aborts unfinished answers.
    pub fn stop(self) {
        self.closing.cancel();
        self.task.abort();
    }
}

/// The address of the port, and the routes that other crates add.
pub struct PortOptions {
    /// The address to listen on.
    pub bind: SocketAddr,
    /// TLS on the same port.
    pub tls: TlsOptions,
    /// Admits the requests below [`ROOT`].
    pub admission: Admission,
    /// Routes below [`ROOT`].
    pub calls: Router<Admission>,
    /// Routes outside of the API. Each must check its own permissions.
    pub pages: Router,
    /// The server cancels it when it stops.
    pub closing: CancellationToken,
}

/// Starts the HTTP port. The future is boxed, so that it is compiled in this crate, with optimization.
#[inline(never)]
pub fn serve(options: PortOptions) -> BoxFuture<'static, anyhow::Result<HttpServer>> {
    Box::pin(start(options))
}

async fn start(options: PortOptions) -> anyhow::Result<HttpServer> {
    let PortOptions { bind, tls, admission, calls, pages, closing } = options;
    let listener = TcpListener::bind(bind)
        .await
        .with_context(|| format!("cannot listen on {bind} for HTTP: is another node running?"))?;
    let address = listener.local_addr().context("the address of the HTTP server")?;
    let edge = admission.running.clone();
    let routes = pages.nest(ROOT, admission.routes(calls)).layer(map_response(with_retry_after));
    let certificate = Arc::new(PortTls::read(&tls)?);
    let (ready, connections) = mpsc::channel(READY_CONNECTIONS_MAX);
    let usage = ResourceUsage::new(&EdgeLimits {
        connections: HTTP_CONNECTIONS_MAX,
        answer_bytes: HTTP_ANSWER_BYTES_MAX,
        ..EdgeLimits::default()
    });
    let accepting = Accepting {
        listener,
        acceptor: certificate.acceptor(&[b"http/1.1"])?,
        tls_only: tls.only,
        ready,
        usage: usage.clone(),
        cuts: Arc::default(),
        is_http2: false,
        idle_max: HTTP_IDLE_MAX - FIRST_BYTES_TIMEOUT,
        gateways: None,
        closing: closing.clone(),
    };
    tokio::spawn(accepting.run());
    tokio::spawn(certificate.keep_fresh(closing.clone()));
    let port = Port { routes: TowerToHyperService::new(routes), edge, usage };
    let task = tokio::spawn(serve_all(connections, Arc::new(port)));
    Ok(HttpServer { address, task, closing })
}
