//! `receive --exec`, the worker of the shell, at one node. Each part has its own topic and consumer group of the same name.

use std::fs;
use std::os::unix::process::CommandExt;

use serde_json::{Value, json};
use testkit::{Process, free_base_port, ledgermq, until, until_ok};
use wire::hex::hex;

use super::shell::Node;

/// A command that notes its start with the id of a process in its background, and waits for the file `go-BODY`.
const HOLDS: &str = "job=$(cat); sleep 600 >/dev/null 2>&1 & echo $! > started-$job; \
    until [ -e go-$job ]; do sleep 0.1; done; printf $job";

impl Node {
    /// Creates a queue whose jobs are the words of `jobs`.
    fn queue(&self, name: &str, attempts: u32, jobs: &str) {
        self.run(&format!(
            "ledgermq topic create {name} --queues 1; ledgermq group create {name} --max-attempts {attempts} --retry 100ms
             for job in {jobs}; do echo $job; done | ledgermq send {name} --lines"
        ));
    }

    /// Starts a worker in a process group of its own, as a terminal does.
    fn worker(&self, name: &str, options: &str) -> Process {
        let mut shell =
            self.shell(&format!("exec ledgermq receive {name} -g {name} --exec '{HOLDS}' {options}"));
        shell.process_group(0);
        Process::logged(shell, self.scratch.path().join(format!("{name}.log")))
    }

    /// Waits until [`HOLDS`] runs for a job. Returns the id of its process in the background.
    fn started(&self, job: &str) -> u32 {
        let file = self.scratch.path().join(format!("started-{job}"));
        until_ok(|| fs::read_to_string(&file).unwrap_or_default().trim().parse())
    }

