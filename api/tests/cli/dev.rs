//! A single node: acknowledged messages survive restarts and crashes.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use testkit::{Printing, Process, binary, command, ended, free_base_port, ledgermq};

pub(super) fn start(port: u16, data: &Path) -> Process {
    let bind = format!("127.0.0.1:{port}");
    Process::start(&["dev", "--bind", &bind, "--data", data.to_str().unwrap()], "Ctrl-C stops it")
}

#[test]
fn a_message_survives_a_crash_and_is_received_once() {
    let scratch = tempfile::tempdir().unwrap();
    let data = scratch.path().join("data");
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());

    let node = start(port, &data);
    assert!(node.greeting.contains("ledgermq send demo --body hello"), "{}", node.greeting);
    // The test's PATH does not lead to the binary, so the printed commands begin with one that extends it.
    let directory = Path::new(binary()).parent().unwrap().canonicalize().unwrap();
    let path = format!("export PATH=\"{}:$PATH\"\n  ledgermq send", directory.display());
    assert!(node.greeting.contains(&path), "{}", node.greeting);
    let older = format!("127.0.0.1:{} (name server for RocketMQ 4)", port + 3);
    assert!(node.greeting.contains(&older), "{}", node.greeting);
    let sent =
        run(&["send", "demo", "--body", "hello", "--key", "k1", "--tag", "t1", "-o", "json"]).code(0).json();
    let id = sent["message_id"].as_str().unwrap().to_owned();

    // A second process must not use the directory.
    let other = format!("127.0.0.1:{}", free_base_port(1));
    let refused = ledgermq(&["dev", "--bind", &other, "--data", data.to_str().unwrap()]).code(1);
    assert!(refused.err.contains(&format!("is in use by process {}", node.child.id())), "{refused:?}");
    let second = scratch.path().join("second");
    let refused = ledgermq(&["dev", "--bind", &endpoint, "--data", second.to_str().unwrap()]).code(1);
    assert!(refused.err.contains(&format!("another process uses {endpoint}")), "{refused:?}");
    let free = free_base_port(1);
    let _taken = TcpListener::bind(("127.0.0.1", free + 6)).unwrap();
    let bind = format!("127.0.0.1:{free}");
    let refused = ledgermq(&["dev", "--bind", &bind, "--data", second.to_str().unwrap()]).code(1);
    assert!(refused.err.contains(&format!("another process uses 127.0.0.1:{}", free + 6)), "{refused:?}");

    node.kill();
    let node = start(port, &data);
    let received = run(&["receive", "demo", "--group", "g", "-o", "json"]).code(0).json();
    assert_eq!(received["message_id"], id.as_str());
    assert_eq!((&received["body"], &received["tag"]), (&"hello".into(), &"t1".into()), "{received}");
    assert_eq!(received["keys"][0], "k1");
    assert_eq!(received["attempt"], 1);

    // The message is acknowledged, and must stay so after a crash.
    node.kill();
    let node = start(port, &data);
    run(&["receive", "demo", "--group", "g", "--wait", "1s"]).code(3);
    assert_eq!(node.end("TERM"), Some(0));
    let inspected = ledgermq(&["log", "inspect", data.to_str().unwrap(), "-o", "json"]).code(0).json();
    assert_eq!(inspected["logs"].as_array().unwrap().len(), 2, "meta and g1: {inspected}");
    let checked = ledgermq(&["log", "check", data.to_str().unwrap(), "-o", "json"]).code(0).json();
    assert_eq!(checked["sound"], true, "{checked}");
    let listed = ledgermq(&["log", "messages", data.to_str().unwrap(), "-o", "jsonl"]).code(0);
    let lines: Vec<serde_json::Value> =
        listed.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let record = &lines[0]["record"];
    assert_eq!((&record["message"], &record["topic"]), (&id.as_str().into(), &"demo".into()), "{listed:?}");
    // FNV-1a of "hello".
    assert_eq!(record["body"], 0xa430_d846_80aa_bd0b_u64, "{listed:?}");
    let last = &lines[lines.len() - 1]["log"];
    assert!(last["committed_index"].as_u64() >= record["index"].as_u64(), "{listed:?}");
    assert!(lines.iter().any(|line| line["digest"]["to_index"] == last["committed_index"]), "{listed:?}");
    // A list that does not fit on the disk is not a list of all messages.
    let mut full = command(&["log", "messages", data.to_str().unwrap()]);
    full.stdout(std::fs::File::options().write(true).open("/dev/full").expect("Linux has it"));
    let full = ended(full).code(1);
    assert!(full.err.contains("cannot write to standard output"), "{full:?}");
}

