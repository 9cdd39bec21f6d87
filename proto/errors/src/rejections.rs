//! Errors of the state machines.
//!
//! Do not reword them: `meta` stores the text of a rejection, and replicas of different versions must have the same digest
//! (rule R4).

declare! {
    topic_missing(name) "topic {name} does not exist"
    group_missing(name) "consumer group {name} does not exist"
    user_missing(name) "there is no user {name}"
    node_missing(name) "there is no node {name}"
    broker_group_missing(name) "there is no broker group {name} in this cluster"
    group_taken(name) "consumer group {name} exists already"
    topic_taken(name) "topic {name} exists already"
    user_taken(name) "user {name} exists already"
    not_waiting() "the message cannot be recalled: it is not waiting for its time (any more)"
    transaction_unknown() "no transaction of this id is open: it ended a while ago, or never was"
    transaction_committed() "the transaction was committed before"
    transaction_rolled_back() "the transaction was rolled back before"
    transaction_expired() "the transaction was given up: nobody ended it in time"
    transactions_full(most) "this broker group has {most} open transactions, which is the maximum"
    type_changing() "the type of the topic is changing: send the message again in a moment"
    spreading_now() "the message groups of the topic are being spread over more queues: try again"
    queues_unknown(name) "topic {name} has got more queues, and this node does not know them yet: send again, at another node"
    queues_fewer(name, before, wanted) "topic {name} has {before} queues; it can get more, not fewer ({wanted})"
    queues_count(most, queues) "a topic has 1 to {most} queues, not {queues}"
    priority_apart(name) "the queues of topic {name} lie in several broker groups; those of a priority topic must lie in one: \
        make a new topic"
    lite_type_stays(name) "the type of topic {name} cannot change to or from lite while it has messages or open dead letters, \
        because consumers would not get them: create a new topic"
    lite_reset(name) "the lite topics of {name} cannot be reset: run `ledgermq group delete-subscription`, and the clients start \
        where their subscriptions say"
    dead_letters_needed(group, name) "consumer group {group} cannot receive without topic {name}: delete the consumer group, or \
        shorten the topic's retention to delete the dead letters"
    spread_often(name, times) "topic {name} was spread, or nearly, {times} times: make a new topic"
    compacted_later(name) "topic {name} was created without compaction, and its messages are not sorted by key: create a new \
        topic"
    compacted_before(name) "topic {name} was created with compaction: create a new topic without it"
    compacted_not(name) "topic {name} is not compacted, so it has no settings for compaction"
    compacted_type(name) "topic {name} is compacted, so its type must be normal or fifo: other messages are not in the order of \
        their keys"
    compacted_ttl(name) "topic {name} is compacted, so it has no time to live: the newest value of a key stays"
    compacted_dedup(name) "topic {name} is compacted, so repeated messages are detected by their id: a new value of a key is not \
        a repetition"
    compacted_queues(name, wanted) "topic {name} is compacted: each key stays in its queue, so more queues would stay empty. \
        Create a new topic with {wanted} queues"
    compacted_spread(name) "topic {name} is compacted: all messages of a key must stay in one queue"
    tier_stays(name) "topic {name} stays tiered, because its old messages are only in the object store: create a new topic \
        without it"
    tier_compacted(name) "topic {name} is compacted, so it cannot be tiered: its old messages are deleted by key"
    tier_lite(name) "topic {name} has lite topics, so it cannot be tiered: create a topic of another type"
    tier_dead_letters(name) "topic {name} has dead letters, so it cannot be tiered: their bodies are stored with their original topics"
    tier_many(most) "a cluster has at most {most} tiered topics"
    retry_levels(most, count) "a retry schedule has 1 to {most} levels, not {count}"
    retry_pause(most, wanted) "a retry pause is at most {most} s, not {wanted} s"
    retry_growth(most, initial_ms, max_ms) "retry pauses must grow from at least 1 ms to at most {most} s, not from {initial_ms} \
        ms to {max_ms} ms"
    retry_factor(percent) "a retry factor lies between 1 and 100, not at {percent} %"
    broker_groups_many(most, last, count) "a cluster has at most {most} broker groups; there are {last}, and {count} were to \
        come"
    only_holder(node, group) "node {node} is the only one that holds {group}"
    only_node(node) "node {node} is the only one"
    last_administrator(name) "user {name} is the only administrator: make another one first"
    users_many(most) "a cluster has at most {most} users"
    rules_many(name, count) "user {name} has {count} rules, as many as there may be"
    rule_empty() "a rule needs at least one action"
    resource_unknown(text) "{text} is no resource: write topic:NAME, group:NAME, namespace:NAME or cluster:NAME, where NAME may \
        end in * for all that begin so, or * for everything"
    network_unknown(text) "{text} is no network: write an address, or one with the length of its prefix, such as 10.1.0.0/16"
}
