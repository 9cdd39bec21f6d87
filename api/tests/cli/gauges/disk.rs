//! A disk of any size warns before it refuses, and its log segments fit it.

use testkit::{Local, command, ended, until};

use super::{Web, shows, start};

#[test]
fn a_disk_warns_although_it_has_spare_bytes_and_its_refusal_names_the_largest_lag() {
    let (local, status) = Local::start(1, 1);
    let web = Web::of_node(&status, 1);
    local.client(&["send", "jobs", "--body", "job", "--count", "3"]).code(0);
    local.client(&["send", "unread", "--body", "job"]).code(0);
    local.client(&["receive", "jobs", "--group", "workers", "--wait", "60s"]).code(0);
    let restart = |quota, spare| {
        let keys = ["BOUNDS", "WARN_PERCENT", "QUOTA_BYTES", "SPARE_BYTES"]
            .map(|key| format!("LEDGERMQ_DISK__{key}"));
        let environment: Vec<_> = keys.iter().map(String::as_str).zip(["true", "1", quota, spare]).collect();
        local.local(&["kill", "1"]).code(0);
        local.restart_with(1, &environment);
        until("the node answers", || local.client(&["topic", "describe", "jobs"]).code == 0);
    };
    restart("4GiB", "1MiB");
    until("the warning", || web.metric("ledgermq_disk_level", &[]) == Some(1));
    assert_eq!(web.metric("ledgermq_holds", &[("reason", "disk_full")]), Some(0));

    restart("64MiB", "1MiB");
    web.refusal("jobs", "Consumer group workers has the most unacknowledged messages");
    shows(|| local.client(&["stuck"]), "A disk is full, so all topics refuse sends. Consumer group workers");
    assert_eq!(web.metric("ledgermq_holds", &[("reason", "disk_full"), ("topic", "jobs")]), Some(1));
    shows(|| local.client(&["stuck", "--topic", "unread"]), "A disk is full");
    local.client(&["receive", "jobs", "--group", "workers", "--max", "2", "--wait", "60s"]).code(0);
    web.refusal("jobs", "topic unread, to which no consumer group subscribes");
}

#[test]
fn a_disk_warns_before_all_broker_groups_take_their_next_segments() {
    // Each of the five logs has two segments. One more leaves room, and four more do not.
    let quota = (operate::limits::TEMPORARY_SEGMENT_BYTES * 16).to_string();
    let (_broker, web, _scratch) = &start(&[
        ("LEDGERMQ_CLUSTER__BROKER_GROUPS", "4"),
        ("LEDGERMQ_DISK__BOUNDS", "true"),
        ("LEDGERMQ_DISK__QUOTA_BYTES", &quota),
    ]);
    until("the warning", || web.metric("ledgermq_disk_level", &[]) == Some(1));
}

#[test]
fn segments_fit_a_small_disk_and_the_doctor_names_one_that_is_too_small() {
    let (broker, web, _scratch) = &start(&[
        ("LEDGERMQ_LOG__SEGMENT_BYTES", "1GiB"),
        ("LEDGERMQ_DISK__BOUNDS", "true"),
        ("LEDGERMQ_DISK__QUOTA_BYTES", "500MiB"),
    ]);
    shows(|| broker.run("cluster doctor"), "its disk has 500 MiB, and its logs need 512 MiB");
    web.post("/topics/jobs/send", "job");
    assert_eq!(web.metric("ledgermq_disk_level", &[]), Some(0));
}

#[test]
fn segments_fit_added_broker_groups_and_a_restore_unless_the_bounds_are_off() {
    let (local, _) = Local::start(1, 1);
    local.client(&["cluster", "add-groups", "1"]).code(0);
    local.client(&["send", "jobs", "--body", "job"]).code(0);
    // Segments of 128 MiB fit it for one broker group, and not for two.
    let quota = ("LEDGERMQ_DISK__QUOTA_BYTES", "2GiB");
    for bounds in [false, true] {
        local.local(&["kill", "1"]).code(0);
        let text = bounds.to_string();
        local.restart_with(
            1,
            &[quota, ("LEDGERMQ_DISK__BOUNDS", &text), ("LEDGERMQ_LOG__SEGMENT_BYTES", "128MiB")],
        );
        until("the node answers", || local.client(&["topic", "describe", "jobs"]).code == 0);
        assert_eq!(local.log_of(1).contains("small disk"), bounds);
    }

    let dir = tempfile::tempdir().expect("a directory");
    let path = |name: &str| dir.path().join(name).display().to_string();
    local.client(&["cluster", "backup", &path("backup")]).code(0);
    let settings = format!("node.data = {:?}\ncluster.broker_groups = 2\n", path("new/data"));
    std::fs::write(path("node.toml"), settings).expect("written");
    let mut restore = command(&["cluster", "restore", &path("backup"), "--config", &path("node.toml")]);
    restore.envs([quota, ("LEDGERMQ_DISK__BOUNDS", "true"), ("LEDGERMQ_LOG__SEGMENT_BYTES", "1GiB")]);
    ended(restore).code(0);
    let files = std::fs::read_dir(path("new/data/groups/g1/log")).expect("a log");
    let largest = files.map(|file| file.and_then(|it| it.metadata()).expect("a file").len()).max();
    assert_eq!(largest, Some(64 << 20));
}
