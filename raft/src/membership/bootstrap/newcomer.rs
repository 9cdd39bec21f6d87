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
use crate::node::lifecycle::StartError;
use crate::node::options::NodeOptions;
use crate::peers::port;
use crate::platform::{self, TcpListener};

/// Serves the peer port until [`JoiningNode::end`] is called.
pub(crate) struct JoiningNode {
    end: oneshot::Sender<()>,
    task: JoinHandle<()>,
    callers: watch::Receiver<BTreeSet<String>>,
}

impl JoiningNode {
    /// Starts to serve. `restored_tag` is 0 for a node without data.
    pub(crate) async fn start(
        options: &NodeOptions,
        own: NodeInfo,
        restored_tag: u64,
    ) -> Result<JoiningNode, StartError> {
        let address = options.peer_bind;
        let listener =
            TcpListener::bind(address).await.map_err(|source| StartError::PeerPort { address, source })?;
        let (heard, callers) = watch::channel(BTreeSet::new());
        let answers = Answers { cluster: options.cluster.clone(), own, restored_tag, callers: heard };
        let (end, ended) = oneshot::channel::<()>();
        let services = Routes::new(platform::dated(EntranceServer::new(answers)));
        let stopped = Box::pin(async move {
            let _ = ended.await;
        });
        let task = tokio::spawn(port::serve(listener, &options.tls, services, stopped));
        Ok(JoiningNode { end, task, callers })
    }

    /// The peer addresses of the callers that have an id. They expect a member of their cluster at this node's address.
    pub(super) fn callers(&self) -> BTreeSet<String> {
        self.callers.borrow().clone()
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
    callers: watch::Sender<BTreeSet<String>>,
}

#[tonic::async_trait]
impl Entrance for Answers {
    async fn introduce(
        &self,
        request: Request<IntroduceRequest>,
    ) -> Result<Response<IntroduceResponse>, Status> {
        let request = request.into_inner();
        let refusal = stranger(&self.cluster, &request.cluster, request.format_version)
            .or_else(|| other_data(self.restored_tag, request.restored_tag))
            .unwrap_or_default();
        if let Some(caller) = request.from.filter(|from| refusal.is_empty() && from.id != 0) {
            self.callers.send_if_modified(|callers| callers.len() < NODES_MAX && callers.insert(caller.peer));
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
