//! Joined sends, timers, transactions and readers.

use std::time::{Duration, SystemTime};

use client::{Client, ErrorKind, Message, Resolution, Start};
use futures::future::join_all;
use testkit::{PATIENCE, Printing, Process, command};

use super::{HOUR, bodies, calls, connect, node, run, soon, stored};

#[tokio::test]
async fn concurrent_sends_share_calls_and_a_wrong_one_fails_alone() {
    const COUNT: usize = 2_000;
    let machines = node(&["topic create orders --type fifo --queues 4"]);
    let client = connect(&machines, 1).await;
    let message = |number: usize| {
        let message = Message::new("orders", number.to_string()).message_group(format!("g{}", number % 7));
        match number {
            300 => message.tag("a|b"),
            600 => message.property("LEDGERMQ_ACK", "a receipt"),
            900 => message.timer_key("without a delay"),
            _ => message,
        }
    };
    let results = soon(join_all((0..COUNT).map(|number| client.send(message(number))))).await;
    let failed =
        results.iter().enumerate().filter_map(|(number, result)| Some((number, result.as_ref().err()?)));
    let failed: Vec<_> =
        failed.map(|(number, error)| (number, error.kind(), error.is_outcome_unknown())).collect();
    assert_eq!(failed, [300, 600, 900].map(|number| (number, ErrorKind::Invalid, false)));

    let calls = calls(&machines, 1);
    assert!(calls < COUNT / 10, "{calls}");

    let all = stored(&client, "orders").await;
    for group in 0..7 {
        let own = all.iter().filter(|message| message.message_group() == Some(&format!("g{group}")));
        let sent = (group..COUNT).step_by(7).filter(|number| results[*number].is_ok());
        assert_eq!(bodies(own), sent.map(|number| number.to_string()).collect::<Vec<_>>());
    }
    for message in &all {
        let sent = results[message.text().unwrap().parse::<usize>().unwrap()].as_ref().unwrap();
        assert_eq!(
            (&*sent.id, sent.queue, sent.offset),
            (message.id(), Some(message.queue()), Some(message.offset()))
        );
    }
    let twice = message(1);
    assert!(!client.send(twice.clone()).await.unwrap().is_repeat);
    assert!(client.send(twice).await.unwrap().is_repeat);
}

#[tokio::test]
async fn more_bytes_than_the_queue_holds_keep_their_order() {
    let machines = node(&["topic create large --type fifo --queues 1"]);
    let client = connect(&machines, 1).await;
    // Small messages would fit while a large one before them waits for room.
    let message =
        |number: u8| Message::new("large", vec![number; if number.is_multiple_of(2) { 4 << 20 } else { 1 }]);
    let results = soon(join_all((0..20).map(|number| client.send(message(number).message_group("g"))))).await;
    assert!(results.into_iter().map(|result| result.unwrap().offset).eq((0..20).map(Some)));
    let too_large = client.send(Message::new("large", vec![0; 40 << 20])).await;
    assert_eq!(too_large.unwrap_err().kind(), ErrorKind::Invalid);
}

