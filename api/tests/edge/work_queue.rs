//! Work queues: kept messages, retried dead letters, sends that acknowledge, timer keys and delivery rates.

use std::time::{Duration, Instant};

use machine::access::Role;
use machine::catalog::TopicType;
use machine::features::FeatureLevel;
use proto::admin::resend_result::Kind;
use proto::admin::{self, TopicSettings};
use proto::v2::{Code, FilterExpression, FilterType, RecallMessageRequest, ReceiveMessageRequest};

use crate::edge::access::support::{Guarded, only};
use crate::edge::consuming::flow::pause;
use crate::edge::operator::{Operator, bodies, keeping, keyed, result_of};
use crate::edge::rocketmq4::client::{Older, Pulled, code, serve};
use crate::edge::support::*;

async fn start(broker_groups: u32) -> (Server, Operator) {
    let server = Server::start_with(broker_groups, |_| {}).await;
    let operator = Operator::at(server.address);
    (server, operator)
}

#[tokio::test]
async fn a_message_stays_until_all_consumer_groups_have_acknowledged_it() {
    let (_server, operator) = start(2).await;
    for topic in ["jobs", "unread"] {
        operator.topic(topic, 2, keeping()).await;
        operator.send(topic, &["job"; 32]).await;
    }
    // It has a cursor in only one of the two broker groups.
    operator.group("late", 0).await;
    let to = admin::StartFrom::First as i32;
    let subscribe = admin::ResetOffsetRequest {
        group: "late".into(),
        topic: "jobs".into(),
        to,
        queue: Some(0),
        ..Default::default()
    };
    operator.admin().reset_offset(subscribe).await.expect("subscribed");
    operator.consume("jobs", "early", 32).await;
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.stored("jobs").await, 32);

    // It has no cursor at all, and may be meant for this topic.
    operator.group("new", 0).await;
    operator.consume("jobs", "late", 32).await;
    operator.until_retention_has_run("second").await;
    operator.consume("jobs", "new", 32).await;
    operator.until_stored("jobs", 0).await;
    assert_eq!(operator.stored("unread").await, 32);
}

#[tokio::test]
async fn a_full_backlog_refuses_both_protocols_until_there_is_room() {
    let (server, operator) = start(1).await;
    let remoting = serve(&server).await;
    let mut older = Older::connect(remoting.broker, "older").await;
    operator.topic("jobs", 1, TopicSettings { max_backlog: Some(2), ..keeping() }).await;
    operator.send("jobs", &["a", "b"]).await;
    let leased = operator.lease("jobs", "workers", 2).await;
    let refused = operator.status_of(message("jobs", "c")).await;
    assert!(
        refused.code() == Code::TooManyRequests && refused.message.contains("maximum backlog"),
        "{refused:?}"
    );
    let refused = older.sends("jobs", "c", &[]).await;
    assert!(refused.code == 14 && refused.remark.contains("maximum backlog"), "{refused:?}");
    operator.client.ack("jobs", "workers", &leased[..1]).await;
    older.sends("jobs", "c", &[]).await.ok();

    let purged = operator.admin().purge_topic(admin::PurgeTopicRequest { name: "jobs".into() }).await;
    assert!(purged.expect("purged").into_inner().messages >= 2);
    assert_ne!(operator.client.ack("jobs", "workers", &leased[1..]).await.status, Some(ok()));
    operator.send("jobs", &["d", "e"]).await;
    assert_eq!(operator.consume("jobs", "workers", 2).await, ["d", "e"]);
}

#[tokio::test]
async fn a_paused_consumer_group_that_asks_for_a_topic_keeps_its_messages() {
    let (_server, operator) = start(1).await;
    operator.topic("other", 1, TopicSettings::default()).await;
    operator.topic("jobs", 1, keeping()).await;
    operator.assert_empty("other", "slow").await;
    let pause = |paused| admin::UpdateGroupRequest {
        name: "slow".into(),
        paused: Some(paused),
        ..Default::default()
    };
    operator.admin().update_group(pause(true)).await.expect("paused");
    operator.send("jobs", &["job"]).await;
    operator.assert_empty("jobs", "slow").await;
    operator.consume("jobs", "fast", 1).await;
    operator.until_retention_has_run("first").await;
    assert_eq!(operator.stored("jobs").await, 1);

    operator.admin().update_group(pause(false)).await.expect("resumed");
    let leased = operator.lease("jobs", "slow", 1).await;
    assert_eq!(leased[0].system_properties.as_ref().and_then(|it| it.delivery_attempt), Some(1));
}

