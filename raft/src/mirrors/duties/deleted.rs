//! Finds the messages that a copy has deleted and its source still needs: after a full disk, or with a shorter retention here.

use std::collections::BTreeMap;

use machine::catalog::Topic;
use machine::handover::{Cause, LeftBehind};
use machine::mirrors::Mirror;

use super::source::{MirrorClient, OwedQueue, SourceQueue};

/// A copy with a queue that begins later than at the source.
pub(super) struct Trimmed {
    pub copy: Topic,
    /// The topic's number at the source.
    pub original: u32,
    /// The first offset of each queue.
    pub firsts: Vec<u64>,
}

/// Compares the first offset of each queue of a copy with the source. The offsets must be read before the inventory: with the same
/// retention on both sides, a message that the copy has deleted is then past its time at the source, too.
pub(super) fn item<'a>(
    copy: &Topic,
    queues: impl Iterator<Item = (u64, &'a OwedQueue)>,
) -> Option<LeftBehind> {
    let settings = &copy.settings;
    // Nothing trims such a copy. It begins at its first message, which can be after the first offset of the source.
    if settings.is_compacted() && settings.retention_ms.is_none() && settings.retention_bytes.is_none() {
        return None;
    }
    let each =
        queues.filter_map(|(first, there)| Some(first.min(there.end).saturating_sub(there.kept_from?)));
    let count = each.fold(0, u64::saturating_add);
    (count > 0).then(|| LeftBehind::new(&copy.name, "", Cause::DeletedHere(count)))
}

/// The same for the status of a mirror.
pub(super) async fn look(
    mirror: &Mirror,
    client: &dyn MirrorClient,
    copies: &[Trimmed],
) -> Result<Vec<LeftBehind>, String> {
    if copies.is_empty() {
        return Ok(Vec::new());
    }
    let mut wanted = Vec::new();
    for Trimmed { copy, original, firsts } in copies {
        let queue = |queue| SourceQueue { topic: copy.name.clone(), original: *original, queue, offset: 0 };
        wanted.extend((0..firsts.len() as u32).map(queue));
    }
    let inventory = client.inventory(&mirror.link, &wanted).await?;
    let owed: BTreeMap<_, _> =
        inventory.queues.iter().map(|it| ((&it.queue.topic, it.queue.queue), it)).collect();
    let mut found = Vec::new();
    for Trimmed { copy, firsts, .. } in copies {
        let known = |(queue, first): (u32, &u64)| Some((*first, *owed.get(&(&copy.name, queue))?));
        let queues: Option<Vec<_>> = (0..).zip(firsts).map(known).collect();
        let queues =
            queues.ok_or_else(|| format!("the source has not reported all queues of topic {}", copy.name))?;
        found.extend(item(copy, queues.into_iter()));
    }
    Ok(found)
}
