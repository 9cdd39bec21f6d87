//! Tests of the commits that wait in a node.

use futures::FutureExt;
use machine::catalog::StartFrom;
use machine::features::FeatureLevel;

use super::*;

const TARGET: Target =
    Target { topic: TopicId(1), holder: None, group: Some(ConsumerGroupId(1)), is_unsubscribed: false };

#[tokio::test]
async fn an_offset_that_was_written_for_another_topic_is_written_again() {
    let commits = Commits::default();
    let key = || ("g".to_owned(), "t".to_owned(), 0);
    assert!(commits.note(key(), TARGET, 5, Source::Pull));
    commits.written(&key(), TARGET, 5, Instant::now());
    assert!(commits.note(key(), Target { topic: TopicId(2), ..TARGET }, 5, Source::Pull));
    assert_eq!(commits.waiting(&key()), Some(5));
    commits.written(&key(), TARGET, 5, Instant::now());
    assert_eq!(commits.waiting(&key()), Some(5), "a write for the old topic has ended late");
}

#[test]
fn a_waiting_commit_is_not_written_to_the_successor_of_its_broker_group() {
    let group = ConsumerGroup {
        id: ConsumerGroupId(1),
        name: "g".to_owned(),
        fifo: false,
        max_attempts: 16,
        start: StartFrom::First,
        dead_letters: TopicId(1),
        created_ms: 0,
        revision: 0,
        settings: Default::default(),
        has_read: true,
        skips: BTreeMap::new(),
        keeps_failures: false,
        is_copied: false,
        former_starts: Default::default(),
        subscribed: BTreeMap::new(),
    };
    let topic = |holders: &[u32]| Topic {
        queues: holders.iter().copied().map(RaftGroupId).collect(),
        ..crate::message::publish::tests::topic()
    };
    let is_written = |then: &[u32], now: &[u32]| {
        let (commits, key) = (Commits::default(), ("g".to_owned(), "t".to_owned(), 1));
        assert!(commits.note(key.clone(), Target::of(&topic(then), 1, Some(&group)), 5, Source::Pull));
        let commit = commits.lock()[&key];
        let mut catalog = Catalog::default();
        catalog.consumers.insert(key.0.clone(), group.clone());
        catalog.topics.insert(key.1.clone(), topic(now));
        commit.find(&catalog, &key).is_some()
    };
    assert!(!is_written(&[1, 2], &[1, 3]));
    assert!(is_written(&[1, 2], &[3, 2]), "the broker group of another queue was given up");
    assert!(is_written(&[1], &[1, 2]), "this node has learned of the queue meanwhile");
}

#[tokio::test]
async fn a_broker_group_without_a_leader_does_not_delay_the_others() {
    let (commits, written) = (Commits::default(), &Mutex::new(Vec::new()));
    let write = |group: u32| {
        (Some(RaftGroupId(group)), vec![async move { written.lock().unwrap().push(group) }.boxed()])
    };
    let stuck = (0..COMMITS_AT_ONCE).map(|_| std::future::pending().boxed()).collect();
    let mut first = commits.run_each([(Some(RaftGroupId(1)), stuck), write(2)].into()).boxed();
    assert_eq!(first.as_mut().now_or_never(), None);
    assert_eq!(commits.run_each([write(3)].into()).now_or_never(), Some(()));
    assert_eq!(commits.run_each([write(1)].into()).now_or_never(), None, "it would overtake a write");
    assert_eq!(*written.lock().unwrap(), [2, 3]);
}

#[test]
fn a_query_keeps_a_repeat_only_if_it_will_be_checked() {
    for (level, is_kept) in [(FeatureLevel::PULL_SUBSCRIPTIONS, true), (FeatureLevel::WORK_QUEUES, false)] {
        let (commits, key) = (Commits::default(), ("g".to_owned(), "t".to_owned(), 0));
        assert!(commits.note(key.clone(), TARGET, 5, Source::OneWay));
        commits.written(&key, TARGET, 5, Instant::now());
        assert!(commits.note(key.clone(), TARGET, 5, Source::OneWay));
        commits.ask_for_check(&key, level);
        assert_eq!(commits.waiting(&key), None);
        assert_eq!(commits.lock().contains_key(&key), is_kept, "at level {level:?}");
    }
}

