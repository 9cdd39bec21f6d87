//! `--retention-bytes`: a lower share of a queue asks or warns, and so does a limit without effect.

use super::shell::Node;

fn apply(topic: &str) -> String {
    format!("ledgermq apply -f - <<'END'\n[topics.t]\n{topic}\nEND")
}

#[test]
fn more_queues_lower_the_size_limit_of_each() {
    let node = Node::logged();
    node.run(&apply("queues = 1\nretention_bytes = '2MiB'"));
    let asked = node.ends(2, &apply("queues = 4\nretention_bytes = '1MiB'"));
    assert!(asked.out.contains("above 256KiB in a queue") && asked.err.contains("--yes"), "{asked:?}");
    node.run(&apply("queues = 2\nretention_bytes = '4MiB'"));
    for (flag, share) in [("--queues 4", "above 1MiB"), ("--retention-bytes 2MiB", "above 512KiB")] {
        let done = node.ends(0, &format!("ledgermq topic update t {flag}"));
        assert!(done.err.starts_with("warning: ") && done.err.contains(share), "{flag}: {done:?}");
    }
    assert_eq!(node.ends(0, "ledgermq topic update t --queues 8 --retention-bytes 4MiB").err, "");
    for (topic, share) in [
        ("queues = 16\nretention_bytes = '4MiB'", "above 256KiB"),
        ("queues = 48\nretention_bytes = '6MiB'", "above 128KiB"),
    ] {
        let done = node.ends(0, &apply(topic));
        assert!(done.err.contains("warning: this can delete") && done.err.contains(share), "{done:?}");
    }
}

#[test]
fn a_size_limit_of_a_lite_topic_gets_a_warning() {
    let node = Node::logged();
    for command in [
        "ledgermq topic create t --type lite --retention-bytes 4MiB",
        "ledgermq topic update t --retention-bytes 2MiB",
        apply("type = 'lite'\nretention_bytes = '1MiB'").as_str(),
    ] {
        let done = node.ends(0, command);
        assert!(done.err.contains("has no effect") && !done.err.contains("can delete"), "{done:?}");
    }
}
