//! Lets the pulls of a lite pull consumer keep its [run of skipped messages](crate::server::skipped_runs).
//!
//! On a new connection, the client's commit can be far before its pulls. Then they search the gap, a bounded piece each.

use broker::delivery::commits::Source;
use broker::delivery::filter::Expression;
use broker::operations::Consumer;
use broker::operations::offsets::Queue;

use crate::commands::pull::PullHeader;
use crate::server::client::Client;
use crate::server::skipped_runs::{BegunPull, Search};

/// Notes that a pull begins at `offset`. `None` if it needs no run: other clients commit past skipped messages themselves, and only a
/// maximum backlog lets those messages stop producers.
pub async fn begin(
    client: &Client,
    (consumer, queue): (&Consumer<'_>, &Queue<'_>),
    header: &PullHeader,
    filter: &Expression,
    offset: u64,
) -> Option<BegunPull> {
    let key = (header.group.as_str(), header.topic.as_str(), header.queue);
    if !header.is_lite || queue.topic().settings.max_backlog.is_none_or(|max| max == 0) {
        client.skipped_runs.forget(key);
        return None;
    }
    let pull = client.skipped_runs.begin(key, queue.topic(), filter, offset)?;
    if let Some(gap) = &pull.gap {
        let found = match Box::pin(consumer.first_wanted(queue, filter, gap.start)).await {
            Ok(found) => match found.places.first() {
                Some(place) if place.offset < gap.end => Search::Wanted(place.offset),
                _ if found.next > gap.start => Search::SkippedTo(found.next),
                _ => Search::Failed,
            },
            Err(_) => Search::Failed,
        };
        client
            .skipped_runs
            .note_search(&pull, found, |end| _ = consumer.commit_later(header.queue, end, Source::OneWay));
    }
    Some(pull)
}

/// Returns when a commit has opened a gap that this pull has not searched. The pull must end then, so that the next one begins.
pub async fn new_gap(pull: Option<&BegunPull>) {
    match pull {
        Some(BegunPull { gap: None, new_gap, .. }) => new_gap.notified().await,
        _ => std::future::pending().await,
    }
}
