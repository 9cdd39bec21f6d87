//! Refusals and limits that need a certain client or moment: each is listed, and jobs are counted in their true state.

use broker::Caller;
use broker::limits::SEARCHES_MAX;
use machine::catalog::TopicType;
use proto::admin::{self, ListStuckRequest, TopicSettings};
use proto::v2::{self, Message};
use testkit::{PATIENCE, test_deadline};
use tokio::time::{Duration, Instant};

use super::stuck::{at_once, found, mended};
use crate::edge::operator::Operator;
use crate::edge::sessions::subscribe;
use crate::edge::support::*;

async fn why(operator: &Operator, job: &Message) -> admin::ExplainDeliveryResponse {
    let (id, topic, group) = (system(job).message_id.clone(), "jobs".into(), "workers".into());
    let request = admin::ExplainDeliveryRequest { id, topic, group, place: None };
    operator.admin().explain_delivery(request).await.expect("an answer").into_inner()
}

#[tokio::test]
async fn a_lease_that_a_simple_consumer_makes_longer_is_running_and_a_shorter_one_is_delayed() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    operator.topic("jobs", 1, TopicSettings::default()).await;
    operator.send("jobs", &["a"]).await;
    let mut handle = receipt(&operator.lease("jobs", "workers", 1).await[0]);
    for (hours, expected) in [(2, (1, 0)), (1, (0, 1)), (3, (1, 0))] {
        subscribe(&operator.client, "workers", "jobs", "*").await;
        let change = v2::ChangeInvisibleDurationRequest {
            group: Some(resource("workers")),
            topic: Some(resource("jobs")),
            receipt_handle: handle.clone(),
            invisible_duration: Some(seconds(hours * 3_600)),
            ..Default::default()
        };
        // A repeat finds another end of the lease, and must mean the same.
        for _ in 0..2 {
            let request = operator.client.request(change.clone());
            let answer = operator.client.stub.clone().change_invisible_duration(request).await;
            let answer = answer.expect("an answer").into_inner();
            assert_eq!(answer.status, Some(ok()));
            handle = answer.receipt_handle;
        }
        let deadline = test_deadline();
        loop {
            let usage = operator.admin().list_usage(admin::ListUsageRequest { topic: "jobs".into() }).await;
            let jobs = usage.expect("an answer").into_inner().jobs;
            if jobs.first().is_some_and(|jobs| (jobs.running, jobs.delayed) == expected) {
                break;
            }
            assert!(Instant::now() < deadline, "{hours} hours: {jobs:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test]
async fn a_retry_that_waits_for_the_retry_of_its_client_is_listed() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    operator.topic("jobs", 1, TopicSettings::default()).await;
    let group =
        admin::CreateGroupRequest { name: "workers".into(), isolate_retries: true, ..Default::default() };
    operator.admin().create_group(group).await.expect("a group");
    operator.send("jobs", &["a", "b"]).await;
    let jobs = operator.lease("jobs", "workers", 2).await;
    subscribe(&operator.client, "workers", "jobs", "*").await;
    for job in &jobs {
        operator.client.nack("jobs", "workers", job).await;
    }
    let for_an_hour = v2::ReceiveMessageRequest {
        invisible_duration: Some(seconds(3_600)),
        ..receive("jobs", "workers", 20_000)
    };
    let (_, first) = operator.client.receive(for_an_hour).await;
    let held = found(&mut operator.admin(), &at_once(), "retry_isolation", |_| true).await;
    assert_eq!(
        (&*held.topic, &*held.group, &*held.effect, held.messages),
        ("jobs", "workers", "holds_back", 1)
    );
    subscribe(&operator.client, "workers", "jobs", "*").await;
    assert_eq!(why(&operator, &jobs[1]).await.cause, "retry_isolation");
    operator.client.ack("jobs", "workers", &first).await;
    mended(&mut operator.admin(), &at_once(), "retry_isolation").await;
}

#[tokio::test]
async fn a_retried_message_names_the_later_one_that_it_waits_for() {
    let server = Server::start().await;
    let operator = Operator::at(server.address);
    server.topic("jobs", TopicType::Fifo, 1).await;
    let job = |text| message_with("jobs", text, |system| system.message_group = Some("one".into()));
    operator.client.send(job("a")).await;
    let failed = operator.lease("jobs", "workers", 1).await.remove(0);
    operator.fail("jobs", "workers", &failed).await;
    operator.client.send(job("b")).await;
    operator.client.receive(push("jobs", "workers", 20_000)).await;
    operator.retry(&operator.letters("workers", "a").await).await;
    let answer = why(&operator, &failed).await;
    assert_eq!((&*answer.reason, answer.behind_offset), ("behind_predecessor", Some(1)), "{answer:?}");
    assert!(answer.sentence.contains("a later message"), "{answer:?}");
}

#[tokio::test]
async fn too_many_searches_and_a_change_of_type_are_listed_with_their_topic() {
    let server = Server::start().await;
    let mut admin = Operator::at(server.address).admin();
    server.topic("jobs", TopicType::Normal, 1).await;
    let broker = server.edge.as_ref().and_then(|edge| edge.state.upgrade()).expect("the edge runs");
    let (caller, mut turns) = (Caller::default(), Vec::new());
    for _ in 0..SEARCHES_MAX {
        turns.push(broker.search_turn(&caller, "jobs", test_deadline()).await.expect("a turn"));
    }
    assert!(broker.search_turn(&caller, "jobs", Instant::now()).await.is_err());
    let refused = found(&mut admin, &at_once(), "node_limit", |it| it.topic == "jobs").await;
    assert!(refused.cause.contains("too many searches"), "{refused:?}");

    // A topic is closed only for a moment, so its type changes until a count meets one.
    let changes = async {
        for kind in [TopicType::Lite, TopicType::Normal].into_iter().cycle() {
            let deadline = Instant::now() + PATIENCE;
            server
                .node
                .topics()
                .update("jobs", Some(kind), None, Default::default(), deadline)
                .await
                .expect("changed");
        }
    };
    let default = ListStuckRequest::default();
    tokio::select! {
        () = changes => unreachable!("the changes have no end"),
        closed = found(&mut admin, &default, "type_change", |_| true) => assert_eq!(closed.topic, "jobs"),
    }
}
