//! The notes of `meta`: the id of the cluster, the zones of its nodes, and the earlier settings of a topic.

use std::sync::Arc;

use machine::catalog::{Catalog, NodeInfo, StartFrom, TopicType};
use machine::features::FeatureLevel;
use machine::names::{ClusterId, NodeId, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::{NewConsumerGroup, NewTopic};
use machine::rules::keeping::{self, SubscriptionNote, Subscriptions};
use machine::settings::TopicSettings;
use machine::{MetaAction, PlacementVersion, full_placement};

use crate::metadata::Meta;

#[test]
fn a_cluster_keeps_its_id_until_it_is_restored_from_a_backup() {
    let mut meta = Meta::with_groups(&[1]);
    let id = |meta: &Meta| meta.machine.catalog().cluster_id;
    assert_eq!(id(&meta), None);
    for number in [7, 8] {
        assert_eq!(meta.act(MetaAction::SetClusterId(ClusterId(number))), Outcome::Done);
        assert_eq!(id(&meta), Some(ClusterId(7)), "the first id stays");
        meta.reopened();
    }
    assert_eq!(meta.act(MetaAction::Restored), Outcome::Done);
    assert_eq!(id(&meta), None, "a restored cluster has the id of the original");
    meta.reopened();
    assert_eq!(meta.act(MetaAction::SetClusterId(ClusterId(u128::MAX))), Outcome::Done);
    assert_eq!(id(&meta).map(|id| id.to_string()), Some("f".repeat(32)));
    meta.reopened();
}

#[test]
fn the_note_of_a_marked_place_outlasts_a_restart() {
    let mut meta = Meta::with_groups(&[1]);
    assert_eq!(meta.act(MetaAction::NoteMarkedPlace(7)), Outcome::Done);
    meta.reopened();
    assert_eq!(meta.machine.catalog().marked_place, Some(7));
}

#[test]
fn a_topic_notes_the_messages_that_expired_under_an_earlier_time_to_live() {
    // The log time is always 7.
    for (level, expected) in [(FeatureLevel::KEY_LIVES, [2, 5, 5]), (FeatureLevel::WORK_QUEUES, [0; 3])] {
        let mut meta = Meta::with_groups(&[1]);
        assert_eq!(meta.act(MetaAction::RaiseFeatureLevel(level)), Outcome::Done);
        let with_ttl = |ttl_ms| TopicSettings { ttl_ms: Some(ttl_ms), ..TopicSettings::default() };
        // It has no deduplication property, but may get one.
        let settings = with_ttl(5);
        let topic =
            NewTopic { name: "a".into(), kind: TopicType::Normal, queues: 1, if_not_exists: false, settings };
        assert!(matches!(meta.act(MetaAction::CreateTopic(topic)), Outcome::Topic(_)));
        let noted = [2, 6, 0].map(|ttl_ms| {
            let settings = with_ttl(ttl_ms);
            meta.act(MetaAction::UpdateTopic { name: "a".into(), kind: None, queues: None, settings });
            meta.reopened();
            meta.machine.catalog().topics["a"].mapping.expired_ms
        });
        assert_eq!(noted, expected);
    }
}

#[test]
fn a_subscription_that_was_deleted_before_keep_can_be_found_again() {
    let mut meta = Meta::with_groups(&[1]);
    assert_eq!(meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::LASTING_KEEPING)), Outcome::Done);
    let settings = TopicSettings::default();
    let topic =
        NewTopic { name: "a".into(), kind: TopicType::Normal, queues: 1, if_not_exists: false, settings };
    meta.act(MetaAction::CreateTopic(topic));
    meta.act(MetaAction::CreateConsumer(NewConsumerGroup {
        name: "g".into(),
        fifo: false,
        max_attempts: 16,
        start: StartFrom::First,
        if_not_exists: false,
        settings: Default::default(),
    }));
    let catalog = meta.machine.catalog();
    let pair = Subscriptions::from([(catalog.consumers["g"].id, catalog.topics["a"].id)]);
    // Only the first round adds `keep`. Afterwards the note of a deletion must outlast other changes of the topic.
    for (queues, expected) in [(2, 1), (3, 0)] {
        let deleted = MetaAction::NoteSubscriptions(SubscriptionNote::Deleted, pair.clone());
        assert_eq!(meta.act(deleted), Outcome::Done);
        let settings = TopicSettings { keep_unacknowledged: Some(true), ..TopicSettings::default() };
        let update = MetaAction::UpdateTopic { name: "a".into(), kind: None, queues: Some(queues), settings };
        assert!(matches!(meta.act(update), Outcome::Topic(_)));
        meta.reopened();
        assert_eq!(keeping::unnoted(&meta.machine.catalog(), &pair).len(), expected);
    }
}

fn node(id: u64) -> NodeInfo {
    NodeInfo {
        id: NodeId(id),
        name: format!("n{id}"),
        grpc: "g".into(),
        http: "h".into(),
        peer: "p".into(),
        incarnation: id,
        zone: String::new(),
    }
}

/// A cluster at a feature level with the nodes 1 to 4. `g2` is placed on all of them but node 2.
fn placed_at(level: FeatureLevel) -> Meta {
    let mut meta = Meta::with_groups(&[1]);
    assert_eq!(meta.act(MetaAction::RaiseFeatureLevel(level)), Outcome::Done);
    for id in 1..=4 {
        assert_eq!(meta.act(MetaAction::RegisterNode(node(id))), Outcome::Done);
    }
    let founders = vec![NodeId(1), NodeId(3), NodeId(4)];
    assert_eq!(meta.act(MetaAction::AddGroups { count: 1, founders, placed: true }), Outcome::Done);
    meta
}

