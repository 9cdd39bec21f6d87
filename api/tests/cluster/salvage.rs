//! `log salvage` saves every message of a stopped node that a consumer group may still need.

use serde_json::{Value, json};
use store::limits::FRAME_HEADER_BYTES;
use testkit::{Local, by, ended, ledgermq, until};

use crate::cluster::damage::{FIRST_SEGMENT, flip, group_dir, written};
use crate::cluster::recover::{arg, data_of};

#[test]
fn salvage_keeps_the_messages_of_a_broker_group_that_the_consumers_have_not_reached() {
    let (local, _) = Local::start(1, 2);
    local.client(&["topic", "create", "orders", "--queues", "2"]).code(0);
    local.client(&["send", "orders", "--count", "40"]).code(0);
    // One consumer group has read everything, and the other one a single message.
    local.client(&["receive", "orders", "--group", "done", "--max", "40"]).code(0);
    local.client(&["receive", "orders", "--group", "late"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let (data, saved) = (data_of(&local, 1), local.data.path().join("saved.jsonl"));
    let args = ["log", "salvage", arg(&data), "--to", arg(&saved), "--unacked", "-o", "json"];
    assert_eq!(ledgermq(&args).code(0).json()["written"], 39);
}

#[test]
fn salvage_keeps_a_kept_message_that_a_first_read_has_skipped() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "jobs", "--queues", "1", "--keep", "unacknowledged"]).code(0);
    local.client(&["send", "jobs", "--body", "skipped"]).code(0);
    local.client(&["group", "create", "late", "--from", "last"]).code(0);
    local.client(&["send", "jobs", "--body", "done"]).code(0);
    local.client(&["receive", "jobs", "--group", "late"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let (data, saved) = (data_of(&local, 1), local.data.path().join("saved.jsonl"));
    let args = ["log", "salvage", arg(&data), "--to", arg(&saved), "--unacked", "-o", "json"];
    assert_eq!(ledgermq(&args).code(0).json()["written"], 1);
}

/// The bodies that `log salvage --unacked` saves from a stopped node, each after its topic, and the report.
fn unacked_of(local: &Local) -> (Vec<String>, Value) {
    let (data, saved) = (data_of(local, 1), local.data.path().join("saved.jsonl"));
    let args = ["log", "salvage", arg(&data), "--to", arg(&saved), "--unacked", "-o", "json"];
    let report = ledgermq(&args).code(0).json();
    let message = |line: &str| {
        let line: Value = serde_json::from_str(line).expect("JSON");
        ["topic", "body"].map(|name| line[name].as_str().expect("text")).join(" ")
    };
    let lines = std::fs::read_to_string(&saved).expect("the file");
    (lines.lines().map(message).collect(), report)
}

/// Kills the only node, and damages the first `text` in the log of a Raft group. The tables may have that entry, so they are removed.
fn kill_and_damage(local: &Local, group: &str, text: &[u8]) {
    local.local(&["kill", "1"]).code(0);
    let dir = group_dir(local, 1, group);
    std::fs::remove_dir_all(dir.join("tables")).expect("removed");
    let segment = dir.join("log").join(FIRST_SEGMENT);
    let at = written(&segment).windows(text.len()).position(|bytes| bytes == text).expect("the text");
    flip(&segment, at as u64);
}

#[test]
fn salvage_names_damage_in_meta_and_mixes_up_no_topics() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "lost-name", "--queues", "1"]).code(0);
    local.client(&["topic", "create", "prices", "--compact", "--queues", "1"]).code(0);
    local.client(&["send", "prices", "--key", "k", "--body", "value"]).code(0);
    local.client(&["receive", "prices", "--group", "g"]).code(0);
    kill_and_damage(&local, "meta", b"lost-name");
    let (messages, report) = unacked_of(&local);
    assert_eq!(messages, ["prices value"]);
    assert_eq!(report["lost_tables"], json!(["meta"]), "{report}");
}

#[test]
fn salvage_keeps_the_message_that_takes_the_offset_of_a_damaged_and_deleted_one() {
    let (local, _) = Local::start_with(1, 1, &[("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "1s")]);
    let create =
        ["topic", "create", "jobs", "--queues", "1", "--keep", "unacknowledged", "--retention", "1s"];
    local.client(&create).code(0);
    for body in ["finished", "needed"] {
        local.client(&["send", "jobs", "--body", body]).code(0);
    }
    local.client(&["receive", "jobs", "--group", "g", "--max", "1"]).code(0);
    until("the finished job is deleted", || {
        local.client(&["topic", "describe", "jobs", "-o", "json"]).code(0).json()["queues"][0]["first_offset"]
            == 1
    });
    kill_and_damage(&local, "g1", b"finished");
    assert_eq!(unacked_of(&local).0, ["jobs needed"]);
}

#[test]
fn salvage_keeps_the_message_that_takes_the_dedup_key_of_a_purged_one() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "jobs", "--queues", "1", "--dedup-property", "KEYS"]).code(0);
    local.client(&["send", "jobs", "--key", "other", "--body", "damaged"]).code(0);
    local.client(&["send", "jobs", "--key", "k", "--body", "purged"]).code(0);
    local.client(&["topic", "purge", "jobs", "--yes"]).code(0);
    local.client(&["send", "jobs", "--key", "k", "--body", "needed"]).code(0);
    kill_and_damage(&local, "g1", b"damaged");
    assert_eq!(unacked_of(&local).0, ["jobs purged", "jobs needed"]);
}

