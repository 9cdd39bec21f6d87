//! TLS between nodes: loads the files again when they change.

use port::tls;
use raft::tls::PeerTls;
use tokio_util::sync::CancellationToken;

/// Reloads changed files as long as the process runs.
pub fn keep_fresh(peers: PeerTls) {
    if peers.is_on() {
        let lasts = CancellationToken::new();
        tokio::spawn(async move { tls::keep_fresh("peers", || peers.reload(), lasts).await });
    }
}
