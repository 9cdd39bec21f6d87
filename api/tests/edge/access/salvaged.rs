//! A salvage or a resent copy needs more than `publish` to pass the limits of a topic, or to learn its keys.

use broker::operations::letter_copies::RETRY_TOPIC;
use machine::access::Role;
use machine::catalog::TopicType;
use proto::admin::admin_client::AdminClient;
use proto::admin::resend_result::Kind;
use proto::admin::{
    CreateTopicRequest, DeadLetterPlace, ResendDeadLettersRequest, ResendDeadLettersResponse,
    SalvagedMessage, StoreSalvagedRequest, StoreSalvagedResponse, TopicSettings,
};
use store::record::MessageRecord;
use testkit::{command, ended};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::support::{Guarded, SECRET, all_but, only, sign_as};
use crate::edge::operator::keeping;

fn signed<T>(user: &str, body: T) -> Request<T> {
    let mut request = Request::new(body);
    sign_as(request.metadata_mut(), Some((user, SECRET)));
    request
}

/// Starts a server with the topic `jobs`. Each user may publish there, and has the right that is its name.
async fn start(settings: TopicSettings) -> (Guarded, AdminClient<Channel>) {
    start_as(TopicType::Normal, settings).await
}

async fn start_as(kind: TopicType, settings: TopicSettings) -> (Guarded, AdminClient<Channel>) {
    let guarded = Guarded::start().await;
    for user in ["publish", "create", "update"] {
        let rights = [("publish", "topic:jobs"), (user, "topic:jobs"), ("update", "group:workers")];
        guarded.user(user, Role::Normal, only(&rights)).await;
    }
    let uri = format!("http://{}", guarded.server.address);
    let mut admin = AdminClient::connect(uri).await.expect("a connection");
    let topic = CreateTopicRequest {
        name: "jobs".into(),
        r#type: kind as i32,
        queues: 1,
        settings: Some(settings),
        ..Default::default()
    };
    admin.create_topic(signed("admin", topic)).await.expect("the topic is created");
    (guarded, admin)
}

async fn salvage(
    admin: &mut AdminClient<Channel>,
    user: &str,
    key: &str,
    born_ms: u64,
) -> Result<StoreSalvagedResponse, Status> {
    let record = MessageRecord {
        message_id: format!("ID{born_ms}"),
        keys: vec![key.into()],
        born_ms,
        body: "x".into(),
        ..Default::default()
    };
    let message =
        SalvagedMessage { record: record.encode(), stored_unix_ms: Some(born_ms), ..Default::default() };
    let request = StoreSalvagedRequest { topic: "jobs".into(), messages: vec![message] };
    Ok(admin.store_salvaged(signed(user, request)).await?.into_inner())
}

#[tokio::test]
async fn only_a_manager_of_the_topic_salvages_beyond_its_maximum_backlog() {
    let (_guarded, mut admin) = start(TopicSettings { max_backlog: Some(1), ..keeping() }).await;
    salvage(&mut admin, "publish", "a", 1).await.expect("the topic has room");
    let refused = salvage(&mut admin, "publish", "b", 2).await.expect_err("the topic is full");
    assert!(
        refused.code() == Code::ResourceExhausted && refused.message().contains("maximum backlog"),
        "{refused:?}"
    );
    salvage(&mut admin, "create", "c", 3).await.expect("it passes the maximum");
    salvage(&mut admin, "update", "d", 4).await.expect("it passes the maximum");
}

#[tokio::test]
async fn only_a_manager_of_the_topic_salvages_past_its_type() {
    let (_guarded, mut admin) = start_as(TopicType::Fifo, TopicSettings::default()).await;
    let refused = salvage(&mut admin, "publish", "a", 1).await.expect_err("it has no message group");
    assert!(refused.message().contains("accepts FIFO"), "{refused:?}");
    salvage(&mut admin, "create", "b", 2).await.expect("it passes the type");
    salvage(&mut admin, "update", "c", 3).await.expect("it passes the type");

    let (_guarded, mut admin) = start_as(TopicType::Lite, TopicSettings::default()).await;
    salvage(&mut admin, "create", "a", 1).await.expect_err("no consumer could read it");
}

