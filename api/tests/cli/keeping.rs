//! Subscriptions in advance, and the acts that end the keeping of messages: each says how many, and asks or warns.

use serde_json::json;
use testkit::{BROKER, until};

use super::exports::send_as_rocketmq_4;
use super::shell::Node;
use crate::edge::rocketmq4::client::{Older, code};

const QUEUES: &str =
    "[topics.jobs]\nkeep = 'unacknowledged'\n[topics.news]\n[groups.mail]\nmax_attempts = 1\n[groups.feed]\n";

pub(super) fn apply(definitions: &str, flags: &str) -> String {
    format!("ledgermq apply -f - {flags} <<'END'\n{definitions}\nEND")
}

/// Consumer group `mail` reads a topic with `keep`, and has one open dead letter. `feed` reads an ordinary topic.
pub(super) fn node_with_a_dead_letter() -> Node {
    let node = Node::logged();
    node.run(&apply(QUEUES, ""));
    node.run(
        "ledgermq send jobs --body job; ledgermq receive jobs -g mail --wait 60s --nack
         ledgermq send news --body news; ledgermq receive news -g feed --wait 60s",
    );
    until("the dead letter", || node.json("ledgermq dlq list mail")["dead_letters"] != json!([]));
    node
}

#[test]
fn apply_asks_before_it_ends_the_keeping_of_messages() {
    let node = node_with_a_dead_letter();
    let before = node.run("ledgermq definitions export");
    let with = |topic: &str, setting: &str| format!("{QUEUES}[topics.'{topic}']\n{setting}");
    let letters = "ends the keeping of 1 open dead letter of consumer group mail";
    let (of_readers, jobs) = ("1 open dead letter of consumer group mail", "topic jobs");
    let cases = [
        (with("%DLQ%mail", "retention = '365d'"), "", letters),
        (with("%DLQ%mail", "retention_bytes = '1GiB'"), "", letters),
        (QUEUES.replace("[groups.mail]\nmax_attempts = 1", ""), "--prune=groups", of_readers),
        (with("%RETRY%mail", "retention = '365d'"), "", "messages of topic %RETRY%mail"),
        (QUEUES.replace("keep = 'unacknowledged'", "retention = '365d'"), "", jobs),
        (QUEUES.replace("[topics.jobs]\nkeep = 'unacknowledged'", ""), "--prune=topics", jobs),
    ];
    for (definitions, flags, words) in &cases {
        let asked = node.ends(2, &apply(definitions, flags));
        assert!(asked.out.contains(words) && asked.err.contains("--yes"), "{definitions}: {asked:?}");
    }
    assert_eq!(node.run("ledgermq definitions export"), before);

    // These end nothing: the dead letters of `feed` were never kept, and those of `mail` only once.
    node.run(&apply(&with("%DLQ%feed", "retention = '365d'"), ""));
    node.run(&apply(&cases[0].0, "--yes"));
    node.run(&apply(&with("%DLQ%mail", "retention = '366d'"), ""));
}

#[test]
fn a_command_that_ends_the_keeping_of_messages_warns() {
    let node = node_with_a_dead_letter();
    assert_eq!(node.ends(0, "ledgermq topic update %DLQ%feed --retention 365d").err, "");
    // No consumer group reads them, so none skips them.
    assert_eq!(node.ends(0, "ledgermq topic update %DLQ%mail --ttl 365d").err, "");
    node.run("ledgermq topic create empty --keep unacknowledged; ledgermq send jobs --count 3");
    node.ends(0, "echo n | script -qec 'ledgermq topic update empty --keep time' /dev/null");
    // On a terminal it asks.
    let asked = node.ends(2, "echo n | script -qec 'ledgermq topic update jobs --keep time' /dev/null");
    assert!(
        asked.out.contains("3 unacknowledged messages of topic jobs") && asked.out.contains("[y/N]"),
        "{asked:?}"
    );
    for (command, words) in [
        ("update %DLQ%mail --retention 365d", "1 open dead letter of consumer group mail"),
        ("create %RETRY%mail --retention-bytes 1GiB", "messages of topic %RETRY%mail"),
        ("update jobs --keep time", "3 unacknowledged messages of topic jobs"),
    ] {
        let done = node.ends(0, &format!("ledgermq topic {command}"));
        assert!(done.err.starts_with("warning: ") && done.err.contains(words), "{command}: {done:?}");
    }
}