    /// Receives and acknowledges the next jobs, and returns their attempts.
    fn attempts(&self, name: &str, jobs: u32) -> Vec<Value> {
        let printed = self.run(&format!("ledgermq receive {name} -g {name} --max {jobs} --wait 60s -o json"));
        lines(&printed).iter().map(|job| job["attempt"].clone()).collect()
    }
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

fn until_ended(process: u32) {
    // The state follows the name, which is in brackets. Z: it has ended, and its parent has not asked yet.
    let stat = format!("/proc/{process}/stat");
    until("the end of a job's process", || {
        !fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z"))
    });
}

#[test]
fn a_command_does_jobs() {
    let node = Node::start();
    bytes_and_texts_arrive_unchanged(&node);
    the_exit_status_decides(&node);
    lines_are_results_and_no_output_is_none(&node);
    a_fault_of_the_worker_uses_no_attempt(&node);
    a_plain_receive_has_short_leases_and_needs_no_wait(&node);
}

#[test]
fn one_job_that_names_a_missing_program_ends_no_worker() {
    let node = Node::start();
    // The job is the worker's first and only one, and has more attempts than the worker tolerates jobs.
    node.queue("alone", 4, "./missing");
    node.fails(0, "ledgermq receive alone -g alone --max 4 --exec 'env $(cat)'", &["4 failed", "not found"]);

    node.queue("mixed", 1, "true ./a ./b ./c ./d true");
    node.fails(0, "ledgermq receive mixed -g mixed --max 6 --exec '$(cat)'", &["2 jobs done, 4 failed"]);

    // A command that starts for no job still ends the worker, and the other jobs keep their attempts.
    node.queue("broken", 1, "a b c d");
    node.fails(
        1,
        "ledgermq receive broken -g broken --exec 'cat | ./missing'",
        &["cannot start", "2 failed"],
    );
    assert_eq!(node.attempts("broken", 2), [1, 1]);
}

fn a_plain_receive_has_short_leases_and_needs_no_wait(node: &Node) {
    node.queue("brief", 2, "job");
    node.run("ledgermq receive brief -g brief --wait 60s --receipts --lease 1s");
    assert_eq!(node.attempts("brief", 1), [2]);
    node.fails(3, "ledgermq receive brief -g brief --wait 0s", &["no message arrived within 0 s"]);
    node.run("ledgermq group pause brief");
    node.fails(3, "ledgermq receive brief -g brief --wait 0s", &["consumer group brief is paused"]);
    node.fails(0, "ledgermq receive brief -g brief --wait 0s --exec cat", &["brief is paused"]);
}

#[test]
fn one_signal_in_a_drain_doubles_no_message_and_uses_no_attempt() {
    const MESSAGES: usize = 3_000;
    let node = Node::start();
    node.run(&format!(
        "ledgermq topic create drain --queues 1; seq {MESSAGES} | ledgermq send drain --lines"
    ));
    // The signal falls into a poll or into an acknowledgement, by chance.
    for group in ["a", "b", "c", "d"] {
        let receive = format!("exec ledgermq receive drain -g {group} -o json >> {group}.json");
        let file = node.scratch.path().join(format!("{group}.json"));
        let written = || fs::read_to_string(&file).unwrap_or_default();
        let log = node.scratch.path().join(format!("{group}.log"));
        let mut drain = Process::logged(node.shell(&format!("{receive} --follow")), log);
        until("the first message", || !written().is_empty());
        drain.signal("INT");
        assert_eq!(drain.exit_code(), Some(0));
        let left = MESSAGES - lines(&written()).len();
        if left > 0 {
            node.run(&format!("{receive} --max {left} --wait 60s"));
        }
        let messages = lines(&written());
        assert_eq!(messages.len(), MESSAGES);
        assert_eq!(messages.iter().find(|message| message["attempt"] != 1), None);
        node.ends(3, &format!("{receive} --wait 0s"));
    }
}

#[test]
fn a_look_that_outlasts_its_lease_uses_no_attempt() {
    let node = Node::start();
    node.queue("seen", 1, "a b c");
    let look = node.ends(0, "ledgermq receive seen -g seen --no-ack --max 4 --lease 4s --wait 6s -o raw");
    assert_eq!(look.out, "a\nb\nc\n");
    assert!(!look.err.contains("warning"), "{look:?}");
    assert_eq!(node.attempts("seen", 3), [1, 1, 1]);
}

#[test]
fn a_signal_ends_a_look_whose_output_is_blocked() {
    let node = Node::start();
    node.queue("stalled", 1, "a");
    // No pipe has room for the second message.
    node.run("mkfifo output; seq 300000 | tr -d '\\n' | ledgermq send stalled --lines");
    let receive = "exec ledgermq receive stalled -g stalled --no-ack --follow -o raw 1<>output";
    let mut look = Process::logged(node.shell(receive), node.scratch.path().join("stalled.log"));
    node.run("head -c 100 output");
    look.signal("TERM");
    assert_eq!(look.exit_code(), Some(1));
    assert_eq!(node.attempts("stalled", 2), [1, 1]);
}

#[test]
fn signals_end_every_receive_whose_output_is_blocked() {
    let node = Node::start();
    node.queue("stalled", 2, "a");
    // No pipe has room for the second message.
    node.run("mkfifo group pull; seq 300000 | tr -d '\\n' | ledgermq send stalled --lines");
    let modes = [("group", "-g stalled --lease 10s"), ("pull", "--pull")];
    let blocked = modes.map(|(pipe, how)| {
        let receive = format!("exec ledgermq receive stalled {how} --max 2 --wait 60s -o raw 1<>{pipe}");
        let process = Process::logged(node.shell(&receive), node.scratch.path().join(format!("{pipe}.log")));
        node.run(&format!("head -c 100 {pipe}"));
        process.signal("TERM");
        process.signal("INT");
        process
    });
    for mut process in blocked {
        assert_eq!(process.exit_code(), Some(1));
    }
    // The message that was written in part is not acknowledged.
    let again = node.run("ledgermq receive stalled -g stalled --max 2 --wait 5s -o raw");
    assert!(again.contains("300000\n"));
}

#[test]
fn a_hangup_is_a_first_signal_unless_it_is_ignored() {
    let node = Node::start();
    // The tests themselves may run under `nohup`.
    let start = |hangup: &str, name: &str, options: &str| {
        node.queue(name, 1, name);
        let receive = format!("exec env --{hangup}-signal=HUP ledgermq receive {name} -g {name} {options}");
        Process::logged(node.shell(&receive), node.scratch.path().join(format!("{name}.log")))
    };
    let look = start("default", "look", "--no-ack --follow -o json");
    until("the message", || look.log().contains("attempt"));
    assert_eq!(look.end("HUP"), Some(0));
    assert_eq!(node.attempts("look", 1), [1]);

    let mut worker = start("default", "work", &format!("--exec '{HOLDS}'"));
    node.started("work");
    worker.signal("HUP");
    until("the drain", || worker.log().contains("SIGHUP: waiting"));
    worker.signal("HUP");
    node.run("touch go-work");
    assert_eq!(worker.exit_code(), Some(0));

    let mut deaf = start("ignore", "deaf", "--max 2 --wait 60s -o json");
    until("the message", || deaf.log().contains("attempt"));
    deaf.signal("HUP");
    node.run("ledgermq send deaf --body afterwards");
    assert_eq!(deaf.exit_code(), Some(0));
    assert!(deaf.log().contains("afterwards"));
}

#[test]
fn a_receive_that_a_signal_ends_does_not_claim_its_whole_wait() {
    let node = Node::start();
    let receive = node.shell("ledgermq topic create t && exec ledgermq receive t -g listener --wait 600s");
    let mut waiting = Process::logged(receive, node.scratch.path().join("quiet.log"));
    // The receive creates its consumer group after it has taken over the signals.
    until("the consumer group", || node.run("ledgermq group list -o json || true").contains("listener"));
    waiting.signal("TERM");
    assert_eq!(waiting.exit_code(), Some(3));
    assert!(waiting.log().contains("no message arrived before the signal"), "{}", waiting.log());
}

#[test]
fn a_pull_without_a_wait_reads_each_queue_to_its_end() {
    let node = Node::start();
    node.run(
        "ledgermq topic create kept --keep unacknowledged; ledgermq group create look
         seq 100 | ledgermq send kept --lines; ledgermq send kept --body wanted --tag w",
    );
    for how in ["-g look --no-ack", "--pull", "--broadcast"] {
        let receive = format!("ledgermq receive kept {how} --wait 0s -o raw");
        assert_eq!(node.run(&format!("{receive} --max 1000")).lines().count(), 101, "{how}");
        assert_eq!(node.run(&format!("{receive} --tag w")), "wanted\n", "{how}");
        node.fails(3, &format!("{receive} --tag other"), &["no message arrived"]);
    }
}

fn bytes_and_texts_arrive_unchanged(node: &Node) {
    // Larger than the buffers of both pipes.
    let body: Vec<u8> = (0..=255).cycle().take(300_000).chain(*b"\n\n").collect();
    let text = "$(touch forged); `touch forged` '\"\n *";
    let properties = json!({ "city": text, "zero": "a\0b", "PATH=x y": "odd" });
    let job = json!({ "topic": "old", "message_id": text, "keys": ["k1", "k2"], "tag": "t", "properties": properties,
        "body_hex": hex(&body) });
    node.write("job", [job]);
    node.run(
        r#"ledgermq topic import bytes --from-file job
           LEDGERMQ_JOB_PROPERTY_stale=1 ledgermq receive bytes -g bytes --max 1 --send-to copies --exec 'env -0 > variables; cat'
           ledgermq receive copies -g copies --wait 60s --out copy"#,
    );
    let read = |name: &str| fs::read(node.scratch.path().join(name));
    assert!(read("copy").unwrap() == body && read("forged").is_err());
    let variables = String::from_utf8_lossy(&read("variables").unwrap()).into_owned();
    let variable =
        |name: &str| variables.split('\0').find_map(|one| one.strip_prefix(&format!("LEDGERMQ_JOB_{name}=")));
    for (name, expected) in [
        ("ID", Some(text)),
        ("TOPIC", Some("bytes")),
        ("ATTEMPT", Some("1")),
        ("TAG", Some("t")),
        ("KEY", Some("k1")),
        ("MESSAGE_GROUP", Some("")),
        ("PROPERTY_city", Some(text)),
        ("PROPERTY_zero", Some(r"a\u0000b")),
        ("PROPERTY_PATH", None),
        ("PROPERTY_stale", None),
    ] {
        assert_eq!(variable(name), expected, "{name}");
    }
    let all: Value = serde_json::from_str(variable("JSON").unwrap()).unwrap();
    assert_eq!((&all["properties"], &all["keys"]), (&properties, &json!(["k1", "k2"])));
    let empty = node.ends(0, "ledgermq receive bytes -g bytes --wait 0s --exec 'echo again'");
    assert!(empty.out.is_empty() && empty.err.contains("0 jobs done"), "{empty:?}");
}

fn the_exit_status_decides(node: &Node) {
    node.queue("statuses", 2, "good hopeless flaky");
    let command = r#"case $(cat)$LEDGERMQ_JOB_ATTEMPT in
        hopeless*) echo no such user >&2; exit 65;;
        flaky1) seq 5000 >&2; exit 3;;
        *) echo not JSON;;
    esac"#;
    let worked =
        node.ends(0, &format!("ledgermq receive statuses -g statuses --max 4 -o json --exec '{command}'"));
    let reports = lines(&worked.out);
    let of = |outcome: &str| reports.iter().filter(|job| job["outcome"] == outcome).collect::<Vec<_>>();
    assert_eq!(
        of("done").iter().map(|job| job["attempt"].clone()).collect::<Vec<_>>(),
        [1, 2],
        "{reports:?}"
    );
    assert_eq!(of("never_retry")[0]["reason"], "exit status 65: no such user");
    let reason = of("failed")[0]["reason"].as_str().unwrap();
    assert!(reason.starts_with("exit status 3: ") && reason.ends_with("4999\n5000"), "{reason}");
    assert!(reason.len() <= 1024 && worked.err.contains("not JSON\n") && worked.err.contains("1\n2\n3\n"));
    let dead = node.json("ledgermq dlq list statuses")["dead_letters"].clone();
    assert_eq!((&dead[0]["body"], &dead[1]), (&json!("hopeless"), &Value::Null), "{dead}");

    for (name, options, words) in [
        ("slow", "--timeout 100ms --exec 'sleep 600'", "killed after the timeout of 0.1 s"),
        ("crashing", "--exec 'kill -9 $$'", "killed by signal 9"),
        ("endless", "--send-to none --exec yes", "larger than 4 MiB"),
        ("many", "--send-to none --lines --exec 'seq 5000'", "more than 4096 lines"),
    ] {
        node.fails(
            0,
            &format!("ledgermq receive statuses -g {name} --max 1 {options}"),
            &[words, "1 failed"],
        );
    }
}

