//! The peer port: other nodes connect to it.

use std::time::Duration;

use futures::TryStreamExt;
use futures::future::BoxFuture;
use tokio::sync::mpsc;
use tonic::service::Routes;
use tonic::transport::Server;

use crate::limits::{PEER_CANCELLED_CALLS_MAX, PEER_HTTP2_FRAME_BYTES};
use crate::peers::framed::{Accepted, Sorting};
use crate::platform::{self, TcpListener};
use crate::tls::PeerTls;

const WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// Serves these services until `stopped` resolves. Passes framed connections to `framed`.
#[inline(never)]
pub fn serve(
    listener: TcpListener,
    tls: &PeerTls,
    services: Routes,
    framed: mpsc::Sender<Accepted>,
    stopped: BoxFuture<'static, ()>,
) -> BoxFuture<'static, ()> {
    let incoming =
        platform::incoming(listener, tls).map_ok(move |stream| Sorting::new(stream, framed.clone()));
    Box::pin(async move {
        let served = Server::builder()
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .max_frame_size(PEER_HTTP2_FRAME_BYTES)
            .http2_max_pending_accept_reset_streams(Some(PEER_CANCELLED_CALLS_MAX))
            .http2_keepalive_interval(Some(Duration::from_secs(4)))
            .http2_keepalive_timeout(Some(Duration::from_secs(4)))
            .add_routes(services)
            .serve_with_incoming_shutdown(incoming, stopped)
            .await;
        if let Err(error) = served {
            tracing::error!(%error, "peer port stopped");
        }
    })
}
