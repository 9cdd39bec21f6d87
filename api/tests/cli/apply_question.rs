//! The question of `apply` covers all messages that its run can end.

use super::keeping::apply;
use super::shell::Node;

#[test]
fn apply_asks_if_kept_messages_depend_on_a_later_subscription() {
    let node = Node::start();
    let topics = "[topics.a]\nkeep = 'unacknowledged'\n[topics.b]\n[topics.z]\nkeep = 'unacknowledged'\n";
    let with = |group: &str, list: &str| format!("{topics}[groups.{group}]\nsubscriptions = [{list}]");
    node.run(&apply(&format!("{topics}[groups.early]\n[groups.idle]"), ""));
    node.run(&apply(&with("early", "'a', 'z'"), ""));
    node.run("ledgermq send z --count 3");
    node.run(&apply(&with("new", "'a', 'z'"), ""));
    let asked = node.ends(2, &apply(&with("idle", "'a', 'z'"), ""));
    assert!(
        asked.out.contains("3 unacknowledged messages") && asked.out.contains("interruption"),
        "{asked:?}"
    );
    // The topic with `keep` comes first, so its messages are kept at all times.
    let shown = node.run(&apply(&with("idle", "'b', 'z'"), "--dry-run"));
    assert!(!shown.contains("3 unacknowledged messages"), "{shown}");
}

#[test]
fn a_confirmed_prune_spares_a_later_topic_of_the_same_name() {
    let node = Node::start();
    node.run("ledgermq topic create old");
    let refused = node.ends(
        1,
        "echo '[topics]' > none.toml; touch shown
         { timeout 60 sh -c 'until grep -q y/N shown; do sleep 0.05; done'
           ledgermq topic delete old --yes >&2; ledgermq topic create old >&2; echo y
         } | script -qfec 'ledgermq apply -f none.toml --prune=topics' shown",
    );
    assert!(refused.out.contains("has changed since the question"), "{refused:?}");
    node.run("ledgermq topic describe old");
}

#[test]
fn apply_subscribes_before_a_topic_deletes_acknowledged_messages_sooner() {
    let node = Node::start();
    node.run("ledgermq topic create jobs");
    let file = "[topics.jobs]\nkeep = 'unacknowledged'\n[groups.mail]\nsubscriptions = ['jobs']\n\
                [groups.late]\nfrom = 'last'\nsubscriptions = ['jobs']";
    let shown = node.run(&apply(file, "--yes"));
    let places =
        ["subscription of consumer group mail", "subscription of consumer group late", "~ topic jobs"]
            .map(|step| shown.find(step).expect(step));
    assert!(places[0] < places[1] && places[1] < places[2], "{shown}");
    node.run(&apply(file, "--check"));
}

#[test]
fn apply_counts_the_messages_that_a_subscription_skips_before_its_topic_gets_keep() {
    let node = Node::start();
    node.run("ledgermq topic create jobs; ledgermq send jobs --count 3");
    let file =
        "[topics.jobs]\nkeep = 'unacknowledged'\n[groups.late]\nfrom = 'last'\nsubscriptions = ['jobs']";
    let asked = node.ends(2, &apply(file, "")).out;
    assert!(asked.contains("3 unacknowledged messages of topic jobs"), "{asked}");
    let places =
        ["subscription of consumer group late", "~ topic jobs"].map(|step| asked.find(step).expect(step));
    assert!(places[0] < places[1], "{asked}");
    node.run(&apply(file, "--yes"));
    node.run(&apply(file, "--check"));
}
