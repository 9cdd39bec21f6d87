//! Consumer groups in the copy of a mirror.

use serde_json::Value;
use testkit::{BROKER, Local, until, until_ok};

use super::lost_connection::after_losses;
use super::shell::Node;
use crate::edge::rocketmq4::client::{Older, code};

fn copy_of(source: &Node) -> Node {
    let copy = Node::start();
    copy.run(&format!(
        "ledgermq mirror create dr --from 127.0.0.1:{} --topics orders --groups '*'",
        source.port
    ));
    copy
}

/// The first unread offset of `billing`; `None` while the mirror has not created the consumer group.
fn next_offset(node: &Node) -> Option<u64> {
    let shown = node.run("ledgermq group offsets billing orders -o json || true");
    serde_json::from_str::<Value>(&shown).ok()?["queues"][0]["next_offset"].as_u64()
}

#[test]
fn a_look_at_a_copy_shows_the_unfinished_messages_and_their_progress_is_still_copied() {
    let source = Node::start();
    source.run(
        "ledgermq topic create orders --queues 1
         for body in done leased finished unread; do ledgermq send orders --body $body; done
         ledgermq receive orders -g billing --wait 60s
         ledgermq receive orders -g billing --receipts --invisible 1h --wait 60s
         ledgermq receive orders -g billing --wait 60s",
    );
    let copy = copy_of(&source);
    until("the progress", || next_offset(&copy) == Some(3));
    let seen = copy.run("ledgermq receive orders -g billing --no-ack --max 2 --wait 60s -o raw");
    assert_eq!(seen.lines().collect::<Vec<_>>(), ["leased", "unread"]);

    source
        .run("ledgermq group reset-offset billing orders --from last --yes; ledgermq send orders --body new");
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(copy.run("ledgermq receive orders -g billing --wait 60s -o raw").trim(), "new");
}

#[test]
fn a_look_at_a_copy_does_not_lease_when_its_first_call_fails() {
    let source = Node::start();
    source.run(
        "ledgermq topic create orders --queues 1
         for body in done unread; do ledgermq send orders --body $body; done
         ledgermq receive orders -g billing --wait 60s",
    );
    let (copy, _) = Local::start(1, 1);
    let at_copy = |command: &str| copy.client(&command.split(' ').collect::<Vec<_>>());
    at_copy(&format!("mirror create dr --from 127.0.0.1:{} --topics orders --groups *", source.port)).code(0);
    until("the progress", || {
        let shown = at_copy("group offsets billing orders -o json").out;
        serde_json::from_str::<Value>(&shown).is_ok_and(|shown| shown["queues"][0]["next_offset"] == 1)
    });
    // A command tests two connections, so the third loss hits its own call.
    let seen = after_losses(&copy, 3, "receive orders -g billing --no-ack --wait 60s -o raw");
    assert_eq!(seen.code(0).out.trim(), "unread");

    source
        .run("ledgermq group reset-offset billing orders --from last --yes; ledgermq send orders --body new");
    at_copy("mirror promote dr --yes").code(0);
    assert_eq!(at_copy("receive orders -g billing --wait 60s -o raw").code(0).out.trim(), "new");
}

#[test]
fn a_look_at_a_copy_leaves_the_progress_of_a_group_that_is_selected_later_to_the_mirror() {
    let (source, copy) = (Node::start(), Node::start());
    source.run(
        "ledgermq topic create orders --queues 1
         for body in done unread; do ledgermq send orders --body $body; done
         ledgermq receive orders -g billing --wait 60s",
    );
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{} --topics orders", source.port));
    until("the copy", || copy.run("ledgermq topic list").contains("orders"));
    let receive = "ledgermq receive orders -g billing --wait 60s -o raw";
    assert_eq!(copy.run(&format!("{receive} --no-ack")).trim(), "done");

    copy.run("ledgermq mirror update dr --groups billing; ledgermq mirror promote dr --yes");
    assert_eq!(copy.run(receive).trim(), "unread");
}

#[test]
fn a_look_at_a_copy_creates_no_consumer_group() {
    let (source, copy) = (Node::start(), Node::start());
    source.run(
        "ledgermq topic create orders --queues 1; ledgermq group create billing --fifo
         for body in done unread; do ledgermq send orders --body $body; done
         ledgermq receive orders -g billing --wait 60s",
    );
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{} --topics orders", source.port));
    until("the copy", || copy.run("ledgermq topic list").contains("orders"));
    let receive = "ledgermq receive orders -g billing --wait 60s -o raw";
    let seen = copy.run(&format!("{receive} --no-ack --max 2"));
    assert_eq!(seen.lines().collect::<Vec<_>>(), ["done", "unread"]);
    let groups = copy.run("ledgermq group list");
    assert!(!groups.contains("billing"), "{groups}");

    // A consumer group without order could not become the copy of this one.
    copy.run("ledgermq mirror update dr --groups billing; ledgermq mirror promote dr --yes");
    assert_eq!(copy.run(receive).trim(), "unread");
}

