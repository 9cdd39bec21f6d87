//! The commands of a work queue, at one node. Each part has its own topics and consumer groups.

use std::fs;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::{Ended, PATIENCE, Process, command, ended, free_base_port};

struct Node {
    endpoint: String,
    _process: Process,
    scratch: TempDir,
}

impl Node {
    fn start() -> Node {
        let (scratch, endpoint) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_base_port(1)));
        let data = scratch.path().join("data");
        let dev = ["dev", "--bind", &endpoint, "--data", data.to_str().unwrap()];
        Node { _process: Process::start(&dev, "Ctrl-C stops it"), endpoint, scratch }
    }

    #[track_caller]
    fn ends(&self, code: i32, line: &str) -> Ended {
        let mut command = command(&line.split(' ').collect::<Vec<_>>());
        command.env("LEDGERMQ_ENDPOINT", &self.endpoint).current_dir(self.scratch.path());
        ended(command).code(code)
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        self.ends(0, line).out
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        self.ends(0, &format!("{line} -o json")).json()
    }

    #[track_caller]
    fn field(&self, line: &str, name: &str) -> String {
        self.json(line)[name].as_str().expect("a text").to_owned()
    }

    #[track_caller]
    fn fails(&self, code: i32, line: &str, words: &str) {
        let failed = self.ends(code, line);
        assert!(failed.err.contains(words), "{line}: {failed:?}");
    }

    /// Lags are measured from time to time, and a rejected message becomes a dead letter a moment later.
    #[track_caller]
    fn shows(&self, line: &str, words: &str) -> String {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let printed = self.run(line);
            if printed.contains(words) {
                return printed;
            }
            assert!(Instant::now() < deadline, "`{line}` does not print {words:?}: {printed}");
        }
    }

    #[track_caller]
    fn stored(&self, topic: &str) -> u64 {
        let shown = self.json(&format!("topic describe {topic}"));
        shown["queues"].as_array().unwrap().iter().map(|queue| queue["messages"].as_u64().unwrap()).sum()
    }
}

fn lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

#[test]
fn a_work_queue_is_run_from_the_command_line() {
    let node = Node::start();
    a_full_topic_refuses_sends_until_it_is_purged(&node);
    dead_letters_are_exported_retried_and_discarded(&node);
    a_send_acknowledges_once(&node);
    timers_are_found_by_key(&node);
    a_rate_slows_deliveries(&node);
}

fn a_full_topic_refuses_sends_until_it_is_purged(node: &Node) {
    node.fails(1, "topic create jobs --max-backlog 5", "add --keep unacknowledged");
    node.fails(1, "topic create jobs --broker-group g99", "g99");
    node.run("topic create jobs --type mixed --keep unacknowledged --max-backlog 6 --broker-group g1");
    let settings = json!({ "keep": "unacknowledged", "max_backlog": 6, "broker_group": "g1" });
    assert_eq!(node.json("topic describe jobs")["settings"], settings);
    assert!(node.run("topic list").contains("mixed, kept"));

    node.run("send jobs --count 5");
    node.run("send jobs --delay 1h");
    node.run("group create workers");
    node.run("group subscribe workers jobs");
    node.fails(1, "send jobs --timeout 100ms", "maximum backlog");
    node.shows("cluster doctor", "workers has 5 unacknowledged messages; sends are refused at 6");

    node.fails(2, "topic purge jobs", "--yes");
    node.fails(1, "topic purge nothing --yes", "does not exist");
    assert_eq!(node.json("topic purge jobs --yes"), json!({ "topic": "jobs", "purged": 5, "delayed": 1 }));
    node.run("send jobs --body new");
    assert_eq!(node.field("receive jobs -g workers", "body"), "new");
    assert_eq!(node.json("topic update jobs --keep time")["settings"], json!({ "broker_group": "g1" }));
}

fn dead_letters_are_exported_retried_and_discarded(node: &Node) {
    let first = json!({
        "body_hex": "ff000a80", "tag": "t", "keys": ["k"], "properties": { "city": "订单" }, "message_group": "c7",
    });
    let second = json!({ "body": "line\n".repeat(40_000), "keys": [], "properties": {} });
    let file = node.scratch.path().join("in.jsonl");
    node.run("topic create orders --type mixed --queues 1");
    node.run("group create billing --max-attempts 1");
    fs::write(&file, format!("{first}\nnonsense\n")).unwrap();
    node.fails(2, "send orders --from-file in.jsonl", "line 2 of in.jsonl");
    fs::write(&file, format!("{first}\n{second}\n")).unwrap();
    let sent = lines(&node.run("send orders --from-file in.jsonl -o json"));
    let [retried, discarded] = [0, 1].map(|at| sent[at]["message_id"].as_str().unwrap());
    node.run("receive orders -g shipping --max 2");
    node.fails(3, "dlq export billing --out letters.jsonl", "no dead letters");
    // One command reports its failures side by side, so their dead letters could have either order.
    for id in [retried, discarded] {
        node.run("receive orders -g billing --nack");
        node.shows("dlq list billing", id);
    }

    let listed = node.shows("dlq list billing", discarded);
    assert!(listed.ends_with(&format!("  ledgermq dlq retry billing --id {retried}\n")), "{listed}");
    node.shows("stuck", "ledgermq dlq retry billing --all");
    node.shows("cluster doctor", "ledgermq dlq retry billing --all");
    node.shows(&format!("message why {retried} -g billing --topic orders"), "ledgermq dlq retry billing");

    assert_eq!(node.json("dlq export billing --out letters.jsonl")["exported"], 2);
    node.fails(2, "dlq export billing --out letters.jsonl", "exists");
    let exported = fs::read_to_string(node.scratch.path().join("letters.jsonl")).unwrap();
    assert_eq!(node.run("dlq export billing"), exported);
    assert_eq!(node.run("dlq export billing --out -"), exported);
    node.run("topic create again --type mixed --queues 1");
    node.run("send again --from-file letters.jsonl");
    let copies = lines(&node.run("receive again -g readers --max 2 -o json"));
    for (copy, original) in copies.iter().zip([first, second]) {
        original
            .as_object()
            .unwrap()
            .iter()
            .for_each(|(name, value)| assert_eq!(&copy[name], value, "{name}"));
    }
    assert_eq!(copies.len(), 2);

    assert_eq!(node.run(&format!("dlq discard billing --id {discarded} --yes")), "1 discarded\n");
    node.fails(3, &format!("dlq retry billing --id {discarded}"), "already");
    node.fails(3, &format!("dlq resend billing --id {discarded} --yes"), "already");
    assert_eq!(node.run("dlq retry billing --all"), "1 retried\n");
    assert_eq!(node.json("dlq retry billing --all")["retried"], 0);
    let listed = &node.json("dlq list billing --include-resent")["dead_letters"];
    assert_eq!([&listed[0]["state"], &listed[1]["state"]], ["retried", "discarded"]);
    let again = node.json("receive orders -g billing --nack");
    assert_eq!((&again["message_id"], &again["attempt"]), (&json!(retried), &json!(1)));
    assert_eq!((node.stored("orders"), &node.json("group describe shipping")["lag"]), (2, &json!(0)));

    node.shows("dlq list billing", retried);
    node.run("topic delete orders --yes");
    let failed = node.ends(1, "dlq retry billing --all -o json");
    assert!(failed.json()["retried"] == 0 && failed.err.contains("dlq export"), "{failed:?}");
}

