//! Data directories that are clones, or earlier images.

use testkit::{Image, Machines, ledgermq, until};

use super::topic::{found, has, send, three};

/// Node 1 has the message `late`. Node 2 had it, too, but is back at an image from before. Node 3 never had it. No node runs.
fn with_one_voter_rolled_back(kind: Image) -> Machines {
    let mut machines = three();
    send(&machines, 1, "early");
    machines.kill(3);
    machines.lead("g1", 1);
    machines.save(2, "image");
    send(&machines, 1, "late");
    machines.until_applied("g1", 1);
    // A clean stop records which entries are committed.
    machines.signal(1, "TERM");
    machines.exit_code(1);
    machines.kill(2);
    machines.load(2, "image", kind);
    machines
}

#[test]
fn a_clone_does_not_run_beside_its_original() {
    let mut machines = three();
    machines.save(3, "image");
    machines.load(4, "image", Image::Disk);
    machines.start(4);
    assert_eq!(machines.exit_code(4), Some(2));
    assert!(machines.log(4).contains("If this machine is a clone, empty its data directory"));

    machines.start_as(4, "n3");
    assert_eq!(machines.exit_code(4), Some(74));
    assert!(machines.log(4).contains("another process that runs as node 3"), "{}", machines.log(4));
    machines.kill(1);
    machines.until_ready(&[2, 3]);
    send(&machines, 3, "the original still votes");
}

