//! The worker: the ends of jobs, its leases, and its shutdown.

use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::{Client, ErrorKind, Failure, Job, Message, Summary};
use testkit::PATIENCE;
use tokio::sync::{mpsc, oneshot};

use super::{HOUR, bodies, connect, node, run, soon, stored};

#[tokio::test]
async fn a_shared_result_is_stored_for_each_job_unless_its_id_was_chosen() {
    let machines = node(&["topic create jobs", "topic create results", "group create g"]);
    let client = connect(&machines, 1).await;
    for body in ["a", "b"] {
        client.send(Message::new("jobs", body)).await.unwrap();
    }
    let shared = vec![Message::new("results", "each"), Message::new("results", "once").id("chosen")];
    let worker = client.worker("g", "jobs").max_jobs(2).run(move |_| {
        let results = shared.clone();
        async move { Ok(results) }
    });
    assert_eq!(soon(worker).await.unwrap(), Summary { done: 2, ..Summary::default() });
    let results = stored(&client, "results").await;
    let mut results = bodies(&results);
    results.sort_unstable();
    assert_eq!(results, ["each", "each", "once"]);
}

#[tokio::test]
async fn a_job_ends_as_its_handler_says() {
    let machines =
        node(&["topic create jobs", "topic create results", "group create g --max-attempts 2 --retry 100ms"]);
    let client = connect(&machines, 1).await;
    for body in ["plain", "two results", "second try", "error", "never", "panic", "wrong result"] {
        client.send(Message::new("jobs", body)).await.unwrap();
    }
    let result = |body: &'static str| Message::new("results", body);
    let worker = client.worker("g", "jobs").concurrency(3).max_jobs(11).run(move |job| async move {
        match (job.text()?, job.attempt()) {
            ("plain", _) => Ok(Vec::new()),
            ("two results", _) => Ok(vec![result("a"), result("b")]),
            ("second try", 1) => Err(Failure::retry("not yet").after(Duration::ZERO)),
            ("second try", _) => Ok(vec![result("c")]),
            ("error", _) => Err("x".parse::<u8>().unwrap_err().into()),
            ("never", _) => Err(Failure::never_retry("no such customer")),
            ("wrong result", _) => Ok(vec![result("lost"), result("")]),
            (body, _) => panic!("in {body}"),
        }
    });
    assert_eq!(soon(worker).await.unwrap(), Summary { done: 3, failed: 8, ..Summary::default() });
    let results = stored(&client, "results").await;
    let mut results = bodies(&results);
    results.sort_unstable();
    assert_eq!(results, ["a", "b", "c"]);

    // A receive makes dead letters of the jobs whose last attempt has failed.
    let idle = client.worker("g", "jobs").until_idle(Duration::from_secs(1)).run(|_| async { Ok(()) });
    assert_eq!(soon(idle).await.unwrap(), Summary::default());
    let letters = run(&machines, "dlq list g").to_string();
    for (reason, count) in [
        ("invalid digit", 2),
        ("no such customer", 1),
        ("panicked: in panic", 2),
        ("cannot store the results", 2),
    ] {
        assert_eq!(letters.matches(reason).count(), count, "{reason}: {letters}");
    }
}

#[tokio::test]
async fn a_worker_keeps_the_jobs_that_it_runs_and_gives_them_back_at_its_end() {
    const LEASE: Duration = Duration::from_secs(12);
    let machines = node(&["topic create jobs --queues 1"]);
    let client = connect(&machines, 1).await;
    for body in ["one", "two", "three"] {
        client.send(Message::new("jobs", body)).await.unwrap();
    }
    let ((stop, stopped), (starts, mut started)) = (oneshot::channel::<()>(), mpsc::channel(8));
    let worker = client.worker("g", "jobs").concurrency(2).lease(LEASE).grace(Duration::ZERO);
    let worker = tokio::spawn(worker.shutdown(async move { stopped.await.unwrap() }).run(move |job| {
        starts.try_send(job).unwrap();
        pending::<Result<(), Failure>>()
    }));
    let running = [soon(started.recv()).await.unwrap(), soon(started.recv()).await.unwrap()];

    let other = client.consumer("g", "jobs").lease(HOUR);
    let third = other.receive(8, PATIENCE).await.unwrap();
    assert_eq!(bodies(third.iter().map(|job| &**job)), ["three"]);
    assert!(
        other.receive(8, LEASE + Duration::from_secs(1)).await.unwrap().is_empty(),
        "the leases are extended"
    );
    assert!(!running.iter().any(Job::is_lease_lost));

    stop.send(()).unwrap();
    assert_eq!(soon(worker).await.unwrap().unwrap(), Summary { given_back: 2, ..Summary::default() });
    let again = other.receive(8, PATIENCE).await.unwrap();
    assert_eq!(again.iter().map(Job::attempt).collect::<Vec<_>>(), [1, 1]);
    assert!(other.ack_all(&[again, third].concat()).await.iter().all(Result::is_ok));
    assert_eq!(run(&machines, "group describe g")["lag"], 0);
}

