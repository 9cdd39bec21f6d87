//! An open stream of appends to a follower: a call of gRPC, or a framed connection.

use futures::StreamExt;
use futures::stream::{BoxStream, poll_fn};
use prost::Message;
use proto::appends::Append;
use proto::peer::AppendResponse;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

use crate::peers::framed::Open;

/// Answers arrive in the order of the requests.
pub(super) struct LiveStream {
    pub requests: mpsc::Sender<Append>,
    // In a mutex only because openraft shares its connections between threads. It is never locked.
    answers: std::sync::Mutex<BoxStream<'static, Result<AppendResponse, Status>>>,
    pub is_framed: bool,
}

impl LiveStream {
    pub(super) fn of_call(requests: mpsc::Sender<Append>, answers: Streaming<AppendResponse>) -> LiveStream {
        LiveStream { requests, answers: answers.boxed().into(), is_framed: false }
    }

    pub(super) fn answers(&mut self) -> &mut BoxStream<'static, Result<AppendResponse, Status>> {
        self.answers.get_mut().unwrap_or_else(std::sync::PoisonError::into_inner)
    }
}

impl From<Open<Append>> for LiveStream {
    fn from(Open { requests, mut answers }: Open<Append>) -> LiveStream {
        let decoded =
            |answer| AppendResponse::decode(answer).map_err(|error| Status::internal(error.to_string()));
        let answers = poll_fn(move |context| answers.poll_recv(context)).map(decoded);
        LiveStream { requests, answers: answers.boxed().into(), is_framed: true }
    }
}