#[test]
fn a_sql_filter_picks_by_properties() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());
    for (body, amount) in [("small", "amount=5"), ("large", "amount=500")] {
        run(&["send", "demo", "--body", body, "--property", amount, "--property", "b=x"]).code(0);
    }
    let sql = "amount > 100 AND b = 'x'";
    let received = run(&["receive", "demo", "--group", "g", "--sql", sql, "-o", "json"]).code(0).json();
    assert_eq!(received["body"], "large", "{received}");
    run(&["receive", "demo", "--group", "g", "--sql", sql, "--wait", "1s"]).code(3);
}

#[test]
fn messages_are_pulled_found_traced_and_explained() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());
    run(&["topic", "create", "demo", "--queues", "3"]).code(0);
    for body in ["a", "b", "c"] {
        run(&["send", "demo", "--body", body, "--key", &format!("key-{body}")]).code(0);
    }
    // Every client that broadcasts or pulls gets all messages, and other clients still get them too.
    for args in [&["--broadcast"][..], &["--pull", "--from-replica"]] {
        let all = ["receive", "demo", "--max", "3", "--wait", "10s", "-o", "json"];
        let received = run(&[&all[..], args].concat()).code(0).out;
        let bodies = received.lines().map(|line| {
            serde_json::from_str::<serde_json::Value>(line).unwrap()["body"].as_str().unwrap().to_owned()
        });
        let mut bodies: Vec<String> = bodies.collect();
        bodies.sort();
        assert_eq!(bodies, ["a", "b", "c"], "{args:?}");
    }
    run(&["receive", "demo", "--broadcast", "--from", "last", "--wait", "1s"]).code(3);

    let page = run(&["message", "query", "demo", "--key", "key-b", "-o", "json"]).code(0).json();
    let found = &page["messages"][0];
    assert_eq!((&found["body"], page["messages"].as_array().unwrap().len()), (&"b".into(), 1), "{page}");
    let id = found["message_id"].as_str().unwrap();
    let (queue, offset) = (found["queue"].to_string(), found["offset"].to_string());
    let place =
        ["message", "query", "demo", "--queue", &queue, "--offset", &offset, "--limit", "1", "-o", "json"];
    assert_eq!(run(&place).code(0).json()["messages"][0]["message_id"], id);
    let first =
        run(&["message", "query", "demo", "--time", "1h..", "--limit", "2", "-o", "json"]).code(0).json();
    let next = first["continuation"].as_str().expect("there is more");
    let rest = ["message", "query", "demo", "--time", "1h..", "--continuation", next, "-o", "json"];
    let rest = run(&rest).code(0).json();
    assert_eq!((rest["messages"].as_array().unwrap().len(), rest["continuation"].is_null()), (1, true));
    run(&["message", "query", "demo", "--key", "no such key"]).code(3);

    run(&["group", "create", "g"]).code(0);
    let why = || run(&["message", "why", id, "--group", "g", "-o", "json"]).code(0).json()["reason"].clone();
    assert_eq!(why(), "consumer_offline");
    run(&["receive", "demo", "-g", "g", "--max", "3", "--wait", "10s"]).code(0);
    assert_eq!(why(), "acknowledged");
    let traced = run(&["message", "trace", id, "-o", "json"]).code(0).json();
    let what: Vec<_> =
        traced["messages"][0]["deliveries"].as_array().unwrap().iter().map(|it| &it["what"]).collect();
    assert_eq!(what, ["leased", "settled"], "{traced}");

    let to = ["group", "reset-offset", "g", "demo", "--queue", &queue, "--to-offset", &offset, "--yes"];
    run(&to).code(0);
    let offsets = run(&["group", "offsets", "g", "demo", "-o", "json"]).code(0).json();
    let lags: u64 =
        offsets["queues"].as_array().unwrap().iter().map(|queue| queue["lag"].as_u64().unwrap()).sum();
    assert!(lags >= 1, "{offsets}");
    assert_eq!(why(), "consumer_offline", "it will be redelivered");

    let begun = || {
        let offsets = run(&["group", "offsets", "g", "demo", "-o", "json"]).code(0).json();
        let queues = offsets["queues"].as_array().unwrap().iter();
        queues.filter(|queue| queue["begun"].as_bool().unwrap()).count()
    };
    assert!(begun() > 0);
    run(&["group", "delete-subscription", "g", "demo", "--yes"]).code(0);
    assert_eq!(begun(), 0, "the group's progress in the topic is deleted");
    for (args, tip) in [
        (["group", "offsets", "nobody", "demo"], "ledgermq group create nobody"),
        (["group", "offsets", "g", "nothing"], "ledgermq topic create nothing"),
        (["message", "why", id, "--group=nobody"], "ledgermq group create nobody"),
    ] {
        let missing = run(&args).code(1);
        assert!(missing.err.contains(tip), "{args:?}: {missing:?}");
    }
}

