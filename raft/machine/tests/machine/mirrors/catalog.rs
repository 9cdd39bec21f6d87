//! Mirrors and their copies in the catalog: creation, changes, promotion and refusals.

use machine::mirrors::CopyState;
use machine::request::NewTopic;

use super::*;

fn promote(topic: Option<&str>, now: bool) -> MetaAction {
    MetaAction::Mirror(MirrorAction::Promote { name: "dr".into(), topic: topic.map(str::to_owned), now })
}

#[test]
fn a_copy_has_the_queues_of_the_original_and_follows_it() {
    let mut meta = Meta::with_groups(&[1, 2]);
    meta.act(MetaAction::SetClusterId(ClusterId(1)));
    assert_eq!(meta.act(mirror()), Outcome::Done);
    assert!(refusal(meta.act(mirror())).contains("exists already"));
    let Outcome::Topic(made) = meta.act(copy(original("orders", 5, 3))) else { panic!("no copy") };
    assert_eq!((made.queues.len(), made.ordered().len(), made.kind), (3, 2, TopicType::Fifo));
    assert_eq!(meta.act(copy(original("orders", 5, 3))), Outcome::Topic(made.clone()), "a repetition");
    let Outcome::Topic(wider) = meta.act(copy(original("orders", 5, 6))) else { panic!("no copy") };
    assert_eq!((wider.id, wider.queues.len(), &wider.queues[..3]), (made.id, 6, &made.queues[..]));
    let more = MetaAction::UpdateTopic {
        name: "orders".into(),
        kind: None,
        queues: Some(9),
        settings: TopicSettings::default(),
    };
    assert!(refusal(meta.act(more.clone())).contains("at the source"));
    assert!(refusal(meta.act(copy(original("orders", 8, 6)))).contains("created again"));
    meta.act(MetaAction::DeleteTopic { name: "orders".into() });
    let Outcome::Topic(anew) = meta.act(copy(original("orders", 8, 6))) else { panic!("no copy") };
    assert!(anew.id > made.id);
    meta.reopened();
    assert!(meta.machine.catalog().mirror_of(&anew).is_some());

    assert!(
        refusal(meta.act(MetaAction::Mirror(MirrorAction::Delete { name: "dr".into() }))).contains("promote")
    );
    assert_eq!(meta.act(promote(Some("orders"), false)), Outcome::Done);
    assert_eq!(meta.act(promote(Some("orders"), true)), Outcome::Done);
    assert_eq!(meta.act(promote(Some("orders"), false)), Outcome::Done);
    let state = |meta: &Meta| meta.machine.catalog().mirrors["dr"].copies["orders"].state;
    assert_eq!(state(&meta), CopyState::Promoting { now: true });
    assert!(
        meta.machine.catalog().mirror_of(&anew).is_some(),
        "it takes no sends before all broker groups sealed it"
    );
    let found = meta.act(copy(original("orders", 8, 9)));
    assert!(
        matches!(found, Outcome::Topic(topic) if topic.queues.len() == 6),
        "older nodes would add no queue"
    );
    let sealed =
        SealedCopy { topic: anew.id, missing: Some(3), answered: false, queues: 0, ordered_queues: 0 };
    let promoted = MirrorAction::Promoted {
        compared: None,
        left_behind: Vec::new(),
        name: "dr".into(),
        copies: vec![sealed],
    };
    for _ in 0..2 {
        assert_eq!(meta.act(MetaAction::Mirror(promoted.clone())), Outcome::Done);
        assert_eq!(state(&meta), CopyState::Promoted { at_ms: 7, missing: Some(3), answered: false });
    }
    assert!(meta.machine.catalog().mirror_of(&anew).is_none());
    assert!(matches!(meta.act(more), Outcome::Topic(_)));
    meta.reopened();
    assert_eq!(meta.act(MetaAction::Mirror(MirrorAction::Delete { name: "dr".into() })), Outcome::Done);
    assert!(meta.machine.catalog().mirrors.is_empty());
    meta.reopened();
}

#[test]
fn a_copy_grows_during_a_promotion_which_must_compare_its_last_layout() {
    for now in [false, true] {
        grow_during_promotion(now);
    }
}