#[tokio::test]
async fn a_full_topic_takes_what_fits_and_the_rest_when_it_has_room() {
    let machines = node(&[
        "topic create jobs --queues 1 --keep unacknowledged --max-backlog 5",
        "group create g",
        "group subscribe g jobs",
    ]);
    let client = connect(&machines, 1).await;
    let jobs = |count| (0..count).map(|number: u32| Message::new("jobs", number.to_string()));
    let mut sending = Vec::new();
    for job in jobs(40) {
        sending.push(client.enqueue(job).await);
    }
    // No worker runs yet, so the rest of its call still waits for room.
    soon(sending.remove(0)).await.unwrap();
    let worker = client.worker("g", "jobs").concurrency(4).max_jobs(35).run(|_| async { Ok(()) });
    let (results, summary) = soon(async { tokio::join!(join_all(sending), worker) }).await;
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(summary.unwrap().done, 35);

    let impatient =
        Client::builder().endpoints(&machines.address(1, 0)).timeout(Duration::ZERO).connect().await.unwrap();
    soon(async {
        // On a busy machine its only attempt can time out.
        loop {
            let error = impatient.send(Message::new("jobs", "too many")).await.unwrap_err();
            if error.kind() != ErrorKind::Unavailable {
                break assert_eq!(
                    (error.kind(), error.code(), error.is_outcome_unknown()),
                    (ErrorKind::Busy, Some(42900), false)
                );
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_full_topic_takes_what_fits_also_after_an_attempt_without_an_answer() {
    let machines = node(&[
        "topic create jobs --type fifo --queues 1 --keep unacknowledged --max-backlog 5",
        "group create g --fifo",
        "group subscribe g jobs",
    ]);
    let client = connect(&machines, 1).await;
    let job = |number: u64| Message::new("jobs", number.to_string()).message_group("one");
    client.send(job(0)).await.unwrap();
    machines.signal(1, "STOP");
    let mut sending = std::pin::pin!(client.send_all((1..=5).map(job)));
    // Longer than one attempt.
    assert!(tokio::time::timeout(Duration::from_secs(4), &mut sending).await.is_err());
    machines.signal(1, "CONT");
    let mut reader = client.reader("jobs").open().await.unwrap();
    for number in 0..5 {
        assert_eq!(soon(reader.next()).await.unwrap().unwrap().text(), Ok(&*number.to_string()));
    }
    let worker = tokio::spawn(client.worker("g", "jobs").max_jobs(6).run(|_| async { Ok(()) }));
    assert!(soon(sending).await.into_iter().map(|sent| sent.unwrap().offset).eq((1..=5).map(Some)));
    soon(worker).await.unwrap().unwrap();
}

#[tokio::test]
async fn timers_and_transactions_decide_what_a_reader_gets() {
    let machines = node(&["topic create events --type mixed --queues 2"]);
    let client = connect(&machines, 1).await;
    client.send(Message::new("events", "before")).await.unwrap();
    let mut reader = client.reader("events").from(Start::Last).open().await.unwrap();
    let timer = |key: &str, body: &'static str| Message::new("events", body).timer_key(key).delay(HOUR);
    let sent = client.send_all([timer("a", "replaced"), timer("b", "cancelled"), timer("a", "moved")]).await;
    assert!(sent.into_iter().all(|sent| sent.unwrap().offset.is_none()));
    assert!(client.cancel_timer("events", "b").await.unwrap());
    assert!(!client.cancel_timer("events", "b").await.unwrap());
    assert_eq!(client.cancel_timer("missing", "b").await.unwrap_err().kind(), ErrorKind::NotFound);
    assert!(client.move_timer("events", "a", SystemTime::now()).await.unwrap());
    assert_eq!(soon(reader.next()).await.unwrap().unwrap().text(), Ok("moved"));
    let positions = reader.positions();

    let rolled_back = client.begin(Message::new("events", "rolled back")).await.unwrap();
    rolled_back.rollback().await.unwrap();
    assert_eq!(rolled_back.commit().await.unwrap_err().kind(), ErrorKind::Invalid);
    client.begin(Message::new("events", "committed")).await.unwrap().commit().await.unwrap();
    assert_eq!(soon(reader.next()).await.unwrap().unwrap().text(), Ok("committed"));
    drop(client.begin(Message::new("events", "checked")).await.unwrap());
    tokio::select! {
        ended = client.answer_checks("events", |_| async { Resolution::Commit }) => panic!("{ended:?}"),
        next = soon(reader.next()) => assert_eq!(next.unwrap().unwrap().text(), Ok("checked")),
    }

    let (mut resumed, mut rest) =
        (client.reader("events").resume(positions).to_end().open().await.unwrap(), Vec::new());
    while let Some(message) = resumed.next().await.unwrap() {
        rest.push(message.text().unwrap().to_owned());
    }
    rest.sort();
    assert_eq!(rest, ["checked", "committed"]);
    assert_eq!(run(&machines, "timer list events")["timers"], serde_json::json!([]));
}

/// No watch gets through a gateway, and a route names only the gateway that it came through.
#[tokio::test]
async fn the_library_and_a_command_move_from_one_gateway_to_another() {
    let machines = node(&["topic create orders"]);
    let [first, _second] = [2, 3].map(|machine| {
        let (nodes, own) = (machines.address(1, 0), machines.address(machine, 0));
        let gateway = command(&["gateway", "--grpc-only", "--nodes", &nodes, "--bind", &own]);
        let gateway = Process::logged(gateway, machines.path(&format!("gateway{machine}.log")));
        gateway.until_logged("node answers");
        gateway.until_logged("listening");
        gateway
    });
    let both = format!("{},{}", machines.address(2, 0), machines.address(3, 0));
    let following =
        Printing::start(&["receive", "orders", "-g", "g", "--follow", "-o", "json", "--endpoint", &both]);
    let client = Client::builder().endpoints(&both).timeout(PATIENCE).connect().await.unwrap();
    client.send(Message::new("orders", "one")).await.unwrap();
    assert!(following.line().contains("\"one\""));
    first.kill();
    client.send(Message::new("orders", "two")).await.unwrap();
    while !following.line().contains("\"two\"") {}
}
