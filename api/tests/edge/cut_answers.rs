//! Above a limit, a list or a search continues, or says that it is incomplete.

use std::time::Duration;

use ::admin::limits::{FOUND_MESSAGES_MAX, PREVIEWED_ACTS_MAX};
use broker::limits::{KEYS_INDEXED_MAX, SEND_BATCH_MAX};
use futures::future::join_all;
use grpc::limits::QUEUES_REPORTED_MAX;
use machine::catalog::TopicType;
use machine::limits::{FIND_RECORDS_MAX, TIMERS_LISTED_MAX, TIMERS_LOOKED_AT_MAX};
use machine::query::TimersWanted;
use proto::admin::admin_client::AdminClient;
use proto::admin::query_messages_request::{By, Time};
use proto::admin::{
    Act, CreateTopicRequest, ListStuckRequest, ListTimersRequest, ListTransactionsRequest,
    PreviewActsRequest, QueryMessagesRequest, QueryMessagesResponse, Stuck, TopicSettings,
};
use proto::v2::messaging_service_client::MessagingServiceClient;
use proto::v2::{Message, MessageType, SendMessageRequest};
use raft::limits::{
    FIND_BYTES_MAX, FIND_LITE_TOPICS_MAX, HALVES_AT_ONCE, NEW_DEAD_LETTERS_MAX, TRANSACTIONS_LISTED_MAX,
};
use store::record::MessageRecord;
use testkit::{PATIENCE, test_deadline};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use wire::limits::BODY_BYTES_MAX;

use crate::edge::consuming::dead_letters::give_up;
use crate::edge::support::*;

async fn admin(server: &Server) -> AdminClient<Channel> {
    let client = AdminClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    client.max_decoding_message_size(4 * FIND_BYTES_MAX)
}

async fn query(server: &Server, by: By, continuation: String) -> QueryMessagesResponse {
    let request =
        QueryMessagesRequest { topic: "demo".into(), by: Some(by), continuation, ..Default::default() };
    admin(server).await.query_messages(request).await.expect("an answer").into_inner()
}

async fn send_many(client: &Client, count: usize, message: impl Fn() -> Message) {
    let all: Vec<Message> = (0..count).map(|_| message()).collect();
    for some in all.chunks(SEND_BATCH_MAX / 4) {
        assert_eq!(client.send_all(some.to_vec()).await.status, Some(ok()));
    }
}

fn due_at(topic: &str, seconds: i64) -> Message {
    let due = prost_types::Timestamp { seconds, nanos: 0 };
    message_with(topic, "x", |system| system.delivery_timestamp = Some(due))
}

fn now_s() -> i64 {
    raft::clock::now_ms() as i64 / 1000
}