#[test]
fn each_act_says_how_many_messages_it_ends() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq send jobs --count 7");
    let (all, own) =
        ("7 unacknowledged messages of topic jobs", "7 unacknowledged messages of consumer group mail");
    let letter = "1 open dead letter of consumer group mail";
    for (command, words) in [
        ("topic purge jobs", &[all][..]),
        ("topic delete jobs", &[all]),
        ("topic purge %DLQ%mail", &[letter]),
        ("group delete mail", &[own, letter]),
        ("group delete-subscription mail jobs", &[own]),
        ("group reset-offset mail jobs --from last", &[own]),
        ("dlq discard mail --all", &[letter]),
    ] {
        let asked = node.ends(2, &format!("ledgermq {command}"));
        assert!(words.iter().all(|words| asked.err.contains(words)), "{command}: {asked:?}");
        assert_eq!(asked.err.contains(letter), words.contains(&letter), "{command}: {asked:?}");
    }
    for harmless in ["group reset-offset mail jobs --from first", "group delete feed", "topic delete news"] {
        assert_eq!(node.ends(0, &format!("ledgermq {harmless} --yes")).err, "", "{harmless}");
    }
    let done = node.ends(0, "ledgermq topic purge jobs --yes");
    assert!(done.err.starts_with("warning: this deletes 8 unacknowledged"), "{done:?}");
}

#[test]
fn a_reset_says_how_many_messages_it_delivers_again() {
    let node = Node::start();
    node.run(
        "ledgermq topic create jobs --queues 1; ledgermq group create mail; ledgermq send jobs --count 5",
    );
    node.run("ledgermq receive jobs -g mail --wait 60s --max 5");
    let reset = "ledgermq group reset-offset mail jobs --queue 0 --to-offset 2";
    let words = "get 3 acknowledged messages again, and skip 0 messages";
    node.fails(2, reset, &[words]);
    assert!(node.run(&format!("{reset} --dry-run")).contains(words));
}

#[tokio::test]
async fn the_log_has_the_numbers_for_callers_that_are_not_asked() {
    let node = node_with_a_dead_letter();
    let ended = |act: &str, topic: &str, kind: &str, messages: u64| {
        node.process
            .until_logged(&format!("act=\"{act}\" topic=\"{topic}\" kind={kind} messages={messages}"));
    };
    node.run("ledgermq send jobs --count 2");
    let mut mqadmin = Older::connect(([127, 0, 0, 1], node.port + BROKER).into(), "tool").await;
    mqadmin.call(222, &[("group", "mail"), ("topic", "jobs"), ("timestamp", "-1")], b"").await.ok();
    ended("group reset-offset mail jobs", "jobs", "Unacknowledged", 2);
    node.run("ledgermq send jobs --count 3; ledgermq group reset-offset mail jobs --from last --yes");
    ended("group reset-offset mail jobs", "jobs", "Unacknowledged", 3);
    node.run("ledgermq send jobs --count 4; ledgermq topic update jobs --keep time");
    ended("topic update jobs", "jobs", "Unacknowledged", 4);
    node.run("ledgermq topic update jobs --keep unacknowledged; ledgermq group delete-subscription mail jobs --yes");
    ended("group delete-subscription mail jobs", "jobs", "Unacknowledged", 4);
    mqadmin.call(207, &[("groupName", "mail")], b"").await.ok();
    ended("group delete mail", "%DLQ%mail", "DeadLetters", 1);
    node.run("ledgermq topic create other --keep unacknowledged; ledgermq send other --count 5");
    mqadmin.call(215, &[("topic", "other")], b"").await.ok();
    ended("topic delete other", "other", "Unacknowledged", 5);
}