#[test]
fn a_send_prints_where_its_message_is_and_how_to_go_on() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());
    run(&["topic", "create", "demo", "--queues", "16", "--type", "mixed"]).code(0);
    for number in 0..3 {
        let sent = run(&["send", "demo", "--body", &number.to_string(), "-o", "json"]).code(0).json();
        let received = run(&["receive", "demo", "--group", "g", "-o", "json"]).code(0).json();
        assert!(sent["queue"].is_u64(), "{sent}");
        for field in ["message_id", "queue", "offset"] {
            assert_eq!(sent[field], received[field], "{field}: {sent} {received}");
        }
    }
    let sent = run(&["send", "demo"]).code(0).out;
    assert!(sent.contains(", queue ") && sent.contains(", offset "), "{sent}");
    run(&["receive", "demo", "--group", "g"]).code(0);

    // The printed commands work as they are.
    let go_on = |sent: &str, what: &str| {
        let line =
            sent.lines().find(|line| line.contains(what)).unwrap_or_else(|| panic!("no {what}: {sent}"));
        let words: Vec<&str> = line.split_whitespace().skip(1).collect();
        ledgermq(&words)
    };
    let open = ["send", "demo", "--body", "half", "--transaction", "leave-open"];
    let sent = run(&open).code(0).out;
    go_on(&sent, "transaction commit").code(2);
    go_on(&format!("{} --yes", sent.trim_end()), "transaction rollback").code(0);
    let sent = run(&["send", "demo", "--delay", "1h"]).code(0).out;
    go_on(&sent, "message recall").code(0);
    run(&["receive", "demo", "--group", "g", "--wait", "1s"]).code(3);
}