fn lines_are_results_and_no_output_is_none(node: &Node) {
    node.queue("counts", 1, "2 0 1");
    // The job is not done before its process in the background is.
    let work = "ledgermq receive counts -g counts --wait 0s --send-to numbers --lines --exec 'n=$(cat); (sleep 0.1; seq $n) &'";
    node.fails(0, work, &["3 jobs done"]);
    let mut numbers = node.bodies("numbers");
    numbers.sort();
    assert_eq!(numbers, ["1", "1", "2"]);
}

fn a_fault_of_the_worker_uses_no_attempt(node: &Node) {
    node.queue("kept", 1, "a b c");
    let work = "ledgermq receive kept -g kept --concurrency 2";
    node.fails(1, &format!("{work} --exec ./missing"), &["cannot start", "not found"]);
    node.fails(1, &format!("{work} --exec 'exec ./missing'"), &["cannot start", "not found"]);
    node.fails(1, &format!("touch plain; {work} --exec ./plain"), &["cannot start", "not executable"]);
    node.fails(2, &format!("{work} --exec 'touch ran\nif true'"), &["not a valid shell command"]);
    assert!(!node.scratch.path().join("ran").exists());
    node.fails(1, &format!("{work} --exec 'echo x' > /dev/full"), &["cannot write to standard output"]);
    assert_eq!(node.run(&format!("set -o pipefail; {work} --exec yes | head -1")), "y\n");
    node.run("ledgermq topic create closed; ledgermq topic update closed --read-only");
    node.fails(1, &format!("{work} --exec cat --send-to closed"), &["closed"]);
    for (name, options) in [("compacted", "--compact"), ("fifo", "--type fifo")] {
        node.run(&format!("ledgermq topic create {name} {options}"));
        node.fails(1, &format!("{work} --wait 0s --exec 'touch ran; cat' --send-to {name}"), &[name]);
        assert!(!node.scratch.path().join("ran").exists());
    }
    // The topic appears after the worker's check.
    let late = "--wait 0s --exec 'ledgermq topic create late --compact; cat' --send-to late";
    node.fails(1, &format!("ledgermq receive kept -g kept {late}"), &["needs a key"]);
    node.fails(
        2,
        "ulimit -n 256; ledgermq receive kept -g kept --exec cat --concurrency 100",
        &["open files"],
    );
    assert_eq!(node.attempts("kept", 3), [1, 1, 1]);
    node.fails(0, "ledgermq receive misspelled -g kept --exec cat --wait 0s", &["does not exist"]);
}