#[test]
fn send_says_how_many_messages_were_repeats() {
    let node = Node::start();
    node.run("ledgermq topic create jobs --dedup-property KEYS");
    assert_eq!(node.ends(0, "ledgermq send jobs --key a --body first").err, "");
    node.fails(0, "ledgermq send jobs --key a --body second", &["1 repeat,"]);
    node.fails(0, "seq 3 | ledgermq send jobs --key b --lines", &["2 repeats,"]);
    assert_eq!(node.stored("jobs"), 2);
}

#[test]
fn a_change_of_the_deduplication_property_warns_in_several_broker_groups() {
    let node = Node::logged_with(&[("LEDGERMQ_CLUSTER__BROKER_GROUPS", "2")]);
    node.run("ledgermq topic create wide --queues 2; ledgermq topic create narrow --queues 1");
    node.fails(0, "ledgermq topic update wide --dedup-property p", &["Stop the producers"]);
    assert_eq!(node.ends(0, "ledgermq topic update wide --dedup-property p").err, "");
    assert_eq!(node.ends(0, "ledgermq topic update narrow --dedup-property p").err, "");
    node.fails(0, "ledgermq topic update wide --dedup-property none", &["Stop the producers"]);
}

#[test]
fn a_subscription_in_advance_has_a_lag_and_is_never_moved() {
    let node = Node::start();
    node.run(
        "ledgermq topic create jobs --type priority --keep unacknowledged; ledgermq topic create chat --type lite
         ledgermq group create early --fifo; ledgermq group create late; ledgermq send jobs --count 2 --priority 3",
    );
    let subscribe = |line: &str| {
        let answer = node.json(&format!("ledgermq group subscribe {line}"));
        (answer["created"].as_bool().unwrap(), answer["lag"].as_u64().unwrap())
    };
    assert_eq!(subscribe("early jobs"), (true, 2));
    assert_eq!(subscribe("early jobs --from last"), (false, 2));
    assert_eq!(subscribe("late jobs --from last"), (true, 0));
    node.run("ledgermq send jobs --body new --priority 1 --tag red");
    assert_eq!(subscribe("late jobs --from first"), (false, 1));
    assert_eq!(node.run("ledgermq receive jobs -g late --tag red --wait 60s -o raw").trim(), "new");
    assert_eq!(node.run("ledgermq receive jobs -g early --max 3 --wait 60s -o raw").lines().count(), 3);
    node.fails(1, "ledgermq group subscribe nobody jobs", &["nobody"]);
    node.fails(1, "ledgermq group subscribe late chat", &["lite topics"]);
}

#[test]
fn definitions_add_subscriptions_and_remove_none() {
    let node = Node::start();
    let with =
        |key: &str| format!("[topics.jobs]\nkeep = 'unacknowledged'\n[topics.news]\n[groups.mail]\n{key}");
    let both = with("subscriptions = ['jobs', 'news']");
    node.fails(2, &apply(&with("subscriptions = ['job']"), ""), &["topic job is not defined"]);
    node.run(&apply(&with("subscriptions = ['jobs']"), ""));
    node.ends(3, &apply(&both, "--check"));
    node.run(&apply(&both, ""));
    node.run(&apply(&with(""), "--check --prune=topics,groups"));
    node.run("ledgermq send jobs --count 2; ledgermq send news --count 3");
    assert_eq!(node.json("ledgermq group describe mail")["lag"], 5);
    assert_eq!(node.json("ledgermq definitions export")["groups"]["mail"]["subscriptions"], json!(["jobs"]));
    node.run("ledgermq definitions export | ledgermq apply -f - --check");
}

