//! Makes calls of the waiting acknowledgements of a consumer.

use std::sync::Arc;

use proto::v2;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::lane::Lane;
use crate::Error;
use crate::access::ClientError;
use crate::leasing::Source;
use crate::limits::{ACK_REPEATED_WITHIN, JOINED_ACKS_MAX, QUEUED_ACKS_MAX};
use crate::router::Tries;

struct Waiting {
    entry: v2::AckMessageEntry,
    answer: oneshot::Sender<Result<(), Error>>,
    /// Whether an attempt may have acknowledged it.
    is_unknown: bool,
    _room: OwnedSemaphorePermit,
}

pub struct Acks {
    lane: Lane<Waiting>,
    room: Arc<Semaphore>,
}

impl Acks {
    pub fn new() -> Acks {
        Acks { lane: Lane::in_any_order(JOINED_ACKS_MAX), room: Arc::new(Semaphore::new(QUEUED_ACKS_MAX)) }
    }

    pub async fn acknowledge(source: &Arc<Source>, id: &str, receipt: &str) -> Result<(), Error> {
        let room = source.acks.room.clone().acquire_owned().await.expect("it is never closed");
        let entry = v2::AckMessageEntry {
            message_id: id.to_owned(),
            receipt_handle: receipt.to_owned(),
            lite_topic: None,
        };
        let (answer, answered) = oneshot::channel();
        if source.acks.lane.push(Waiting { entry, answer, is_unknown: false, _room: room }) {
            let source = source.clone();
            tokio::spawn(async move {
                while let Some(batch) = source.acks.lane.take(|_| JOINED_ACKS_MAX) {
                    settle(&source, batch).await;
                }
            });
        }
        answered.await.unwrap_or_else(|_| Err(Error::stopped()))
    }
}

/// Repeats the call for those entries that another attempt can help.
async fn settle(source: &Source, mut open: Vec<Waiting>) {
    let mut tries = Tries::within(source.topic.timeout.min(ACK_REPEATED_WITHIN));
    loop {
        let results = call(source, &open).await.unwrap_or_else(|error| vec![Err(error); open.len()]);
        let mut passing = None;
        for (mut waiting, result) in std::mem::take(&mut open).into_iter().zip(results) {
            waiting.is_unknown |= result.as_ref().is_err_and(ClientError::leaves_doubt);
            match result {
                Err(error) if error.is_passing() => {
                    passing = Some(error);
                    open.push(waiting);
                }
                result => {
                    drop(waiting.answer.send(result.map_err(|error| Error::of(error, waiting.is_unknown))))
                }
            }
        }
        let Some(error) = passing else { return };
        if let Err(error) = tries.after(error).await {
            for waiting in open {
                let _ = waiting.answer.send(Err(Error::of(error.clone(), waiting.is_unknown)));
            }
            return;
        }
    }
}

/// Returns a result for each entry.
async fn call(source: &Source, open: &[Waiting]) -> Result<Vec<Result<(), ClientError>>, ClientError> {
    let link = source.topic.router.link()?;
    let (consumer, entries) =
        (source.at(link.broker()), open.iter().map(|waiting| waiting.entry.clone()).collect());
    let results = link.run_each(consumer.acknowledge_entries(entries)).await?;
    if results.len() != open.len() {
        let message = "the broker's answer does not have one result per acknowledgement".to_owned();
        return Err(ClientError::Refused { code: v2::Code::InternalServerError, message });
    }
    Ok(results)
}