#[test]
fn a_promotion_copies_the_subscriptions_to_a_topic_without_messages() {
    let source = Node::start();
    source.run(
        "ledgermq topic create orders --queues 2 --keep unacknowledged
         for group in billing audit; do ledgermq group create $group; ledgermq group subscribe $group orders; done",
    );
    let copy = copy_of(&source);
    copy.run("ledgermq mirror promote dr --yes");
    until_ok(|| {
        let shown = copy.run("ledgermq topic describe orders");
        shown.contains("read by 2 consumer groups").then_some(()).ok_or(shown)
    });
}

#[tokio::test]
async fn a_commit_in_a_copy_without_messages_is_not_replaced_by_the_progress_at_the_source() {
    let source = Node::start();
    source.run("ledgermq topic create orders --queues 1; ledgermq group create billing");
    let copy = copy_of(&source);
    until("the copy and its consumer group", || {
        let both =
            "ledgermq topic describe orders && ledgermq group describe billing && echo both-exist || true";
        copy.run(both).contains("both-exist")
    });
    let mut client = Older::connect(([127, 0, 0, 1], copy.port + BROKER).into(), "c").await;
    let fields = [("consumerGroup", "billing"), ("topic", "orders"), ("queueId", "0"), ("commitOffset", "0")];
    client.call(code::COMMIT, &fields, b"").await.ok();
    drop(client);

    source.run("ledgermq send orders --body new; ledgermq receive orders -g billing --wait 60s");
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(next_offset(&copy), Some(0));
}

#[test]
fn a_promotion_waits_until_a_fifo_group_has_finished_the_messages_before_a_spread() {
    let source = Node::start();
    let receive = "ledgermq receive orders -g billing --wait 60s";
    source.run(&format!(
        "ledgermq topic create orders --type fifo --queues 1
         ledgermq send orders --body early --message-group a --count 2
         {receive}
         ledgermq topic update orders --queues 4; ledgermq topic spread orders --yes --wait 1ms
         ledgermq send orders --body late --message-group a"
    ));
    let copy = copy_of(&source);
    until_ok(|| {
        let listed = copy.run("ledgermq mirror promote dr --dry-run -o json || true");
        listed.contains("before its last spread").then_some(()).ok_or(listed)
    });
    copy.fails(1, "ledgermq mirror promote dr --yes", &["billing", "before its last spread"]);

    source.run(receive);
    copy.run("ledgermq mirror promote dr --yes");
    assert_eq!(copy.run(&format!("{receive} -o raw")).trim(), "late");
}

#[test]
fn a_group_that_is_created_again_skips_nothing_in_own_topics_and_repeats_nothing_in_the_copy() {
    let source = Node::start();
    source.run(
        "ledgermq topic create orders --queues 1; ledgermq group create billing --from last
         ledgermq send orders --body finished; ledgermq receive orders -g billing --wait 60s",
    );
    let copy = copy_of(&source);
    until("the progress", || next_offset(&copy) == Some(1));
    copy.run("ledgermq topic create local --queues 1; ledgermq send local --body waiting");

    source.run(
        "ledgermq group delete billing --yes; ledgermq group create billing --from 2200-01-01T00:00:00Z",
    );
    copy.run("ledgermq mirror promote dr --yes; ledgermq send orders --body early");
    assert_eq!(next_offset(&copy), Some(2));
    assert_eq!(copy.run("ledgermq receive local -g billing --wait 60s -o raw").trim(), "waiting");
}

#[tokio::test]
async fn a_failback_warns_of_the_retries_that_have_outlived_their_topic() {
    let old = Node::start();
    let mut client = Older::connect(([127, 0, 0, 1], old.port + BROKER).into(), "c").await;
    for topic in ["orders", "other"] {
        old.run(&format!(
            "ledgermq topic create {topic} --queues 1 --type mixed; ledgermq send {topic} --body a"
        ));
        client.joins("billing", topic, "*").await.ok();
        let number = client.pulls("billing", topic, 0).await.remove(0).number.to_string();
        let fields = [
            ("group", "billing"),
            ("offset", number.as_str()),
            ("delayLevel", "18"),
            ("maxReconsumeTimes", "16"),
        ];
        client.call(code::SEND_BACK, &fields, b"").await.ok();
    }
    drop(client);
    let new = copy_of(&old);
    until("the message", || {
        new.run("ledgermq mirror promote dr --dry-run || true").contains("leave nothing")
    });
    let promoted = new.json("ledgermq mirror promote dr --yes");
    assert_eq!(promoted["left_behind"], serde_json::json!([]), "the retries of the source are not old");

    old.run(&format!(
        "ledgermq topic delete orders --yes
         ledgermq mirror create back --from 127.0.0.1:{} --topics orders --groups '*'",
        new.port
    ));
    old.run("ledgermq mirror update back --topics orders");
    until_ok(|| {
        let listed = old.run("ledgermq mirror promote back --dry-run || true");
        let parts = [
            "has 1 retries of an earlier topic orders",
            "topic delete %RETRY%billing",
            "its 1 other retries",
            "used --now, or if consumers kept running here: they can be the only ones",
        ];
        parts.iter().all(|part| listed.contains(part)).then_some(()).ok_or(listed)
    });
    let promoted = old.json("ledgermq mirror promote back --yes");
    let item = &promoted["left_behind"][0];
    assert_eq!(
        (item["kind"].as_str(), item["messages"].as_u64()),
        (Some("old_retries"), Some(1)),
        "{promoted}"
    );
    assert!(!item.to_string().contains("topic delete"), "that would now end the retry of the source: {item}");
}

