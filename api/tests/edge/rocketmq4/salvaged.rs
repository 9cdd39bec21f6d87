//! Salvaged messages are stored as they were, whatever a producer could send.

use machine::catalog::TopicType;
use proto::admin::admin_client::AdminClient;
use proto::admin::{
    CancelTimerRequest, CreateTopicRequest, GetByKeyRequest, MoveTimerRequest, SalvagedMessage,
    StoreSalvagedRequest, StoreSalvagedResponse, TopicSettings,
};
use raft::clock::now_ms;
use raft::salvage::fingerprint;
use store::record::MessageRecord;
use tonic::transport::Channel;
use wire::properties::TIMER_KEY;

use super::client::*;
use crate::edge::support::*;

#[tokio::test]
async fn no_salvaged_message_is_a_repeat_of_another_and_the_call_can_be_repeated() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let settings = TopicSettings { dedup_property: Some("KEYS".into()), ..Default::default() };
    let topic = CreateTopicRequest {
        name: "jobs".into(),
        r#type: TopicType::Mixed as i32,
        queues: 1,
        settings: Some(settings),
        ..Default::default()
    };
    admin.create_topic(topic).await.unwrap();
    let salvaged = |(place, body): (usize, &'static str)| {
        let properties = [("DUP_INFO", "77"), ("MQ2_FLAG", "7 0"), ("RETRY_TOPIC", "first")];
        let record = MessageRecord {
            message_id: "SAME".into(),
            keys: vec!["same".into()],
            tag: Some("a|b".into()),
            properties: properties.map(|(name, value)| (name.into(), value.into())).into(),
            half: body == "committed",
            body: body.into(),
            ..Default::default()
        };
        SalvagedMessage { record: record.encode(), queue: 0, place: place.to_string(), ..Default::default() }
    };
    let bodies = ["twice", "twice", "", "committed"];
    let messages = bodies.into_iter().enumerate().map(salvaged).collect();
    let request = StoreSalvagedRequest { topic: "jobs".into(), messages };
    for _ in 0..2 {
        admin.store_salvaged(request.clone()).await.unwrap();
    }
    let got = client.pulls("g", "jobs", 0).await;
    assert_eq!(got.iter().map(|message| message.body.as_str()).collect::<Vec<_>>(), bodies);
    assert_eq!((got[0].flag, got[0].property("RETRY_TOPIC")), (7, "first"));
    assert_eq!(got[0].property("DUP_INFO"), got[0].number.to_string(), "its place is the new one");
}

#[tokio::test]
async fn a_salvaged_retry_can_have_the_message_group_or_the_priority_of_its_original() {
    let server = Server::start().await;
    let mut client = Older::connect(serve(&server).await.broker, "c").await;
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let retry = |body: &'static str| MessageRecord {
        message_id: body.into(),
        due_ms: Some(1_000),
        body: body.into(),
        ..Default::default()
    };
    let records = [
        MessageRecord { message_group: Some("m".into()), ..retry("ordered") },
        MessageRecord { priority: Some(1), ..retry("urgent") },
        MessageRecord { priority: Some(1), due_ms: None, ..retry("repaired") },
    ];
    for (name, takes_copies) in [("%RETRY%g", true), ("jobs", false)] {
        let topic = CreateTopicRequest {
            name: name.into(),
            r#type: TopicType::Mixed as i32,
            queues: 1,
            ..Default::default()
        };
        admin.create_topic(topic).await.unwrap();
        for record in &records {
            let message = SalvagedMessage { record: record.encode(), ..Default::default() };
            let request = StoreSalvagedRequest { topic: name.into(), messages: vec![message] };
            let answer = admin.store_salvaged(request).await;
            // Any topic can have had the type `priority`.
            let is_stored = takes_copies || record.due_ms.is_none();
            assert_eq!(answer.is_ok(), is_stored, "{name} {record:?}: {answer:?}");
        }
    }
    let got = client.pulls("g", "%RETRY%g", 0).await;
    let bodies: Vec<_> = got.iter().map(|message| message.body.as_str()).collect();
    assert_eq!(bodies, ["ordered", "urgent", "repaired"]);
}

async fn with_topic(server: &Server, kind: TopicType, compact: Option<bool>) -> AdminClient<Channel> {
    let mut admin = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let topic = CreateTopicRequest {
        name: "keyed".into(),
        r#type: kind as i32,
        queues: 1,
        settings: Some(TopicSettings { compact, ..Default::default() }),
        ..Default::default()
    };
    admin.create_topic(topic).await.expect("the topic is created");
    admin
}

