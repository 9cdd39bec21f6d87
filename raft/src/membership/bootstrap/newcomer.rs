//! Answers other nodes while this node has no id.

use std::collections::BTreeSet;

use machine::catalog::NodeInfo;
use machine::limits::NODES_MAX;
use proto::peer::entrance_server::{Entrance, EntranceServer};
use proto::peer::{IntroduceRequest, IntroduceResponse, JoinRequest, JoinResponse};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::{other_data, stranger, to_member};
use crate::latest::Latest;
use crate::limits::PEER_GREETING_BYTES_MAX;
use crate::options::NodeOptions;
use crate::peers::port;
use crate::platform::{self, TcpListener};
use crate::start_error::StartError;

/// Serves the peer port until [`JoiningNode::end`] is called.
pub(crate) struct JoiningNode {
    end: oneshot::Sender<()>,
    task: JoinHandle<()>,
    calls: watch::Receiver<Calls>,
}

/// The calls that a node without an id has got.
#[derive(Default)]
struct Calls {
    /// The peer addresses of the callers that have an id.
    members: BTreeSet<String>,
    /// Whether a caller had no id.
    has_newcomers: bool,
}

impl JoiningNode {
    /// Starts to serve. `restored_tag` is 0 for a node without data. `was_removed`: it was a member of a cluster.
    pub(crate) async fn start(
        options: &NodeOptions,
        own: NodeInfo,
        restored_tag: u64,
        was_removed: bool,
    ) -> Result<JoiningNode, StartError> {
        let address = options.peer_bind;
        let listener =
            TcpListener::bind(address).await.map_err(|source| StartError::PeerPort { address, source })?;
        let (heard, calls) = watch::channel(Calls::default());
        let answers =
            Answers { cluster: options.cluster.clone(), own, restored_tag, was_removed, calls: heard };
        let (end, ended) = oneshot::channel::<()>();
        let entrance = EntranceServer::new(answers).max_decoding_message_size(PEER_GREETING_BYTES_MAX);
        let services = Routes::new(platform::dated(entrance));
        let stopped = Box::pin(async move {
            let _ = ended.await;
        });
        // A node without an id takes no framed connections.
        let (framed, _) = tokio::sync::mpsc::channel(1);
        let task = tokio::spawn(port::serve(listener, &options.tls, services, framed, stopped));
        Ok(JoiningNode { end, task, calls })
    }

    /// The peer addresses of the callers that have an id. They expect a member of their cluster at this node's address.
    pub(super) fn callers(&self) -> BTreeSet<String> {
        self.calls.peek(|calls| calls.members.clone())
    }

    /// Whether other nodes without data have called.
    pub(super) fn has_newcomers(&self) -> bool {
        self.calls.peek(|calls| calls.has_newcomers)
    }

    /// Stops, and closes the port.
    pub(crate) async fn end(self) {
        // Does not wait for connections that other nodes keep open.
        let _ = self.end.send(());
        self.task.abort();
        let _ = self.task.await;
    }
}

struct Answers {
    cluster: String,
    own: NodeInfo,
    restored_tag: u64,
    was_removed: bool,
    calls: watch::Sender<Calls>,
}

#[tonic::async_trait]
impl Entrance for Answers {
    async fn introduce(
        &self,
        request: Request<IntroduceRequest>,
    ) -> Result<Response<IntroduceResponse>, Status> {
        let request = request.into_inner();
        let mut refusal = stranger(&self.cluster, &request.cluster, request.format_version)
            .or_else(|| other_data(self.restored_tag, request.restored_tag))
            .unwrap_or_default();
        if let Some(caller) = request.from.filter(|_| refusal.is_empty()) {
            self.calls.send_modify(|calls| {
                calls.has_newcomers |= caller.id == 0;
                if caller.id != 0 && calls.members.len() < NODES_MAX {
                    calls.members.insert(caller.peer);
                }
            });
        }
        // Without its answer the other seeds found no cluster either.
        if refusal.is_empty() && self.was_removed {
            refusal = "it was removed from a cluster, and waits for that cluster".to_owned();
        }
        let member = refusal.is_empty().then(|| to_member(&self.own));
        let restored_tag = self.restored_tag;
        Ok(Response::new(IntroduceResponse { refusal, member, restored_tag, ..Default::default() }))
    }

    async fn join(&self, _request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let refusal = "this node has no id itself yet".to_owned();
        Ok(Response::new(JoinResponse { refusal, ..JoinResponse::default() }))
    }
}
