//! Finds old messages that cannot be read. The leader lists the objects when it begins to lead, and then from time to time. A
//! listing shows neither damage nor a missing right to read, so it also repeats a failed read until that succeeds.

use std::sync::Arc;
use std::time::Duration;

use machine::request::RequestError;
use tokio::time::Instant;

use super::LOOK_EVERY;
use crate::duties::Duties;
use crate::group::Group;
use crate::limits::PACKS_LISTED_AT_ONCE;
use crate::tier::audits::Places;
use crate::tier::reader::TierReader;
use crate::tier::store::TierError;

/// The pause between two audits, for each request of a listing. So the costs do not grow with the number of objects.
const PAUSE_A_REQUEST: Duration = Duration::from_secs(60);
/// The same while something is wrong.
const SHORT_PAUSE_A_REQUEST: Duration = Duration::from_secs(5);

/// The last audit of this leader.
#[derive(Default)]
struct LastAudit {
    ended: Option<Instant>,
    failed_read: Option<Places>,
}

/// Audits the objects of a broker group while this node leads it.
pub(crate) async fn keep_auditing(duties: Arc<Duties>, group: Group) {
    let Some(tier) = &duties.requests.tier else { return };
    duties.while_leading(&group, LOOK_EVERY, audit, || tier.audits.forget(group.id)).await;
}

async fn audit(duties: &Duties, group: &Group, last: &mut LastAudit) {
    let Some(tier) = &duties.requests.tier else { return };
    let (objects, _) = group.replica().broker().stored_packs();
    if objects == 0 {
        return tier.audits.ended(group.id, None);
    }
    last.failed_read = last.failed_read.take().or_else(|| tier.audits.take_failed_read(group.id));
    let is_well = last.failed_read.is_none() && tier.audits.result(group.id).unreadable.is_none();
    let pause = if is_well { PAUSE_A_REQUEST } else { SHORT_PAUSE_A_REQUEST };
    let requests = objects.div_ceil(PACKS_LISTED_AT_ONCE as u64) as u32;
    if last.ended.is_some_and(|ended| ended.elapsed() < pause * requests) {
        return;
    }
    let deadline = Instant::now() + tier.options.request_timeout * requests;
    let mut problem = match Box::pin(duties.reports.compare_packs(group.id, deadline)).await {
        Ok(found) => found.missing.first().map(|first| {
            format!("objects are missing or have another length: {}, such as {first}", found.missing.len())
        }),
        Err(RequestError::Unknown { reason }) => Some(reason),
        Err(error) => Some(format!("cannot compare the objects: {error}")),
    };
    if let (None, Some(places)) = (&problem, &last.failed_read) {
        match Box::pin(read_again(tier, group, places)).await {
            Ok(()) => last.failed_read = None,
            Err(error) => problem = Some(error.to_string()),
        }
    }
    if let (Some(reason), None) = (&problem, tier.audits.result(group.id).unreadable) {
        tracing::warn!(group = %group.id, reason, "cannot read some tiered messages");
    }
    tier.audits.ended(group.id, problem);
    last.ended = Some(Instant::now());
}

/// Reads the records that retention has not deleted meanwhile.
async fn read_again(tier: &TierReader, group: &Group, places: &Places) -> Result<(), TierError> {
    let mut packed = Places::new();
    for (position, length) in places {
        if tier.pack_with(group, *position, *length).await?.is_some() {
            packed.push((*position, *length));
        }
    }
    tier.read(group, &packed).await.map(drop)
}
