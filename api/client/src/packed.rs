//! The calls of the service `Packed`, and the nodes that do not have it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use proto::packed::packed_client::PackedClient;
use proto::packed::{AcknowledgeRequest, Piece, QueueResult};
use proto::v2;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::access::{Broker, ClientError, HostPort};
use crate::limits::{LINKS_MAX, UNPACKED_NODE_KEPT};
use crate::{ANSWER_BYTES_MAX, Received, locked};

/// The nodes without the service, and when to try it again there: a node keeps its name through an upgrade.
#[derive(Default)]
pub struct OlderNodes(Mutex<HashMap<HostPort, Instant>>);

impl OlderNodes {
    /// Makes a call of the service. `None` if the node does not have it: the call has had no effect.
    pub async fn unless_older<T>(
        &self,
        node: &HostPort,
        call: impl Future<Output = Result<T, ClientError>>,
    ) -> Option<Result<T, ClientError>> {
        if locked(&self.0).get(node).is_some_and(|until| *until > Instant::now()) {
            return None;
        }
        let result = call.await;
        if !result.as_ref().is_err_and(ClientError::is_unknown_call) {
            return Some(result);
        }
        let mut nodes = locked(&self.0);
        if nodes.len() >= LINKS_MAX {
            nodes.clear();
        }
        nodes.insert(node.clone(), Instant::now() + UNPACKED_NODE_KEPT);
        None
    }
}

/// The whole answer to a receive or a read.
#[derive(Default)]
pub struct Pieces {
    pub messages: Vec<Received>,
    pub queues: Vec<QueueResult>,
}

impl Broker {
    pub(crate) fn packed(&self) -> PackedClient<Channel> {
        PackedClient::new(self.channel.clone()).max_decoding_message_size(ANSWER_BYTES_MAX)
    }

    /// Reads the answer to a call about `topic`. `on_queues` gets the results of a read's queues before the messages arrive, and
    /// returns the number of messages to expect.
    pub(crate) async fn pieces(
        &self,
        topic: &str,
        response: Result<Response<Streaming<Piece>>, Status>,
        on_queues: impl FnOnce(&[QueueResult]) -> usize,
    ) -> Result<Pieces, ClientError> {
        let failed = |status| ClientError::of_call(&self.endpoint, status);
        let mut pieces = response.map_err(failed)?.into_inner();
        let first = pieces.message().await.map_err(failed)?.unwrap_or_default();
        ClientError::of_answer(first.status)?;
        let topic = Arc::<str>::from(topic);
        let mut messages = Vec::with_capacity(on_queues(&first.queues));
        let mut next = Some(first.messages);
        while let Some(bytes) = next {
            Received::unpack(bytes, &topic, &mut messages).map_err(|error| malformed(error.to_string()))?;
            next = pieces.message().await.map_err(failed)?.map(|piece| piece.messages);
        }
        Ok(Pieces { messages, queues: first.queues })
    }

    /// Returns one result for each lease, in order.
    pub(crate) async fn acknowledge_packed(
        &self,
        request: Request<AcknowledgeRequest>,
    ) -> Result<Vec<Result<(), ClientError>>, ClientError> {
        let count = request.get_ref().leases.iter().map(|lease| lease.following as usize + 1).sum();
        let mut results = vec![Ok(()); count];
        let answer = self.answer(self.packed().acknowledge_packed(request).await)?;
        ClientError::of_answer(answer.status)?;
        for failure in answer.failures {
            let result = results.get_mut(failure.index as usize);
            *result.ok_or_else(|| {
                malformed("the broker's answer names an unknown acknowledgement".to_owned())
            })? = ClientError::of_answer(failure.status);
        }
        Ok(results)
    }
}

pub fn malformed(message: String) -> ClientError {
    ClientError::Refused { code: v2::Code::InternalServerError, message }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn a_node_without_the_service_is_not_asked_again_for_a_while() {
        let nodes = OlderNodes::default();
        let [older, newer] = ["a:1", "b:1"].map(|name| name.parse::<HostPort>().unwrap());
        let refused = |status| ready(Err::<(), _>(ClientError::Status(Box::new(status))));
        assert!(nodes.unless_older(&older, refused(Status::unimplemented(""))).await.is_none());
        assert!(nodes.unless_older(&newer, refused(Status::unknown(""))).await.is_some());
        assert!(nodes.unless_older(&older, ready(Ok(()))).await.is_none());
        assert!(nodes.unless_older(&newer, ready(Ok(()))).await.is_some());
        locked(&nodes.0).insert(older.clone(), Instant::now());
        assert!(nodes.unless_older(&older, ready(Ok(()))).await.is_some());
    }
}
