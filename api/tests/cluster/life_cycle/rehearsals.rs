//! A test of a backup, or of a recovery, does not touch the real cluster.

use testkit::{Image, Machines, command, ended, ledgermq, until};

use super::topic::{has, send, three};

/// Logged by a node that another cluster calls as its member.
const CALLED: &str = "rejecting a node of another cluster";

#[test]
fn a_restored_cluster_calls_no_node_of_its_original() {
    let mut machines = three();
    send(&machines, 1, "saved");
    let backup = machines.file("backup");
    machines.cli(1, &["cluster", "backup", &backup]).code(0);
    machines.seeds = vec![4];
    ledgermq(&["cluster", "restore", &backup, "--config", &machines.configure(4, "")]).code(0);
    machines.start_all(&[4]);
    // The addresses are in its catalog now, and a node that joins gets them, too.
    machines.kill(4);
    machines.start_all(&[4, 5]);
    has(&machines, 5, &["saved"]);

    assert_eq!(
        machines.cli(5, &["cluster", "status", "-o", "json"]).json()["nodes"].as_array().map(Vec::len),
        Some(4)
    );
    for machine in [4, 5] {
        assert!(!machines.log(machine).contains("a peer rejects this node"), "{}", machines.log(machine));
    }
    assert!([2, 3].iter().all(|machine| !machines.log(*machine).contains(CALLED)));
    machines.until_ready(&[1, 2, 3]);
}

#[test]
fn nodes_stay_ready_while_a_recovered_copy_calls_them() {
    let mut machines = three();
    machines.save(1, "image");
    machines.load(4, "image", Image::Files);
    ledgermq(&["cluster", "recover", "--data", &machines.data(4), "--yes"]).code(0);
    machines.seeds = vec![4];
    machines.start_as(4, "n1");
    machines.until_ready(&[4]);
    [2, 3].into_iter().for_each(|machine| machines.until_logged(machine, CALLED));
    machines.until_ready(&[1, 2, 3]);

    // Without a leader the node names the caller, but cannot know which cluster is the real one.
    [1, 3].into_iter().for_each(|machine| machines.kill(machine));
    until("the reason", || machines.probe(2, "/readyz").contains("expects this node as its member"));
    assert!(!machines.probe(2, "/readyz").contains("empty"));
}

#[test]
fn an_only_seed_that_was_restored_in_its_running_cluster_is_not_ready() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1, 2, 3]);
    until("three voters", || machines.voters(1).iter().all(|voters| voters.len() == 3));
    let backup = machines.file("backup");
    machines.cli(1, &["cluster", "backup", &backup]).code(0);
    machines.wipe(1);
    ledgermq(&["cluster", "restore", &backup, "--config", &machines.configure(1, "")]).code(0);
    machines.start(1);
    // A node without a leader gives the same reason.
    until("its own leader", || machines.cli(1, &["topic", "create", "t"]).code == 0);
    until("the reason", || machines.probe(1, "/readyz").contains("expects this node as its member"));
    machines.until_ready(&[2, 3]);
}

#[test]
fn a_node_warns_at_each_start_until_its_unfinished_restore_is_deleted() {
    let warning = "holds an unfinished restore";
    let mut machines = Machines::with_seeds(&[1]);
    std::fs::create_dir_all(machines.path("node1/restoring/groups")).expect("made");
    for _ in 0..2 {
        machines.start_all(&[1]);
        machines.until_logged(1, warning);
        machines.kill(1);
    }
    std::fs::remove_dir_all(machines.path("node1/restoring")).expect("removed");
    machines.start_all(&[1]);
    assert!(!machines.log(1).contains(warning));
}

#[test]
fn a_restore_fits_the_segments_to_the_broker_groups_of_the_backup() {
    let mut machines = Machines::with_seeds(&[1]);
    machines.start_all(&[1]);
    machines.cli(1, &["cluster", "add-groups"]).code(0);
    let backup = machines.file("backup");
    machines.cli(1, &["cluster", "backup", &backup]).code(0);
    machines.seeds = vec![2];
    let config = machines.configure(2, "log.segment_bytes = \"1GiB\"\ndisk.quota_bytes = \"2GiB\"");
    let mut restore = command(&["cluster", "restore", &backup, "--config", &config]);
    restore.env("LEDGERMQ_DISK__BOUNDS", "true");
    ended(restore).code(0);
    let files = std::fs::read_dir(machines.path("node2/groups/g2/log")).expect("a log");
    let largest = files.map(|file| file.and_then(|it| it.metadata()).expect("a file").len()).max();
    assert_eq!(largest, Some(64 << 20));
}

#[test]
fn a_recovered_node_stays_trusted_if_its_peer_port_is_in_use() {
    let mut machines = three();
    machines.kill(1);
    machines.save(1, "image");
    machines.load(4, "image", Image::Files);
    ledgermq(&["cluster", "recover", "--data", &machines.data(4), "--yes"]).code(0);
    machines.seeds = vec![4];
    let holder = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = holder.local_addr().expect("an address");
    machines.start_with(4, &format!("node.name = \"n1\"\npeer.bind = \"{taken}\""), &[]);
    machines.until_logged(4, "cannot listen on the peer port");
    machines.exit_code(4);
    machines.start_as(4, "n1");
    machines.until_ready(&[4]);
}

#[test]
fn a_restored_node_with_a_new_address_waits_for_no_node_of_its_original() {
    let mut machines = three();
    send(&machines, 1, "saved");
    let backup = machines.file("backup");
    machines.cli(1, &["cluster", "backup", &backup]).code(0);
    machines.seeds = vec![4];
    ledgermq(&["cluster", "restore", &backup, "--config", &machines.configure(4, "")]).code(0);
    machines.start_all(&[4]);
    machines.kill(4);
    std::fs::rename(machines.data(4), machines.data(5)).expect("moved");
    machines.seeds = vec![5];
    machines.start_as(5, "n4");
    machines.until_ready(&[5]);
    has(&machines, 5, &["saved"]);
}