#[test]
fn a_look_subscribes_nobody() {
    let node = Node::start();
    node.run("ledgermq topic create jobs --keep unacknowledged; ledgermq group create idle; ledgermq send jobs --body job");
    for group in ["idle", "new"] {
        let seen = node.run(&format!("ledgermq receive jobs -g {group} --no-ack --wait 60s -o raw"));
        assert_eq!(seen.trim(), "job");
    }
    node.run("ledgermq message list jobs; ledgermq topic export jobs; ledgermq receive jobs --broadcast --wait 60s");
    let groups = &node.json("ledgermq definitions export")["groups"];
    assert!(
        ["idle", "new"].iter().all(|it| groups[it].is_object() && groups[it]["subscriptions"].is_null()),
        "{groups}"
    );

    node.run("ledgermq group create paused; ledgermq group pause paused");
    node.fails(3, "ledgermq receive jobs --no-ack --wait 1s -g paused", &["consumer group paused is paused"]);
    for options in ["-g bad.name", "-g new --lite chat"] {
        node.ends(1, &format!("ledgermq receive jobs --no-ack --wait 1s {options}"));
    }
    // After a look at another topic, `jobs` still keeps its message for `idle`.
    node.run(
        "ledgermq receive jobs -g mail --wait 60s; ledgermq send news --body news
         ledgermq receive news -g idle --no-ack --wait 60s",
    );
    node.fails(2, "ledgermq group delete idle", &["1 unacknowledged message of consumer group idle"]);
}

#[test]
fn a_first_subscription_with_a_later_start_counts_the_backlog() {
    let node = Node::start();
    node.run("ledgermq topic create jobs --keep unacknowledged; ledgermq send jobs --count 3");
    let (late, ended) =
        ("[groups.a]\nfrom = 'last'\nsubscriptions = ['jobs']\n", "3 unacknowledged messages of topic jobs");
    let refused = node.ends(2, &apply(late, ""));
    assert!(refused.out.contains(ended), "{refused:?}");
    let shown = node.run(&apply(&format!("{late}[groups.z]\nsubscriptions = ['jobs']"), "--dry-run"));
    assert!(!shown.contains(ended), "{shown}");
    // `idle` keeps the messages only until it reads another topic.
    node.run("ledgermq group create a --from last; ledgermq group create b --from last; ledgermq group create idle");
    let done = node.ends(0, "ledgermq group subscribe a jobs");
    assert!(done.err.contains(ended), "{done:?}");
}

#[test]
fn a_reader_ends_dead_letters_only_after_an_operator_has_chosen_that() {
    let node = Node::logged_with(&[
        ("LEDGERMQ_RETENTION__MAX_AGE_MS", "1000"),
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200"),
    ]);
    node.run(&apply(QUEUES, ""));
    node.run("ledgermq send jobs --body job; ledgermq receive jobs -g mail --wait 60s --nack");
    node.run("ledgermq receive %DLQ%mail -g alert --wait 60s");
    // Nor does the loss of the consumer group's last topic with `keep` end them.
    node.run("ledgermq topic delete jobs --yes; ledgermq send newest --body newest");
    // Retention looks at the newest topic last.
    until("the retention", || node.stored("newest") == 0);
    assert_eq!(node.stored("%DLQ%mail"), 1);
    assert_eq!(node.ends(0, "ledgermq group reset-offset alert %DLQ%mail --from last --yes").err, "");

    let follow = "ledgermq topic update %DLQ%mail --keep unacknowledged";
    node.fails(0, follow, &["ends the keeping of 1 open dead letter of consumer group mail"]);
}

#[test]
fn a_reset_delivers_a_retried_message_or_makes_it_a_dead_letter_again() {
    let node = node_with_a_dead_letter();
    let open = || node.json("ledgermq dlq list mail")["dead_letters"].as_array().unwrap().len();
    // The purge leaves the dead letter, and deletes its original.
    node.run("ledgermq topic purge jobs --yes");
    node.run("ledgermq dlq retry mail --all");
    assert_eq!(open(), 0);
    node.run("ledgermq group reset-offset mail jobs --from last --yes");
    assert_eq!(open(), 1);

    node.run("ledgermq dlq retry mail --all; ledgermq group reset-offset mail jobs --from first --yes");
    assert_eq!(open(), 0, "a reset to the first message skips nothing");
    assert_eq!(node.run("ledgermq receive jobs -g mail --wait 60s -o raw").trim(), "job");
}

