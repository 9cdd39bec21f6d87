//! Requests from the client edge of one node to that of another, for example for the clients connected there. Their
//! content is the edges' business; this module only moves bytes.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use machine::names::NodeId;
use machine::request::RequestError;
use proto::peer;
use tokio::time::{Instant, timeout_at};

use crate::node::{Node, Rooms};
use crate::peers::pool::Lane;
use crate::routing::Reply;

/// Answers requests from other edges.
pub type EdgeHandler = Arc<dyn Fn(Bytes) -> Pin<Box<dyn Future<Output = Bytes> + Send>> + Send + Sync>;

impl Node {
    /// Sets the handler for requests from the client edges of other nodes.
    pub fn answer_edges(&self, handler: EdgeHandler) {
        // A second edge on the same node exists only in tests, and gets no requests.
        let _ = self.rooms.edge.set(handler);
    }

    /// Sends a request to the client edge of a node, which may be this one.
    ///
    /// # Errors
    /// [`RequestError::Unknown`] if the edge does not answer.
    #[inline(never)]
    pub fn ask_edge(&self, target: NodeId, question: Bytes, deadline: Instant) -> Reply<'_, Bytes> {
        Box::pin(async move {
            let unknown = |reason: String| RequestError::Unknown { reason };
            if target == self.rooms.router.id {
                return match self.rooms.edge.get() {
                    Some(handler) => Ok(handler(question).await),
                    None => Err(unknown("this node has no client edge".to_owned())),
                };
            }
            let mut client = self.rooms.router.peers.client(target, Lane::Control).map_err(unknown)?;
            let timeout = deadline.saturating_duration_since(Instant::now());
            let request = peer::AskEdgeRequest {
                target: target.0,
                timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
                question,
            };
            match timeout_at(deadline, client.ask_edge(request)).await {
                Ok(Ok(response)) => Ok(response.into_inner().answer),
                Ok(Err(status)) => Err(unknown(format!("node {target}: {}", status.message()))),
                Err(_) => Err(unknown(errors::node_no_answer(target).to_string())),
            }
        })
    }
}

/// Answers a peer. `None` if this node has no edge, or the edge takes too long.
pub(super) async fn answer(rooms: &Rooms, request: peer::AskEdgeRequest) -> Option<Bytes> {
    let handler = rooms.edge.get()?;
    let wait = Duration::from_millis(u64::from(request.timeout_ms));
    timeout_at(Instant::now() + wait, handler(request.question)).await.ok()
}