#[test]
fn a_repeat_during_a_write_keeps_its_mark() {
    let (commits, key) = (Commits::default(), ("g".to_owned(), "t".to_owned(), 0));
    assert!(commits.note(key.clone(), TARGET, 5, Source::OneWay));
    commits.ask_for_check(&key, FeatureLevel::PULL_SUBSCRIPTIONS);
    let arrived = commits.lock()[&key].at;
    for (write_began, is_marked) in [(arrived - Duration::from_millis(1), true), (arrived, false)] {
        commits.written(&key, TARGET, 5, write_began);
        assert_eq!(commits.lock()[&key].needs_check, is_marked);
    }
}

#[tokio::test]
async fn only_the_latest_commit_waits() {
    let commits = Commits::default();
    let key = || ("g".to_owned(), "t".to_owned(), 0);
    assert!(commits.note(key(), TARGET, 7, Source::Pull) && commits.note(key(), TARGET, 5, Source::OneWay));
    assert_eq!(commits.waiting(&key()), Some(5));
    commits.written(&key(), TARGET, 7, Instant::now());
    assert_eq!(commits.waiting(&key()), Some(5), "an earlier one was written");
    commits.written(&key(), TARGET, 5, Instant::now());
    assert_eq!(commits.waiting(&key()), None);
    assert!(commits.lock().is_empty(), "others may commit now, so nothing is known to be written");

    assert!(commits.note(key(), TARGET, 9, Source::Pull));
    commits.forget("g", "other").await;
    assert_eq!(commits.waiting(&key()), Some(9));
    let writing = commits.turn_of(None).lock_owned().await;
    assert_eq!(commits.forget("g", "t").now_or_never(), None, "a commit would follow the reset");
    drop(writing);
    commits.forget("g", "t").await;
    assert_eq!(commits.waiting(&key()), None, "the offset was reset");
}

/// The commits of a node that has not run for a while, and the time at which it last ran.
fn frozen() -> (Commits, u64) {
    let commits = Commits::default();
    let ran_ms = raft::clock::now_ms() - 10 * crate::limits::FREEZE_MIN_MS;
    assert_eq!(commits.freezes.lock().unwrap().tick(ran_ms), None);
    (commits, ran_ms)
}

#[tokio::test]
async fn both_kinds_of_commit_date_from_the_start_of_a_freeze() {
    let dated = |it: Arrival| (it.at_ms, it.follows_freeze, it.is_deferred);
    let (commits, ran_ms) = frozen();
    assert_eq!(dated(commits.arrival()), (ran_ms, true, false));

    let (commits, ran_ms) = frozen();
    let key = ("g".to_owned(), "t".to_owned(), 0);
    assert!(commits.note(key.clone(), TARGET, 5, Source::Pull));
    assert_eq!(dated(commits.lock()[&key].arrival), (ran_ms, true, true));

    assert!(!Commits::default().arrival().follows_freeze, "a start is no freeze");
}

#[test]
fn only_the_lower_offset_of_a_pull_yields_to_a_commit() {
    use Source::{Awaited, OneWay, Pull};
    let other = Target { topic: TopicId(TARGET.topic.0 + 1), ..TARGET };
    for (first, (target, offset, source), latest) in [
        (OneWay, (TARGET, 3, Pull), 5),
        (Awaited, (TARGET, 3, Pull), 5),
        (OneWay, (TARGET, 7, Pull), 7),
        (OneWay, (other, 3, Pull), 3),
        (Pull, (TARGET, 3, Pull), 3),
        (OneWay, (TARGET, 3, OneWay), 3),
        (OneWay, (TARGET, 3, Awaited), 3),
    ] {
        let (commits, key) = (Commits::default(), ("g".to_owned(), "t".to_owned(), 0));
        assert!(
            commits.note(key.clone(), TARGET, 5, first) && commits.note(key.clone(), target, offset, source)
        );
        assert_eq!(commits.waiting(&key), Some(latest), "{offset} from {source:?} after 5 from {first:?}");
    }
}