#[tokio::test]
async fn a_salvage_does_not_tell_a_producer_which_keys_exist() {
    let (_guarded, mut admin) = start(TopicSettings { compact: Some(true), ..Default::default() }).await;
    salvage(&mut admin, "create", "alice", 3_000).await.unwrap();
    assert_eq!(salvage(&mut admin, "create", "alice", 2_000).await.unwrap().outdated, 1);
    let answer = salvage(&mut admin, "publish", "alice", 1_000).await.unwrap();
    assert_eq!(answer, StoreSalvagedResponse::default());
}

/// Stores a copy for `jobs` as a dead letter, and returns the request that resends it.
async fn dead_copy(guarded: &Guarded, admin: &mut AdminClient<Channel>) -> ResendDeadLettersRequest {
    guarded.group("workers").await;
    let copy = MessageRecord {
        message_id: "COPY".into(),
        properties: vec![(RETRY_TOPIC.into(), "jobs".into())],
        body: "x".into(),
        ..Default::default()
    };
    let messages = vec![SalvagedMessage { record: copy.encode(), ..Default::default() }];
    let request = StoreSalvagedRequest { topic: "%DLQ%workers".into(), messages };
    admin.store_salvaged(signed("admin", request)).await.expect("the copy is a dead letter");

    let places = vec![DeadLetterPlace { queue: 0, offset: 0, ..Default::default() }];
    ResendDeadLettersRequest { group: "workers".into(), places, refusals_as_results: true }
}

fn assert_open(answer: Result<Response<ResendDeadLettersResponse>, Status>, kind: Kind, reason: &str) {
    let results = answer.expect("a refusal is a result").into_inner().results;
    assert!(results[0].kind() == kind && results[0].reason.contains(reason), "{results:?}");
}

#[tokio::test]
async fn a_refused_copy_and_a_quota_do_not_stop_the_other_copies() {
    let (guarded, mut admin) =
        start(TopicSettings { max_messages_per_s: Some(2), ..Default::default() }).await;
    let mut request = dead_copy(&guarded, &mut admin).await;
    for (offset, topic) in (1..).zip(["forbidden", "jobs", "jobs", "jobs"]) {
        let copy = MessageRecord {
            message_id: format!("COPY{offset}"),
            properties: vec![(RETRY_TOPIC.into(), topic.into())],
            body: "x".into(),
            ..Default::default()
        };
        let messages = vec![SalvagedMessage { record: copy.encode(), ..Default::default() }];
        let store = StoreSalvagedRequest { topic: "%DLQ%workers".into(), messages };
        admin.store_salvaged(signed("admin", store)).await.expect("the copy is a dead letter");
        request.places.push(DeadLetterPlace { queue: 0, offset, ..Default::default() });
    }
    let places = request.places[1..2].to_vec();
    let older = ResendDeadLettersRequest { places, refusals_as_results: false, ..request.clone() };
    let refused = admin.resend_dead_letters(signed("publish", older)).await.expect_err("it knows no refusal");
    assert_eq!(refused.code(), Code::PermissionDenied);
    let answer = admin.resend_dead_letters(signed("publish", request)).await.expect("each has a result");
    let kinds: Vec<Kind> = answer.get_ref().results.iter().map(|result| result.kind()).collect();
    assert_eq!(kinds, [Kind::Resent, Kind::Refused, Kind::Resent, Kind::Resent, Kind::Resent]);
}

