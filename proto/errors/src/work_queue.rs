//! Errors of work queues: topics that keep unacknowledged messages, sends that acknowledge, timer keys and delivery rates.

declare! {
    keep_conflict(name) "topic {name} keeps unacknowledged messages, so it cannot be compacted, be of the type lite, or have a time to \
        live or a size limit. To limit its size, set a maximum backlog"
    keep_missing(name) "topic {name} exists, and does not keep unacknowledged messages: change that with `ledgermq topic update \
        {name} --keep unacknowledged`"
    backlog_needs_keep(name) "topic {name} can have a maximum backlog only if it keeps unacknowledged messages: add --keep unacknowledged"
    backlog_full(most) "the topic has reached its maximum backlog ({most} messages in this broker group): send again when its consumers \
        have caught up, or raise the limit with `ledgermq topic update --max-backlog`"
    batch_above_backlog(count, most) "a batch is stored whole, and {count} more messages would exceed the topic's maximum backlog ({most} \
        messages in this broker group): send again when its consumers have caught up, or send smaller batches"
    step_above_backlog(count, most) "a send that acknowledges is stored whole, and its {count} messages are more than the topic's maximum \
        backlog ({most} messages in this broker group): raise the limit with `ledgermq topic update --max-backlog`"
    broker_group_stays(name) "the queues of topic {name} cannot move to another broker group: create a new topic with --broker-group"
    topics_apart(from, to, group) "a send can acknowledge only messages of its own broker group, and topics {from} and {to} are in \
        different ones: create both topics with `--broker-group {group}`"
    receipts_apart() "one send can acknowledge only messages of one broker group: acknowledge the messages of each receive separately"
    acknowledging_kind() "a send that acknowledges cannot be part of a transaction, or go to a lite topic or a light queue"
    acknowledging_long(most, bytes) "a send that acknowledges can have at most {most} bytes, not {bytes}: acknowledge fewer messages at once"
    timer_missing(topic, key) "topic {topic} has no delayed message with the timer key {key}: it is due already, was cancelled, or was \
        never sent"
    timer_key_invalid(most) "a timer key needs 1 to {most} bytes, and its message cannot go to a light queue"
    purge_refused(name) "topic {name} is a copy or of the type lite, so it cannot be purged: delete the topic instead"
    delivery_rate_high(most, rate) "the delivery rate can be at most {most} messages a second, not {rate}"
    delivery_period(most, period) "the period of a delivery rate must be 1 to {most} seconds, not {period}"
    delivery_rates_differ() "max_rate and the rate in a second are two forms of one setting: give only one of them"
}
