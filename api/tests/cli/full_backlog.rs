//! `topic update --keep unacknowledged` and `apply` warn if the stored messages can fill the maximum backlog.

use super::keeping::apply;
use super::shell::Node;

#[test]
fn keeping_warns_if_the_stored_messages_reach_the_maximum_backlog() {
    let node = Node::logged();
    for (topic, max, warns) in [("full", 3, true), ("roomy", 4, false)] {
        node.run(&format!("ledgermq topic create {topic} --queues 1; ledgermq send {topic} --count 3"));
        let done =
            node.ends(0, &format!("ledgermq topic update {topic} --keep unacknowledged --max-backlog {max}"));
        assert_eq!(done.err.contains("can fill its --max-backlog"), warns, "{done:?}");
    }
}

#[test]
fn apply_warns_if_the_stored_messages_reach_the_maximum_backlog() {
    let node = Node::start();
    for (topic, max, warns) in [("full", 3, true), ("roomy", 4, false)] {
        node.run(&format!("ledgermq topic create {topic} --queues 1; ledgermq send {topic} --count 3"));
        let file = format!("[topics.{topic}]\nkeep = 'unacknowledged'\nmax_backlog = {max}");
        let done = node.ends(0, &apply(&file, "--yes"));
        assert_eq!(done.err.contains("can fill its --max-backlog"), warns, "{done:?}");
    }
}
