//! Nodes that do not belong together report it, and do no harm.

use std::path::Path;
use std::process::Command;

use testkit::{Ended, Process, command, free_base_port, ledgermq, until};

/// Writes the configuration of a node in a cluster of two, whose other member is at `base + 10`.
fn config(dir: &Path, id: u16, base: u16, cluster: &str, groups: u32) -> String {
    let own = base + 10 * (id - 1);
    let members: String = (1..=2u16)
        .map(|member| {
            let at = base + 10 * (member - 1);
            format!(
                "[[cluster.members]]\nid = {member}\nname = \"node{member}\"\ngrpc = \"127.0.0.1:{at}\"\n\
                 http = \"127.0.0.1:{}\"\npeer = \"127.0.0.1:{}\"\n",
                at + 1,
                at + 2
            )
        })
        .collect();
    let text = format!(
        "[cluster]\nname = \"{cluster}\"\nbroker_groups = {groups}\n[node]\nid = {id}\nname = \"node{id}\"\ndata = {:?}\n\
         [grpc]\nbind = \"127.0.0.1:{own}\"\n[http]\nbind = \"127.0.0.1:{}\"\n[peer]\nbind = \"127.0.0.1:{}\"\n\
         [log]\nsegment_bytes = \"64MiB\"\n{members}",
        dir.join(format!("data{id}")),
        own + 1,
        own + 2
    );
    let path = dir.join(format!("{cluster}-{id}-{groups}.toml"));
    std::fs::write(&path, text).expect("written");
    path.to_str().expect("UTF-8").to_owned()
}

#[test]
fn a_peer_of_another_cluster_or_with_other_options_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let base = free_base_port(2);
    let first = config(dir.path(), 1, base, "one", 1);
    // One of two nodes cannot get ready alone, so do not wait for it here.
    let mut node = Process::logged(command(&["serve", "--config", &first]), dir.path().join("first.log"));
    for (cluster, groups) in [("other", 1), ("one", 2)] {
        let second = config(dir.path(), 2, base, cluster, groups);
        let stranger =
            Process::logged(command(&["serve", "--config", &second]), dir.path().join("second.log"));
        stranger.until_logged("a peer rejects this node");
        assert!(!stranger.log().contains("panicked"));
        stranger.kill();
        std::fs::remove_dir_all(dir.path().join("data2")).expect("the directory exists");
    }
    assert!(node.child.try_wait().expect("it was started here").is_none(), "the first node still runs");
}

#[test]
fn the_data_directory_of_another_node_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let base = free_base_port(2);
    let data = dir.path().join("data2");
    let data = data.to_str().expect("UTF-8");
    let endpoint = format!("127.0.0.1:{base}");
    let node = Process::start(&["dev", "--bind", &endpoint, "--data", data], "is ready");
    ledgermq(&["send", "demo", "--body", "kept", "--endpoint", &endpoint]).code(0);

    let second = config(dir.path(), 2, base + 10, "one", 1);
    let in_use: Ended = ledgermq(&["serve", "--config", &second]);
    assert!(in_use.code != 0 && in_use.err.contains("is in use by process"), "{in_use:?}");
    assert_eq!(node.end("TERM"), Some(0));
    let refused = ledgermq(&["serve", "--config", &second]);
    assert!(refused.code != 0 && refused.err.contains("check the data directory"), "{refused:?}");

    // The directory was not changed.
    let _node = Process::start(&["dev", "--bind", &endpoint, "--data", data], "is ready");
    let received = ledgermq(&["receive", "demo", "-g", "g", "--endpoint", &endpoint]).code(0);
    assert!(received.out.contains("kept"), "{received:?}");
}

#[test]
fn a_malformed_file_in_the_place_of_the_log_is_damage_and_not_an_empty_log() {
    let dir = tempfile::tempdir().expect("a directory");
    let endpoint = format!("127.0.0.1:{}", free_base_port(1));
    let data = dir.path().join("data");
    let args = ["dev", "--bind", &endpoint, "--data", data.to_str().expect("UTF-8")];
    let node = Process::start(&args, "is ready");
    ledgermq(&["send", "demo", "--body", "kept", "--endpoint", &endpoint]).code(0);
    node.kill();
    let log = data.join("groups/g1/log");
    let vote = Command::new("find").arg(&log).args(["-type", "f"]).output().expect("find runs");
    let files = String::from_utf8(vote.stdout).expect("UTF-8");
    let segment = files.lines().find(|path| path.ends_with(".seg") || path.ends_with(".log"));
    let segment = segment.unwrap_or_else(|| panic!("no segment among {files}"));
    let bytes = std::fs::read(segment).expect("read");
    std::fs::write(segment, vec![0xAA; bytes.len().min(1 << 20)]).expect("written");
    let refused = ledgermq(&args);
    assert!(refused.code != 0 && refused.err.contains(segment.rsplit('/').next().unwrap()), "{refused:?}");
}

#[test]
fn a_founder_that_waits_for_another_does_not_advise_to_raise_the_feature_level() {
    let dir = tempfile::tempdir().expect("a directory");
    let (first, key) = (config(dir.path(), 1, free_base_port(2), "one", 1), dir.path().join("key"));
    ledgermq(&["acl", "new-key", "--out", key.to_str().expect("UTF-8")]).code(0);
    let mut serve = command(&["serve", "--config", &first]);
    serve.env("LEDGERMQ_ACCESS__ENABLED", "true").env("LEDGERMQ_ACCESS__SECRETS_KEY", &key);
    let node = Process::logged(serve, dir.path().join("first.log"));
    // The second reminder comes later than the warning about the first administrator would.
    until("two reminders", || node.log().matches("when all of its founders answer").count() >= 2);
    assert!(!node.log().contains("feature-level"), "{}", node.log());
}
