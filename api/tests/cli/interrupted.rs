//! Imports, exports and definitions while the cluster is restored, lacks its majority, or does not answer.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;
use testkit::{Ended, Local, Process, binary, by, ended, free_base_port};

/// A shell in a directory of its own, whose commands go to one address.
struct Shell {
    endpoint: String,
    scratch: TempDir,
}

impl Shell {
    fn new() -> Shell {
        Shell { endpoint: format!("127.0.0.1:{}", free_base_port(1)), scratch: tempfile::tempdir().unwrap() }
    }

    /// Starts a node at the shell's address, with its data in this directory.
    fn node(&self, data: &str) -> Process {
        let data = self.scratch.path().join(data);
        Process::start(
            &["dev", "--bind", &self.endpoint, "--data", data.to_str().unwrap()],
            "Ctrl-C stops it",
        )
    }

    fn command(&self, script: &str) -> Command {
        let programs = Path::new(binary()).parent().unwrap();
        let mut shell = by("bash", &["-ec", script]);
        shell.env("PATH", format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()));
        shell.env("LEDGERMQ_ENDPOINT", &self.endpoint).current_dir(self.scratch.path());
        shell
    }

    #[track_caller]
    fn ends(&self, code: i32, script: &str) -> Ended {
        ended(self.command(script)).code(code)
    }
}

