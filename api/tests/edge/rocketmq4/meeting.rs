//! Messages of the older protocol where they meet FIFO consumer groups and deletions.

use std::time::Duration;

use futures::FutureExt;
use machine::catalog::TopicType;
use proto::admin::admin_client::AdminClient;
use proto::admin::admin_server::Admin;
use proto::admin::resend_result::Kind;
use proto::admin::{
    CreateGroupRequest, DeadLetterPlace, DescribeGroupRequest, ListDeadLettersRequest, ListLagsRequest,
    ListUsageRequest, ResendDeadLettersRequest,
};
use testkit::{LOOK_EVERY, PATIENCE, test_deadline};
use tonic::Request;

use super::client::*;
use super::consuming::send_back;
use crate::edge::support::*;

#[tokio::test]
async fn a_fifo_group_keeps_the_order_of_a_queue_also_after_a_spread() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let topics = server.node.topics();
    topics.update("orders", None, Some(2), Default::default(), test_deadline()).await.unwrap();
    topics.spread("orders", Duration::from_secs(60), test_deadline()).await.unwrap();
    server.node.catalog_changes().wait_for(|it| it.topics["orders"].mapping.generation == 1).await.unwrap();
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    admin
        .create_group(CreateGroupRequest { name: "g".into(), fifo: true, ..Default::default() })
        .await
        .unwrap();
    let (mut older, newer) = (Older::connect(remoting.broker, "p").await, server.client("c").await);
    assert_eq!(older.sends("orders", "created", &[]).await.ok().field("queueId"), "0");
    let (_, leased) = newer.receive(receive("orders", "g", 10_000)).await;
    older.sends("orders", "paid", &[]).await.ok();
    newer.send(message("orders", "without order")).await;
    assert_eq!(newer.bodies(receive("orders", "g", 10_000)).await, ["without order"]);
    newer.ack("orders", "g", &leased).await;
    assert_eq!(newer.bodies(receive("orders", "g", 10_000)).await, ["paid"]);
}

#[tokio::test]
async fn only_a_fifo_group_is_told_of_the_order_of_a_queue() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    let library = ::client::Client::connect(&server.address.to_string()).await.unwrap();
    let mut older = Older::connect(remoting.broker, "p").await;
    older.sends("orders", "created", &[]).await.ok();
    for (name, fifo) in [("ordered", true), ("free", false)] {
        let group = CreateGroupRequest { name: name.into(), fifo, ..Default::default() };
        admin.create_group(group).await.unwrap();
        let jobs = library.consumer(name, "orders").receive(1, PATIENCE).await.unwrap();
        assert_eq!(jobs[0].in_queue_order(), fifo);
    }
}

#[tokio::test]
async fn a_dead_letter_outlives_its_original_but_not_its_consumer_group() {
    let server = Server::start_with(2, |_| {}).await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("orders", "bad", &[]).await.ok();
    let first = client.pulls("g", "orders", 0).await.remove(0);
    send_back(&mut client, &first).await;
    let retry = client.pulls("g", "%RETRY%g", 0).await.remove(0);
    server.node.topics().delete("orders", test_deadline()).await.unwrap();
    send_back(&mut client, &retry).await;

    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    let list = ListDeadLettersRequest { group: "g".into(), ..Default::default() };
    let letter = admin.list_dead_letters(list.clone()).await.unwrap().into_inner().dead_letters.remove(0);
    assert_eq!((&letter.body[..], letter.topic.as_str(), letter.attempts), (&b"bad"[..], "orders", 2));
    let places = vec![DeadLetterPlace { queue: letter.queue, offset: letter.offset, ..Default::default() }];
    let resend = ResendDeadLettersRequest { group: "g".into(), places, ..Default::default() };
    let mut resend =
        async || admin.resend_dead_letters(resend.clone()).await.unwrap().into_inner().results[0].kind();
    assert_eq!(resend().await, Kind::TopicGone);
    server.topic("orders", TopicType::Mixed, 1).await;
    assert_eq!([resend().await, resend().await], [Kind::Resent, Kind::Already]);
    let again = client.pulls("g", "orders", 0).await;
    assert_eq!((again.len(), again[0].body.as_str(), again[0].failed_attempts), (1, "bad", 0));
    assert_eq!(admin.list_dead_letters(list).await.unwrap().into_inner().dead_letters, []);

    server.node.topics().delete_group("g", test_deadline()).await.unwrap();
    assert_eq!(server.node.catalog().topics.keys().collect::<Vec<_>>(), ["orders"]);
}

