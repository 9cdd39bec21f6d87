//! Without tables, `log salvage` saves a relocated message once, and in the order of the sends.

use std::path::{Path, PathBuf};

use serde_json::Value;
use testkit::{Local, ledgermq, until};

use crate::cluster::damage::{flip, group_dir, written};
use crate::cluster::recover::{arg, data_of};

/// Fills the open segment with messages of a new topic. Returns that segment.
fn fill_segment(local: &Local) -> PathBuf {
    let open = segments(local).pop().expect("a segment");
    let lines = local.data.path().join("ballast.txt");
    std::fs::write(&lines, ("x".repeat(1 << 20) + "\n").repeat(66)).expect("written");
    local.client(&["topic", "create", "ballast", "--queues", "1"]).code(0);
    local.client(&["send", "ballast", "--lines", "--from-file", arg(&lines)]).code(0);
    open
}

fn free(local: &Local, segment: &Path) {
    local.client(&["topic", "delete", "ballast", "--yes"]).code(0);
    until("the segment is freed", || !segment.exists());
}

fn segments(local: &Local) -> Vec<PathBuf> {
    let files = std::fs::read_dir(group_dir(local, 1, "g1").join("log")).expect("the log");
    let mut paths: Vec<PathBuf> = files.map(|file| file.expect("a file").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "log"));
    paths.sort();
    paths
}

fn salvaged_values(local: &Local) -> Vec<String> {
    let (data, saved) = (data_of(local, 1), local.data.path().join("saved.jsonl"));
    let report = ledgermq(&["log", "salvage", arg(&data), "--to", arg(&saved)]).code(0);
    assert!(
        report.out.contains("tables of g1 are lost") && !report.out.contains("Nothing is lost"),
        "{report:?}"
    );
    let text = std::fs::read_to_string(&saved).expect("the file");
    std::fs::remove_file(saved).expect("removed");
    let lines = text.lines().filter(|line| line.len() < 1 << 20);
    lines.map(|line| serde_json::from_str::<Value>(line).expect("JSON")["body"].to_string()).collect()
}

/// A node whose log has lost its first segment. With that segment, a salvage would need no tables.
fn with_freed_segment() -> Local {
    let settings =
        [("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "1s"), ("LEDGERMQ_LOG__SEGMENT_BYTES", "64MiB")];
    let (local, _) = Local::start_with(1, 1, &settings);
    free(&local, &fill_segment(&local));
    local
}

fn kill_and_lose_tables(local: &Local) {
    local.local(&["kill", "1"]).code(0);
    for lost in ["tables", "snapshot"] {
        std::fs::remove_dir_all(group_dir(local, 1, "g1").join(lost)).expect("removed");
    }
}

#[test]
fn salvage_sends_both_of_two_equal_relocated_records() {
    let (local, (target, _)) = (with_freed_segment(), Local::start(1, 1));
    let exported = local.data.path().join("exported.jsonl");
    local.client(&["send", "source", "--body", "twin"]).code(0);
    local.client(&["send", "source", "--body", "damaged"]).code(0);
    let lines = local.client(&["topic", "export", "source"]).code(0).out;
    std::fs::write(&exported, lines.lines().find(|line| line.contains("twin")).expect("a line"))
        .expect("written");
    local.client(&["topic", "create", "twins", "--queues", "1", "--dedup-window", "10s"]).code(0);
    let count = |at: &Local| at.client(&["topic", "export", "twins"]).code(0).out.lines().count();
    until("the window for repeats has ended", || {
        local.client(&["topic", "import", "twins", "--from-file", arg(&exported)]);
        count(&local) == 2
    });
    free(&local, &fill_segment(&local));
    kill_and_lose_tables(&local);
    // The second run can read one more record, which comes before the twins.
    let segment = segments(&local).pop().expect("a segment");
    let at = written(&segment).windows(7).rposition(|bytes| bytes == b"damaged").expect("the copy");
    for _ in 0..2 {
        flip(&segment, at as u64);
        target.client(&["log", "salvage", arg(&data_of(&local, 1))]).code(0);
        assert_eq!(count(&target), 2);
    }
}

#[test]
fn salvage_lists_a_relocated_value_once_and_before_a_newer_one() {
    let local = with_freed_segment();
    local
        .client(&["topic", "create", "prices", "--queues", "1", "--compact", "--compact-after", "1h"])
        .code(0);
    local.client(&["send", "prices", "--key", "k", "--body", "old"]).code(0);
    let (segment, copy) = (fill_segment(&local), local.data.path().join("segment"));
    local.client(&["send", "prices", "--key", "k", "--body", "new"]).code(0);
    std::fs::copy(&segment, &copy).expect("copied");
    free(&local, &segment);
    kill_and_lose_tables(&local);
    assert_eq!(salvaged_values(&local), [r#""old""#, r#""new""#]);

    std::fs::rename(copy, segment).expect("moved back");
    assert_eq!(salvaged_values(&local), [r#""old""#, r#""new""#], "the log has the original and its copy");
}
