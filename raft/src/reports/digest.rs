//! Compares replicas by checksums over all rows, each with its applied index (rule R4).

use std::time::Duration;

use machine::names::{NodeId, RaftGroupId};
use machine::request::RequestError;
use proto::peer;
use tokio::time::{Instant, timeout_at};

use crate::latest::Latest;
use crate::limits::DIGEST_TIME_MAX;
use crate::peers::pool::Lane;
use crate::platform;
use crate::reports::Reports;
use crate::routing::Reply;

/// A node, and the digest of its replica or the reason why there is none.
pub type NodeDigest = (NodeId, Result<ReplicaDigest, String>);

/// A checksum over the rows of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaDigest {
    /// The last applied entry.
    pub applied_index: u64,
    /// The checksum over all rows.
    pub checksum: u64,
    /// Number of rows.
    pub rows: u64,
    /// Time needed to read them.
    pub took: Duration,
}

impl Reports {
    /// A checksum over the rows of every replica of a Raft group, each with its applied index. Replicas at the same
    /// index have the same checksum (rule R4). Asks every node with a replica; the result has an error for a node
    /// that does not answer.
    ///
    /// Each node reads all rows of its replica from disk, not from its caches, and continues to apply entries. A node
    /// computes one digest at a time, until the deadline and for at most [`crate::limits::DIGEST_TIME_MAX`].
    ///
    /// # Errors
    /// If there is no such Raft group.
    #[inline(never)]
    pub fn digests(&self, group: RaftGroupId, deadline: Instant) -> Reply<'_, Vec<NodeDigest>> {
        Box::pin(async move {
            self.router.must_exist(group)?;
            let asked = self.router.placement(group).into_iter().map(|id| async move {
                let digest = match id == self.router.id {
                    true => self.own_digest(group, deadline).await.map_err(|error| error.to_string()),
                    false => self.digest_of_peer(id, group, deadline).await,
                };
                (id, digest)
            });
            Ok(futures::future::join_all(asked).await)
        })
    }

    /// As [`Reports::digests`], for this node's replica: its applied index and the checksum.
    ///
    /// # Errors
    /// If this node has no replica of the Raft group, or its tables cannot be read.
    #[inline(never)]
    pub fn replica_digest(&self, group: RaftGroupId) -> Reply<'_, (u64, u64)> {
        Box::pin(async move {
            let deadline = Instant::now() + DIGEST_TIME_MAX;
            let digest = self.own_digest(group, deadline).await?;
            Ok((digest.applied_index, digest.checksum))
        })
    }

    /// The digest of this node's replica. Reads every row from disk, not from the caches. The replica continues to
    /// apply entries. There is one digest at a time, at most until the deadline.
    async fn own_digest(&self, group: RaftGroupId, deadline: Instant) -> Result<ReplicaDigest, RequestError> {
        let unknown = |reason: &str| RequestError::Unknown { reason: reason.to_owned() };
        let group = self.router.group(group)?.clone();
        let deadline = deadline.min(Instant::now() + DIGEST_TIME_MAX);
        let alone = timeout_at(deadline, self.digesting.clone().lock_owned()).await;
        let alone = alone.map_err(|_| unknown("another digest is running, and took all the time"))?;
        let stop = self.router.stop_signal();
        let read = platform::spawn_blocking(move || {
            // Locked until the work ends, even if the caller has stopped waiting.
            let _alone = alone;
            let begun = Instant::now();
            let digest = group.digest(&mut || Instant::now() < deadline && !stop.latest());
            digest.map(|digest| (digest, begun.elapsed()))
        });
        let (digest, took) = read
            .await
            .map_err(|error| unknown(&error.to_string()))?
            .map_err(|error| unknown(&error.to_string()))?;
        let (applied_index, digest) =
            digest.ok_or_else(|| unknown("there are too many rows to read in time"))?;
        Ok(ReplicaDigest { applied_index, checksum: digest.checksum, rows: digest.rows, took })
    }

    /// Answers a peer.
    pub(crate) async fn digest_for_peer(&self, request: peer::DigestRequest) -> peer::DigestResponse {
        let deadline = Instant::now() + Duration::from_millis(request.timeout_ms).min(DIGEST_TIME_MAX);
        match self.own_digest(RaftGroupId(request.group), deadline).await {
            Ok(digest) => peer::DigestResponse {
                applied_index: digest.applied_index,
                checksum: digest.checksum,
                rows: digest.rows,
                took_ms: digest.took.as_millis() as u64,
                refusal: String::new(),
            },
            Err(error) => peer::DigestResponse { refusal: error.to_string(), ..Default::default() },
        }
    }

    async fn digest_of_peer(
        &self,
        id: NodeId,
        group: RaftGroupId,
        deadline: Instant,
    ) -> Result<ReplicaDigest, String> {
        let mut client = self.router.peers.client(id, Lane::Control)?;
        let timeout_ms = deadline.saturating_duration_since(Instant::now()).as_millis() as u64;
        let request = peer::DigestRequest { group: group.0, timeout_ms };
        let answer = timeout_at(deadline, client.digest(request)).await;
        let answer = answer.map_err(|_| "it does not answer in time".to_owned())?;
        let answer = answer.map_err(|status| status.message().to_owned())?.into_inner();
        match answer.refusal.as_str() {
            "" => Ok(ReplicaDigest {
                applied_index: answer.applied_index,
                checksum: answer.checksum,
                rows: answer.rows,
                took: Duration::from_millis(answer.took_ms),
            }),
            refusal => Err(refusal.to_owned()),
        }
    }
}
