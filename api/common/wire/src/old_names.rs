//! Old names that programs of released versions use. Each stands beside a better one, and both work. Documents have only the new
//! names.
//!
//! Old flags are a hidden `alias` of their option. Old fields of the admin API are marked `deprecated` in `admin.proto`.

#![allow(deprecated, reason = "only this module uses the old fields of the admin API")]

use std::any::Any;

use proto::admin;

/// Fields in the JSON of commands: name and old name.
pub const JSON_FIELDS: &[(&str, &str)] = &[
    ("acked_offset", "settled_offset"),
    ("already_resent", "already"),
    ("cancelled", "gave_up"),
    ("dead_lettered_unix_ms", "given_up_unix_ms"),
    ("has_cursor", "begun"),
    ("incomplete", "cut"),
    ("max_feature_level", "reads_up_to"),
    ("original_topic", "sent_to"),
    ("placement", "placed"),
    ("relocated", "carried"),
    ("replaced_by", "by"),
    ("skipped", "left"),
    ("transferred", "handed_on"),
];

/// Keys of a node's configuration: section, name and old name.
pub const CONFIGURATION_KEYS: &[(&str, &str, &str)] = &[
    ("access", "secrets_key", "seal_key"),
    ("disk", "check_interval_ms", "look_every_ms"),
    ("grpc", "takeover_binds", "stand_in_for"),
    ("retention", "check_interval_ms", "look_every_ms"),
    ("retention", "max_age_ms", "keep_ms"),
];

/// Metrics: name and old name, without the suffix `_total` of counters.
pub const METRICS: &[(&str, &str)] = &[
    ("ledgermq_cursors", "ledgermq_consumer_places"),
    ("ledgermq_lag_unchecked_queues", "ledgermq_lag_unlooked_queues"),
    ("ledgermq_raft_has_leader", "ledgermq_raft_led"),
    ("ledgermq_series_merged", "ledgermq_series_folded"),
    ("ledgermq_stall_transfers", "ledgermq_leaderships_left"),
    ("ledgermq_transactions_expired", "ledgermq_transactions_given_up"),
];

/// Gives renamed fields of an answer of the admin service the same value under both names.
///
/// A node does this for programs of released versions. Clients do it too, because nodes of released versions set only the old
/// names.
pub fn fill<T: Any>(answer: &mut T) {
    let answer: &mut dyn Any = answer;
    of(answer, |it: &mut admin::ClusterStatusResponse| {
        for node in &mut it.nodes {
            same(&mut node.clock_error_ms, &mut node.clock_doubt_ms);
            same(&mut node.max_feature_level, &mut node.reads_up_to);
        }
        it.groups.iter_mut().for_each(|group| same(&mut group.placement, &mut group.placed));
    });
    of(answer, |it: &mut admin::DescribeGroupResponse| it.queues.iter_mut().for_each(queue));
    of(answer, |it: &mut admin::GroupOffsetsResponse| it.queues.iter_mut().for_each(queue));
    of(answer, |it: &mut admin::ResetOffsetResponse| it.queues.iter_mut().for_each(queue));
    of(answer, |it: &mut admin::QueryMessagesResponse| {
        it.messages.iter_mut().for_each(message);
        same(&mut it.incomplete, &mut it.cut);
    });
    of(answer, |it: &mut admin::TraceMessageResponse| {
        it.messages.iter_mut().filter_map(|copy| copy.message.as_mut()).for_each(message);
        same(&mut it.incomplete, &mut it.cut);
    });
    of(answer, |it: &mut admin::ExplainDeliveryResponse| {
        it.message.iter_mut().for_each(message);
        same(&mut it.localized, &mut it.said);
    });
    of(answer, |it: &mut admin::ListDeadLettersResponse| {
        for letter in it.dead_letters.iter_mut().chain(&mut it.letters) {
            same(&mut letter.dead_lettered_unix_ms, &mut letter.buried_unix_ms);
        }
        same(&mut it.dead_letters, &mut it.letters);
    });
    of(answer, |it: &mut admin::DoctorResponse| {
        for finding in &mut it.findings {
            same(&mut finding.found_localized, &mut finding.found_said);
            same(&mut finding.advice_localized, &mut finding.advice_said);
        }
    });
    of(answer, |it: &mut admin::PlanRebalanceResponse| {
        for group in it.skipped.iter_mut().chain(&mut it.left) {
            same(&mut group.localized, &mut group.said);
        }
        same(&mut it.skipped, &mut it.left);
    });
}

/// Calls `fill` if the answer has its type.
fn of<T: Any>(answer: &mut dyn Any, fill: impl FnOnce(&mut T)) {
    if let Some(answer) = answer.downcast_mut() {
        fill(answer);
    }
}

fn queue(queue: &mut admin::GroupQueueStatus) {
    same(&mut queue.acked_offset, &mut queue.settled_offset);
    same(&mut queue.has_cursor, &mut queue.begun);
}

fn message(message: &mut admin::FoundMessage) {
    same(&mut message.original_topic, &mut message.sent_to);
}

fn same<T: Clone + Default + PartialEq>(value: &mut T, old: &mut T) {
    match *value == T::default() {
        true => value.clone_from(old),
        false => old.clone_from(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_each_value_under_both_names() {
        let of_a_new_node = admin::ListDeadLettersResponse {
            dead_letters: vec![admin::DeadLetter { dead_lettered_unix_ms: 7, ..Default::default() }],
            ..Default::default()
        };
        let of_an_old_node = admin::ListDeadLettersResponse {
            letters: vec![admin::DeadLetter { buried_unix_ms: 7, ..Default::default() }],
            ..Default::default()
        };
        for mut answer in [of_a_new_node, of_an_old_node] {
            fill(&mut answer);
            for letters in [&answer.dead_letters, &answer.letters] {
                let [letter] = &letters[..] else { panic!("{letters:?}") };
                assert_eq!((letter.dead_lettered_unix_ms, letter.buried_unix_ms), (7, 7));
            }
        }
    }

    #[test]
    fn a_node_of_a_released_version_is_understood() {
        let mut status = admin::ClusterStatusResponse {
            nodes: vec![admin::Node { clock_doubt_ms: 3, reads_up_to: 4, ..Default::default() }],
            groups: vec![admin::BrokerGroup { placed: vec![1, 2, 3], ..Default::default() }],
            ..Default::default()
        };
        fill(&mut status);
        assert_eq!((status.nodes[0].clock_error_ms, status.nodes[0].max_feature_level), (3, 4));
        assert_eq!(status.groups[0].placement, [1, 2, 3]);

        let queue = admin::GroupQueueStatus { settled_offset: 5, begun: true, ..Default::default() };
        let mut offsets = admin::GroupOffsetsResponse { queues: vec![queue], ..Default::default() };
        fill(&mut offsets);
        assert_eq!((offsets.queues[0].acked_offset, offsets.queues[0].has_cursor), (5, true));
    }
}