/// Salvages one message that was stored when it was born.
async fn salvage(
    admin: &mut AdminClient<Channel>,
    record: &MessageRecord,
    follows: Option<&MessageRecord>,
) -> StoreSalvagedResponse {
    let message = SalvagedMessage {
        record: record.encode(),
        stored_unix_ms: Some(record.born_ms),
        follows: follows.map(fingerprint),
        ..Default::default()
    };
    let request = StoreSalvagedRequest { topic: "keyed".into(), messages: vec![message] };
    admin.store_salvaged(request).await.expect("an answer").into_inner()
}

#[tokio::test]
async fn a_salvaged_value_replaces_only_an_older_one() {
    let server = Server::start().await;
    let mut admin = with_topic(&server, TopicType::Normal, Some(true)).await;
    let value = |body: &'static str, born_ms: u64| MessageRecord {
        message_id: "SAME".into(),
        keys: vec!["k".into()],
        born_ms,
        body: body.into(),
        ..Default::default()
    };
    let (first, second) = (value("first", 2_000), value("second", 2_000));
    let (marker, later) = (value("", 3_000), value("later", now_ms() + HOUR_MS as u64));
    // The message, its predecessor, the counts of outdated and undecided messages, and then the value of the key.
    let steps = [
        (&first, None, (0, 0), "first"),
        (&first, None, (0, 0), "first"),
        (&value("older", 1_000), None, (1, 0), "first"),
        (&value("first", 1_500), None, (1, 0), "first"),
        (&value("unknown", 2_500), None, (0, 1), "first"),
        (&value("its time is lost", 0), None, (0, 1), "first"),
        (&second, Some(&first), (0, 0), "second"),
        (&marker, Some(&second), (0, 0), ""),
        (&value("deleted", 2_500), Some(&second), (1, 0), ""),
        (&later, None, (0, 0), "later"),
    ];
    for (record, follows, counts, body) in steps {
        let answer = salvage(&mut admin, record, follows).await;
        assert_eq!((answer.outdated, answer.order_unknown), counts, "{record:?}");
        assert!(answer.keys_checked);
        assert_eq!(answer.left_out_by_time.is_empty(), &record.body[..] == body.as_bytes(), "{record:?}");
        let request = GetByKeyRequest { topic: "keyed".into(), key: "k".into() };
        let found = admin.get_by_key(request).await.unwrap().into_inner().message.unwrap();
        assert_eq!(&found.body[..], body.as_bytes(), "{record:?}");
    }
}

#[tokio::test]
async fn a_salvaged_timer_takes_its_key_only_if_it_waits_and_the_key_is_free() {
    let server = Server::start().await;
    let mut admin = with_topic(&server, TopicType::Mixed, None).await;
    let timer = |id: &str, due_ms: u64| MessageRecord {
        message_id: id.into(),
        properties: vec![(TIMER_KEY.into(), "k".into())],
        due_ms: Some(due_ms),
        body: "x".into(),
        ..Default::default()
    };
    let due_ms = now_ms() + HOUR_MS as u64;
    for (id, due_ms, taken) in
        [("FIRST", due_ms, 0), ("FIRST", due_ms, 0), ("OTHER", due_ms, 1), ("DUE", 1_000, 0)]
    {
        assert_eq!(salvage(&mut admin, &timer(id, due_ms), None).await.timer_key_taken, taken, "{id}");
    }
    let request = MoveTimerRequest {
        topic: "keyed".into(),
        key: "k".into(),
        due_unix_ms: Some(due_ms as i64 + 60_000),
        delay_ms: None,
    };
    admin.move_timer(request).await.unwrap();
    assert_eq!(salvage(&mut admin, &timer("FIRST", due_ms), None).await.timer_key_taken, 0, "it was moved");
    // An older command sends no time, and reads no counts. Its timer is stored without the key.
    let older = SalvagedMessage { record: timer("OLDER", due_ms).encode(), ..Default::default() };
    let request = StoreSalvagedRequest { topic: "keyed".into(), messages: vec![older] };
    assert_eq!(admin.store_salvaged(request).await.unwrap().into_inner().timer_key_taken, 0);
    let request = CancelTimerRequest { topic: "keyed".into(), key: "k".into() };
    assert_eq!(admin.cancel_timer(request).await.unwrap().into_inner().message_id, "FIRST");
}