fn grow_during_promotion(now: bool) {
    let mut meta = Meta::with_groups(&[1, 2]);
    meta.act(mirror());
    meta.act(copy(original("orders", 5, 3)));
    meta.act(promote(None, now));
    let layout = |meta: &mut Meta, id, queues, ordered_queues| {
        let found = meta.act(copy(Original { ordered_queues, ..original("orders", id, queues) }));
        let Outcome::Topic(topic) = found else { panic!("no copy") };
        (topic.queues.len(), topic.ordered().len())
    };
    assert_eq!(layout(&mut meta, 5, 6, 2), (3, 2), "older nodes would not add the queues");
    meta.act(MetaAction::RaiseFeatureLevel(machine::features::FeatureLevel::LATE_GROWTH));
    assert_eq!(layout(&mut meta, 8, 6, 2), (3, 2), "another topic with this name");
    assert_eq!(layout(&mut meta, 5, 6, 2), (6, 2));
    assert_eq!(layout(&mut meta, 5, 6, 6), (6, 6));
    assert_eq!(layout(&mut meta, 5, 6, 2), (6, 6), "an older description");

    let topic = meta.machine.catalog().topics["orders"].id;
    for (queues, ordered_queues, is_written) in [(3, 2, true), (6, 2, true), (6, 6, false)] {
        let copies = vec![SealedCopy { topic, missing: Some(0), answered: true, queues, ordered_queues }];
        let (name, left_behind) = ("dr".into(), Vec::new());
        meta.act(MetaAction::Mirror(MirrorAction::Promoted { name, copies, left_behind, compared: None }));
        assert_eq!(meta.machine.catalog().mirrors["dr"].copies["orders"].is_written(), is_written);
    }
    assert_eq!(layout(&mut meta, 5, 9, 6), (6, 6), "it is promoted");
    meta.reopened();
}

#[test]
fn a_mirror_gets_other_addresses_of_the_same_source() {
    let mut meta = Meta::with_groups(&[1]);
    let MetaAction::Mirror(MirrorAction::Create(link)) = mirror() else { panic!("no mirror") };
    meta.act(mirror());
    meta.act(copy(original("orders", 5, 3)));
    let source = MirrorSource { endpoints: vec!["eu2:8081".into()], ..MirrorSource::default() };
    let update = |link| MetaAction::Mirror(MirrorAction::Update(link));
    let moved = NewMirror { source, ..link };
    let another = NewMirror { cluster: ClusterId(8), ..moved.clone() };
    assert!(refusal(meta.act(update(another))).contains("another cluster"));
    assert_eq!(meta.act(update(moved.clone())), Outcome::Done);
    let catalog = meta.machine.catalog();
    assert_eq!((&catalog.mirrors["dr"].link, catalog.mirrors["dr"].copies.len()), (&moved, 1));
    meta.reopened();
}

#[test]
fn no_message_goes_round_and_no_topic_is_overwritten() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(MetaAction::SetClusterId(ClusterId(1)));
    let own = NewMirror {
        name: "self".into(),
        source: MirrorSource::default(),
        cluster: ClusterId(1),
        topics: Vec::new(),
        groups: Vec::new(),
    };
    assert!(refusal(meta.act(MetaAction::Mirror(MirrorAction::Create(own)))).contains("this cluster itself"));
    meta.act(mirror());
    let came_from_here = Original { via: vec![ClusterId(1), SOURCE], ..original("orders", 5, 3) };
    assert!(refusal(meta.act(copy(came_from_here))).contains("loop"));
    let far = Original { via: (2..=6).map(ClusterId).collect(), ..original("orders", 5, 3) };
    assert!(refusal(meta.act(copy(far))).contains("more than 4 clusters"));
    meta.act(MetaAction::CreateTopic(NewTopic {
        name: "orders".into(),
        kind: TopicType::Normal,
        queues: 1,
        if_not_exists: false,
        settings: TopicSettings::default(),
    }));
    assert!(refusal(meta.act(copy(original("orders", 5, 3)))).contains("exists here already"));
    meta.act(promote(None, true));
    assert!(refusal(meta.act(copy(original("prices", 6, 3)))).contains("no further topics"));
}

#[test]
fn a_restored_cluster_does_not_work_for_the_mirrors_of_the_original() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    meta.act(MetaAction::Restored);
    assert!(meta.machine.catalog().mirrors["dr"].paused);
    assert!(refusal(meta.act(promote(None, false))).contains("resume"));
    meta.reopened();
}

