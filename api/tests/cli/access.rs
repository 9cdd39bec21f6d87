//! Access control from the command line, with a cluster of processes.

use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use testkit::{Ended, Local, PATIENCE, Process, command, ended, free_base_port, ledgermq};

/// Starts a cluster with access control.
fn guarded(nodes: u16) -> Local {
    let local = Local::guarded(nodes);
    assert_eq!(local.status()["nodes"].as_array().map(Vec::len), Some(usize::from(nodes)));
    local
}

/// Runs a client command at a node, signed as this user.
fn as_user(local: &Local, node: u64, (user, secret): (&str, &str), args: &[&str]) -> Ended {
    let endpoint = local.endpoint_of(node);
    let mut command = command(&[args, &["--endpoint", &endpoint]].concat());
    command.env("LEDGERMQ_ACCESS_KEY", user).env("LEDGERMQ_SECRET_KEY", secret);
    ended(command)
}

/// The first administrator's secret.
fn admin_secret(local: &Local) -> String {
    let text = std::fs::read_to_string(local.data.path().join("access").join("admin-secret"));
    text.expect("the secret").trim_end().to_owned()
}

#[test]
fn users_do_what_they_may_on_every_node() {
    let local = guarded(3);
    let secret = admin_secret(&local);
    let admin = ("admin", secret.as_str());
    let anonymous = local.client(&["topic", "list"]).code(1);
    assert!(anonymous.err.contains("not signed") && anonymous.err.contains("--access-key"), "{anonymous:?}");
    let wrong = as_user(&local, 1, ("admin", "not-the-secret-of-it"), &["topic", "list"]).code(1);
    assert!(wrong.err.contains("unknown access key"), "{wrong:?}");

    as_user(&local, 1, admin, &["topic", "create", "orders"]).code(0);
    let made = as_user(&local, 1, admin, &["user", "create", "shop", "-o", "json"]).code(0).json();
    let shop_secret = made["secret_key"].as_str().expect("a secret").to_owned();
    let shop = ("shop", shop_secret.as_str());
    let publish = ["acl", "create", "shop", "--resource", "topic:orders", "--actions", "publish,get"];
    as_user(&local, 2, admin, &publish).code(0);
    let again = as_user(&local, 2, admin, &publish).code(1);
    assert!(again.err.contains("has a rule already") && again.err.contains("acl update"), "{again:?}");
    for node in 1..=3 {
        // The other nodes learn of the new user within a heartbeat.
        let deadline = Instant::now() + PATIENCE;
        let send = ["send", "orders", "--body", "one"];
        while as_user(&local, node, shop, &send).code != 0 {
            assert!(Instant::now() < deadline, "node {node} still denies access");
        }
        let receive = ["receive", "orders", "--group", "g", "--wait", "1s"];
        let refused = as_user(&local, node, shop, &receive).code(1);
        assert!(refused.err.contains("may not subscribe topic:orders"), "{refused:?}");
    }

    let test = |action: &str, code: i32| {
        let args = ["acl", "test", "shop", "--resource", "topic:orders", "--action", action, "-o", "json"];
        as_user(&local, 3, admin, &args).code(code).json()
    };
    assert_eq!(test("publish", 0)["rule"]["resource"], "topic:orders");
    assert_eq!(test("subscribe", 3)["why"], "no rule matches");
    let listed = as_user(&local, 3, admin, &["acl", "list", "shop", "-o", "json"]).code(0).json();
    assert_eq!(listed["users"][0]["rules"][0]["actions"], serde_json::json!(["publish", "get"]));
    as_user(&local, 1, shop, &["user", "list"]).code(1);

    // A disabled user is rejected at once by the node that received the change.
    as_user(&local, 1, admin, &["user", "update", "shop", "--disable"]).code(0);
    let out = as_user(&local, 1, shop, &["topic", "describe", "orders"]).code(1);
    assert!(out.err.contains("is disabled"), "{out:?}");
    as_user(&local, 1, admin, &["user", "update", "shop", "--enable"]).code(0);
    as_user(&local, 1, shop, &["topic", "describe", "orders"]).code(0);
    let gone = ["acl", "delete", "shop", "--resource", "topic:orders", "--yes"];
    as_user(&local, 1, admin, &gone).code(0);
    as_user(&local, 1, admin, &gone).code(1);
    as_user(&local, 1, shop, &["topic", "describe", "orders"]).code(1);
    as_user(&local, 1, admin, &["user", "delete", "shop", "--yes"]).code(0);
    as_user(&local, 1, admin, &["user", "delete", "admin", "--yes"]).code(1);

    // The audit log has rejections and changes, but no secrets.
    let log: String = (1..=3).map(|node| local.log_of(node)).collect();
    for told in ["created user shop", "may not subscribe", "deleted user shop"] {
        assert!(log.contains(told), "{told:?} is missing in the audit log");
    }
    assert!(!log.contains(&shop_secret) && !log.contains(&secret), "a secret is in a log");
}