#[test]
fn a_worker_ends_without_losing_a_job_or_leaving_a_process() {
    let node = Node::start();
    ctrl_c_lets_running_commands_finish(&node);
    for (name, options, signals, code) in
        [("twice", "", &["TERM", "INT"][..], Some(1)), ("grace", "--grace 100ms", &["TERM"][..], Some(0))]
    {
        node.queue(name, 1, name);
        let mut worker = node.worker(name, options);
        let process = node.started(name);
        for signal in signals {
            worker.signal(signal);
            worker.until_logged("waiting for running commands");
        }
        assert_eq!(worker.exit_code(), code, "{name}");
        until_ended(process);
        assert_eq!(node.attempts(name, 1), [1], "{name}");
    }

    // On a busy machine the short lease can also end before the kill.
    node.queue("killed", 100, "killed");
    let worker = node.worker("killed", "--lease 3s");
    let process = node.started("killed");
    worker.kill();
    until_ended(process);
    assert!(node.attempts("killed", 1)[0].as_u64() > Some(1));
}

#[test]
fn a_lost_output_does_not_shorten_the_grace() {
    let node = Node::start();
    // The output is larger than a pipe, so the command cannot end before the worker has tried to pass it on.
    let work = |name: &str| {
        node.queue(name, 1, name);
        format!(
            "exec ledgermq receive {name} -g {name} --grace 10m --exec '{HOLDS}; seq 100000; touch ended-{name}'"
        )
    };
    let log = |name: &str| node.scratch.path().join(format!("{name}.log"));

    let mut terminal = node.shell("exec script -qec \"echo \\$\\$ > worker; $WORK\" /dev/null");
    terminal.env("WORK", work("closed")).env("SHELL", "/bin/sh");
    let terminal = Process::logged(terminal, log("closed"));
    node.started("closed");
    terminal.kill();
    node.run("touch go-closed");
    until_ended(node.run("cat worker").trim().parse().unwrap());
    node.run("test -e ended-closed");
    node.ends(3, "ledgermq receive closed -g closed --wait 0s");

    // A pipe may have led to a program that needs the output, so the job comes again.
    let mut worker = Process::logged(node.shell(&format!("{} > >(true)", work("piped"))), log("piped"));
    node.started("piped");
    worker.signal("TERM");
    worker.until_logged("waiting for running commands");
    node.run("touch go-piped");
    assert_eq!(worker.exit_code(), Some(0));
    node.run("test -e ended-piped");
    assert_eq!(node.attempts("piped", 1), [1]);

    // The worker can notice the closed pipe before any signal.
    let mut worker = Process::logged(node.shell(&format!("{} > >(true)", work("unread"))), log("unread"));
    node.started("unread");
    node.run("touch go-unread");
    assert_eq!(worker.exit_code(), Some(0));
    node.run("test -e ended-unread");
    assert_eq!(node.attempts("unread", 1), [1]);
}