#[test]
fn no_import_or_export_continues_in_a_restored_cluster() {
    let shell = Shell::new();
    let original = shell.node("original");
    shell.ends(
        0,
        "ledgermq topic create t --queues 1 --keep unacknowledged --max-backlog 400; ledgermq cluster backup backup
         seq 600 | sed 's/.*/{\"body\": \"old &\"}/' > old.jsonl",
    );
    let import = "ledgermq topic import t --from-file old.jsonl";
    let stopped = ended(shell.command(&format!("{import} --timeout 3s")));
    assert!(stopped.err.contains("to continue, repeat the command"), "{stopped:?}");
    // The limit on the size of files kills the export.
    shell.ends(-1, "ulimit -c 0 -f 20; exec ledgermq topic export t --out t.jsonl");
    original.kill();

    let restored = Local { data: tempfile::tempdir().unwrap(), endpoint: shell.endpoint.clone() };
    let (data, (_, port)) = (restored.data.path().display(), shell.endpoint.split_once(':').unwrap());
    shell.ends(0, &format!("ledgermq cluster restore backup --data {data} --nodes 1 --base-port {port}"));
    restored.local(&["start", "--detach"]).code(0);
    // These messages reuse all offsets that the two commands have seen.
    shell.ends(0, "ledgermq topic update t --max-backlog none; ledgermq send t --body new --count 500");
    assert!(shell.ends(2, import).err.contains("the cluster was restored"));
    // The recovery of one broker group keeps the cluster's id. Without that id, the two commands must notice the other messages.
    shell.ends(0, r#"sed -i 's/"cluster_id":"[^"]*"/"cluster_id":""/' old.jsonl.t.import; cp t.jsonl.*.partial old.partial"#);
    assert!(shell.ends(2, import).err.contains("the cluster was restored"));
    shell.ends(-1, "ulimit -c 0 -f 20; exec ledgermq topic export t --out mixed.jsonl");
    let mixed =
        shell.ends(2, "cp old.partial mixed.jsonl.*.partial; ledgermq topic export t --out mixed.jsonl");
    assert!(mixed.err.contains("no longer has"), "{mixed:?}");
    shell.ends(0, "ledgermq topic export t --out t.jsonl");
    assert_eq!(shell.ends(0, "grep -c '\"body\":\"new\"' t.jsonl; wc -l < t.jsonl").out, "500\n500\n");
}

#[test]
fn a_node_without_a_majority_confirms_no_definitions_and_is_passed_over() {
    let (shell, local) = (Shell::new(), Local::start(3, 1).0);
    let (_other, alone) = (shell.node("other"), &local.endpoint);
    let check = format!("ledgermq apply -f definitions.toml --check --endpoint {alone}");
    shell.ends(0, &format!("ledgermq topic create t --endpoint {alone}; ledgermq topic create elsewhere"));
    shell.ends(0, &format!("ledgermq definitions export --endpoint {alone} > definitions.toml; {check}"));
    for node in ["2", "3"] {
        local.local(&["kill", node]).code(0);
    }

    let unknown = ended(shell.command(&check));
    assert!(unknown.code != 0 && !unknown.out.contains("matches"), "{unknown:?}");
    let describe = format!("ledgermq topic describe elsewhere --endpoint {alone},{}", shell.endpoint);
    shell.ends(0, &describe);
    // If no node is ready, the command uses the first node that answers.
    let unused = format!("127.0.0.1:{}", free_base_port(1));
    let listed = shell.ends(0, &format!("ledgermq topic list --endpoint {alone},{unused}"));
    assert!(listed.out.lines().any(|line| line.starts_with("t ")), "{listed:?}");
}

#[test]
fn no_repeat_after_the_deduplication_window_goes_unnoticed() {
    let shell = Shell::new();
    let node = shell.node("data");
    shell.ends(0, "for t in sent imported; do ledgermq topic create $t --queues 1 --dedup-window 10s; done");
    let start = |script: &str| {
        let mut command = shell.command(script);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
    };
    let import = "exec ledgermq topic import imported --from-file - --state state --timeout 5m";
    let (mut sending, mut importing) =
        (start("exec ledgermq send sent --lines --timeout 5m -o json"), start(import));
    let mut inputs = [sending.stdin.take().unwrap(), importing.stdin.take().unwrap()];
    let mut write =
        |body: u8| inputs.iter_mut().for_each(|input| writeln!(input, "{{\"body\": {body}}}").unwrap());
    write(1);
    let mut sent = BufReader::new(sending.stdout.take().unwrap()).lines();
    sent.next().unwrap().unwrap();
    shell.ends(0, "ledgermq receive imported -g g --wait 60s");

    let signal = |name: &str| testkit::signal(node.child.id(), name);
    signal("STOP");
    write(2);
    // The end of the import shows that the commands have had time to read their line.
    let stopped = importing.wait_with_output().unwrap();
    // The deduplication window of 10 s must pass. No event marks its end.
    std::thread::sleep(Duration::from_secs(12));
    signal("CONT");
    drop(inputs);
    let (stopped, warned) = (String::from_utf8(stopped.stderr).unwrap(), sending.wait_with_output().unwrap());
    assert!(stopped.contains("to continue, repeat the command"), "{stopped}");
    let warning = String::from_utf8(warned.stderr).unwrap();
    assert!(
        warned.status.success() && warning.contains("1 message may be stored more than once"),
        "{warning}"
    );
}

#[test]
fn a_send_that_stops_within_a_call_counts_its_stored_messages() {
    let shell = Shell::new();
    let _node = shell.node("data");
    shell.ends(0, "ledgermq topic create t --queues 1 --keep unacknowledged --max-backlog 2");
    let stopped = shell.ends(1, "ledgermq send t --body '{i}' --count 3 --timeout 5s -o json");
    assert!(stopped.err.contains("2 messages were sent before this"), "{stopped:?}");
    assert_eq!(stopped.out.lines().count(), 2, "{stopped:?}");
}

#[test]
fn a_spread_names_the_consumer_groups_that_it_waits_for() {
    let shell = Shell::new();
    let _node = shell.node("data");
    let receive = "ledgermq receive t -g billing --wait 60s";
    shell.ends(0, "ledgermq topic create t --type fifo --queues 1; ledgermq send t --body a --message-group a --count 2");
    shell.ends(0, &format!("{receive}; ledgermq topic update t --queues 4"));
    let spread = shell.command("exec ledgermq topic spread t --yes");
    let mut spread = Process::logged(spread, shell.scratch.path().join("log"));
    spread.until_logged("billing (1 message)");
    shell.ends(0, receive);
    assert_eq!(spread.exit_code(), Some(0));
}