#[test]
fn users_outlive_every_node_and_the_commands_of_the_cluster_are_signed() {
    let local = guarded(3);
    let secret = admin_secret(&local);
    let admin = ("admin", secret.as_str());
    as_user(&local, 1, admin, &["topic", "create", "orders"]).code(0);
    for node in ["1", "2", "3"] {
        local.local(&["kill", node]).code(0);
    }
    for node in ["1", "2", "3"] {
        local.local(&["restart", node]).code(0);
    }
    local.leader("g1");
    let verified = as_user(&local, 1, admin, &["verify", "--seconds", "2", "-o", "json"]).code(0).json();
    assert_eq!(verified["held"], true, "{verified}");
    as_user(&local, 2, admin, &["bench", "send", "--messages", "500", "--topic", "orders"]).code(0);
    as_user(&local, 2, admin, &["cluster", "status"]).code(0);
    local.local(&["stop"]).code(0);
    local.local(&["start", "--detach"]).code(0);
    as_user(&local, 3, admin, &["topic", "describe", "orders"]).code(0);
    local.client(&["topic", "list"]).code(1);
}

/// The configuration of a node on three ports. It ends with the section `[access]`, so more keys can follow.
fn one_node(data: &Path, port: u16) -> String {
    format!(
        "[node]\ndata = {data:?}\n[grpc]\nbind = \"127.0.0.1:{port}\"\n[http]\nbind = \"127.0.0.1:{}\"\n\
         [peer]\nbind = \"127.0.0.1:{}\"\n[log]\nsegment_bytes = \"64MiB\"\n[access]\n",
        port + 1,
        port + 2
    )
}

#[test]
fn the_first_secret_is_printed_once_and_lost_keys_are_told() {
    let scratch = tempfile::tempdir().expect("a directory");
    let config = scratch.path().join("node.toml");
    let port = free_base_port(1);
    let text = one_node(&scratch.path().join("data"), port);
    std::fs::write(&config, format!("{text}enabled = true\n")).expect("written");
    let serve = ["serve", "--config", config.to_str().expect("UTF-8")];
    let first = Process::start(&serve, "export LEDGERMQ_ACCESS_KEY=admin");
    let greeting = first.greeting.clone();
    let secret = greeting.split("secret key  ").nth(1).and_then(|rest| rest.split_whitespace().next());
    let secret = secret.expect("a secret");
    let endpoint = format!("127.0.0.1:{port}");
    let list = || {
        let mut list = command(&["user", "list", "--endpoint", &endpoint, "-o", "json"]);
        list.env("LEDGERMQ_ACCESS_KEY", "admin").env("LEDGERMQ_SECRET_KEY", secret);
        ended(list)
    };
    // Repeats the command until its result fits.
    let until = |fits: &dyn Fn(&Ended) -> bool| {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let answer = list();
            if fits(&answer) {
                return answer;
            }
            assert!(Instant::now() < deadline, "{answer:?}");
        }
    };
    assert_eq!(list().code(0).json()["users"][0]["admin"], true);
    assert_eq!(first.end("TERM"), Some(0));
    let out = scratch.path().join("out");
    let quietly = || {
        let mut node = command(&serve);
        node.stdout(File::create(&out).expect("a file")).stderr(Stdio::null());
        Process::spawn(&mut node)
    };
    let second = quietly();
    until(&|answer| answer.code == 0);
    assert_eq!(second.end("TERM"), Some(0));
    assert_eq!(std::fs::read_to_string(&out).expect("what it printed"), "", "the secret is not shown again");

    // Without the key, no secret can be decrypted. An operator with access to the machine can set new secrets: a node with
    // a key but without access control allows changes to users.
    std::fs::remove_file(scratch.path().join("data/access/seal-key")).expect("it is there");
    let third = quietly();
    until(&|answer| answer.err.contains("unknown access key"));
    assert_eq!(third.end("TERM"), Some(0));
    let key = scratch.path().join("new-key");
    ledgermq(&["acl", "new-key", "--out", key.to_str().expect("UTF-8")]).code(0);
    let with_key = |enabled: bool| {
        let access = format!("enabled = {enabled}\nsecrets_key = {key:?}\n");
        std::fs::write(&config, format!("{text}{access}")).expect("written");
    };
    with_key(false);
    let fourth = quietly();
    until(&|answer| answer.code == 0);
    let update = ["user", "update", "admin", "--new-secret", "--endpoint", &endpoint, "-o", "json"];
    let renewed = ledgermq(&update).code(0).json()["secret_key"].as_str().expect("a secret").to_owned();
    assert_eq!(fourth.end("TERM"), Some(0));
    with_key(true);
    let fifth = quietly();
    until(&|answer| answer.err.contains("unknown access key"));
    let mut list = command(&["user", "list", "--endpoint", &endpoint]);
    list.env("LEDGERMQ_ACCESS_KEY", "admin").env("LEDGERMQ_SECRET_KEY", &renewed);
    ended(list).code(0);
    assert_eq!(fifth.end("TERM"), Some(0));
    let odd = ledgermq(&["acl", "new-key"]).code(0).out;
    assert_eq!(odd.trim_end().len(), 64, "{odd}");
}