#[test]
fn a_signal_ends_a_worker_whose_standard_error_is_blocked() {
    let node = Node::start();
    node.queue("blocked", 1, "blocked");
    node.run("mkfifo errors");
    let mut worker = node.worker("blocked", "--grace 100ms 2<>errors");
    let process = node.started("blocked");
    // It fails when the pipe is full.
    node.ends(1, "dd if=/dev/zero of=errors bs=1 oflag=nonblock");
    worker.signal("TERM");
    assert_eq!(worker.exit_code(), Some(1));
    until_ended(process);
    assert_eq!(node.attempts("blocked", 1), [1]);
}

#[test]
fn a_worker_that_stops_at_a_full_backlog_uses_no_attempt() {
    let node = Node::start();
    node.queue("stopped", 1, "stopped");
    node.run(
        "ledgermq topic create full --queues 1 --keep unacknowledged --max-backlog 1
         ledgermq group create next; ledgermq group subscribe next full; ledgermq send full --body first
         touch go-stopped",
    );
    let mut worker = node.worker("stopped", "--send-to full --lease 10m --grace 2s");
    node.started("stopped");
    worker.signal("TERM");
    assert_eq!(worker.exit_code(), Some(0));
    assert_eq!(node.attempts("stopped", 1), [1]);
    assert_eq!(node.bodies("full"), ["first"]);
}