#[tokio::test]
async fn a_retry_counts_in_the_lag_before_it_is_due_and_before_it_is_read() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("%RETRY%g", "due", &[]).await.ok();
    client.sends("%RETRY%g", "in two hours", &[("DELAY", "18")]).await.ok();
    drop(client);
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    let described =
        admin.describe_group(DescribeGroupRequest { name: "g".into() }).await.unwrap().into_inner();
    assert_eq!(described.queues.iter().map(|queue| queue.lag).sum::<u64>(), 2, "{described:?}");
    let deadline = test_deadline();
    loop {
        let total =
            admin.list_lags(ListLagsRequest::default()).await.unwrap().into_inner().total.unwrap_or_default();
        if (total.messages, total.ready) == (2, 1) {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "{total:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn retries_count_as_jobs_of_the_topic_that_they_came_from() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("orders", "new", &[]).await.ok();
    assert_eq!(client.pulls("g", "orders", 0).await.len(), 1);
    let commit = [("consumerGroup", "g"), ("topic", "orders"), ("queueId", "0"), ("commitOffset", "0")];
    client.call(code::COMMIT, &commit, b"").await.ok();
    client.sends("%RETRY%g", "due", &[]).await.ok();
    client.sends("%RETRY%g", "in two hours", &[("DELAY", "18")]).await.ok();
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    let deadline = test_deadline();
    loop {
        let usage = admin.list_usage(ListUsageRequest { topic: "orders".into() }).await.unwrap().into_inner();
        if usage.jobs.first().is_some_and(|jobs| (jobs.waiting, jobs.delayed) == (2, 1)) {
            break;
        }
        assert!(tokio::time::Instant::now() < deadline, "{usage:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test]
async fn a_dead_letter_without_its_original_is_resent_to_the_queue_of_that_original() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 8).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    for offset in 0..3 {
        client.sends("orders", "bad", &[("UNIQ_KEY", &format!("ID{offset}"))]).await.ok();
        let first = client.pulls("g", "orders", offset).await.remove(0);
        send_back(&mut client, &first).await;
    }
    server.node.topics().delete("orders", test_deadline()).await.unwrap();
    for offset in 0..3 {
        let retry = client.pulls("g", "%RETRY%g", offset).await.remove(0);
        if offset == 0 {
            send_back(&mut client, &retry).await;
        } else {
            // A client sends the copy itself if its send-back has failed.
            let id = format!("ID{offset}");
            let origin =
                [("UNIQ_KEY", &*id), ("DUP_INFO", retry.property("DUP_INFO")), ("RETRY_TOPIC", "orders")];
            client.sends("%DLQ%g", "bad", &origin).await.ok();
        }
    }
    server.topic("orders", TopicType::Mixed, 8).await;

    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    let list = ListDeadLettersRequest { group: "g".into(), ..Default::default() };
    let letters = admin.list_dead_letters(list).await.unwrap().into_inner().dead_letters;
    assert!(letters.len() == 3 && letters.iter().all(|it| it.is_copy), "{letters:?}");
    let places = letters
        .iter()
        .map(|it| DeadLetterPlace { queue: it.queue, offset: it.offset, ..Default::default() })
        .collect();
    admin
        .resend_dead_letters(ResendDeadLettersRequest { group: "g".into(), places, ..Default::default() })
        .await
        .unwrap();
    assert_eq!(client.pulls("g", "orders", 0).await.len(), 3);
}

#[tokio::test]
async fn a_copy_is_marked_although_its_call_is_dropped_after_the_publish() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("%RETRY%g", "creates the topic", &[]).await.ok();
    let service = server.admin_node().service(server.edge.as_ref().unwrap().state.upgrade().unwrap());
    let open = async || {
        let list = ListDeadLettersRequest { group: "g".into(), ..Default::default() };
        service.list_dead_letters(Request::new(list)).await.unwrap().into_inner().dead_letters
    };
    let catalog = server.node.catalog();
    let end = async |topic: &str| {
        let place = server.node.offsets().cursor(&catalog.topics[topic], 0, None, test_deadline()).await;
        place.unwrap().state.end
    };
    // The last poll of a call can already start the mark, so each command gets several rounds.
    for (round, topic) in ["orders", "%RETRY%g"].repeat(8).into_iter().enumerate() {
        let id = format!("ID{round}");
        client.sends("%DLQ%g", "bad", &[("UNIQ_KEY", &*id), ("RETRY_TOPIC", "orders")]).await.ok();
        let letter = open().await.remove(0);
        let places =
            vec![DeadLetterPlace { queue: letter.queue, offset: letter.offset, ..Default::default() }];
        let request =
            Request::new(ResendDeadLettersRequest { group: "g".into(), places, ..Default::default() });
        let (before, deadline) = (end(topic).await, test_deadline());
        let mut call = match topic {
            "orders" => service.resend_dead_letters(request),
            _ => service.retry_dead_letters(request),
        };
        while end(topic).await == before && call.as_mut().now_or_never().is_none() {
            assert!(tokio::time::Instant::now() < deadline, "no copy reaches {topic}");
            tokio::task::yield_now().await;
        }
        drop(call);
        while !open().await.is_empty() {
            assert!(
                tokio::time::Instant::now() < deadline,
                "the dead letter of a copy in {topic} stays open"
            );
            tokio::time::sleep(LOOK_EVERY).await;
        }
        assert_ne!(end(topic).await, before);
    }
}

#[tokio::test]
async fn only_a_copy_is_replaced_by_the_message_that_it_names() {
    let server = Server::start().await;
    let remoting = serve(&server).await;
    server.topic("orders", TopicType::Mixed, 1).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "orders", "*").await.ok();
    client.sends("orders", "hi", &[]).await.ok();
    let first = client.pulls("g", "orders", 0).await.remove(0);
    let place = ("DUP_INFO", first.property("DUP_INFO"));

    // The copy has another id and the properties of libraries, and its body is compressed with Zstandard.
    let properties = packed(&[
        place,
        ("UNIQ_KEY", "NEW"),
        ("MAX_OFFSET", "1"),
        ("rocketmq_RECONSUME_TIMES", "2"),
        ("sw8", "1-a"),
    ]);
    let fields =
        [("b", "%DLQ%g"), ("e", "0"), ("f", "513"), ("g", "1"), ("h", "7"), ("i", properties.as_str())];
    client.call(code::SEND_SHORT, &fields, b"\x28\xb5\x2f\xfd\0\x58\x11\0\0hi").await.ok();
    client.sends("%DLQ%g", "part", &[place]).await.ok();
    for label in ["TAGS", "KEYS", "colour"] {
        client.sends("%DLQ%g", "hi", &[place, (label, "red")]).await.ok();
    }
    client.sends("%RETRY%g", "retried part", &[place]).await.ok();
    let number = client.pulls("g", "%RETRY%g", 0).await[0].number.to_string();
    let fields = [("group", "g"), ("offset", number.as_str()), ("delayLevel", "-1")];
    client.call(code::SEND_BACK, &fields, b"").await.ok();

    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.unwrap();
    let list = ListDeadLettersRequest { group: "g".into(), ..Default::default() };
    let letters = admin.list_dead_letters(list).await.unwrap().into_inner().dead_letters;
    let mut listed: Vec<_> =
        letters.iter().map(|it| (it.is_copy, str::from_utf8(&it.body).unwrap())).collect();
    listed.sort_unstable();
    let own = ["hi", "hi", "hi", "part", "retried part"].map(|body| (true, body));
    assert_eq!(listed[0], (false, "hi"));
    assert_eq!(listed[1..], own);
}
