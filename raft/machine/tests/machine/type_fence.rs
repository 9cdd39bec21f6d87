//! A topic's change to or from lite: the fence in one broker group, and the condition in `meta`.

use machine::MetaAction;
use machine::catalog::TopicType;
use machine::command::{
    FenceStep, LetterAction, TypeFence, encode_acknowledge_and_publish, encode_dead_letter,
    encode_fence_type, encode_handle_dead_letters, encode_resend, encode_short_publish_in, encode_trim,
};
use machine::features::FeatureLevel;
use machine::names::{QueueKey, RaftGroupId, TopicId};
use machine::outcome::{LeasedMessage, Outcome};
use machine::request::{NewTopic, Publish, PublishOptions, Receipt, Rejection};
use machine::settings::TopicSettings;

use crate::metadata::Meta;
use crate::spread::{Broker, FIFO, TOPIC, publish, queue, receive, settle};

fn fence(broker: &mut Broker, step: FenceStep, revision: u64, is_lite: bool) -> bool {
    broker.one(encode_fence_type(TypeFence { topic: TOPIC, revision, is_lite, step })) == Outcome::Done
}

fn with(id: u128, options: PublishOptions) -> Publish {
    Publish { options, ..publish(0, id, 0, 0) }
}

fn ordinary(id: u128) -> Publish {
    with(id, PublishOptions::default())
}

fn lite(id: u128) -> Publish {
    with(id, PublishOptions { lite_hash: Some(7), ..PublishOptions::default() })
}

/// Leases a new message, and takes it out of its queue.
fn retained(broker: &mut Broker) -> LeasedMessage {
    broker.send(&ordinary(1)).unwrap();
    let message = broker.take(&receive(FIFO, false, &[0], 1)).remove(0);
    broker.one(encode_trim(queue(0), 1));
    message
}

fn receipt(message: &LeasedMessage) -> Receipt {
    let LeasedMessage { queue, offset, lease, revision, .. } = *message;
    Receipt { consumer: FIFO, queue, group: RaftGroupId(1), offset, lease, revision }
}

#[test]
fn a_closed_topic_takes_nothing_until_a_later_revision_opens_it_for_one_type() {
    let mut broker = Broker::new();
    assert!(fence(&mut broker, FenceStep::Close, 3, false));
    assert!(fence(&mut broker, FenceStep::Open, 3, false));
    broker.reopen();
    for message in [ordinary(1), lite(2)] {
        assert!(matches!(broker.send(&message), Err(Rejection::Full(_))));
    }
    assert!(fence(&mut broker, FenceStep::Open, 4, true));
    // These are late, or change nothing.
    assert!(!fence(&mut broker, FenceStep::Close, 3, true), "it must not say that the topic is closed");
    assert!(fence(&mut broker, FenceStep::Open, 2, false));
    assert!(fence(&mut broker, FenceStep::Check, 5, false));
    broker.reopen();
    assert!(matches!(broker.send(&ordinary(1)), Err(Rejection::Invalid(_))));
    assert_eq!(broker.send(&lite(2)), Ok(false));
}

#[test]
fn every_kind_of_message_keeps_its_topic_open() {
    let delayed = with(1, PublishOptions { due_ms: Some(u64::MAX / 2), ..PublishOptions::default() });
    let half = with(1, PublishOptions { check_after_ms: Some(60_000), ..PublishOptions::default() });
    for message in [ordinary(1), lite(1), delayed, half] {
        let mut broker = Broker::new();
        broker.send(&message).unwrap();
        assert!(!fence(&mut broker, FenceStep::Close, 0, message.options.lite_hash.is_some()), "{message:?}");
        assert_eq!(broker.send(&Publish { dedup: 2, ..message }), Ok(false));
    }
    let mut broker = Broker::new();
    let message = retained(&mut broker);
    assert!(!fence(&mut broker, FenceStep::Close, 0, false));
    broker.one(settle(FIFO, &message));
    assert!(fence(&mut broker, FenceStep::Close, 0, false));
}

#[test]
fn no_dead_letter_and_no_result_of_a_step_passes_a_fence() {
    let mut broker = Broker::new();
    let letters = QueueKey { topic: TopicId(9), number: 0 };
    let message = retained(&mut broker);
    assert_eq!(broker.one(encode_dead_letter(&receipt(&message), letters)), Outcome::Done);
    assert!(fence(&mut broker, FenceStep::Close, 0, false));

    let job = QueueKey { topic: TopicId(2), number: 0 };
    broker.send(&Publish { queue: job, ..ordinary(2) }).unwrap();
    let job = broker
        .take(&machine::request::Receive { topic: job.topic, ..receive(FIFO, false, &[0], 1) })
        .remove(0);
    let result = encode_short_publish_in(&mut bytes::BytesMut::new(), &ordinary(3));
    let retry = LetterAction::Retry { fifo: false, times_to_live: Vec::new(), outlives_commits: true };
    for command in [
        encode_resend(letters, &[0]),
        encode_handle_dead_letters(letters, &[0], &retry),
        encode_acknowledge_and_publish(&[receipt(&job)], &[result]),
    ] {
        let outcome = broker.one(command);
        assert!(matches!(outcome, Outcome::Rejected(Rejection::Full(_))), "{outcome:?}");
    }
}

#[test]
fn meta_changes_the_type_only_at_the_revision_of_the_fences() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::TYPE_FENCES));
    let new = NewTopic {
        name: "t".into(),
        kind: TopicType::Normal,
        queues: 1,
        if_not_exists: false,
        settings: Default::default(),
    };
    meta.act(MetaAction::CreateTopic(new));
    let change = |revision| MetaAction::ChangeType {
        name: "t".into(),
        kind: TopicType::Lite,
        queues: None,
        settings: Default::default(),
        closed: (TOPIC, revision),
    };
    let end = |revision| MetaAction::EndTypeChange { topic: TOPIC, revision };
    let unfenced = MetaAction::UpdateTopic {
        name: "t".into(),
        kind: Some(TopicType::Lite),
        queues: None,
        settings: Default::default(),
    };
    for (action, kind, revision) in [
        (unfenced, TopicType::Normal, 0),
        (end(0), TopicType::Normal, 1),
        (change(0), TopicType::Normal, 1),
        (change(1), TopicType::Lite, 2),
        (end(1), TopicType::Lite, 2),
        (end(7), TopicType::Lite, 8),
    ] {
        meta.act(action.clone());
        let topic = meta.machine.catalog().topics["t"].clone();
        assert_eq!((topic.kind, topic.revision), (kind, revision), "{action:?}");
    }
}

#[test]
fn the_idle_time_ends_with_the_type_lite() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::TYPE_FENCES));
    let settings = TopicSettings { lite_idle_ms: Some(60_000), ..TopicSettings::default() };
    let new = NewTopic { name: "t".into(), kind: TopicType::Lite, queues: 1, if_not_exists: false, settings };
    meta.act(MetaAction::CreateTopic(new));
    meta.act(MetaAction::ChangeType {
        name: "t".into(),
        kind: TopicType::Normal,
        queues: None,
        settings: TopicSettings::default(),
        closed: (TOPIC, 0),
    });
    let topic = meta.machine.catalog().topics["t"].clone();
    assert_eq!((topic.kind, topic.settings.lite_idle_ms), (TopicType::Normal, None));
}
