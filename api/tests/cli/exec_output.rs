//! `receive --exec` acknowledges a job only after its output has arrived.

use super::shell::Node;

/// Starts a node whose topic `jobs` has three jobs.
fn node_with_jobs() -> Node {
    let node = Node::start();
    node.run("ledgermq topic create jobs --queues 1; seq 3 | ledgermq send jobs --lines");
    node
}

fn work(group: &str) -> String {
    format!("ledgermq receive jobs -g {group} --max 3 --wait 60s")
}

#[test]
fn a_job_returns_if_the_reader_ends_without_its_output() {
    let node = node_with_jobs();
    // The reader takes one byte, so a write has succeeded before its end.
    let reader = "dd bs=1 count=1 status=none";
    for (group, options) in [("one", ""), ("many", "--concurrency 3"), ("json", "-o json 2>&1 > /dev/null")] {
        node.run(&format!("{} --exec 'echo output' {options} | {reader}", work(group)));
        assert_eq!(node.run(&format!("{} -o raw | sort", work(group))), "1\n2\n3\n", "{group}");
    }
}

#[test]
fn a_reader_that_waits_for_the_end_of_the_worker_fails_no_job() {
    let node = node_with_jobs();
    let worker = format!("{} --timeout 4s --exec cat", work("g"));
    let late =
        node.ends(0, &format!("mkfifo ended; {{ {worker} || true; : > ended; }} | {{ cat ended; cat; }}"));
    assert_eq!(late.out, "123");
    assert!(
        late.err.contains("the reader of the pipe is slow") && late.err.contains("3 jobs done"),
        "{late:?}"
    );
}

#[test]
fn a_full_file_keeps_no_part_of_an_output() {
    let node = node_with_jobs();
    // The limit has room for one output and a half. Each output needs several writes.
    let worker = format!("{} --exec 'head -c 200000 /dev/zero'", work("g"));
    node.fails(1, &format!("trap '' XFSZ; ulimit -f 300; {worker} >> out"), &["1 job done", "cannot write"]);
    assert_eq!(node.run("wc -c < out").trim(), "200000");

    node.ends(1, &format!("{} -o json --exec cat 2> /dev/full", work("json")));
    assert_eq!(node.run(&format!("{} -o raw | sort", work("json"))), "1\n2\n3\n");
}