#[test]
fn a_shell_completes_the_names_of_the_cluster() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, &scratch.path().join("data"));
    for topic in ["orders", "orders-eu", "payments"] {
        run(&["topic", "create", topic]).code(0);
    }
    run(&["group", "create", "billing"]).code(0);
    let script = scratch.path().join("ledgermq.bash");
    std::fs::write(&script, ledgermq(&["completion", "bash"]).code(0).out).unwrap();

    // Under load an answer may come too late. Then the shell gets no names.
    let deadline = Instant::now() + Duration::from_secs(60);
    let complete = |words: &str, expected: &[&str]| loop {
        let mut shell = Command::new("bash");
        let binary = testkit::binary();
        let call = format!(
            "source {}; COMP_WORDS=({binary} {words}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); \
             _ledgermq_names {binary} \"${{COMP_WORDS[COMP_CWORD]}}\"; echo \"${{COMPREPLY[@]}}\"",
            script.display()
        );
        let ended = ended({
            shell.args(["-c", &call]).env("LEDGERMQ_ENDPOINT", &endpoint).env_remove("LEDGERMQ_PROFILE");
            shell
        });
        let found: Vec<&str> = ended.out.split_whitespace().collect();
        if found == expected {
            return;
        }
        assert!(Instant::now() < deadline, "{words}: {ended:?}");
    };
    complete("topic describe ord", &["orders", "orders-eu"]);
    complete("receive orders --group ''", &["billing"]);
    complete("receive orders --group = b", &["billing"]);
    complete("cluster transfer-leader ''", &["g1", "meta"]);
    complete("topic cre", &["create"]);
    let mut listed = command(&["complete", "--", "acl", "create", ""]);
    listed.env("LEDGERMQ_ENDPOINT", &endpoint);
    assert_eq!(ended(listed).code(0).out, "", "the cluster has no users");
}

#[test]
fn topics_and_groups_are_made_shown_changed_and_deleted() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());

    let made =
        run(&["topic", "create", "orders", "--queues", "4", "--type", "fifo", "-o", "json"]).code(0).json();
    assert_eq!((&made["queues"], &made["type"]), (&4.into(), &"fifo".into()), "{made}");
    run(&["topic", "create", "orders"]).code(1);
    run(&["topic", "create", "orders", "--if-not-exists"]).code(0);
    run(&["topic", "update", "orders", "--queues", "6"]).code(0);
    for number in 0..5 {
        let body = format!("order {number}");
        run(&["send", "orders", "--body", &body, "--message-group", "customer-1"]).code(0);
    }
    let described = run(&["topic", "describe", "orders", "-o", "json"]).code(0).json();
    let queues = described["queues"].as_array().unwrap();
    assert_eq!(queues.len(), 6);
    assert_eq!(queues.iter().map(|queue| queue["messages"].as_u64().unwrap()).sum::<u64>(), 5);

    run(&["group", "create", "billing", "--fifo", "--from", "first"]).code(0);
    let received = run(&["receive", "orders", "-g", "billing", "--max", "5", "-o", "json"]).code(0).out;
    let bodies: Vec<String> = received
        .lines()
        .map(|line| {
            serde_json::from_str::<serde_json::Value>(line).unwrap()["body"].as_str().unwrap().to_owned()
        })
        .collect();
    assert_eq!(bodies, ["order 0", "order 1", "order 2", "order 3", "order 4"]);
    let group = run(&["group", "describe", "billing", "-o", "json"]).code(0).json();
    assert_eq!(group["lag"], 0, "{group}");
    run(&["group", "reset-offset", "billing", "orders", "--from", "first", "--yes"]).code(0);
    let again = run(&["receive", "orders", "-g", "billing", "--max", "5", "-o", "json"]).code(0).out;
    assert_eq!(again.lines().count(), 5);

    let status = run(&["cluster", "status", "-o", "json"]).code(0).json();
    assert_eq!(status["nodes"][0]["alive"], true, "{status}");
    assert!(status["groups"].as_array().unwrap().iter().all(|group| group["leader"] == 1), "{status}");

    run(&["group", "delete", "billing", "--yes"]).code(0);
    run(&["topic", "delete", "orders", "--yes"]).code(0);
    let missing = run(&["topic", "describe", "orders"]).code(1);
    assert!(missing.err.contains("create it with `ledgermq topic create orders`"), "{missing:?}");
}