#[test]
fn an_image_of_the_only_voter_does_not_lead_a_group_that_has_moved() {
    let mut machines = three();
    machines.lead("meta", 3);
    machines.cli(3, &["cluster", "add-groups", "--nodes", "n1"]).code(0);
    machines.cli(3, &["topic", "update", "t", "--queues", "2"]).code(0);
    machines.save(1, "image");
    machines.cli(3, &["cluster", "move-replica", "g2", "--yes", "--from", "n1", "--to", "n2"]).code(0);
    machines.kill(1);
    // A new leader does not know what the node had acknowledged.
    machines.lead("meta", 2);
    machines.lead("g1", 2);
    machines.load(1, "image", Image::Disk);
    machines.start_all(&[1]);
    let bodies: Vec<String> = (10..30).map(|number| format!("message-{number}")).collect();
    bodies.iter().for_each(|body| send(&machines, 1, body));
    has(&machines, 3, &bodies.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_copy_waits_for_the_node_that_may_have_more() {
    let mut machines = with_one_voter_rolled_back(Image::Files);
    machines.start(2);
    machines.start(3);
    machines.until_logged(2, "this node waits for node 1: its replica of meta may be older");
    assert!(!machines.passes(2, "/readyz") && !machines.passes(3, "/readyz"));
    machines.start(1);
    machines.until_ready(&[1, 2, 3]);
    has(&machines, 2, &["early", "late"]);
}

#[test]
fn a_copy_from_the_time_of_one_node_waits_for_the_other_seeds() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    machines.cli(1, &["topic", "create", "t", "--queues", "1"]).code(0);
    machines.save(1, "image");
    machines.seeds = vec![1, 2, 3];
    machines.start_all(&[2, 3]);
    until("three voters", || {
        ["meta", "g1"].iter().all(|group| machines.group(1, group)["voters"][2].is_u64())
    });
    send(&machines, 1, "late");
    [1, 2, 3].into_iter().for_each(|machine| machines.kill(machine));
    machines.load(1, "image", Image::Files);
    machines.start(1);
    machines.until_logged(1, "this node waits for another node of the cluster");
    assert!(!machines.passes(1, "/readyz"));
    machines.start_all(&[2, 3]);
    machines.until_ready(&[1]);
    has(&machines, 1, &["late"]);
}

#[test]
fn an_operator_can_vouch_for_a_copy() {
    let mut machines = three();
    send(&machines, 1, "kept");
    machines.kill(3);
    // The operator vouches for the newest data. A running node could acknowledge an entry after the image was taken.
    machines.kill(2);
    machines.save(2, "image");
    machines.load(2, "image", Image::Files);
    machines.start(2);
    machines.until_logged(2, "--trust`");
    machines.kill(2);
    ledgermq(&["cluster", "repair", "2", "--data", &machines.data(2), "--trust", "--yes"]).code(0);
    machines.start_all(&[2]);
    has(&machines, 2, &["kept"]);
}

#[test]
fn trust_holds_neither_for_a_copy_nor_for_a_second_start() {
    let mut machines = three();
    machines.cli(3, &["cluster", "add-groups", "--nodes", "n1"]).code(0);
    machines.kill(1);
    ledgermq(&["cluster", "repair", "1", "--data", &machines.data(1), "--trust", "--yes"]).code(0);
    machines.save(1, "trusted");
    machines.start_all(&[1]);
    for kind in [Image::Files, Image::Disk] {
        machines.kill(1);
        machines.load(1, "trusted", kind);
        machines.start(1);
        machines.until_logged(1, "it has the only replica of g2, but the node has run with later data");
        assert_eq!(machines.log(1).contains("this data directory is a copy"), matches!(kind, Image::Files));
    }

    // An operator can still choose the earlier data, with one command.
    machines.kill(1);
    machines.load(1, "trusted", Image::Files);
    ledgermq(&["cluster", "repair", "1", "--data", &machines.data(1), "--trust", "--yes"]).code(0);
    machines.start_all(&[1]);
}

#[test]
fn a_recovery_prefers_a_replica_in_doubt_that_has_more() {
    let mut machines = three();
    machines.kill(3);
    machines.lead("g1", 1);
    send(&machines, 1, "late");
    machines.save(1, "image");
    [1, 2].into_iter().for_each(|machine| machines.kill(machine));
    machines.load(1, "image", Image::Files);
    machines.start(1);
    let recover = ["cluster", "recover", "--data", &machines.data(3), "--group", "g1", "--yes"];
    until("the node listens", || machines.passes(1, "/healthz"));
    let refused = machines.cli(1, &recover).code(1);
    assert!(refused.err.contains("stop node 1"), "{refused:?}");
}

#[test]
fn a_replica_that_has_moved_away_is_not_recovered() {
    let mut machines = three();
    machines.cli(3, &["cluster", "add-groups", "--nodes", "n1"]).code(0);
    // The image is the disk of a node that has missed the move.
    machines.save(1, "image");
    machines.cli(3, &["cluster", "move-replica", "g2", "--from", "n1", "--to", "n2", "--yes"]).code(0);
    [1, 2].into_iter().for_each(|machine| machines.kill(machine));
    machines.load(1, "image", Image::Files);
    let recover = ["cluster", "recover", "--data", &machines.data(1), "--group", "g2", "--yes"];
    let refused = machines.cli(3, &recover).code(1);
    assert!(refused.err.contains("has moved away from node 1"), "{refused:?}");
}

#[test]
fn the_files_of_a_moved_replica_count_before_a_recovery_and_a_give_up() {
    let mut machines = three();
    machines.cli(3, &["cluster", "add-groups", "--nodes", "n2"]).code(0);
    machines.save(2, "image");
    for (from, to) in [("n2", "n1"), ("n1", "n2")] {
        machines.cli(3, &["cluster", "move-replica", "g2", "--from", from, "--to", to, "--yes"]).code(0);
    }
    machines.until_logged(1, "replica moved to another node");
    machines.kill(2);
    machines.load(2, "image", Image::Files);
    let recover = ["cluster", "recover", "--data", &machines.data(2), "--group", "g2", "--yes"];
    let refused = machines.cli(3, &recover).code(1);
    assert!(
        refused.err.contains("node 1 has entries of g2 that this node lacks, in a replica that has moved"),
        "{refused:?}"
    );
    let losses = machines.cli(3, &["cluster", "give-up", "g2", "--dry-run"]).code(0);
    assert!(losses.out.contains("node 1 (n1) still has a replica of g2"), "{losses:?}");

    machines.kill(1);
    ledgermq(&["cluster", "repair", "1", "--data", &machines.data(1), "--group", "g2", "--yes"]).code(0);
    machines.start_all(&[1]);
    machines.cli(3, &recover).code(0);
}

#[test]
fn an_outdated_copy_of_the_only_replica_waits_for_an_operator() {
    let mut machines = three();
    machines.cli(3, &["cluster", "add-groups", "--nodes", "n1"]).code(0);
    machines.save(1, "old");
    machines.kill(1);
    machines.start_all(&[1]);
    machines.kill(1);
    machines.save(1, "newest");
    machines.load(1, "newest", Image::Files);
    machines.start_all(&[1]);

    machines.kill(1);
    machines.load(1, "old", Image::Files);
    // At the second start the peers know no later run.
    for _ in 0..2 {
        machines.start(1);
        machines.until_logged(1, "it has the only replica of g2, but the node has run with later data");
        assert!(!machines.passes(1, "/readyz") && machines.group(2, "g2")["leader"].is_null());
        machines.kill(1);
    }
    ledgermq(&["cluster", "repair", "1", "--data", &machines.data(1), "--trust", "--yes"]).code(0);
    machines.start_all(&[1]);
}

#[test]
fn a_copy_of_the_only_voter_names_the_node_without_a_vote_that_has_more() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1, 2]);
    machines.cli(1, &["topic", "create", "t", "--queues", "1"]).code(0);
    machines.save(1, "image");
    send(&machines, 1, "late");
    machines.until_applied("g1", 1);
    machines.kill(1);
    machines.load(1, "image", Image::Files);
    machines.start(1);
    machines.until_logged(1, "node 2 has more of g1 than any voter");
    machines.kill(2);
    let recover = ["cluster", "recover", "--data", &machines.data(2), "--group", "g1", "--yes"];
    machines.cli(1, &recover).code(0);
    machines.start_all(&[2]);
    machines.until_ready(&[1]);
    has(&machines, 1, &["late"]);
}