#[test]
fn the_preview_of_a_reset_counts_finished_retries_beside_those_that_are_not_due() {
    let node = Node::start();
    node.run("ledgermq group create g");
    (0..3).for_each(|_| send_as_rocketmq_4(&node, "%RETRY%g", "due", &[("RETRY_TOPIC", "t")]));
    node.run("ledgermq receive %RETRY%g -g g --max 3 --wait 60s");
    (0..2).for_each(|_| {
        send_as_rocketmq_4(&node, "%RETRY%g", "later", &[("RETRY_TOPIC", "t"), ("DELAY", "18")])
    });
    let preview = node.json("ledgermq group reset-offset g %RETRY%g --from first --dry-run");
    let again =
        preview["effects"].as_array().unwrap().iter().map(|it| it["delivered_again"].as_u64().unwrap());
    assert_eq!(again.sum::<u64>(), 3, "{preview}");
}

#[test]
fn warnings_say_what_a_resend_a_reset_and_a_first_subscription_do() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq topic update jobs --max-backlog 1; ledgermq send jobs --body waits");
    until("the backlog", || node.json("ledgermq topic describe jobs")["jobs"]["backlog"] == 1);
    node.fails(
        0,
        "ledgermq dlq resend mail --all --yes",
        &["topic jobs to 2 messages, above its maximum of 1"],
    );
    node.run("ledgermq group create second");
    node.fails(
        0,
        "ledgermq group subscribe second news",
        &["first subscription", "They stay for the subscribers"],
    );
    node.fails(
        0,
        "ledgermq group reset-offset mail jobs --from last --yes",
        &["this skips 2 unacknowledged messages"],
    );
}

#[tokio::test]
async fn the_log_has_the_messages_that_a_first_read_ends() {
    let node = Node::logged();
    let ended = |act: &str, messages: u64| {
        node.process
            .until_logged(&format!("act=\"{act}\" topic=\"jobs\" kind=Unacknowledged messages={messages}"));
    };
    node.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1h --queues 1; ledgermq send jobs --count 3
         ledgermq topic create news --queues 1; ledgermq send news --body news
         ledgermq group create late --from last; ledgermq send jobs --body new
         ledgermq receive jobs -g late --wait 60s; ledgermq send jobs --count 2",
    );
    node.run("ledgermq group subscribe late jobs --from last");
    ended("group subscribe late jobs", 3);
    // `late` still keeps the last two messages.
    node.run(
        "ledgermq group create feed; ledgermq receive news -g feed --wait 60s; ledgermq group create older",
    );
    ended("first read of feed in news", 4);
    let mut older = Older::connect(([127, 0, 0, 1], node.port + BROKER).into(), "c").await;
    let heartbeat = |group: &str, model: &str| {
        json!({ "clientID": "c", "consumerDataSet": [{ "groupName": group, "messageModel": model }] })
            .to_string()
    };
    older.call(code::HEARTBEAT, &[], heartbeat("older", "CLUSTERING").as_bytes()).await.ok();
    older.pulls("older", "news", 0).await;
    ended("first read of older in news", 4);
    node.run("ledgermq group delete older --yes; ledgermq group create all");
    older.call(code::HEARTBEAT, &[], heartbeat("all", "BROADCASTING").as_bytes()).await.ok();
    ended("broadcast of all", 4);
    node.run("ledgermq receive jobs -g late --max 2 --wait 60s");
    assert!(!node.process.log().contains("first read of late"), "{}", node.process.log());
}