#[tokio::test]
async fn a_worker_with_many_places_needs_few_entries_of_the_log() {
    const JOBS: u64 = 4_000;
    let machines = node(&["topic create jobs"]);
    let client = connect(&machines, 1).await;
    let sent = client.send_all((0..JOBS).map(|_| Message::new("jobs", "x"))).await;
    assert!(sent.iter().all(Result::is_ok));
    let entries = || machines.group(1, "g1")["committed"].as_u64().unwrap();
    let before = entries();
    let worker = client.worker("g", "jobs").concurrency(1_000).max_jobs(JOBS).run(|_| async { Ok(()) });
    assert_eq!(soon(worker).await.unwrap().done, JOBS);
    let written = entries() - before;
    assert!(written < JOBS / 64, "{written}");
}

#[tokio::test]
async fn a_handler_sees_the_loss_of_its_lease_and_its_result_is_dropped() {
    let machines = Arc::new(node(&["topic create jobs", "topic create results"]));
    let client = connect(&machines, 1).await;
    client.send(Message::new("jobs", "one")).await.unwrap();
    let frozen = machines.clone();
    let worker = client.worker("g", "jobs").lease(Duration::from_secs(2)).max_jobs(1).run(move |job| {
        let machines = frozen.clone();
        async move {
            machines.signal(1, "STOP");
            job.lease_lost().await;
            machines.signal(1, "CONT");
            Ok(Message::new("results", "too late"))
        }
    });
    let summary = soon(worker).await.unwrap();
    assert!(summary.lost > 0 && summary.done == 0, "{summary:?}");
    assert!(stored(&client, "results").await.is_empty());
    let again = client.consumer("g", "jobs").receive(1, PATIENCE).await.unwrap();
    assert!(again[0].attempt() > 1);
}

#[tokio::test]
async fn the_jobs_of_a_message_group_run_in_order_also_after_a_failure() {
    let machines = node(&["topic create jobs --type fifo", "group create g --fifo --retry 100ms"]);
    let client = connect(&machines, 1).await;
    let sent = client
        .send_all(["a", "b", "c", "d"].map(|body| Message::new("jobs", body).message_group("one")))
        .await;
    assert!(sent.iter().all(Result::is_ok));
    let seen = Arc::new(Mutex::new(Vec::new()));
    let noted = seen.clone();
    let worker = client.worker("g", "jobs").concurrency(8).max_jobs(5).run(move |job| {
        let step = format!("{}{}", job.text().unwrap(), job.attempt());
        noted.lock().unwrap().push(step.clone());
        async move { if step == "b1" { Err(Failure::retry("once")) } else { Ok(()) } }
    });
    assert_eq!(soon(worker).await.unwrap().done, 4);
    assert_eq!(*seen.lock().unwrap(), ["a1", "b1", "b2", "c1", "d1"]);
}

#[tokio::test]
async fn a_refusal_that_every_job_would_get_stops_the_worker_and_costs_no_attempt() {
    let machines = node(&[
        "topic create jobs",
        "topic create results --read-only",
        "topic create ordered --type fifo",
        "topic create chats --type lite",
    ]);
    let client = connect(&machines, 1).await;
    client.send(Message::new("jobs", "one")).await.unwrap();
    for (topic, kind) in [("results", ErrorKind::Denied), ("ordered", ErrorKind::Invalid)] {
        let worker =
            client.worker("g", "jobs").run(move |_| async move { Ok(Message::new(topic, "refused")) });
        assert_eq!(soon(worker).await.unwrap_err().kind(), kind);
    }
    assert_eq!(client.consumer("g", "jobs").receive(1, PATIENCE).await.unwrap()[0].attempt(), 1);
    let of_lite = client.worker("g", "chats").run(|_| async { Ok(()) });
    assert!(soon(of_lite).await.unwrap_err().to_string().contains("lite topics"));
    let filtered = client.worker("g", "jobs").sql("not a condition (").run(|_| async { Ok(()) });
    assert_eq!(soon(filtered).await.unwrap_err().kind(), ErrorKind::Invalid);
}

#[tokio::test]
async fn a_shutdown_does_not_wait_for_the_end_of_an_outage() {
    let mut machines = node(&["topic create jobs"]);
    let client = Client::builder().endpoints(&machines.address(1, 0)).timeout(HOUR).connect().await.unwrap();
    client.send(Message::new("jobs", "one")).await.unwrap();
    let ((stop, stopped), (starts, mut started)) = (oneshot::channel::<()>(), mpsc::channel(8));
    let worker = client.worker("g", "jobs").concurrency(2).lease(HOUR).grace(Duration::ZERO);
    let worker = tokio::spawn(worker.shutdown(async move { stopped.await.unwrap() }).run(move |job| {
        starts.try_send(job).unwrap();
        pending::<Result<(), Failure>>()
    }));
    soon(started.recv()).await.unwrap();

    machines.kill(1);
    stop.send(()).unwrap();
    assert_eq!(soon(worker).await.unwrap().unwrap(), Summary { unknown: 1, ..Summary::default() });
}