#[test]
fn a_mirror_tells_a_new_topic_from_the_promoted_one_with_its_name() {
    let (source, copy) = (Node::start(), Node::start());
    source.run("for name in again gone in-the-way same; do ledgermq topic create $name --queues 1; done");
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{} --topics '*'", source.port));
    let check = || copy.run("ledgermq mirror promote dr --dry-run || true");
    until("the copies", || check().contains("leave nothing"));
    copy.run(
        "for name in again in-the-way same; do ledgermq mirror promote dr --topic $name --yes; done
         ledgermq mirror pause dr
         for name in again gone same; do ledgermq topic delete $name --yes; done",
    );
    source.run(
        "for name in again gone in-the-way; do ledgermq topic delete $name --yes; done
         for name in again in-the-way; do ledgermq topic create $name --queues 1; done
         ledgermq send again --body new",
    );
    copy.run("ledgermq mirror resume dr");
    until("the refusal", || check().contains("topic in-the-way exists here already"));

    copy.run("ledgermq topic delete in-the-way --yes");
    let promoted = copy.json("ledgermq mirror promote dr --yes");
    let names: Vec<_> =
        promoted["copies"].as_array().expect("copies").iter().map(|it| &it["topic"]).collect();
    assert_eq!(names, ["again", "in-the-way", "same"], "{promoted}");
    assert_eq!(copy.run("ledgermq receive again -g billing --wait 60s -o raw").trim(), "new");
    assert!(!copy.run("ledgermq topic list").contains("same"), "the promoted original was copied again");
}

#[test]
fn a_selected_topic_that_was_deleted_in_both_clusters_stops_no_promotion() {
    let (source, copy) = (Node::start(), Node::start());
    source.run("for name in gone kept; do ledgermq topic create $name --queues 1; done");
    copy.run(&format!("ledgermq mirror create dr --from 127.0.0.1:{} --topics gone,kept", source.port));
    until("the copies", || {
        copy.run("ledgermq mirror promote dr --dry-run || true").contains("leave nothing")
    });
    copy.run("ledgermq mirror promote dr --topic gone --yes");
    for node in [&source, &copy] {
        node.run("ledgermq topic delete gone --yes");
    }
    copy.run("ledgermq mirror promote dr --yes");
}

#[test]
fn a_topic_that_is_deleted_at_the_source_affects_only_its_own_copy() {
    let (source, copy) = (Node::start(), Node::start());
    source.run(
        "ledgermq group create billing
         for name in gone orders; do
             ledgermq topic create $name --queues 1
             ledgermq send $name --body first; ledgermq receive $name -g billing --wait 60s
             ledgermq send $name --body second
         done",
    );
    copy.run(&format!(
        "ledgermq mirror create dr --from 127.0.0.1:{} --topics '*' --groups '*'",
        source.port
    ));
    until("the progress", || {
        let offsets = copy.run("ledgermq group offsets billing gone -o json || true");
        let has_read =
            serde_json::from_str::<Value>(&offsets).is_ok_and(|it| it["queues"][0]["next_offset"] == 1);
        has_read && next_offset(&copy) == Some(1) && copy.stored("gone") + copy.stored("orders") == 4
    });
    source.run("ledgermq topic delete gone --yes; ledgermq group delete-subscription billing orders --yes");

    let promoted = copy.json("ledgermq mirror promote dr --now --yes");
    let items = promoted["left_behind"].as_array().expect("items");
    assert!(!items.is_empty() && items.iter().all(|it| it["topic"] == "gone"), "{promoted}");
    let receive = |topic: &str| copy.run(&format!("ledgermq receive {topic} -g billing --wait 60s -o raw"));
    assert_eq!(receive("orders").trim(), "first");
    assert_eq!(receive("gone").trim(), "second");
}

#[test]
fn commands_warn_if_a_mirror_copies_nothing() {
    let source = Node::start();
    source.run("ledgermq topic create orders --queues 1");
    let copy = copy_of(&source);
    until("the copy", || copy.run("ledgermq topic list").contains("orders"));
    copy.run("ledgermq mirror pause dr");
    copy.fails(2, "ledgermq mirror promote dr --now", &["is paused, so delayed messages", "--yes"]);

    copy.run("ledgermq mirror promote dr --now --yes");
    for change in ["update dr --topics other", "resume dr", "pause dr"] {
        let changed = copy.ends(0, &format!("ledgermq mirror {change}"));
        assert!(changed.err.contains("is promoted and copies nothing more"), "{changed:?}");
    }
}