#[test]
fn the_messages_that_a_first_read_skips_stay_until_an_act_ends_them() {
    let node = Node::logged_with(&[
        ("LEDGERMQ_RETENTION__MAX_AGE_MS", "1000"),
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200"),
    ]);
    node.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1; ledgermq send jobs --count 3
         ledgermq group create late --from last; ledgermq send jobs --body new",
    );
    assert_eq!(node.run("ledgermq receive jobs -g late --wait 60s -o raw").trim(), "new");
    // Retention looks at the newest topic last.
    node.run("ledgermq send newest --body newest");
    until("the retention", || node.stored("newest") == 0);
    assert_eq!(node.stored("jobs"), 4);

    let ended = "3 unacknowledged messages of topic jobs";
    for act in ["topic purge jobs", "topic delete jobs", "group reset-offset late jobs --from last"] {
        node.fails(2, &format!("ledgermq {act}"), &[ended]);
    }
    for from in ["", "--from first"] {
        assert_eq!(node.ends(0, &format!("ledgermq group subscribe late jobs {from}")).err, "");
    }
    let stuck = node.json("ledgermq stuck --topic jobs")["stuck"][0].take();
    assert_eq!((&stuck["reason"], &stuck["messages"]), (&json!("skipped_at_start"), &json!(3)), "{stuck}");
    node.fails(0, stuck["next"].as_str().unwrap(), &[ended]);
    until("the retention", || node.stored("jobs") == 0);
}

#[tokio::test]
async fn a_first_pull_at_offset_0_decides_nothing_for_a_queue_that_is_not_young() {
    let node = Node::logged();
    // A queue is not young once it has lost its first message.
    node.run(
        "ledgermq topic create jobs --keep unacknowledged --queues 1; ledgermq send jobs --body gone
         ledgermq topic purge jobs --yes; ledgermq send jobs --count 3
         ledgermq topic update jobs --queues 2; ledgermq group create late --from last",
    );
    let mut client = Older::connect(([127, 0, 0, 1], node.port + BROKER).into(), "c").await;
    client.joins("late", "jobs", "*").await.ok();
    let queue = |number| vec![("consumerGroup", "late"), ("topic", "jobs"), ("queueId", number)];
    let pull = [("queueOffset", "0"), ("maxMsgNums", "32"), ("sysFlag", "0"), ("subVersion", "1")];
    let unused = vec![("commitOffset", "0"), ("suspendTimeoutMillis", "0")];
    client.call(code::PULL, &[queue("1"), pull.to_vec(), unused].concat(), b"").await;
    // In the older queue the consumer begins at the end.
    client.call(code::COMMIT, &[queue("0"), vec![("commitOffset", "4")]].concat(), b"").await.ok();
    let stuck = node.json("ledgermq stuck --topic jobs")["stuck"][0].take();
    assert_eq!((&stuck["reason"], &stuck["messages"]), (&json!("skipped_at_start"), &json!(3)), "{stuck}");
}

#[tokio::test]
async fn a_subscription_that_begins_without_a_read_leaves_the_skipped_messages_kept() {
    let node = Node::logged_with(&[
        ("LEDGERMQ_RETENTION__MAX_AGE_MS", "1000"),
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200"),
    ]);
    node.run(
        "for name in commits resets; do
           ledgermq topic create $name --keep unacknowledged --retention 1s --queues 1; ledgermq send $name --count 3
           ledgermq topic update $name --queues 2
         done
         ledgermq group create late --from last",
    );
    let mut client = Older::connect(([127, 0, 0, 1], node.port + BROKER).into(), "c").await;
    let commit = [("consumerGroup", "late"), ("topic", "commits"), ("queueId", "0"), ("commitOffset", "3")];
    client.call(code::COMMIT, &commit, b"").await.ok();
    node.run("ledgermq group reset-offset late resets --queue 1 --from last --yes");
    // Retention looks at the newest topic last.
    node.run("ledgermq send newest --body newest");
    until("the retention", || node.stored("newest") == 0);
    for topic in ["commits", "resets"] {
        assert_eq!(node.stored(topic), 3, "{topic}");
        let listed = node.json(&format!("ledgermq stuck --topic {topic}"));
        let mut causes = listed["stuck"].as_array().unwrap().iter();
        let skipped = causes.find(|it| it["reason"] == "skipped_at_start").expect(topic);
        node.run(skipped["next"].as_str().unwrap());
        until("the retention", || node.stored(topic) == 0);
    }
}