fn ctrl_c_lets_running_commands_finish(node: &Node) {
    node.queue("held", 1, "one two three");
    let mut worker = node.worker("held", "--concurrency 2 --lease 12s --grace 10m --send-to finished");
    let processes = [node.started("one"), node.started("two")];
    // A terminal signals the whole process group, and a wrapper such as `npm start` passes the signal on once more.
    node.run(&format!("kill -INT -- -{id}; kill -INT {id}", id = worker.child.id()));
    worker.until_logged("waiting for running commands");
    // This waits for longer than the lease. The two running jobs must not come again.
    assert_eq!(node.run("ledgermq receive held -g held --max 3 --wait 13s -o raw"), "three\n");
    node.run("touch go-one go-two");
    assert_eq!(worker.exit_code(), Some(0));
    let mut finished = node.bodies("finished");
    finished.sort();
    assert_eq!(finished, ["one", "two"]);
    processes.into_iter().for_each(until_ended);
}

#[test]
fn the_deletion_of_a_consumer_group_warns_of_its_worker() {
    let node = Node::start();
    node.queue("busy", 1, "busy");
    let worker = node.worker("busy", "");
    let process = node.started("busy");
    let deleted = node.ends(0, "ledgermq group delete busy --yes -o json");
    assert!(deleted.err.contains("a running consumer creates it again"), "{deleted:?}");
    assert_eq!(deleted.json(), json!({ "deleted": "busy" }));
    assert_eq!(node.ends(0, "ledgermq group create idle; ledgermq group delete idle --yes").err, "");
    worker.kill();
    until_ended(process);
}

#[test]
fn options_that_do_not_combine_are_refused_before_a_connection() {
    let unused = free_base_port(1);
    for (options, words) in [
        ("-g g --concurrency 2 --nack", "--concurrency is an option of the worker"),
        ("-g g --send-to results", "add --exec"),
        ("--follow --exec cat", "needs a consumer group"),
        ("--pull --exec cat", "needs a consumer group"),
        ("-g g --exec cat --no-ack", "--no-ack does not combine"),
        ("-g g --exec cat --receipts", "--receipts does not combine"),
        ("-g g --exec cat --out file", "--out does not combine"),
        ("-g g --exec cat -o raw", "-o raw does not combine"),
        ("-g g --exec cat --lite a", "lite topics"),
        ("-g g --exec cat --lines", "add --send-to"),
        ("-g g --exec cat --timeout 0s", "would fail every job"),
        ("-g g --exec cat --send-to a/b", "--send-to: "),
        ("-g g --exec=", "--exec has no value"),
        ("-g g --exec=\t", "--exec has no value"),
        ("-g g --exec cat --send-to=", "--send-to has no value"),
    ] {
        let line = format!("receive t --endpoint 127.0.0.1:{unused} {options}");
        let refused = ledgermq(&line.split(' ').collect::<Vec<_>>()).code(2);
        assert!(refused.err.contains(words), "{options}: {refused:?}");
    }
}