fn a_send_acknowledges_once(node: &Node) {
    node.run("topic create inputs --broker-group g1 --queues 1");
    node.run("topic create results --broker-group g1");
    node.run("send inputs --count 2");
    let receipt = node.field("receive inputs -g stage --receipts", "receipt");
    node.fails(2, &format!("send results --count 5000 --acknowledge {receipt}"), "at most 4096");
    // Without a receipt these would be two calls.
    let send = format!("send results --count 40 --acknowledge {receipt}");
    assert_eq!(node.run(&send), "sent 40 messages to results, and acknowledged 1 message\n");
    node.fails(1, &send, "stored and acknowledged nothing");
    node.fails(1, "send results --acknowledge nonsense", "receipt");
    assert_eq!((node.stored("results"), &node.json("group describe stage")["lag"]), (40, &json!(1)));

    let printed = node.run("receive inputs -g stage --receipts");
    let receipt = printed.trim_end().rsplit_once("\n  receipt ").expect("a receipt").1;
    assert_eq!(node.json(&format!("send results --body last --acknowledge {receipt}"))["acknowledged"], 1);
    assert_eq!(node.json("group describe stage")["lag"], 0);
}

fn timers_are_found_by_key(node: &Node) {
    node.run("topic create reminders --type delay");
    node.run("send reminders --body old --timer-key a --delay 1h");
    let id = node.field("send reminders --body new --timer-key a --delay 1h", "message_id");
    let sent = node.run("send reminders --body paid --timer-key b --delay 1h");
    let count = |line: &str| node.json(line)["timers"].as_array().unwrap().len();
    assert_eq!((count("timer list reminders"), count("timer list reminders --key a")), (2, 1));
    let listed = &node.json("timer list --topic reminders --key a")["timers"][0];
    assert_eq!([&listed["key"], &listed["message_id"]], ["a", &id]);

    let cancel = sent.trim_end().rsplit_once("  ledgermq ").expect("a command").1;
    assert!(node.run(cancel).starts_with("cancelled "));
    node.fails(3, cancel, "no delayed message");
    node.fails(3, "timer move reminders --key b --delay 1s", "no delayed message");
    node.fails(1, "timer cancel nothing --key b", "does not exist");
    assert_eq!(node.field("timer move reminders --key a --delay 200ms", "message_id"), id);
    assert_eq!(node.field("receive reminders -g clock", "body"), "new");
    assert_eq!(count("timer list reminders"), 0);
}

fn a_rate_slows_deliveries(node: &Node) {
    assert!(node.run("group create mail --max-per-second 20").contains("at most 20 a second"));
    assert!(node.run("group list").contains("20/s"));
    node.run("topic create letters --broker-group g1");
    node.run("send letters --count 23");
    let begun = Instant::now();
    assert_eq!(lines(&node.run("receive letters -g mail --max 23 -o json")).len(), 23);
    assert!(begun.elapsed() >= Duration::from_millis(900), "3 come at once, and 20 take a second");
    node.fails(1, "group update mail --max-per-second 2000000", "at most 1000000");
    assert_eq!(node.json("group describe mail")["max_per_second"], 20);
    assert_eq!(node.json("group update mail --max-per-second none")["max_per_second"], Value::Null);
    assert!(node.run("group update mail --max-rate 100/min").contains("at most 100 a minute"));
    assert!(node.run("group list").contains("100/m"));
    let slow = node.json("group describe mail");
    assert_eq!((&slow["max_rate"], &slow["max_per_second"]), (&json!("100/m"), &json!(2)));
    node.fails(2, "group update mail --max-per-second 0.5", "--max-rate 30/m");
    assert_eq!(node.json("group update mail --max-rate none")["max_rate"], Value::Null);
    assert!(node.run("group update --isolate-retries mail").contains("each retry alone"));
    assert_eq!(node.json("group update mail --isolate-retries=false")["isolate_retries"], false);
}
