//! Publishes the copy of a dead letter, and then marks the dead letter.
//!
//! The two writes can be in different broker groups. Between them only the deduplication window keeps a repeated call from
//! publishing again, so they run in a task that outlives its caller.

use machine::catalog::Topic;
use machine::command::{LetterAction, ResentCopy};
use machine::names::{QueueKey, RaftGroupId};
use machine::request::{Publish, RequestError, ResendResult};
use raft::node::Node;
use tokio::time::Instant;

use crate::connections::usage::LimitedResource;
use crate::limits::LETTER_COPY_TIME_MIN;
use crate::{Administrator, Caller};

/// A dead letter, and how it is marked once its copy is stored.
pub(super) struct Mark {
    pub group: RaftGroupId,
    pub queue: QueueKey,
    pub offset: u64,
    pub kind: MarkKind,
}

/// The command that has made the copy.
pub(super) enum MarkKind {
    Retried,
    Resent { attempts: u16 },
}

impl Administrator<'_> {
    /// Makes both writes, even if the returned future is dropped or the deadline passes between them. If one of them fails, a
    /// repeated call within the deduplication window publishes nothing twice.
    pub(super) async fn publish_and_mark(
        &self,
        caller: &Caller,
        topic: &Topic,
        copy: Publish,
        mark: Mark,
        deadline: Instant,
    ) -> Result<ResendResult, RequestError> {
        let now = Instant::now();
        if now >= deadline {
            let reason = "the time limit ended before all dead letters were handled".to_owned();
            return Err(RequestError::Unknown { reason });
        }
        let deadline = deadline.max(now + LETTER_COPY_TIME_MIN);
        // The task counts as a request of its own, so callers that disconnect cannot pile up tasks.
        let reserve = |what: LimitedResource, amount: usize| {
            let taken = self.usage.take_for(caller.source(), what, amount);
            taken.ok_or_else(|| RequestError::Overloaded(what.exhausted()))
        };
        let request = reserve(LimitedResource::Requests, 1)?;
        let bytes = reserve(LimitedResource::RequestBytes, copy.record.len())?;
        let (node, topic) = (self.node.clone(), topic.clone());
        let task = tokio::spawn(async move {
            let _reserved = (request, bytes);
            write_both(&node, &topic, copy, mark, deadline).await
        });
        task.await.map_err(|error| RequestError::Unknown { reason: error.to_string() })?
    }
}

async fn write_both(
    node: &Node,
    topic: &Topic,
    mut copy: Publish,
    Mark { group, queue, offset, kind }: Mark,
    deadline: Instant,
) -> Result<ResendResult, RequestError> {
    copy.keep_route(node.catalog().feature_level);
    let mut copies = [copy];
    let sent = node.messages().publish(topic, &mut copies, deadline).await.remove(0)?;
    match kind {
        MarkKind::Retried => {
            let (offsets, action) = ([offset], LetterAction::NoteRetried);
            let mut results =
                node.search().handle_dead_letters((group, queue), &offsets, &action, deadline).await?;
            Ok(results.remove(0))
        }
        MarkKind::Resent { attempts } => {
            let at = sent.offset().expect("the message does not wait");
            let resent = ResentCopy { letter: (queue, offset), to: (sent.queue, at.0), attempts };
            node.search().note_resent(group, resent, deadline).await?;
            Ok(ResendResult::Resent { queue: sent.queue, offset: at })
        }
    }
}