/// Standard output and standard error may fail, because a disk is full or a collector has ended. The node must still serve,
/// and must not lose the secret.
#[test]
fn the_first_secret_survives_a_lost_standard_output() {
    let scratch = tempfile::tempdir().expect("a directory");
    let data = scratch.path().join("data");
    let port = free_base_port(1);
    let config = scratch.path().join("node.toml");
    std::fs::write(&config, format!("{}enabled = true\n", one_node(&data, port))).expect("written");
    let mut node = command(&["serve", "--config", config.to_str().expect("UTF-8")]);
    let full = || File::options().write(true).open("/dev/full").expect("Linux has it");
    node.stdout(full()).stderr(full());
    let node = Process::spawn(&mut node);
    let file = data.join("first-administrator-secret");
    let deadline = Instant::now() + PATIENCE;
    let secret = loop {
        match std::fs::read_to_string(&file) {
            Ok(secret) if secret.ends_with('\n') => break secret,
            _ => assert!(Instant::now() < deadline, "there is no secret in {}", file.display()),
        }
        std::thread::sleep(Duration::from_millis(20));
    };
    let mut list = command(&["user", "list", "--endpoint", &format!("127.0.0.1:{port}"), "-o", "json"]);
    list.env("LEDGERMQ_ACCESS_KEY", "admin").env("LEDGERMQ_SECRET_KEY", secret.trim());
    assert_eq!(ended(list).code(0).json()["users"][0]["admin"], true);
    assert_eq!(node.end("TERM"), Some(0));
}

#[test]
fn subscriptions_and_previews_follow_the_permissions() {
    let local = guarded(1);
    let secret = admin_secret(&local);
    let run = |user, line: &str| as_user(&local, 1, user, &line.split(' ').collect::<Vec<_>>());
    let admin = |line: &str| run(("admin", &secret), line).code(0);
    admin("topic create jobs --keep unacknowledged");
    admin("group create hidden --max-attempts 1");
    admin("group create own");
    admin("send jobs --body job");
    let made = admin("user create ops -o json").json();
    let ops = ("ops", made["secret_key"].as_str().expect("a secret"));
    admin("acl create ops --resource topic:jobs --actions subscribe,delete");
    admin("acl create ops --resource group:own --actions subscribe");
    admin("receive jobs -g hidden --nack --wait 60s");
    testkit::until("the dead letter", || {
        admin("dlq list hidden -o json").json()["dead_letters"][0].is_object()
    });

    let look = run(ops, "receive jobs -g own --no-ack --wait 60s -o raw").code(0);
    assert!(look.out.trim() == "job" && look.err.contains("does not subscribe"), "{look:?}");
    let refused = run(ops, "group subscribe own jobs").code(1);
    assert!(refused.err.contains("may not update group:own"), "{refused:?}");
    admin("acl update ops --resource group:own --actions subscribe,update");
    assert_eq!(run(ops, "group subscribe own jobs -o json").code(0).json()["created"], true);

    let asked = run(ops, "topic delete jobs").code(2).err;
    assert!(asked.contains("1 unacknowledged message of topic jobs"), "{asked}");
    // The dead letter outlasts the topic.
    assert!(!asked.contains("dead letter") && !asked.contains("hidden"), "{asked}");

    admin("topic create secret --keep unacknowledged");
    admin("group subscribe own secret");
    admin("send secret --body job");
    admin("acl update ops --resource group:own --actions subscribe,delete");
    let asked = run(ops, "group delete own").code(2).err;
    assert!(asked.contains("messages of topics that you may not see"), "{asked}");
    assert!(!asked.contains("1 unacknowledged") && !asked.contains("secret"), "{asked}");
}