/// Waits for a cause that fits.
async fn stuck(server: &Server, fits: impl Fn(&Stuck) -> bool) -> Stuck {
    let mut admin = admin(server).await;
    let request = ListStuckRequest { longer_than_ms: 1, ..Default::default() };
    let found = async {
        loop {
            let listed = admin.list_stuck(request.clone()).await.expect("an answer").into_inner().stuck;
            if let Some(found) = listed.into_iter().find(&fits) {
                return found;
            }
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, found).await.expect("the cause is listed")
}

#[tokio::test]
async fn a_page_that_is_full_in_one_broker_group_skips_none_of_its_messages() {
    let server = Server::start_with(2, |_| {}).await;
    server.topic("demo", TopicType::Fifo, 2).await;
    let topic = server.node.catalog().topics["demo"].clone();
    let in_queue = |queue: u32, bytes: usize| {
        let is_there = |name: &String| topic.queue_of(machine::hash::hash64(name.as_bytes())) == queue;
        let group = (0..100).map(|number: u32| number.to_string()).find(is_there);
        message_with("demo", &"x".repeat(bytes), |system| system.message_group = group)
    };
    let client = server.client("c").await;
    let large = FIND_BYTES_MAX / BODY_BYTES_MAX;
    for _ in 0..large {
        client.send(in_queue(0, BODY_BYTES_MAX)).await;
    }
    client.send(in_queue(1, 1)).await;
    let mut found = 0;
    let mut continuation = String::new();
    loop {
        let page = query(&server, By::Time(Time::default()), continuation).await;
        found += page.messages.len();
        continuation = page.continuation;
        if continuation.is_empty() {
            break;
        }
    }
    assert_eq!(found, large + 1);
}

#[tokio::test]
async fn a_search_by_key_says_that_a_message_has_keys_outside_the_index() {
    let server = Server::start().await;
    let client = server.client("c").await;
    for (keys, incomplete) in [(KEYS_INDEXED_MAX, false), (KEYS_INDEXED_MAX + 1, true)] {
        let keys: Vec<String> = (0..keys).map(|number| format!("{number} of {keys}")).collect();
        let last = By::Key(keys[keys.len() - 1].clone());
        client.send(message_with("demo", "x", |system| system.keys = keys)).await;
        let page = query(&server, last, String::new()).await;
        assert_eq!((page.messages.is_empty(), page.incomplete), (incomplete, incomplete));
    }
}

#[tokio::test]
async fn a_search_by_id_says_that_it_is_cut_also_after_a_message() {
    let server = Server::start().await;
    // Such a topic has no index of ids.
    let settings =
        TopicSettings { compact: Some(true), compact_after_ms: Some(3_600_000), ..Default::default() };
    let topic =
        CreateTopicRequest { name: "demo".into(), queues: 1, settings: Some(settings), ..Default::default() };
    admin(&server).await.create_topic(topic).await.expect("a topic");
    let client = server.client("c").await;
    let keyed = || message_with("demo", "x", |system| system.keys = vec![system.message_id.clone()]);
    let first = keyed();
    let id = By::Id(system(&first).message_id.clone());
    client.send(first).await;
    for (more, incomplete) in [(FIND_RECORDS_MAX - 2, false), (2, true)] {
        send_many(&client, more, keyed).await;
        let page = query(&server, id.clone(), String::new()).await;
        assert_eq!((page.messages.len(), page.incomplete), (1, incomplete));
    }
}

#[tokio::test]
async fn a_busy_broker_group_without_the_id_does_not_cut_a_search_that_has_found_it() {
    let server = Server::start_with(2, |_| {}).await;
    server.topic("demo", TopicType::Fifo, 2).await;
    let topic = server.node.catalog().topics["demo"].clone();
    let [quiet, busy] = [0, 1].map(|queue| {
        let is_there = |name: &String| topic.queue_of(machine::hash::hash64(name.as_bytes())) == queue;
        (0..100).map(|number: u32| number.to_string()).find(is_there)
    });
    let second = now_s() - machine::hash::born_ms(0) as i64 / 1000;
    let [sent, unsent] = [1, 2].map(|number| format!("01FFEEDDCCBBAA0011{second:08X}{number:08X}"));
    let client = server.client("c").await;
    client
        .send(message_with("demo", "x", |it| (it.message_id, it.message_group) = (sent.clone(), quiet)))
        .await;
    send_many(&client, FIND_RECORDS_MAX, || {
        message_with("demo", "x", |it| it.message_group.clone_from(&busy))
    })
    .await;
    // A busy node can run out of time for the second broker group.
    let whole = async {
        loop {
            let page = query(&server, By::Id(sent.clone()), String::new()).await;
            assert_eq!(page.messages.len(), 1);
            if !page.incomplete {
                break;
            }
        }
    };
    timeout(PATIENCE, whole).await.expect("a search that is not cut");
    let page = query(&server, By::Id(unsent), String::new()).await;
    assert_eq!((page.messages.len(), page.incomplete), (0, true));
}

#[tokio::test]
async fn a_search_by_time_says_that_it_leaves_out_lite_topics() {
    let server = Server::start().await;
    server.topic("demo", TopicType::Lite, 1).await;
    let client = server.client("c").await;
    let alone = || message_with("demo", "x", |system| system.lite_topic = Some(system.message_id.clone()));
    for (more, incomplete) in [(FIND_LITE_TOPICS_MAX, false), (1, true)] {
        for _ in 0..more {
            client.send(alone()).await;
        }
        assert_eq!(query(&server, By::Time(Time::default()), String::new()).await.incomplete, incomplete);
    }
}

#[tokio::test]
async fn a_search_continues_after_its_largest_page() {
    let server = Server::start().await;
    send_many(&server.client("c").await, FOUND_MESSAGES_MAX + 1, || message("demo", "x")).await;
    let by = Some(By::Time(Time::default()));
    let request = QueryMessagesRequest { topic: "demo".into(), by, limit: u32::MAX, ..Default::default() };
    let first = admin(&server).await.query_messages(request).await.expect("an answer").into_inner();
    let second = query(&server, By::Time(Time::default()), first.continuation).await;
    assert_eq!((first.messages.len(), second.messages.len()), (FOUND_MESSAGES_MAX, 1));
}

#[tokio::test]
async fn a_preview_of_too_many_acts_is_refused() {
    let server = Server::start().await;
    let request = PreviewActsRequest { acts: vec![Act::default(); PREVIEWED_ACTS_MAX + 1] };
    let refused = admin(&server).await.preview_acts(request).await.expect_err("a refusal");
    assert!(refused.message().contains(&format!("at most {PREVIEWED_ACTS_MAX} acts")), "{refused:?}");
}

#[tokio::test]
async fn a_preview_of_an_act_without_its_name_is_refused() {
    use proto::admin::act::Kind;
    let server = Server::start().await;
    for (kind, topic) in [(Kind::DeleteTopic, ""), (Kind::DeleteGroup, ""), (Kind::SubscribeGroup, "demo")] {
        let acts = vec![Act { kind: kind as i32, topic: topic.into(), ..Act::default() }];
        let refused =
            admin(&server).await.preview_acts(PreviewActsRequest { acts }).await.expect_err("a refusal");
        assert!(refused.message().contains("lacks the name"), "{refused:?}");
    }
}

#[tokio::test]
async fn delayed_messages_are_listed_behind_those_of_other_topics() {
    let server = Server::start().await;
    for topic in ["busy", "demo", "idle"] {
        server.topic(topic, TopicType::Mixed, 1).await;
    }
    let client = server.client("c").await;
    let due_s = now_s() + 3600;
    send_many(&client, TIMERS_LOOKED_AT_MAX + 1, || due_at("busy", due_s)).await;
    send_many(&client, 2, || due_at("demo", due_s)).await;
    let mut admin = admin(&server).await;
    let mut list = async |topic: &str| {
        let request = ListTimersRequest { topic: topic.into(), limit: u32::MAX, ..Default::default() };
        let found = admin.list_timers(request).await.expect("an answer").into_inner();
        assert_eq!(found.total, Some(TIMERS_LOOKED_AT_MAX as u64 + 3));
        (found.timers.len(), found.more)
    };
    assert_eq!(list("busy").await, (TIMERS_LISTED_MAX, true));
    assert_eq!(list("idle").await, (0, false));
    // A busy node can run out of time for its second step.
    let whole = async { while list("demo").await != (2, false) {} };
    timeout(PATIENCE, whole).await.expect("both are listed");
}

#[tokio::test]
async fn many_open_transactions_are_reported_as_cut_and_hide_no_topic() {
    let server = Server::start().await;
    let client = server.client("c").await;
    let half =
        |topic| message_with(topic, "x", |system| system.message_type = MessageType::Transaction as i32);
    let mut admin = admin(&server).await;
    let mut list = async |limit| {
        let found = admin.list_transactions(ListTransactionsRequest { limit }).await.expect("an answer");
        (found.get_ref().transactions.len(), found.get_ref().more)
    };
    send_many(&client, 2, || half("busy")).await;
    assert_eq!([list(1).await, list(2).await], [(1, true), (2, false)]);
    send_many(&client, HALVES_AT_ONCE, || half("busy")).await;
    assert_eq!(list(u32::MAX).await, (TRANSACTIONS_LISTED_MAX, true));
    send_many(&client, 1, || half("demo")).await;
    assert_eq!(stuck(&server, |stuck| stuck.topic == "demo").await.messages, 1);
}

/// A follower gets each list from the leader in one answer, whose size is limited.
#[tokio::test]
async fn lists_of_timers_and_transactions_carry_no_bodies() {
    let server = Server::start().await;
    server.topic("demo", TopicType::Mixed, 1).await;
    let client = server.client("c").await;
    // The leader needs two reads for each list.
    let count = FIND_BYTES_MAX / BODY_BYTES_MAX + 1;
    let large = "x".repeat(BODY_BYTES_MAX);
    for _ in 0..count {
        let timer = Message { body: large.clone().into(), ..due_at("demo", now_s() + 3600) };
        let half =
            message_with("demo", &large, |system| system.message_type = MessageType::Transaction as i32);
        for message in [timer, half] {
            assert_eq!(client.send_all(vec![message]).await.status, Some(ok()));
        }
    }
    let wanted = TimersWanted { topic: None, from_ms: 0, from_number: 0, max: count, key: None };
    let timers = server.node.search().timers(wanted, test_deadline()).await.expect("a list").messages;
    let halves = server.node.search().transactions(count, test_deadline()).await.expect("a list").messages;
    assert_eq!((timers.len(), halves.len()), (count, count));
    for bytes in timers.iter().map(|it| &it.record).chain(halves.iter().map(|it| &it.record)) {
        let record = MessageRecord::decode(bytes).expect("a record");
        assert_eq!((record.topic.as_str(), record.body.len()), ("demo", 0));
    }
}

#[tokio::test]
async fn a_count_of_new_dead_letters_says_that_it_is_cut() {
    let server = Server::start().await;
    let client = server.client("c").await;
    let mut left = NEW_DEAD_LETTERS_MAX as usize + 1;
    send_many(&client, left, || message("demo", "x")).await;
    while left > 0 {
        let (_, received) = client.receive(receive("demo", "g", 5_000)).await;
        join_all(received.iter().map(|message| give_up(&client, "demo", "g", message))).await;
        left -= received.len();
    }
    let count = format!("{NEW_DEAD_LETTERS_MAX}+");
    assert_eq!(stuck(&server, |stuck| stuck.cause.contains(&count)).await.reason, "dead_letters");
}

/// The headers with the queues and the repeats of a send in which all messages but the first are repeats.
async fn queues_and_repeats(server: &Server, count: usize) -> [Option<String>; 2] {
    let client = server.client("c").await;
    let messages: Vec<Message> = (0..count).map(|_| message("demo", "x")).collect();
    client.send_all(messages[1..].to_vec()).await;
    let mut request = tonic::Request::new(SendMessageRequest { messages });
    for name in ["x-mq-client-id", wire::REMARKS_HEADER] {
        request.metadata_mut().insert(name, "1".parse().expect("a header"));
    }
    let mut service =
        MessagingServiceClient::connect(format!("http://{}", server.address)).await.expect("a connection");
    let answer = service.send_message(request).await.expect("an answer");
    let told = |name| answer.metadata().get(name).map(|value| value.to_str().expect("ASCII").to_owned());
    [told(wire::QUEUES_HEADER), told(wire::REPEATS_HEADER)]
}

#[tokio::test]
async fn a_send_names_its_repeats_as_ranges_only_if_it_has_too_many_queues_to_report() {
    let server = Server::start().await;
    let [queues, repeats] = queues_and_repeats(&server, 4).await;
    assert_eq!((queues.is_some(), repeats.as_deref()), (true, Some("1,2,3")));
    let long = queues_and_repeats(&server, QUEUES_REPORTED_MAX + 1).await;
    assert_eq!(long, [None, Some(format!("1-{QUEUES_REPORTED_MAX}"))]);
}