#[test]
fn salvage_saves_a_message_in_its_own_topic_or_counts_it_if_its_command_is_damaged() {
    let (local, _) = Local::start(1, 1);
    for topic in ["one", "two", "three", "four"] {
        local.client(&["topic", "create", topic, "--queues", "1"]).code(0);
    }
    local.client(&["send", "two", "--body", "needed"]).code(0);
    local.client(&["send", "two", "--body", "later"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let dir = group_dir(&local, 1, "g1");
    std::fs::remove_dir_all(dir.join("tables")).expect("removed");
    let segment = dir.join("log").join(FIRST_SEGMENT);
    let bytes = written(&segment);
    let body = bytes.windows(6).position(|bytes| bytes == b"needed").expect("the body");
    let frame = bytes[..body].windows(4).rposition(|bytes| bytes == b"LMQF").expect("its frame");
    let command = frame as u64 + FRAME_HEADER_BYTES;
    // The length, the kind, the topic and the queue of the command.
    for at in command..command + 7 {
        flip(&segment, at);
        let (mut messages, report) = unacked_of(&local);
        messages.sort();
        let lost = report["lost_messages"].as_u64().expect("a number");
        let is_counted = messages == ["two later"] && lost > 0;
        assert!(is_counted || messages == ["two later", "two needed"], "byte {at}: {messages:?} {report}");
        flip(&segment, at);
        std::fs::remove_file(local.data.path().join("saved.jsonl")).expect("removed");
    }
}

#[test]
fn salvage_keeps_a_retry_that_only_another_consumer_group_has_read() {
    let (local, _) = Local::start(1, 1);
    local.client(&["group", "create", "own"]).code(0);
    local.client(&["topic", "create", "%RETRY%own", "--queues", "1"]).code(0);
    local.client(&["send", "%RETRY%own", "--body", "retry"]).code(0);
    local.client(&["receive", "%RETRY%own", "--group", "monitor"]).code(0);
    local.local(&["kill", "1"]).code(0);
    assert_eq!(unacked_of(&local).0, ["%RETRY%own retry"]);
}

#[test]
fn salvage_keeps_a_skipped_message_in_the_copy_of_a_mirror() {
    let ((source, _), (copy, _)) = (Local::start(1, 1), Local::start(1, 1));
    source.client(&["topic", "create", "jobs", "--queues", "1", "--keep", "unacknowledged"]).code(0);
    source.client(&["send", "jobs", "--body", "skipped"]).code(0);
    source.client(&["group", "create", "late", "--from", "last"]).code(0);
    source.client(&["send", "jobs", "--body", "done"]).code(0);
    source.client(&["receive", "jobs", "--group", "late"]).code(0);
    let from = source.endpoint_of(1);
    copy.client(&["mirror", "create", "dr", "--from", &from, "--topics", "jobs", "--groups", "late"]).code(0);
    until("the skip is copied", || copy.client(&["stuck"]).out.contains("has skipped messages of jobs"));
    until("the progress is copied", || {
        let described = copy.client(&["group", "describe", "late", "-o", "json"]).code(0).json();
        described["queues"][0]["acked_offset"] == 2
    });
    copy.local(&["kill", "1"]).code(0);
    assert!(unacked_of(&copy).0.contains(&"jobs skipped".to_owned()));
}

#[test]
fn salvage_warns_that_a_work_queue_lacks_its_subscribers_at_the_target() {
    let ((local, _), (target, _)) = (Local::start(1, 1), Local::start(1, 1));
    local.client(&["topic", "create", "jobs", "--queues", "1", "--keep", "unacknowledged"]).code(0);
    local.client(&["send", "jobs", "--body", "job"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let (data, endpoint) = (data_of(&local, 1), target.endpoint_of(1));
    let salvaged = ledgermq(&["log", "salvage", arg(&data), "--endpoint", &endpoint]).code(0);
    assert!(salvaged.err.contains("ledgermq group subscribe GROUP jobs --from first"), "{salvaged:?}");
}

#[test]
fn salvage_copies_no_size_limit_and_warns_of_one_at_the_target() {
    let ((local, _), (target, _)) = (Local::start(1, 1), Local::start(1, 1));
    for topic in ["new", "existing"] {
        local.client(&["topic", "create", topic, "--queues", "1", "--retention-bytes", "1MiB"]).code(0);
        local.client(&["send", topic, "--body", "needed"]).code(0);
    }
    target.client(&["topic", "create", "existing", "--queues", "1", "--retention-bytes", "1MiB"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let salvaged = target.client(&["log", "salvage", arg(&data_of(&local, 1))]).code(0);
    assert!(salvaged.err.contains("topic existing has --retention-bytes"), "{salvaged:?}");
    assert!(!salvaged.out.contains("Nothing is lost"), "{salvaged:?}");

    let is_limited = || {
        target.client(&["topic", "describe", "new", "-o", "json"]).code(0).json()["settings"]["retention_bytes"]
            == "1MiB"
    };
    assert!(!is_limited());
    let advice = "topic update new --retention-bytes 1048576B";
    assert!(salvaged.err.contains(advice), "{salvaged:?}");
    target.client(&advice.split(' ').chain(["--yes"]).collect::<Vec<_>>()).code(0);
    assert!(is_limited());
}

#[test]
fn salvage_says_that_its_file_is_incomplete_if_a_send_fails() {
    let (local, _) = Local::start(1, 1);
    let (target, _) = Local::start_with(1, 1, &[("LEDGERMQ_MESSAGING__CLIENT_MESSAGES_PER_SECOND", "1")]);
    local.client(&["topic", "create", "slow", "--queues", "1"]).code(0);
    local.client(&["send", "slow", "--body", "job", "--count", "100"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let (data, saved) = (data_of(&local, 1), local.data.path().join("saved.jsonl"));
    let failed =
        target.client(&["log", "salvage", arg(&data), "--to", arg(&saved), "--timeout", "2s"]).code(1);
    assert!(failed.err.contains("saved.jsonl may be incomplete"), "{failed:?}");
    assert!(failed.err.contains("It doubles the messages"), "{failed:?}");
}

#[test]
fn salvage_warns_of_a_value_that_only_times_keep_out_and_can_overwrite() {
    let with_value = |body: &str| {
        let (local, _) = Local::start(1, 1);
        local.client(&["topic", "create", "prices", "--compact", "--queues", "1"]).code(0);
        local.client(&["send", "prices", "--key", "k", "--body", body]).code(0);
        local
    };
    let source = with_value("newest");
    source.local(&["kill", "1"]).code(0);
    let (target, data) = (with_value("restored"), data_of(&source, 1));
    let salvage = |more: &[&str]| target.client(&[&["log", "salvage", arg(&data)], more].concat()).code(0);
    let warned = salvage(&[]);
    assert!(warned.err.contains("--overwrite") && !warned.out.contains("Nothing is lost"), "{warned:?}");
    salvage(&["--overwrite"]);
    let repeated = salvage(&[]);
    assert!(repeated.out.contains("Nothing is lost"), "the target has the value: {repeated:?}");

    // The target still knows the salvaged value as a repeat, but its key has another value now.
    target.client(&["send", "prices", "--key", "k", "--body", "older"]).code(0);
    salvage(&["--overwrite"]);
    let value = target.client(&["topic", "get", "prices", "--key", "k"]).code(0);
    assert!(value.out.contains("newest"), "{value:?}");
}

#[test]
fn a_repeated_salvage_stores_the_last_value_of_a_key_that_an_interrupted_run_has_set_back() {
    let ((source, _), (target, _)) = (Local::start(1, 1), Local::start(1, 1));
    // The source must still have the outdated values when it is killed, so compaction waits.
    let create = ["topic", "create", "prices", "--compact", "--compact-after", "1h", "--queues", "1"];
    source.client(&create).code(0);
    source.client(&["send", "prices", "--key", "k", "--body", "old"]).code(0);
    // The messages of a batch can have the same times, so the target cannot know their order.
    let file = source.data.path().join("values.jsonl");
    let values: Vec<_> = (0..200).map(|n| format!(r#"{{"key":"other","body":"v{n}"}}"#)).collect();
    std::fs::write(&file, values.join("\n")).unwrap();
    source.client(&["send", "prices", "--from-file", arg(&file)]).code(0);
    // A salvage of this copy does the same as one that is interrupted before the last value.
    source.local(&["kill", "1"]).code(0);
    let (data, earlier) = (data_of(&source, 1), source.data.path().join("earlier"));
    ended(by("cp", &["-a", arg(&data), arg(&earlier)])).code(0);
    source.local(&["restart", "1"]).code(0);
    source.client(&["send", "prices", "--key", "k", "--body", "new"]).code(0);
    source.local(&["kill", "1"]).code(0);
    let salvage = |more: &[&str]| target.client(&[&["log", "salvage", arg(&data)], more].concat());
    let value = || target.client(&["topic", "get", "prices", "--key", "k"]).code(0).out;

    salvage(&[]).code(0);
    target.client(&["log", "salvage", arg(&earlier), "--overwrite"]).code(0);
    assert_eq!(value().trim(), "old");
    salvage(&[]).code(0);
    assert_eq!(value().trim(), "new");
    let stored = || {
        target.client(&["topic", "describe", "prices", "-o", "json"]).code(0).json()["queues"][0]["next_offset"].as_u64().unwrap()
    };
    let before = stored();
    salvage(&[]).code(0);
    assert_eq!(stored(), before);
}

#[test]
fn salvage_does_not_send_a_trimmed_dead_letter_to_its_original_topic() {
    let (source, _) = Local::start_with(1, 1, &[("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "1s")]);
    source.client(&["topic", "create", "jobs", "--queues", "1"]).code(0);
    source.client(&["group", "create", "g", "--max-attempts", "1"]).code(0);
    source.client(&["send", "jobs", "--body", "poison"]).code(0);
    source.client(&["receive", "jobs", "--group", "g", "--nack"]).code(0);
    let audit = ["receive", "%DLQ%g", "--group", "audit", "--no-ack", "--lease", "10m"];
    until("the dead letter is leased", || source.client(&audit).out.contains("poison"));
    source.client(&["topic", "update", "%DLQ%g", "--retention", "1s"]).code(0);
    until("the dead letter is trimmed", || {
        let described = source.client(&["topic", "describe", "%DLQ%g", "-o", "json"]).code(0).json();
        described["queues"][0]["first_offset"] == 1
    });
    source.local(&["kill", "1"]).code(0);
    let ((target, _), data) = (Local::start(1, 1), data_of(&source, 1));
    let report = target.client(&["log", "salvage", arg(&data), "-o", "json"]).code(0).json();
    assert!(report["sent"] == 1 && report["not_sent"]["dead_letters"] == 1, "{report}");
}

#[test]
fn salvage_leaves_out_the_timers_of_a_deleted_topic_but_not_those_of_an_unknown_one() {
    let (local, _) = Local::start(1, 1);
    let create_and_send = |body: &str| {
        local.client(&["topic", "create", "jobs", "--type", "delay"]).code(0);
        local.client(&["send", "jobs", "--body", body, "--delay", "2h"]).code(0);
    };
    create_and_send("deleted");
    local.client(&["topic", "delete", "jobs", "--yes"]).code(0);
    create_and_send("needed");
    local.local(&["kill", "1"]).code(0);
    assert_eq!(unacked_of(&local).0, ["jobs needed"]);
    std::fs::remove_file(local.data.path().join("saved.jsonl")).expect("removed");
    std::fs::remove_dir_all(group_dir(&local, 1, "meta")).expect("removed");
    assert_eq!(unacked_of(&local).0, ["jobs needed"]);
}

#[test]
fn log_check_skips_no_broker_group_in_silence() {
    let (local, _) = Local::start(1, 1);
    local.client(&["topic", "create", "jobs", "--queues", "1"]).code(0);
    for body in ["damaged", "later"] {
        local.client(&["send", "jobs", "--body", body]).code(0);
    }
    kill_and_damage(&local, "g1", b"damaged");
    let (data, dir) = (data_of(&local, 1), group_dir(&local, 1, "g1"));
    let check = || ledgermq(&["log", "check", arg(&data)]);

    let other_disk = local.data.path().join("other-disk");
    std::fs::rename(&dir, &other_disk).expect("moved");
    let missing = check().code(0);
    assert!(missing.err.contains("g1 has no log"), "{missing:?}");

    std::os::unix::fs::symlink(&other_disk, &dir).expect("linked");
    let linked = check().code(1);
    assert!(linked.out.contains("g1/log: DAMAGED") && !linked.err.contains("has no log"), "{linked:?}");

    std::fs::remove_file(dir.join("log/identity")).expect("removed");
    let unnamed = check().code(1);
    assert!(unnamed.err.contains("g1/log/identity"), "{unnamed:?}");
}

#[test]
fn salvage_saves_the_other_broker_groups_if_one_is_a_link_to_a_lost_disk() {
    let (local, _) = Local::start(1, 2);
    local.client(&["topic", "create", "jobs", "--queues", "1", "--broker-group", "g2"]).code(0);
    local.client(&["send", "jobs", "--body", "intact"]).code(0);
    local.local(&["kill", "1"]).code(0);
    let dir = group_dir(&local, 1, "g1");
    std::fs::remove_dir_all(&dir).expect("removed");
    std::os::unix::fs::symlink(local.data.path().join("lost-disk"), &dir).expect("linked");
    let (saved, report) = unacked_of(&local);
    assert_eq!(saved, ["jobs intact"]);
    assert_eq!(report["more_may_be_lost"], true, "{report}");
}