#[test]
fn a_read_without_a_consumer_group_needs_only_the_topic() {
    let local = guarded(1);
    let secret = admin_secret(&local);
    let run = |user, line: &str| as_user(&local, 1, user, &line.split(' ').collect::<Vec<_>>());
    let admin = |line: &str| run(("admin", &secret), line).code(0);
    admin("topic create jobs");
    admin("send jobs --body job");
    let made = admin("user create ops -o json").json();
    let ops = ("ops", made["secret_key"].as_str().expect("a secret"));
    let pull = "receive jobs --pull --wait 60s -o raw";
    admin("acl create ops --resource topic:jobs --actions get,publish");
    assert!(run(ops, pull).code(1).err.contains("may not subscribe topic:jobs"));
    admin("acl update ops --resource topic:jobs --actions get,subscribe");
    assert_eq!(run(ops, pull).code(0).out.trim(), "job");
    assert!(
        run(ops, "topic export jobs --group other").code(1).err.contains("may not subscribe group:other")
    );
}

#[test]
fn the_right_to_create_skips_no_kept_message() {
    let local = guarded(1);
    let secret = admin_secret(&local);
    let run = |user, line: &str| as_user(&local, 1, user, &line.split(' ').collect::<Vec<_>>());
    let admin = |line: &str| run(("admin", &secret), line).code(0);
    admin("topic create jobs --keep unacknowledged");
    admin("topic create empty --keep unacknowledged");
    admin("send jobs --body job");
    admin("group create first --from first");
    let made = admin("user create deploy -o json").json();
    let deploy = ("deploy", made["secret_key"].as_str().expect("a secret"));
    let refused = run(deploy, "group subscribe first jobs").code(1).err;
    assert!(refused.contains("were not counted"), "{refused}");
    admin("acl create deploy --resource * --actions create");

    let refused = run(deploy, "group subscribe first jobs --from last").code(1).err;
    assert!(refused.contains("skips 1 unacknowledged") && refused.contains("rights of a reset"), "{refused}");

    // Another consumer group keeps the message, but that can end: first it has never read, then it is a subscriber.
    admin("group create late --from last");
    let refused = run(deploy, "group subscribe late jobs").code(1).err;
    assert!(refused.contains("rights of a reset"), "{refused}");
    assert_eq!(run(deploy, "group subscribe first jobs -o json").code(0).json()["lag"], 1);
    run(deploy, "group subscribe late jobs").code(1);

    // A dry run predicts the refusal.
    admin("acl update deploy --resource * --actions create,list,get");
    let file = local.data.path().join("late.toml");
    std::fs::write(&file, "[groups.late]\nfrom = 'last'\nsubscriptions = ['jobs', 'empty']")
        .expect("written");
    let warned = run(deploy, &format!("apply -f {} --dry-run", file.display())).code(0).err;
    assert!(
        warned.contains("late to topic jobs for this user") && !warned.contains("topic empty"),
        "{warned}"
    );

    // An empty topic has nothing to skip, and a repeated subscription moves nothing.
    run(deploy, "group subscribe late empty").code(0);
    admin("send empty --body job");
    run(deploy, "group subscribe late empty").code(0);

    // A new consumer group ends its own keeping in the other topics.
    admin("group create second --from first");
    run(deploy, "group subscribe second empty").code(0);

    admin("acl update deploy --resource * --actions subscribe,update");
    run(deploy, "group subscribe late jobs").code(0);
}

#[test]
fn rules_that_do_not_match_are_explained() {
    let local = guarded(1);
    let secret = admin_secret(&local);
    let run = |user, line: &str| as_user(&local, 1, user, &line.split(' ').collect::<Vec<_>>());
    let admin = |line: &str| run(("admin", &secret), line).code(0);
    let made = admin("user create shop -o json").json();
    let shop = ("shop", made["secret_key"].as_str().expect("a secret"));
    for resource in ["topic:%DLQ%workers", "cluster:prod"] {
        let warned = admin(&format!("acl create shop --resource {resource} --actions get --deny")).err;
        assert!(warned.contains("has no effect"), "{warned}");
    }
    let created = admin("acl create shop --resource topic:orders --actions get --source 10.0.0.0/8").err;
    assert!(!created.contains("has no effect"), "{created}");
    let refused = run(shop, "topic describe orders").code(1).err;
    assert!(refused.contains("no rule allows it") && refused.contains("address, 127.0.0.1"), "{refused}");
}
