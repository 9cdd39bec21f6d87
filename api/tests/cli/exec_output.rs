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

/// Starts a node with a command `job`, which prints its body, waits until all three jobs have done so, and then runs `rest`.
fn node_with_overlapping_jobs(rest: &str) -> Node {
    let node = node_with_jobs();
    let job = format!(
        "job=$(cat); printf $job; touch began-$job
         until [ -e began-1 -a -e began-2 -a -e began-3 ]; do sleep 0.1; done
         {rest}"
    );
    std::fs::write(node.scratch.path().join("job"), job).unwrap();
    node
}

#[test]
fn the_outputs_of_concurrent_commands_do_not_mix() {
    // The first output stays in memory. The others are too large for that, and one of them belongs to a job that fails.
    let node = node_with_overlapping_jobs(
        "head -c $((job * 3000000)) /dev/zero | tr '\\0' $job; echo; [ $job != 3 ]",
    );
    node.fails(0, &format!("{} --concurrency 3 --exec 'sh job' > out", work("g")), &["2 jobs done"]);
    assert_eq!(node.run("tr -s 123 < out | sort"), "1\n2\n3\n");
    assert_eq!(node.run("wc -c < out").trim(), "18000006");
}

#[test]
fn a_command_that_hangs_holds_back_no_other_output_and_keeps_its_own() {
    let node = node_with_overlapping_jobs("[ $job != 1 ] || sleep 600; echo");
    let worker = format!("{} --concurrency 3 --timeout 5s --exec 'sh job'", work("g"));
    let printed = node.run(&worker);
    assert!(["2\n3\n1", "3\n2\n1"].contains(&printed.as_str()), "{printed:?}");
}

#[test]
fn a_full_file_keeps_no_part_of_a_concurrent_output() {
    let node = node_with_overlapping_jobs("head -c 199999 /dev/zero");
    let worker = format!("{} --concurrency 3 --exec 'sh job'", work("g"));
    node.fails(1, &format!("trap '' XFSZ; ulimit -f 300; {worker} >> out"), &["1 job done", "cannot write"]);
    assert_eq!(node.run("wc -c < out").trim(), "200000");
}
