//! Recognizes errors by their English text, so that the console can translate them.
//!
//! Errors come from any node, through the log or over the network, and only as text. `scripts/check/sentences.py` finds
//! templates that match no error.

use wire::localized::LocalizedText;

/// The translatable form of an error text, if it is a known one.
pub fn said(text: &str) -> Option<LocalizedText> {
    KNOWN.iter().find_map(|&(code, template)| LocalizedText::read(code, template, text))
}

/// Codes and templates.
const KNOWN: &[(&str, &str)] = &[
    ("topic_missing", "topic {name} does not exist"),
    ("group_missing", "consumer group {name} does not exist"),
    ("user_missing", "there is no user {name}"),
    ("node_missing", "there is no node {name}"),
    ("message_missing", "there is no message {id}"),
    ("message_not_found", "no message with this id was found"),
    ("raft_group_missing", "there is no Raft group {name}"),
    ("broker_group_missing", "there is no broker group {name} in this cluster"),
    ("raft_group_misnamed", "{name} is not the name of a Raft group: use meta, g1, g2, ..."),
    ("nodes_named_alike", "nodes {nodes} have the name {name}: use an id instead"),
    ("group_taken", "consumer group {name} exists already"),
    ("topic_taken", "topic {name} exists already"),
    ("user_taken", "user {name} exists already"),
    ("no_leader_now", "{group} has no leader at the moment"),
    ("searches_full", "too many searches on this node: try again later"),
    ("log_full", "too many commands waiting for the log: try again later"),
    ("creates_full", "too many topics and consumer groups being created: try again later"),
    (
        "node_disk_full",
        "the disk of node {node} is {used_percent} % full: new messages are rejected until retention deletes old \
         ones; use a larger disk or a shorter retention",
    ),
    ("node_stops", "this node is stopping"),
    ("node_starts_or_stops", "this node is starting, or stopping: try again"),
    ("not_waiting", "the message cannot be recalled: it is not waiting for its time (any more)"),
    ("transaction_unknown", "no transaction of this id is open: it ended a while ago, or never was"),
    ("transaction_committed", "the transaction was committed before"),
    ("transaction_rolled_back", "the transaction was rolled back before"),
    ("transaction_expired", "the transaction was given up: nobody ended it in time"),
    ("spreading_now", "the message groups of the topic are being spread over more queues: try again"),
    ("queues_fewer", "topic {name} has {before} queues; it can get more, not fewer ({wanted})"),
    ("queues_count", "a topic has 1 to {most} queues, not {queues}"),
    (
        "priority_apart",
        "the queues of topic {name} lie in several broker groups; those of a priority topic must lie in one: make a \
         new topic",
    ),
    ("spread_often", "topic {name} was spread, or nearly, {times} times: make a new topic"),
    ("no_lite_topics", "topic {name} has no lite topics, so it has no idle time"),
    ("lite_idle_short", "a lite topic must be idle for at least {least} s, not {idle_ms} ms"),
    (
        "compacted_later",
        "topic {name} was created without compaction, and its messages are not sorted by key: create a new topic",
    ),
    ("compacted_before", "topic {name} was created with compaction: create a new topic without it"),
    ("compacted_not", "topic {name} is not compacted, so it has no settings for compaction"),
    (
        "compacted_no_value",
        "topic {name} is not compacted, so a key has no newest value: search for its messages instead",
    ),
    (
        "compacted_type",
        "topic {name} is compacted, so its type must be normal or fifo: other messages are not in the order of their keys",
    ),
    (
        "compacted_ttl",
        "topic {name} is compacted, so it has no time to live: the newest value of a key stays",
    ),
    (
        "compacted_dedup",
        "topic {name} is compacted, so repeated messages are detected by their id: a new value of a key is not a \
         repetition",
    ),
    (
        "compacted_queues",
        "topic {name} is compacted: each key stays in its queue, so more queues would stay empty. Create a new topic with \
         {wanted} queues",
    ),
    (
        "compacted_resend",
        "topic {name} is compacted: this message would replace the newest value of its key. Send a new message instead",
    ),
    ("compacted_spread", "topic {name} is compacted: all messages of a key must stay in one queue"),
    ("compacted_key", "topic {name} is compacted: a message needs a key, whose newest value stays"),
    (
        "compacted_group",
        "topic {name} is compacted: the message group must be the key, because all messages of a key are in one queue",
    ),
    (
        "tier_stays",
        "topic {name} stays tiered, because its old messages are only in the object store: create a new topic \
         without it",
    ),
    (
        "tier_compacted",
        "topic {name} is compacted, so it cannot be tiered: its old messages are deleted by key",
    ),
    ("tier_lite", "topic {name} has lite topics, so it cannot be tiered: create a topic of another type"),
    ("tier_dead_letters", "topic {name} has dead letters, so it cannot be tiered: these stay on the nodes"),
    ("tier_many", "a cluster has at most {most} tiered topics"),
    ("tier_needs_place", "this cluster has no place for tiered topics: set `tier.place` on every node"),
    (
        "tier_unreadable",
        "old messages are in the object store, but this node has no place for them: set `tier.place`",
    ),
    ("tier_not_compared", "cannot compare the objects of {group}: {reason}"),
    ("dedup_window", "the deduplication window is {least} s to {most} s, not {wanted} s"),
    ("attempts_count", "a message has 1 to {most} attempts, not {attempts}"),
    ("retry_levels", "a retry schedule has 1 to {most} levels, not {count}"),
    ("retry_pause", "a retry pause is at most {most} s, not {wanted} s"),
    (
        "retry_growth",
        "retry pauses must grow from at least 1 ms to at most {most} s, not from {initial_ms} ms to {max_ms} ms",
    ),
    ("retry_factor", "a retry factor lies between 1 and 100, not at {percent} %"),
    ("topic_name_blank", "the topic's name is blank"),
    ("topic_name_long", "the topic's name has {length} bytes; at most {most} are allowed"),
    (
        "topic_name_letter",
        "the topic's name contains {letter}; allowed are letters, digits, '_', '-', '%' and '|'",
    ),
    ("topic_reserved", "{name} is a system topic"),
    ("topic_of_cluster", "{name} is a topic of the cluster itself: clients cannot send to it"),
    ("group_name_blank", "the consumer group's name is blank"),
    ("group_name_long", "the consumer group's name has {length} bytes; at most {most} are allowed"),
    (
        "group_name_letter",
        "the consumer group's name contains {letter}; allowed are letters, digits, '_', '-', '%' and '|'",
    ),
    ("group_reserved", "{name} is a system consumer group"),
    ("body_empty", "the body is empty"),
    ("body_long", "the body has {bytes} bytes; at most {most} are allowed"),
    ("tag_blank", "the tag is blank"),
    ("tag_separator", "the tag contains '|', which separates tags in a filter"),
    ("tag_control", "the tag contains a control character"),
    ("key_blank", "a message key is blank"),
    ("key_control", "a message key contains a control character"),
    ("property_blank", "a user property has a blank name"),
    ("property_reserved", "the property name {name} is reserved"),
    ("property_control", "a user property contains a control character"),
    ("properties_many", "the message has {count} user properties; at most {most} are allowed"),
    ("properties_long", "user properties, tag and keys have {bytes} bytes; at most {most} are allowed"),
    ("message_group_blank", "the message group is blank"),
    ("message_group_long", "the message group has {length} bytes; it must have fewer than {end}"),
    ("message_group_control", "the message group contains a control character"),
    ("delay_long", "the delivery time is {hours} hours ahead; at most {most} are allowed"),
    ("priority_negative", "the priority {priority} is negative"),
    ("priority_alone", "a priority cannot be used with a message group, delivery time or lite topic"),
    ("delay_unordered", "a delivery time cannot be used with a message group: it would break the order"),
    ("lite_alone", "a lite topic cannot be used with a message group, delivery time or transaction"),
    ("lite_name", "a lite topic's name has 1 to {most} letters, digits, '_' or '-'"),
    ("topic_takes", "topic {topic} accepts {wants} messages; this one is {is}"),
    ("quota_messages", "topic {topic} allows {most} messages per second: try again later"),
    ("quota_bytes", "topic {topic} allows {most} bytes per second: try again later"),
    ("client_quota_messages", "a client may send {most} messages per second: try again later"),
    ("client_quota_bytes", "a client may send {most} bytes per second: try again later"),
    ("look_for_what", "specify an id, a key, a time or an offset to search for"),
    ("queue_missing", "the topic has the queues 0 to {last}, not {queue}"),
    ("queue_missing_in", "topic {name} has the queues 0 to {last}, not {queue}"),
    (
        "offset_behind",
        "the offset {offset} is beyond the end of queue {queue}: its next message gets offset {end}",
    ),
    ("time_early", "the time {ms} is before 1970"),
    ("page_unknown", "{text} is not the page token of an earlier page"),
    ("cursor_unknown", "{text} is not a page token of an earlier answer"),
    ("reset_where", "specify the target: first, last, a time, or an offset of one queue"),
    ("client_gone", "client {client} is not connected: its telemetry stream is closed"),
    ("client_left", "client {client} disconnected before it answered"),
    ("client_silent", "client {client} did not answer in time"),
    ("replica_missing", "{group} has no replica at node {node}"),
    ("only_voter", "node {node} is the only voter of {group}"),
    ("not_voter", "node {node} is not a voter of {group}"),
    ("voters_silent", "no other voter of {group} answers"),
    (
        "quorum_lost",
        "{group} would have {voters} voters without node {node}, of which {answer} answer: that is no quorum. \
         Start the others first",
    ),
    ("node_left", "node {node} stopped answering during the transfer"),
    ("leader_late", "node {node} did not take over {group} in time"),
    ("node_silent_start", "node {node} does not answer: start it first, or name another one"),
    (
        "node_space_short",
        "node {node} has {free} MiB of free space, but the new logs need {needed} MiB: use a larger disk, or name another node",
    ),
    ("node_no_answer", "node {node} does not answer"),
    ("replica_everywhere", "{group} is on all nodes: none of its replicas can move"),
    ("replica_not_held", "node {node} has no replica of {group}"),
    ("replica_held", "node {node} already has {group}"),
    (
        "replica_moves",
        "{group} is on nodes {nodes}: a replica of it is moving already. Finish that first, with the same command",
    ),
    (
        "group_lost",
        "{group} has no leader, and too few of its voters run to elect one: start them. If they are lost for good, continue \
         from a replica that is left with `ledgermq cluster recover`, or give up the messages of the group with `ledgermq \
         cluster give-up`",
    ),
    ("group_given_up", "{group} was given up: its queues are in {successor} now"),
    ("group_is_led", "{group} is not lost: node {leader} leads it"),
    ("group_can_elect", "{group} is not lost: enough of its voters run to elect a leader"),
    ("founder_joins", "node {node} is still joining, or being rebuilt: wait for it, or name another one"),
    ("holders_odd", "a broker group is on one, three or five nodes; {count} are named"),
    (
        "broker_groups_many",
        "a cluster has at most {most} broker groups; there are {last}, and {count} were to come",
    ),
    ("only_holder", "node {node} is the only one that holds {group}"),
    ("only_node", "node {node} is the only one"),
    (
        "wall_clocks_differ",
        "the wall clock of node {high} is {span} ahead of that of node {low}: set the clocks of the machines first",
    ),
    (
        "log_time_node_silent",
        "node {id} ({name}) does not answer, and would bring the old time back: start it, or remove it with \
         `ledgermq cluster remove-node {node}`",
    ),
    (
        "needs_level",
        "this needs feature level {level}, but the cluster is at {now}. If no node will run an older version again, \
         run `ledgermq cluster feature-level --raise`",
    ),
    ("level_back", "the cluster is at feature level {now}: it cannot go down to {to}"),
    ("session_over", "not logged in, or the session has expired: log in"),
    ("login_wrong", "unknown user or wrong secret"),
    ("user_disabled", "the user is disabled: an administrator can enable it again"),
    ("not_administrator", "user {user} is not an administrator"),
    ("not_allowed", "user {user} may not {action} {target}: no rule allows it"),
    ("not_allowed_by", "user {user} may not {action} {target}: the rule for {resource} denies it"),
    (
        "user_name",
        "{name} is not a valid user name: use 1 to {most} letters, digits, '_', '-' and '.', starting with a letter \
         or a digit",
    ),
    ("secret_letters", "a secret has {least} to {most} printable ASCII characters and no spaces"),
    ("last_administrator", "user {name} is the only administrator: make another one first"),
    ("users_many", "a cluster has at most {most} users"),
    ("rules_many", "user {name} has {count} rules, as many as there may be"),
    ("rule_empty", "a rule needs at least one action"),
    ("rule_missing", "user {user} has no such rule on {resource}"),
    (
        "resource_unknown",
        "{text} is no resource: write topic:NAME, group:NAME, namespace:NAME or cluster:NAME, where NAME may end in * \
         for all that begin so, or * for everything",
    ),
    ("resource_several", "{resource} matches several resources: specify one"),
    (
        "network_unknown",
        "{text} is no network: write an address, or one with the length of its prefix, such as 10.1.0.0/16",
    ),
    ("address_unknown", "{text} is not an IP address such as 10.0.0.1"),
    (
        "no_secrets_key",
        "this node has no secrets key: set access.secrets_key to the same file on every node, and restart it",
    ),
];

#[cfg(test)]
mod tests {
    use broker::Fault;
    use machine::request::{Rejection, RequestError};

    use super::*;

    #[test]
    fn errors_are_recognized_by_their_words() {
        let missing = Fault::from(Rejection::TopicNotFound { name: "orders".into() });
        let sentence = said(&missing.to_string()).unwrap().wire();
        assert_eq!((sentence.code.as_str(), sentence.values["name"].as_str()), ("topic_missing", "orders"));
        let taken = Rejection::AlreadyExists { what: "consumer group".into(), name: "billing".into() };
        assert_eq!(said(&taken.to_string()).unwrap().wire().code, "group_taken");
        assert_eq!(said(&RequestError::Unknown { reason: "x".into() }.to_string()), None);
    }
}