/// A mistyped name must not create a topic. The first message decides the type of a topic.
#[test]
fn questions_and_refused_messages_create_no_topic() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());
    let topics = || run(&["topic", "list", "-o", "json"]).code(0).json()["topics"].clone();

    let waited = run(&["receive", "ordrs", "--group", "g", "--wait", "1s"]).code(3);
    assert!(waited.err.contains("topic ordrs does not exist yet"), "{waited:?}");
    let mistyped = run(&["receive", "ordrs", "--group", "g", "--tag", "a|b", "--wait", "1s"]).code(3);
    assert!(mistyped.err.contains("separate tags with ||"), "{mistyped:?}");
    run(&["send", "ordrs", "--tag", "a|b"]).code(1);
    assert_eq!(topics(), serde_json::json!([]));

    run(&["send", "alarms", "--priority", "7", "--body", "fire"]).code(0);
    assert_eq!((&topics()[0]["type"], &topics()[0]["queues"]), (&"priority".into(), &10.into()));
    let sent = run(&["send", "alarms", "--priority", "12"]).code(0);
    assert!(sent.err.contains("priorities 0 to 9: 12 counts as 9"), "{sent:?}");
}

#[test]
fn a_group_that_loses_the_order_is_told_of() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());
    run(&["topic", "create", "orders", "--type", "fifo"]).code(0);
    run(&["send", "orders", "--message-group", "customer-1", "--count", "2"]).code(0);
    run(&["group", "create", "plain"]).code(0);
    for (group, is_told) in [("plain", true), ("made-by-receive", false)] {
        let received = run(&["receive", "orders", "--group", group]).code(0);
        assert_eq!(received.err.contains("without order"), is_told, "{received:?}");
    }
    let listed = run(&["group", "list", "-o", "json"]).code(0).json();
    let by_name = |name: &str| {
        let groups = listed["groups"].as_array().unwrap().iter();
        groups.clone().find(|group| group["name"] == name).unwrap().clone()
    };
    assert_eq!(by_name("plain")["without_order"], serde_json::json!(["orders"]), "{listed}");
    assert_eq!(by_name("made-by-receive")["fifo"], true, "{listed}");
    let examined = run(&["cluster", "doctor"]).code(0);
    assert!(examined.out.contains("consumer group plain"), "{examined:?}");
    let stuck = run(&["stuck"]).code(0);
    assert!(stuck.out.starts_with("nothing is stuck\n"), "{stuck:?}");
    let misspelled = run(&["stuck", "--group", "palin"]);
    assert!(misspelled.err.contains("consumer group palin does not exist"), "{misspelled:?}");
}

#[test]
fn a_node_that_is_told_to_stop_ends_with_0_every_time() {
    for round in 0..15 {
        let scratch = tempfile::tempdir().unwrap();
        let node = start(free_base_port(1), &scratch.path().join("data"));
        // If RocksDB's threads still ran at the end of the process, a signal would end about one in five processes.
        assert_eq!(node.end("TERM"), Some(0), "round {round}");
    }
}