#[test]
fn a_node_that_can_have_got_a_vote_meanwhile_is_not_removed() {
    let mut meta = placed_at(FeatureLevel::CHECKED_REMOVALS);
    let place = |placed| MetaAction::Place { group: RaftGroupId(2), node: NodeId(2), placed };
    let add = |placed| MetaAction::AddGroups { count: 1, founders: vec![NodeId(2), NodeId(3)], placed };
    let removal = |meta: &Meta| MetaAction::RemoveClearedNode {
        node: NodeId(2),
        seen: meta.machine.catalog().placement_version,
    };
    // A move places its replica a second time, just before the vote.
    for action in [place(true), place(true), add(true), add(false)] {
        let outdated = removal(&meta);
        assert_eq!(meta.act(action), Outcome::Done);
        meta.reopened();
        assert_eq!(meta.act(outdated), Outcome::Rejected(PlacementVersion::outdated()));
    }
    let current = removal(&meta);
    assert_eq!(meta.act(place(false)), Outcome::Done);
    assert_eq!(meta.act(current), Outcome::Done);
    assert!(matches!(meta.act(place(true)), Outcome::Rejected(_)), "a move continues to a removed node");
}

#[test]
fn a_placement_grows_only_to_the_size_that_its_command_allows() {
    let mut meta = placed_at(FeatureLevel::COUNTED_PLACEMENTS);
    assert_eq!(meta.act(MetaAction::RegisterNode(node(5))), Outcome::Done);
    let grow = |node| MetaAction::GrowPlacement { group: RaftGroupId(2), node: NodeId(node), nodes_max: 4 };
    let before = meta.machine.catalog().placement_version;
    assert_eq!(meta.act(grow(2)), Outcome::Done);
    assert_ne!(meta.machine.catalog().placement_version, before, "a removal would miss the new replica");
    assert_eq!(meta.act(grow(5)), Outcome::Rejected(full_placement()));
    assert_eq!(meta.act(grow(2)), Outcome::Done, "it may be repeated");
    assert_eq!(meta.machine.catalog().placements[&RaftGroupId(2)], [1, 2, 3, 4].map(NodeId).into());
    meta.reopened();
}

#[test]
fn r4_placements_are_not_counted_while_older_versions_can_run() {
    let catalog = placed_at(FeatureLevel::WORK_QUEUES).machine.catalog();
    assert_eq!(catalog.placement_version, PlacementVersion::default());
}

/// The catalog after a restore at a feature level. The original had placed `g2`, and removed node 3.
fn restored_at(level: FeatureLevel) -> Arc<Catalog> {
    let mut meta = placed_at(level);
    assert_eq!(meta.act(MetaAction::RemoveNode { node: NodeId(3) }), Outcome::Done);
    assert!(matches!(meta.act(MetaAction::RegisterNode(node(3))), Outcome::Rejected(_)));
    assert_eq!(meta.act(MetaAction::Restored), Outcome::Done);
    let registered = meta.act(MetaAction::RegisterNode(node(3)));
    assert_eq!(registered == Outcome::Done, level >= FeatureLevel::FRESH_RESTORE, "{registered:?}");
    meta.reopened();
    meta.machine.catalog()
}

#[test]
fn a_restored_cluster_starts_without_the_removed_nodes_and_placements_of_the_original() {
    let catalog = restored_at(FeatureLevel::FRESH_RESTORE);
    assert!(catalog.removed_nodes.is_empty() && catalog.founders.is_empty(), "{catalog:?}");
    assert!(catalog.is_in_placement(NodeId(2), RaftGroupId(2)), "{catalog:?}");
}

#[test]
fn r4_a_restored_cluster_of_a_lower_level_has_the_same_catalog_with_older_versions() {
    let catalog = restored_at(FeatureLevel::TIER);
    assert_eq!((catalog.removed_nodes.len(), catalog.founders.len()), (1, 1), "{catalog:?}");
    assert!(!catalog.is_in_placement(NodeId(2), RaftGroupId(2)), "{catalog:?}");
}

#[test]
fn the_id_of_a_cluster_has_one_form() {
    let id = ClusterId(0xab);
    let text = "000000000000000000000000000000ab";
    assert_eq!(id.to_string(), text);
    assert_eq!(ClusterId::parse(text), Some(id));
    for nonsense in ["", "ab", "000000000000000000000000000000AB", "+00000000000000000000000000000ab"] {
        assert_eq!(ClusterId::parse(nonsense), None, "{nonsense:?}");
    }
}

#[test]
fn a_node_can_change_its_zone_and_without_one_its_row_is_as_before() {
    let mut meta = Meta::with_groups(&[1]);
    let node = |zone: &str| NodeInfo {
        id: NodeId(1),
        name: "n1".into(),
        grpc: "g".into(),
        http: "h".into(),
        peer: "p".into(),
        incarnation: 0,
        zone: zone.into(),
    };
    let older = r#"{"id":1,"name":"n1","grpc":"g","http":"h","peer":"p"}"#;
    assert_eq!(serde_json::to_string(&node("")).unwrap(), older);
    assert_eq!(serde_json::from_str::<NodeInfo>(older).unwrap(), node(""));
    for zone in ["a", "b", ""] {
        assert_eq!(meta.act(MetaAction::RegisterNode(node(zone))), Outcome::Done);
        assert_eq!(meta.machine.catalog().nodes[&NodeId(1)].zone, zone);
        meta.reopened();
    }
}