#[test]
fn a_volume_that_is_mounted_late_takes_its_votes_back() {
    let mut machines = three();
    // The empty node cannot finish its replacement without this group.
    machines.cli(3, &["cluster", "add-groups", "--nodes", "n1"]).code(0);
    send(&machines, 1, "kept");
    machines.kill(1);
    std::fs::rename(machines.data(1), machines.path("volume")).expect("unmounted");
    machines.start(1);
    let has_voters = |machines: &Machines, ids: [u64; 3]| {
        ["meta", "g1"].iter().all(|group| machines.group(2, group)["voters"] == serde_json::json!(ids))
    };
    until("the empty node has the votes", || has_voters(&machines, [2, 3, 4]));

    machines.wipe(1);
    std::fs::rename(machines.path("volume"), machines.data(1)).expect("mounted");
    machines.start(1);
    until("the first node has the votes", || has_voters(&machines, [1, 2, 3]));
    machines.until_ready(&[1]);
    machines.kill(2);
    has(&machines, 1, &["kept"]);
}

#[test]
fn copies_of_different_moments_continue_from_the_newest() {
    let mut machines = three();
    send(&machines, 1, "early");
    machines.save(2, "2");
    machines.save(3, "3");
    send(&machines, 1, "late");
    // The copies can move the leadership, and then the other two nodes can commit the message before node 1 has it.
    machines.until_applied("g1", 1);
    machines.save(1, "1");
    [1, 2, 3].into_iter().for_each(|machine| machines.kill(machine));
    [1, 2, 3].into_iter().for_each(|machine| machines.load(machine, &machine.to_string(), Image::Files));
    machines.start_all(&[2, 3, 1]);
    has(&machines, 3, &["early", "late"]);
}

#[test]
fn a_leader_notices_a_disk_that_was_rolled_back() {
    // A new leader would not know what the node had acknowledged.
    let mut machines = Machines::with_seeds(&[1, 2, 3]).steady();
    found(&mut machines);
    machines.save(2, "image");
    send(&machines, 1, "late");
    machines.until_applied("g1", 1);
    machines.kill(2);
    machines.load(2, "image", Image::Disk);
    machines.start(2);
    machines.until_logged(2, "a peer knows a later state of this node");
    machines.until_ready(&[2]);
    machines.kill(1);
    has(&machines, 2, &["late"]);
}

/// No node can notice the image of a whole disk while the only one that knows better is down.
#[test]
fn r11_a_node_keeps_committed_messages_that_its_leader_lacks() {
    let mut machines = with_one_voter_rolled_back(Image::Disk);
    machines.start_all(&[2, 3]);
    // Terms of its own make this history the newer one.
    for leader in [2, 3, 2] {
        machines.lead("g1", leader);
    }
    send(&machines, 2, "since");
    for _ in 0..2 {
        machines.start(1);
        assert_eq!(machines.exit_code(1), Some(74));
        assert!(machines.log(1).contains("has two histories"), "{}", machines.log(1));
    }

    let data = machines.data(1);
    let repair = ["cluster", "repair", "1", "--data", &data, "--group", "meta", "--group", "g1", "--yes"];
    let salvaged = |dir: &str, name: &str| {
        let to = machines.path(name);
        ledgermq(&["log", "salvage", dir, "--to", to.to_str().expect("UTF-8")]).code(0);
        std::fs::read_to_string(to).expect("UTF-8").lines().count()
    };
    assert_eq!(salvaged(&data, "before.jsonl"), 2);
    // The node stops at the first Raft group that differs. If that is `meta`, g1 has no record of its own history.
    let record = |group: &str| std::path::PathBuf::from(format!("{data}/groups/{group}/diverged"));
    if record("g1").exists() {
        std::fs::rename(record("g1"), record("meta")).expect("renamed");
    }
    ledgermq(&repair).code(0);
    // Trust in the directory must not make its old replicas count as damaged data.
    ledgermq(&["cluster", "repair", "1", "--data", &data, "--trust", "--yes"]).code(0);
    machines.start_all(&[1]);
    has(&machines, 1, &["early", "since"]);
    let to = machines.path("after.jsonl");
    ledgermq(&["log", "salvage", &format!("{data}/diverged/1"), "--to", to.to_str().expect("UTF-8")]).code(0);
    assert_eq!(
        std::fs::read_to_string(to).expect("UTF-8").lines().count(),
        2,
        "the repair deleted the only copy"
    );
}