#[test]
fn the_newest_messages_are_listed_and_followed() {
    let scratch = tempfile::tempdir().unwrap();
    let port = free_base_port(1);
    let endpoint = format!("127.0.0.1:{port}");
    let run = |args: &[&str]| ledgermq(&[args, &["--endpoint", &endpoint]].concat());
    let _node = start(port, scratch.path());
    run(&["topic", "create", "demo", "--queues", "3"]).code(0);
    let empty = run(&["message", "list", "demo"]).code(3);
    assert!(empty.err.contains("no message was found"), "{empty:?}");
    let mut newest = serde_json::Value::Null;
    for (body, key, tag) in
        [("first", "k1", "red"), ("second", "k2", "blue"), ("{ \"n\":\n 3 }", "k1", "blue")]
    {
        let send = ["send", "demo", "--body", body, "--key", key, "--tag", tag, "-o", "json"];
        newest = run(&send).code(0).json()["message_id"].take();
    }

    let listed = run(&["message", "list", "demo"]).code(0).out;
    let lines: Vec<Vec<&str>> = listed.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines.len(), 4, "a heading, and a line for each message: {listed}");
    assert!(lines[1][0].ends_with('Z') && lines[1][1].contains('/'), "{listed}");
    assert_eq!(newest, lines[1][2], "the id leads to the history of the message: {listed}");
    assert_eq!(lines[1][3..], ["k1", "blue", "{", "\"n\":", "3", "}"], "{listed}");
    assert_eq!(lines[3][3..], ["k1", "red", "first"], "{listed}");

    let page = run(&["message", "list", "demo", "--last", "2", "-o", "json"]).code(0).json();
    assert_eq!(
        (&page["messages"][1]["body"], page["messages"].as_array().unwrap().len()),
        (&"second".into(), 2)
    );
    for field in
        ["message_id", "keys", "properties", "born_host", "stored_unix_ms", "broker_group", "body_bytes"]
    {
        assert!(!page["messages"][0][field].is_null(), "{field} is missing: {page}");
    }
    let next = page["continuation"].as_str().expect("there is an older one");
    let older = run(&["message", "list", "demo", "--continuation", next, "-o", "json"]).code(0).json();
    assert_eq!((&older["messages"][0]["body"], older["continuation"].is_null()), (&"first".into(), true));
    let found =
        run(&["message", "list", "demo", "--key", "k1", "--tag", "red||green", "-o", "json"]).code(0).json();
    assert_eq!((&found["messages"][0]["body"], &found["searched"]), (&"first".into(), &3.into()), "{found}");
    run(&["message", "list", "demo", "--contains", "eco", "--since", "1h"]).code(0);
    run(&["message", "list", "demo", "--contains", "eco", "--until", "1h"]).code(3);
    let missing = run(&["message", "list", "nothing"]).code(1);
    assert!(missing.err.contains("ledgermq topic create nothing"), "{missing:?}");

    // A follower shows the last messages, the newest at the end, and then the new ones that meet its conditions.
    let follow = |args: &[&str]| Printing::start(&[args, &["--follow", "--endpoint", &endpoint]].concat());
    let blue = follow(&["message", "list", "demo", "--last", "1", "--tag", "blue"]);
    assert!(blue.line().ends_with("{ \"n\": 3 }"));
    let all = follow(&["receive", "demo", "--from", "first", "-o", "json"]);
    let group = follow(&["receive", "demo", "--group", "g", "-o", "json"]);
    let bodies = |from: &Printing, count: usize| {
        let message = |_| serde_json::from_str::<serde_json::Value>(&from.line()).unwrap();
        let mut bodies: Vec<String> =
            (0..count).map(message).map(|message| message["body"].as_str().unwrap().to_owned()).collect();
        bodies.sort();
        bodies
    };
    assert_eq!(bodies(&all, 3), bodies(&group, 3));
    for (body, tag) in [("fourth", "red"), ("fifth", "blue")] {
        run(&["send", "demo", "--body", body, "--tag", tag]).code(0);
    }
    assert!(blue.line().ends_with("fifth"));
    assert_eq!(bodies(&all, 2), ["fifth", "fourth"]);
    assert_eq!(bodies(&group, 2), ["fifth", "fourth"]);
    for follower in [blue, all, group] {
        assert_eq!(follower.interrupt(), (Some(0), Vec::new()));
    }
    run(&["receive", "demo", "--group", "g", "--wait", "1s"]).code(3);
}

/// The other tests here rely on that: they must pass on a machine whose disk is nearly full.
#[test]
fn the_settings_of_the_disk_come_from_the_environment() {
    let scratch = tempfile::tempdir().unwrap();
    // A node that ignored the variable would refuse this address instead, because it has no protection.
    let mut dev = command(&["dev", "--bind", "0.0.0.0", "--data", scratch.path().to_str().unwrap()]);
    dev.env("LEDGERMQ_DISK__WARN_PERCENT", "95");
    let refused = ended(dev).code(2);
    assert!(refused.err.contains("disk.warn_percent"), "{refused:?}");
}
