//! `receive --no-ack` where a lease would change which messages are kept, because it subscribes the consumer group, or where it
//! would stop a mirror from copying that group's progress. The command then pulls the messages that the consumer group would get.

use std::time::{Duration, Instant};

use client::access::{Broker, ClientError};
use client::puller::{Begin, Puller};
use proto::{admin, v2};
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::note;
use terminal::target::ADMIN_TIMEOUT;
use tonic::Code;

use super::ReceiveArgs;
use crate::pull::Reader;

/// The pause between two questions for a plan: after a failure, or while the consumer group is paused.
const PLAN_AGAIN_AFTER: Duration = Duration::from_millis(500);

/// A look by pulls, for a consumer group.
pub(super) struct Look {
    request: admin::PlanLookRequest,
    plan: admin::PlanLookResponse,
}

/// `None`: lease. A failure is no such answer, because the topic may be a copy.
async fn plan(
    broker: &Broker,
    request: &admin::PlanLookRequest,
) -> Result<Option<admin::PlanLookResponse>, ClientError> {
    // An older node lacks the call. A receive needs the same permissions, and reports their lack in its own words.
    let leases = [Code::Unimplemented, Code::Unauthenticated, Code::PermissionDenied];
    match ask!(broker.plan_look(request.clone())) {
        Err(ClientError::Status(status)) if leases.contains(&status.code()) => Ok(None),
        answer => Ok(Some(answer?).filter(|plan| plan.pulls)),
    }
}

impl ReceiveArgs {
    /// `None` if the command leases.
    pub(super) async fn look(&self, broker: &Broker) -> Result<Option<Look>, Failure> {
        if !self.no_ack || !self.lite.is_empty() {
            return Ok(None);
        }
        let (group, topic) = (&self.group, &self.topic);
        let request = admin::PlanLookRequest { group: group.clone(), topic: topic.clone() };
        let began = Instant::now();
        let plan = loop {
            match plan(broker, &request).await {
                Ok(Some(plan)) => break plan,
                Ok(None) => return Ok(None),
                Err(error) if error.is_passing() && began.elapsed() < ADMIN_TIMEOUT => {
                    tokio::time::sleep(PLAN_AGAIN_AFTER).await;
                }
                Err(error) => return Err(Failure::group_error(error, group)),
            }
        };
        if plan.cursors.is_empty() {
            note(&format!(
                "note: this look does not subscribe consumer group {group} to topic {topic}; `ledgermq group subscribe` does"
            ));
        }
        Ok(Some(Look { request, plan }))
    }
}

impl Look {
    /// As [`crate::pull::PullArgs::run`]. Like a receive, it waits while the consumer group is paused.
    pub(super) async fn run(
        self,
        broker: Broker,
        (topic, filter): (&str, &v2::FilterExpression),
        (most, wait): (u64, Duration),
        print: impl FnMut(&v2::Message) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (began, mut is_paused) = (Instant::now(), self.plan.paused);
        while is_paused {
            if began.elapsed() >= wait {
                let group = &self.request.group;
                note(&format!(
                    "note: consumer group {group} is paused; `ledgermq group resume {group}` resumes it"
                ));
                return Ok(());
            }
            tokio::time::sleep(PLAN_AGAIN_AFTER).await;
            is_paused = plan(&broker, &self.request).await.ok().flatten().is_none_or(|plan| plan.paused);
        }
        let start_ms = self.plan.start_unix_ms;
        let begin = if start_ms == 0 { Begin::First } else { Begin::Time(start_ms) };
        let cursors = &self.plan.cursors;
        let begin_in = |queue: i32| match cursors.get(queue as usize) {
            Some(cursor) => Begin::Offset(*cursor.unacked.first().unwrap_or(&cursor.next_offset) as i64),
            None => begin,
        };
        let queues: Vec<_> = (0..self.plan.queues as i32).map(|queue| (queue, begin_in(queue))).collect();
        let puller = Puller::new(topic, filter, false).of_group(Some(&self.request.group));
        let is_wanted = |message: &v2::Message| !is_acknowledged(cursors, message);
        Reader { topic, puller }.read_wanted(broker, &queues, (most, wait), is_wanted, print).await
    }
}

/// `cursors` has one for each queue, or none.
fn is_acknowledged(cursors: &[admin::SourceCursor], message: &v2::Message) -> bool {
    let Some(system) = &message.system_properties else { return false };
    let offset = system.queue_offset.unwrap_or(0) as u64;
    let cursor = cursors.get(system.queue_id as usize);
    cursor.is_some_and(|cursor| offset < cursor.next_offset && cursor.unacked.binary_search(&offset).is_err())
}