#[test]
fn messages_that_are_left_out_are_counted_once_and_remembered() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    let Outcome::Topic(made) = meta.act(copy(original("orders", 5, 3))) else { panic!("no copy") };
    // A new leader reads some of them again.
    for (queue, offset) in (0..20).chain(10..20).map(|offset| (2, offset)).chain([(0, 7)]) {
        let action =
            MirrorAction::LeaveOut { name: "dr".into(), topic: made.id, queue, offset, why: "large".into() };
        assert_eq!(meta.act(MetaAction::Mirror(action)), Outcome::Done);
    }
    meta.reopened();
    let left_out = meta.machine.catalog().mirrors["dr"].copies["orders"].left_out.clone();
    let found: Vec<_> = left_out.into_iter().map(|it| (it.queue, it.messages, it.offsets)).collect();
    assert_eq!(found, [(0, 1, vec![7]), (2, 20, (4..20).collect())]);
}

#[test]
fn a_mirror_forgets_deleted_copies_and_none_that_it_writes() {
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    let copies = [("orders", 5), ("prices", 6)].map(|(name, id)| {
        let Outcome::Topic(made) = meta.act(copy(original(name, id, 3))) else { panic!("no copy") };
        made.id
    });
    meta.act(MetaAction::DeleteTopic { name: "prices".into() });
    let forget = MirrorAction::Forget { name: "dr".into(), copies: copies.into() };
    assert_eq!(meta.act(MetaAction::Mirror(forget)), Outcome::Done);
    meta.reopened();
    let catalog = meta.machine.catalog();
    assert_eq!(catalog.mirrors["dr"].copies.keys().collect::<Vec<_>>(), ["orders"]);
}

#[test]
fn a_business_key_has_the_same_queue_in_a_copy_with_other_broker_groups() {
    let keys = || (0..100_u32).map(|number| machine::hash::hash128(&number.to_be_bytes()));
    for keyed_queues in [0, 2] {
        let queues = [&[1][..], &[1, 2], &[1, 2, 3]].map(|groups| {
            let mut meta = Meta::with_groups(groups);
            meta.act(MetaAction::RaiseFeatureLevel(machine::features::FeatureLevel::KEYS_IN_PLACE));
            meta.act(mirror());
            meta.act(copy(original("orders", 5, 2)));
            let settings = TopicSettings { dedup_property: Some("order".into()), ..TopicSettings::default() };
            meta.act(MetaAction::UpdateTopic { name: "orders".into(), kind: None, queues: None, settings });
            // A copy below level 12 gets queues without that number.
            meta.act(copy(original("orders", 5, 3)));
            meta.act(copy(Original { keyed_queues, ..original("orders", 5, 5) }));
            meta.reopened();
            let topic = &meta.machine.catalog().topics["orders"];
            assert_eq!(topic.mapping.keyed, keyed_queues);
            keys().map(|key| topic.queue_of_key(key, 5)).collect::<Vec<_>>()
        });
        assert!(queues.iter().all(|it| *it == queues[0]), "{keyed_queues}: {queues:?}");
    }
}

#[test]
fn warnings_make_room_for_a_loss() {
    use machine::handover::{Cause, LeftBehind};
    use machine::limits::LEFT_BEHIND_MAX;

    let finished = |number| LeftBehind::new("orders", &format!("group-{number}"), Cause::FinishedGroup);
    let repeats = LeftBehind::new("orders", "billing", Cause::Repeats(1));
    let losses = [7, 8].map(|count| LeftBehind::new("invoices", "", Cause::Messages(count)));
    let warnings: Vec<_> = [repeats].into_iter().chain((1..LEFT_BEHIND_MAX).map(finished)).collect();
    let mut meta = Meta::with_groups(&[1]);
    meta.act(mirror());
    let promoted = |meta: &mut Meta, items: &[LeftBehind]| {
        let (name, copies, left_behind) = ("dr".into(), Vec::new(), items.to_vec());
        meta.act(MetaAction::Mirror(MirrorAction::Promoted { name, copies, left_behind, compared: None }));
        meta.machine.catalog().mirrors["dr"].left_behind.clone()
    };
    promoted(&mut meta, &warnings);
    assert!(promoted(&mut meta, &losses) == warnings, "older replicas keep the first items");
    meta.act(MetaAction::RaiseFeatureLevel(machine::features::FeatureLevel::LAST_PROGRESS));
    let expected: Vec<_> = (1..LEFT_BEHIND_MAX - 1).map(finished).chain(losses.clone()).collect();
    assert_eq!(promoted(&mut meta, &losses), expected);
}
