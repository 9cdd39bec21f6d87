"""The settings of topics and consumer groups that the oracle knows, and the values that programs give them.

A new setting belongs here, and its effect on deliveries in model.py. 0 and "" remove a value."""

from typing import Any

SHORT_MS, HOUR_MS, YEAR_MS = 1000, 3_600_000, 365 * 86_400_000
# The kinds of messages that each type of topic takes.
TOPIC_TYPES = {
    **{kind: [kind] for kind in ("normal", "fifo", "delay", "transaction", "priority", "lite")},
    "mixed": ["normal", "fifo", "delay", "transaction"],
}
TOPIC_SETTINGS: dict[str, list[Any]] = {
    "retention_ms": [SHORT_MS, SHORT_MS, YEAR_MS, 0],
    "retention_bytes": [1 << 40, 0],
    "ttl_ms": [SHORT_MS, HOUR_MS, 0],
    "max_messages_per_s": [100_000, 0],
    "max_bytes_per_s": [1 << 30, 0],
    "dedup_window_ms": [300_000, 0],
    "dedup_property": ["KEYS", "KEYS", "KEYS", ""],
    "lite_idle_ms": [HOUR_MS, 0],
    "compact": [True],
    "compact_after_ms": [HOUR_MS, 0],
    "deletes_kept_ms": [HOUR_MS, 0],
    "tier": [True],
    "read_only": [True, False, False],
}
GROUP_SETTINGS: dict[str, list[Any]] = {
    "max_attempts": [1, 2, 3, 16],
    "in_flight_max": [2, 0],
    "paused": [True, False, False],
    # One pause for all attempts, in milliseconds.
    "retry": [SHORT_MS, HOUR_MS],
}
# These need the feature level of work queues.
WORK_TOPIC_SETTINGS: dict[str, list[Any]] = {
    "keep_unacknowledged": [True, True, False],
    "max_backlog": [3, 6, 0],
    "broker_group": [1, 1, 2],
}
WORK_GROUP_SETTINGS: dict[str, list[Any]] = {"max_per_s": [5, 20, 0]}
# A value of `max_rate`: deliveries, and their period in seconds.
RATE_WITH_PERIOD = "90/4"
KNOWN_GROUP_FIELDS = {"name", "isolate_retries", "max_rate", *GROUP_SETTINGS, *WORK_GROUP_SETTINGS}
# Limits of the nodes that a program can make so small that it reaches them.
SMALL_LIMITS = {
    "retention": {"LEDGERMQ_RETENTION__MAX_AGE_MS": str(SHORT_MS)},
    "caches": {"LEDGERMQ_LOG__TAIL_CACHE_BYTES": "1KiB"},
}
# The keys in a file of definitions for the settings that programs change with `apply`.
DEFINED_SETTINGS = {"retention_ms": "retention", "ttl_ms": "ttl", "keep_unacknowledged": "keep", "max_backlog": "max_backlog",
                    "dedup_property": "dedup_property"}
STARTS = ["first", "last", "time"]
LITE_TOPICS = ["l1", "l2"]

KNOWN_FIELDS = {
    "TopicSettings": {*TOPIC_SETTINGS, *WORK_TOPIC_SETTINGS},
    "CreateTopicRequest": {"name", "type", "queues", "settings", "if_not_exists"},
    "UpdateTopicRequest": {"name", "type", "queues", "settings"},
    "CreateGroupRequest": {"fifo", "start_from", "start_unix_ms", "if_not_exists", *KNOWN_GROUP_FIELDS},
    "UpdateGroupRequest": KNOWN_GROUP_FIELDS,
    "DeliveryRate": {"count", "period_s"},
    "RetryPolicy": {"levels_ms", "exponential"},
}
KNOWN_VALUES = {("CreateTopicRequest", "type"): {*TOPIC_TYPES}, ("CreateGroupRequest", "start_from"): {*STARTS}}


def unknown_settings(schemas: dict[str, Any]) -> list[str]:
    """What the schemas of a node's OpenAPI description let users set, and this file lacks."""
    unknown = [f"{name}.{field}" for name, known in KNOWN_FIELDS.items() for field in schemas[name]["properties"] if field not in known]
    for (name, field), known in KNOWN_VALUES.items():
        values = schemas[name]["properties"][field]["enum"]
        unknown += [value for value in values if value.split("_", 2)[2].lower() not in {"unspecified", *known}]
    return unknown