#[tokio::test]
async fn only_a_manager_of_the_topic_resends_a_copy_past_its_type_or_read_only_flag() {
    for (kind, read_only, refusal) in [
        (TopicType::Normal, Some(true), Some("read-only")),
        (TopicType::Fifo, None, Some("accepts FIFO")),
        (TopicType::Delay, None, None),
        (TopicType::Transaction, None, None),
    ] {
        let (guarded, mut admin) = start_as(kind, TopicSettings { read_only, ..Default::default() }).await;
        let request = dead_copy(&guarded, &mut admin).await;
        let mut answer = admin.resend_dead_letters(signed("publish", request.clone())).await;
        if let Some(text) = refusal {
            assert_open(answer, Kind::Refused, text);
            answer = admin.resend_dead_letters(signed("update", request)).await;
        }
        assert_eq!(answer.expect("it is resent").into_inner().results[0].kind(), Kind::Resent);
    }
}

#[tokio::test]
async fn a_copy_that_a_quota_refuses_stays_a_dead_letter() {
    let (guarded, mut admin) = start(TopicSettings { max_bytes_per_s: Some(1), ..Default::default() }).await;
    let request = dead_copy(&guarded, &mut admin).await;
    let large =
        MessageRecord { message_id: "LARGE".into(), body: vec![b'x'; 1_000].into(), ..Default::default() };
    let messages = vec![SalvagedMessage { record: large.encode(), ..Default::default() }];
    let overdraw = StoreSalvagedRequest { topic: "jobs".into(), messages };
    admin.store_salvaged(signed("publish", overdraw)).await.expect("one send may exceed a quota");
    let answer = admin.resend_dead_letters(signed("publish", request.clone())).await;
    assert_open(answer, Kind::Throttled, "bytes per second");
    let answer = admin.resend_dead_letters(signed("update", request)).await.expect("it passes the quota");
    assert_eq!(answer.into_inner().results[0].kind(), Kind::Resent);
}

#[tokio::test]
async fn only_a_manager_of_the_topic_resends_a_copy_beyond_its_maximum_backlog() {
    let (guarded, mut admin) = start(TopicSettings { max_backlog: Some(1), ..keeping() }).await;
    let request = dead_copy(&guarded, &mut admin).await;
    salvage(&mut admin, "publish", "a", 1).await.expect("the topic has room");
    let answer = admin.resend_dead_letters(signed("publish", request.clone())).await;
    assert_open(answer, Kind::Refused, "maximum backlog");
    let answer = admin.resend_dead_letters(signed("update", request)).await.expect("it passes the maximum");
    assert_eq!(answer.into_inner().results[0].kind(), Kind::Resent);
}

#[tokio::test]
async fn the_command_repeats_a_copy_until_its_quota_allows_it() {
    let (guarded, mut admin) = start(TopicSettings { max_bytes_per_s: Some(1), ..Default::default() }).await;
    dead_copy(&guarded, &mut admin).await;
    guarded
        .user("operator", Role::Normal, all_but(&[("create", "topic:jobs"), ("update", "topic:jobs")]))
        .await;
    // This uses the quota up for nine seconds. The node waits for at most half of the 15 seconds of one call.
    let large =
        MessageRecord { message_id: "LARGE".into(), body: vec![b'x'; 10].into(), ..Default::default() };
    let messages = vec![SalvagedMessage { record: large.encode(), ..Default::default() }];
    let overdraw = StoreSalvagedRequest { topic: "jobs".into(), messages };
    admin.store_salvaged(signed("publish", overdraw)).await.expect("one send may exceed a quota");

    let endpoint = guarded.server.address.to_string();
    let mut resend =
        command(&["dlq", "resend", "workers", "--all", "--yes", "-o", "json", "--endpoint", &endpoint]);
    resend.env("LEDGERMQ_ACCESS_KEY", "operator").env("LEDGERMQ_SECRET_KEY", SECRET);
    let tally = tokio::task::spawn_blocking(move || ended(resend)).await.expect("no panic").code(0).json();
    assert_eq!((tally["resent"].as_u64(), tally["refused"].as_u64()), (Some(1), Some(0)), "{tally}");
}
