//! Forwards commands over a framed connection, and pairs each answer with its request.

use machine::names::NodeId;
use prost::Message;
use proto::peer::framed_hello::Purpose;
use proto::peer::{ForwardRequest, ForwardResponse};
use tokio::sync::{mpsc, oneshot};

use super::{Dialler, Open};
use crate::limits::FRAMED_QUEUED_MAX;
use crate::peers::pool::PeerPool;

type Reply = oneshot::Sender<ForwardResponse>;

/// The framed connection for the commands of one Raft group to one peer.
pub struct Forwards {
    dialler: Dialler<ForwardRequest>,
    /// Takes each request, and its reply in the same order.
    open: Option<(mpsc::Sender<ForwardRequest>, mpsc::Sender<Reply>)>,
}

impl Forwards {
    /// Connects to nothing yet.
    pub fn new(peers: PeerPool, target: NodeId) -> Forwards {
        Forwards { dialler: Dialler::new(peers, target, Purpose::Forwards), open: None }
    }

    /// Sends a request. The receiver fails if the connection ends before the answer.
    ///
    /// # Errors
    /// The request, if no connection is open and has room. It was not sent.
    pub fn send(
        &mut self,
        request: ForwardRequest,
    ) -> Result<oneshot::Receiver<ForwardResponse>, ForwardRequest> {
        self.open.take_if(|(requests, replies)| requests.is_closed() || replies.is_closed());
        if self.open.is_none() {
            self.dialler.dial();
            self.open = self.dialler.take().map(pair_answers);
        }
        let room =
            self.open.as_ref().and_then(|open| open.0.try_reserve().ok().zip(open.1.try_reserve().ok()));
        let Some((for_request, for_reply)) = room else { return Err(request) };
        let (reply, answer) = oneshot::channel();
        // The reply must be there before its answer can come.
        for_reply.send(reply);
        for_request.send(request);
        Ok(answer)
    }
}

fn pair_answers(open: Open<ForwardRequest>) -> (mpsc::Sender<ForwardRequest>, mpsc::Sender<Reply>) {
    let Open { requests, mut answers } = open;
    let (replies, mut waiting) = mpsc::channel::<Reply>(FRAMED_QUEUED_MAX);
    tokio::spawn(async move {
        while let Some(answer) = answers.recv().await
            && let (Ok(reply), Ok(answer)) = (waiting.try_recv(), ForwardResponse::decode(answer))
        {
            // The caller may have stopped waiting.
            let _ = reply.send(answer);
        }
    });
    (requests, replies)
}