#[test]
fn a_refused_reset_is_no_first_read() {
    let node = Node::logged_with(&[]);
    node.run(
        "ledgermq topic create jobs --keep unacknowledged --queues 1; ledgermq send jobs --count 3
         ledgermq group create late --from last; ledgermq group create early; ledgermq group subscribe early jobs
         if ledgermq group reset-offset late jobs --queue 0 --to-offset 99 --yes; then exit 1; fi
         ledgermq group delete early --yes
         ledgermq send jobs --body later; ledgermq receive jobs --group late",
    );
    let listed = node.json("ledgermq stuck --topic jobs");
    let mut causes = listed["stuck"].as_array().unwrap().iter();
    assert!(causes.any(|it| it["reason"] == "skipped_at_start" && it["messages"] == 3), "{listed}");
}

#[tokio::test]
async fn a_refused_commit_subscribes_nobody() {
    let node = Node::logged();
    node.run("ledgermq topic create jobs --keep unacknowledged --queues 1; ledgermq group create idle");
    let mut client = Older::connect(([127, 0, 0, 1], node.port + BROKER).into(), "c").await;
    let commit = [("consumerGroup", "idle"), ("topic", "jobs"), ("queueId", "7"), ("commitOffset", "0")];
    client.call(code::COMMIT, &commit, b"").await;
    assert_eq!(node.json("ledgermq group subscribe idle jobs")["created"], true);
}

#[test]
fn the_reader_of_a_deleted_topic_does_not_count_as_new() {
    let node = node_with_a_dead_letter();
    node.run("ledgermq send jobs --count 2; ledgermq topic delete news --yes");
    assert_eq!(node.ends(0, "ledgermq group delete feed --yes").err, "");
    node.run("ledgermq group create idle");
    node.fails(2, "ledgermq topic purge jobs", &["at least 3 unacknowledged messages"]);
}

#[test]
fn a_promoted_copy_keeps_what_its_source_would() {
    let source = Node::start();
    let copy = Node::logged_with(&[
        ("LEDGERMQ_RETENTION__MAX_AGE_MS", "1000"),
        ("LEDGERMQ_RETENTION__CHECK_INTERVAL_MS", "200"),
    ]);
    source.run(
        "ledgermq topic create jobs --keep unacknowledged --retention 1s --queues 1; ledgermq send jobs --count 3
         ledgermq group create late --from last; ledgermq send jobs --body new",
    );
    // One consumer group has lost its topic with `keep`, and the topic of the other one is not copied.
    source.run(
        "for name in lost home; do
           ledgermq topic create $name --keep unacknowledged; ledgermq group create $name --max-attempts 1
           ledgermq group subscribe $name $name
         done
         ledgermq topic delete lost --yes",
    );
    // So all messages arrive after the time of its start.
    copy.run("ledgermq group create late --from last");
    copy.run(&format!(
        "ledgermq mirror create dr --from 127.0.0.1:{} --topics jobs --groups '*'; ledgermq mirror promote dr --yes",
        source.port
    ));
    assert_eq!(copy.run("ledgermq receive jobs -g late --wait 60s -o raw").trim(), "new");
    copy.run("ledgermq topic create news --retention 1h; ledgermq send news --body news");
    for group in ["lost", "home"] {
        copy.run(&format!("ledgermq receive news -g {group} --wait 60s --nack"));
        until("the dead letter", || copy.stored(&format!("%DLQ%{group}")) == 1);
    }
    // Retention looks at the newest topic last.
    copy.run("ledgermq send newest --body newest");
    until("the retention", || copy.stored("newest") == 0);
    assert_eq!(["jobs", "%DLQ%lost", "%DLQ%home"].map(|topic| copy.stored(topic)), [4, 1, 1]);

    let stuck = copy.json("ledgermq stuck --topic jobs")["stuck"][0].take();
    assert_eq!((&stuck["reason"], &stuck["messages"]), (&json!("skipped_at_start"), &json!(3)), "{stuck}");
    copy.fails(0, stuck["next"].as_str().unwrap(), &["3 unacknowledged messages of topic jobs"]);
    until("the retention", || copy.stored("jobs") == 0);
}