#[tokio::test]
async fn a_step_into_its_own_topic_makes_no_room_for_another_consumer_group() {
    let (_server, operator) = start(1).await;
    operator.topic("jobs", 1, TopicSettings { max_backlog: Some(2), ..keeping() }).await;
    operator.assert_empty("jobs", "stopped").await;
    operator.send("jobs", &["a", "b"]).await;
    let leased = operator.lease("jobs", "workers", 2).await;
    let next = result_of(&leased[..1], "jobs", "c");
    assert_eq!(operator.status_of(next.clone()).await.code(), Code::TooManyRequests);
    operator.consume("jobs", "stopped", 2).await;
    assert_eq!(operator.status_of(next).await.code(), Code::Ok);
}

#[tokio::test]
async fn messages_that_a_filter_does_not_want_do_not_fill_the_backlog() {
    let (_server, operator) = start(1).await;
    for (topic, kind, expression) in
        [("tags", FilterType::Tag, "red"), ("sql", FilterType::Sql, "colour = 'red'")]
    {
        operator.topic(topic, 1, TopicSettings { max_backlog: Some(2), ..keeping() }).await;
        let filter_expression = Some(FilterExpression { r#type: kind as i32, expression: expression.into() });
        let filtered = ReceiveMessageRequest { filter_expression, ..receive(topic, "workers", 200) };
        for _ in 0..3 {
            assert_eq!(operator.client.bodies(filtered.clone()).await, [""; 0]);
            operator.send(topic, &["a", "b"]).await;
        }
    }
}

#[tokio::test]
async fn a_retried_dead_letter_reaches_only_its_consumer_group() {
    let (_server, operator) = start(2).await;
    operator.topic("jobs", 2, keeping()).await;
    operator.group("billing", 0).await;
    operator.send("jobs", &["charge", "junk"]).await;
    operator.consume("jobs", "audit", 2).await;
    for leased in operator.lease("jobs", "billing", 2).await {
        operator.fail("jobs", "billing", &leased).await;
    }
    operator.until_stored("jobs", 0).await;

    let (charge, junk) =
        (operator.letters("billing", "charge").await, operator.letters("billing", "junk").await);
    operator.admin().discard_dead_letters(junk.clone()).await.expect("discarded");
    assert_eq!(operator.retry(&junk).await, [Kind::Discarded]);
    assert_eq!(operator.retry(&charge).await, [Kind::Resent]);
    assert_eq!(operator.retry(&charge).await, [Kind::Already]);
    let again = operator.lease("jobs", "billing", 1).await;
    assert_eq!((body(&again[0]).as_str(), system(&again[0]).delivery_attempt), ("charge", Some(1)));
    for (group, text) in [("billing", "charge"), ("audit", "junk")] {
        operator.assert_empty("jobs", group).await;
        assert_eq!(operator.letters("billing", text).await.places, []);
    }
}

/// Gives a message back that may not fail at all.
async fn give_up(client: &mut Older, message: &Pulled) {
    let number = message.number.to_string();
    let fields =
        [("group", "g"), ("offset", number.as_str()), ("delayLevel", "-1"), ("maxReconsumeTimes", "1")];
    client.call(code::SEND_BACK, &fields, b"").await.ok();
}

#[tokio::test]
async fn a_send_back_is_a_repeat_only_while_its_dead_letter_is_open() {
    let (server, operator) = start(1).await;
    let remoting = serve(&server).await;
    operator.topic("jobs", 1, TopicSettings::default()).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "jobs", "*").await.ok();
    client.sends("jobs", "charge", &[("UNIQ_KEY", "ID1")]).await.ok();
    let failed = client.pulls("g", "jobs", 0).await.remove(0);
    for _ in 0..2 {
        give_up(&mut client, &failed).await;
        give_up(&mut client, &failed).await;
        let letters = operator.letters("g", "charge").await;
        assert_eq!(operator.retry(&letters).await, [Kind::Resent]);
    }
}

#[tokio::test]
async fn a_consumer_group_of_rocketmq_4_gets_its_dead_letter_as_a_retry() {
    let (server, operator) = start(1).await;
    let remoting = serve(&server).await;
    operator.topic("jobs", 1, TopicSettings::default()).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("g", "jobs", "*").await.ok();
    client.sends("jobs", "charge", &[("UNIQ_KEY", "ID1")]).await.ok();
    let mut failed = client.pulls("g", "jobs", 0).await.remove(0);
    // The second time the dead letter is a retried one, and the consumer is away.
    for offset in 0..2 {
        give_up(&mut client, &failed).await;
        if offset == 1 {
            client.call(code::UNREGISTER, &[("clientID", "c"), ("consumerGroup", "g")], b"").await.ok();
        }
        let letters = operator.letters("g", "charge").await;
        assert_eq!(operator.retry(&letters).await, [Kind::Resent]);
        assert_eq!(operator.retry(&letters).await, [Kind::Already]);
        client.joins("g", "jobs", "*").await.ok();
        failed = client.pulls("g", "%RETRY%g", offset).await.remove(0);
        let origin = (failed.property("RETRY_TOPIC"), failed.property("UNIQ_KEY"));
        assert_eq!((failed.body.as_str(), failed.failed_attempts, origin), ("charge", 0, ("jobs", "ID1")));
        assert_eq!((operator.stored("jobs").await, operator.stored("%RETRY%g").await), (1, offset + 1));
    }
}

#[tokio::test]
async fn a_retry_follows_a_change_from_pulls_to_receives_that_get_no_message() {
    let (server, operator) = start(2).await;
    let remoting = serve(&server).await;
    for (name, is_unsubscribed, is_paused) in
        [("stays", false, false), ("returns", true, false), ("pauses", false, true)]
    {
        operator.topic(name, 1, TopicSettings::default()).await;
        let mut client = Older::connect(remoting.broker, name).await;
        client.joins(name, name, "*").await.ok();
        client.sends(name, "charge", &[]).await.ok();
        let failed = client.pulls(name, name, 0).await.remove(0);
        let fields = [("group", name), ("offset", &failed.number.to_string()), ("delayLevel", "-1")];
        client.call(code::SEND_BACK, &fields, b"").await.ok();
        let commit = [("consumerGroup", name), ("topic", name), ("queueId", "0"), ("commitOffset", "1")];
        client.call(code::COMMIT, &commit, b"").await.ok();
        client.call(code::UNREGISTER, &[("clientID", name), ("consumerGroup", name)], b"").await.ok();
        if is_unsubscribed {
            let catalog = server.node.catalog();
            let (consumer, topic) = (catalog.consumers[name].id, &catalog.topics[name]);
            let offsets = server.node.offsets();
            offsets.delete_subscription(consumer, topic, testkit::test_deadline()).await.expect("deleted");
            let last = machine::catalog::StartFrom::Last;
            offsets
                .reset(&catalog.consumers[name], topic, last, testkit::test_deadline())
                .await
                .expect("reset");
        }

        pause(&server, name, is_paused).await;
        operator.assert_empty(name, name).await;
        assert_eq!(operator.retry(&operator.letters(name, "charge").await).await, [Kind::Resent]);
        assert_eq!(operator.stored(&format!("%RETRY%{name}")).await, 0, "{name}");
        pause(&server, name, false).await;
        assert_eq!(operator.consume(name, name, 1).await, ["charge"]);
    }
}

#[tokio::test]
async fn a_send_acknowledges_its_input_in_whichever_broker_group_that_is() {
    let (_server, operator) = start(2).await;
    operator.topic("jobs", 4, keeping()).await;
    operator.topic("results", 4, TopicSettings::default()).await;
    operator.send("jobs", &["job"; 32]).await;
    let mut leased = operator.lease("jobs", "workers", 32).await;
    let apart = operator.status_of(result_of(&leased, "results", "all")).await;
    assert!(apart.code() == Code::BadRequest && apart.message.contains("one broker group"), "{apart:?}");

    let ended = leased.pop().expect("a message");
    operator.client.nack("jobs", "workers", &ended).await;
    assert_eq!(
        operator.status_of(result_of(&[ended], "results", "late")).await.code(),
        Code::InvalidReceiptHandle
    );
    leased.extend(operator.lease("jobs", "workers", 1).await);
    for input in leased.chunks(1) {
        let result = result_of(input, "results", "result");
        assert_eq!(operator.client.send(result.clone()).await, operator.client.send(result).await);
        let second = operator.status_of(result_of(input, "results", "second")).await;
        assert_eq!(second.code(), Code::InvalidReceiptHandle);
    }
    let results = operator.lease("results", "readers", 32).await;
    assert!(results.iter().all(|it| body(it) == "result" && it.user_properties.is_empty()), "{results:?}");
    assert_eq!(operator.stored("results").await, 32);
    operator.until_stored("jobs", 0).await;
}

#[tokio::test]
async fn results_that_cannot_follow_their_inputs_are_refused_with_advice() {
    let (_server, operator) = start(2).await;
    let within = |number| TopicSettings { broker_group: Some(number), ..Default::default() };
    for (topic, settings) in
        [("jobs", within(1)), ("near", within(1)), ("far", within(2)), ("wide", Default::default())]
    {
        operator.topic(topic, 2, settings).await;
    }
    operator.send("jobs", &["job"]).await;
    let leased = operator.lease("jobs", "workers", 1).await;
    let ordered = |topic| {
        let mut result = result_of(&leased, topic, "result");
        result.system_properties.as_mut().expect("system properties").message_group = Some("x".into());
        result
    };
    for topic in ["far", "wide"] {
        let refused = operator.status_of(ordered(topic)).await;
        assert!(
            refused.code() == Code::BadRequest && refused.message.contains("--broker-group g1"),
            "{refused:?}"
        );
        assert_eq!(operator.stored(topic).await, 0);
    }
    let mut damaged = ordered("near");
    damaged.user_properties.values_mut().for_each(|receipts| receipts.push(','));
    assert_eq!(operator.status_of(damaged).await.code(), Code::InvalidReceiptHandle);
    assert_eq!(operator.client.send(ordered("near")).await, 0);
}

#[tokio::test]
async fn a_send_that_acknowledges_needs_the_permissions_of_the_consumer() {
    let guarded = Guarded::start().await;
    for topic in ["jobs", "results"] {
        guarded.server.topic(topic, TopicType::Mixed, 1).await;
    }
    let admin = guarded.client("admin").await;
    admin.send(message("jobs", "job")).await;
    let (_, leased) = admin.receive(receive("jobs", "workers", 10_000)).await;
    let all = [("publish", "topic:results"), ("subscribe", "topic:jobs"), ("subscribe", "group:workers")];
    for lacking in 0..=all.len() {
        let rights: Vec<_> = (0..all.len()).filter(|at| *at != lacking).map(|at| all[at]).collect();
        let user = format!("user{lacking}");
        guarded.user(&user, Role::Normal, only(&rights)).await;
        let answer = guarded.client(&user).await.send_all(vec![result_of(&leased, "results", &user)]).await;
        let expected = if rights == all { Code::Ok } else { Code::Forbidden };
        assert_eq!(answer.status.expect("a status").code(), expected, "{rights:?}");
    }
    assert_eq!(admin.bodies(receive("results", "readers", 10_000)).await, ["user3"]);
}

#[tokio::test]
async fn a_delayed_message_is_replaced_moved_and_cancelled_by_its_key() {
    let (_server, operator) = start(2).await;
    operator.topic("reminders", 4, TopicSettings::default()).await;
    for (key, text) in [("paid", "paid"), ("open", "first"), ("open", "second")] {
        operator.client.send(keyed("reminders", key, text)).await;
    }
    assert_eq!(
        operator.status_of(keyed("reminders", &"k".repeat(257), "long")).await.code(),
        Code::IllegalMessagePropertyKey
    );
    assert_eq!(operator.timer_keys("reminders").await, ["paid", "open"]);
    let recall =
        RecallMessageRequest { topic: Some(resource("reminders")), recall_handle: "key:paid".into() };
    let recalled = operator.client.stub.clone().recall_message(operator.client.request(recall)).await;
    assert_eq!(recalled.expect("an answer").into_inner().status, Some(ok()));
    let missing = operator.move_timer("reminders", "paid", 0).await.expect_err("it is cancelled");
    assert_eq!(missing.code(), tonic::Code::NotFound);

    operator.move_timer("reminders", "open", 7_200_000).await.expect("moved");
    let id = operator.move_timer("reminders", "open", 50).await.expect("moved");
    let due = operator.lease("reminders", "workers", 1).await;
    assert_eq!((bodies(&due), &system(&due[0]).message_id), (vec!["second".to_owned()], &id));
    assert_eq!(operator.timer_keys("reminders").await, [""; 0]);
}

#[tokio::test]
async fn a_timer_move_needs_the_quota_of_a_send() {
    let (_server, operator) = start(1).await;
    operator.topic("reminders", 1, TopicSettings { max_bytes_per_s: Some(1), ..Default::default() }).await;
    operator.client.send(keyed("reminders", "k", &"x".repeat(1_000))).await;
    let refused = operator.move_timer("reminders", "k", 0).await.expect_err("the quota is used up");
    assert!(refused.message().contains("bytes per second"), "{refused:?}");
    assert_eq!(operator.timer_keys("reminders").await, ["k"]);
}

#[tokio::test]
async fn a_rate_holds_for_all_broker_groups_together_and_for_pulls() {
    let (server, operator) = start(2).await;
    operator.topic("mail", 2, TopicSettings::default()).await;
    operator.send("mail", &["mail"; 24]).await;
    operator.group("senders", 20).await;
    let begun = Instant::now();
    operator.lease("mail", "senders", 24).await;
    // Each broker group has two at once.
    assert!(begun.elapsed() >= Duration::from_millis(990), "{:?}", begun.elapsed());

    operator.topic("post", 1, TopicSettings::default()).await;
    operator.send("post", &["post"; 9]).await;
    operator.group("older", 10).await;
    let remoting = serve(&server).await;
    let mut client = Older::connect(remoting.broker, "c").await;
    client.joins("older", "post", "*").await.ok();
    let (begun, mut offsets) = (Instant::now(), Vec::new());
    while offsets.len() < 9 {
        let pulled = client.pulls("older", "post", offsets.len()).await;
        offsets.extend(pulled.iter().map(|message| message.offset));
    }
    assert!(begun.elapsed() >= Duration::from_millis(690), "{:?}", begun.elapsed());
    assert_eq!(offsets, Vec::from_iter(0..9));
}

#[tokio::test]
async fn all_of_it_is_refused_below_its_feature_level() {
    let server = Server::start_at(FeatureLevel::SHORT_FORMATS).await;
    let operator = Operator::at(server.address);
    operator.topic("jobs", 1, TopicSettings::default()).await;
    operator.send("jobs", &["a", "b"]).await;
    let leased = operator.lease("jobs", "workers", 2).await;
    operator.fail("jobs", "workers", &leased[0]).await;
    let (letters, mut admin) = (operator.letters("workers", "a").await, operator.admin());

    let (name, mut refusals) = (|| "jobs".to_owned(), Vec::new());
    for settings in [keeping(), TopicSettings { broker_group: Some(1), ..Default::default() }] {
        let settings = Some(settings);
        let create = admin::CreateTopicRequest {
            name: "new".into(),
            settings: settings.clone(),
            ..Default::default()
        };
        refusals.push(admin.create_topic(create).await.err());
        refusals.push(
            admin
                .update_topic(admin::UpdateTopicRequest { name: name(), settings, ..Default::default() })
                .await
                .err(),
        );
    }
    let limited =
        admin::UpdateGroupRequest { name: "workers".into(), max_per_s: Some(5), ..Default::default() };
    refusals.extend([
        admin
            .create_group(admin::CreateGroupRequest {
                name: "new".into(),
                max_per_s: 5,
                ..Default::default()
            })
            .await
            .err(),
        admin.update_group(limited).await.err(),
        admin.purge_topic(admin::PurgeTopicRequest { name: name() }).await.err(),
        admin.retry_dead_letters(letters.clone()).await.err(),
        admin.discard_dead_letters(letters).await.err(),
        admin.cancel_timer(admin::CancelTimerRequest { topic: name(), key: "k".into() }).await.err(),
        operator.move_timer("jobs", "k", 0).await.err(),
    ]);
    let mut texts: Vec<_> =
        refusals.iter().map(|it| it.as_ref().map_or("", |it| it.message()).to_owned()).collect();
    for message in [result_of(&leased[1..], "jobs", "result"), keyed("jobs", "k", "later")] {
        texts.push(operator.status_of(message).await.message);
    }
    assert!(texts.iter().all(|text| text.contains("feature level 11")), "{texts:#?}");
    assert_eq!((operator.stored("jobs").await, operator.timer_keys("jobs").await.len()), (2, 0));
}

#[tokio::test]
async fn a_used_id_with_another_body_is_a_new_message() {
    let (_server, operator) = start(2).await;
    operator.topic("jobs", 2, TopicSettings::default()).await;
    let first = message("jobs", "first");
    let second = proto::v2::Message { body: "second".into(), ..first.clone() };
    for message in [&first, &second, &first, &second] {
        assert_eq!(operator.status_of(message.clone()).await, ok());
    }
    assert_eq!(operator.consume("jobs", "workers", 2).await, ["first", "second"]);
    assert_eq!(operator.stored("jobs").await, 2);
}
