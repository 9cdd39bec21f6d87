//! Broker groups that are given up, and new queues that avoid a broker group.

use machine::catalog::{NodeInfo, StartFrom, Topic, TopicType};
use machine::features::FeatureLevel;
use machine::limits::BROKER_GROUPS_MAX;
use machine::names::{NodeId, RaftGroupId};
use machine::outcome::Outcome;
use machine::request::{NewConsumerGroup, NewTopic};
use machine::{MetaAction, Successor};

use crate::metadata::Meta;

/// A cluster with the nodes 1 and 2.
fn cluster(groups: &[u32]) -> Meta {
    let mut meta = Meta::with_groups(groups);
    assert_eq!(meta.act(MetaAction::RaiseFeatureLevel(FeatureLevel::LIFE_CYCLE)), Outcome::Done);
    for id in 1..=2 {
        let node = NodeInfo {
            id: NodeId(id),
            name: format!("n{id}"),
            grpc: "g".into(),
            http: "h".into(),
            peer: "p".into(),
            incarnation: id,
            zone: String::new(),
        };
        assert_eq!(meta.act(MetaAction::RegisterNode(node)), Outcome::Done);
    }
    meta
}

fn create(name: &str, kind: TopicType, queues: u32) -> MetaAction {
    let (name, settings) = (name.to_owned(), Default::default());
    MetaAction::CreateTopic(NewTopic { name, kind, queues, if_not_exists: false, settings })
}

fn give_up(group: u32) -> MetaAction {
    let successor = Successor::New { founders: vec![NodeId(1)], others: None };
    MetaAction::GiveUpGroup { group: RaftGroupId(group), successor }
}

fn topic(meta: &Meta, name: &str) -> Topic {
    meta.machine.catalog().topics[name].clone()
}

fn numbers(groups: &[RaftGroupId]) -> Vec<u32> {
    groups.iter().map(|group| group.0).collect()
}

#[test]
fn a_successor_takes_the_place_of_a_group_and_nothing_else_moves() {
    let mut meta = cluster(&[1, 2, 3]);
    meta.act(create("lite", TopicType::Lite, 3));
    meta.act(create("levels", TopicType::Priority, 2));
    meta.act(MetaAction::CreateConsumer(NewConsumerGroup {
        name: "readers".into(),
        fifo: false,
        max_attempts: 3,
        start: StartFrom::First,
        if_not_exists: false,
        settings: Default::default(),
    }));
    assert_eq!(numbers(&topic(&meta, "lite").queues), [2, 3, 1]);
    for group in [1, 1, 3, 4] {
        assert_eq!(meta.act(give_up(group)), Outcome::Done);
        meta.reopened();
    }
    let catalog = meta.machine.catalog();
    assert_eq!(numbers(&catalog.groups), [2, 5, 6]);
    assert_eq!(catalog.successor_of(RaftGroupId(1)), Some(RaftGroupId(6)));
    assert_eq!(numbers(&topic(&meta, "lite").queues), [2, 5, 6]);
    assert_eq!(numbers(&topic(&meta, "lite").lite_groups()), [6, 2, 5], "lite topics of g2 have moved");
    assert_eq!(numbers(&topic(&meta, "%DLQ%readers").queues), [6, 2, 5]);
    let lost = |queue| catalog.has_lost_cursor(&catalog.consumers["readers"], &catalog.topics["lite"], queue);
    assert_eq!([0, 1, 2].map(lost), [false, true, true]);
    let settings = Default::default();
    meta.act(MetaAction::UpdateTopic { name: "levels".into(), kind: None, queues: Some(3), settings });
    assert_eq!(numbers(&topic(&meta, "levels").queues), [5, 5, 5]);
}

#[test]
fn no_node_gets_a_replica_of_a_retired_group() {
    let mut meta = cluster(&[1]);
    meta.act(MetaAction::AddGroups { count: 1, founders: vec![NodeId(2)], placed: true });
    let remove = MetaAction::RemoveNode { node: NodeId(2) };
    assert!(matches!(meta.act(remove.clone()), Outcome::Rejected(_)), "it has the only replica");
    assert_eq!(meta.act(give_up(2)), Outcome::Done);
    assert_eq!(meta.act(remove), Outcome::Done);
    let place = MetaAction::Place { group: RaftGroupId(2), node: NodeId(1), placed: true };
    assert!(matches!(meta.act(place), Outcome::Rejected(_)));
    meta.act(MetaAction::SetGroups([1, 2, 3].map(RaftGroupId).to_vec()));
    meta.act(MetaAction::Restored);
    meta.reopened();
    let catalog = meta.machine.catalog();
    assert_eq!(numbers(&catalog.groups), [1, 3]);
    assert!(!catalog.is_in_placement(NodeId(1), RaftGroupId(2)), "{catalog:?}");
}

#[test]
fn without_a_free_number_another_group_is_the_successor() {
    let mut meta = cluster(&(1..=BROKER_GROUPS_MAX).collect::<Vec<_>>());
    let before = meta.machine.catalog();
    assert!(matches!(meta.act(give_up(BROKER_GROUPS_MAX)), Outcome::Rejected(_)));
    assert_eq!(meta.machine.catalog(), before);
    let (group, successor) = (RaftGroupId(BROKER_GROUPS_MAX), Successor::Existing(RaftGroupId(1)));
    assert_eq!(meta.act(MetaAction::GiveUpGroup { group, successor }), Outcome::Done);
    meta.reopened();
    let added = meta.act(MetaAction::AddGroups { count: 1, founders: vec![NodeId(1)], placed: false });
    assert!(matches!(added, Outcome::Rejected(_)), "the retired number is used again");
}

#[test]
fn new_queues_avoid_groups_unless_there_are_no_others() {
    let mut meta = cluster(&[1, 2, 3]);
    let mut groups_of = |name: &str, avoided: &[u32]| {
        let groups = avoided.iter().copied().map(RaftGroupId).collect();
        meta.act(MetaAction::Avoiding { groups, action: Box::new(create(name, TopicType::Normal, 6)) });
        numbers(&topic(&meta, name).groups())
    };
    assert_eq!(groups_of("a", &[2]), [1, 3]);
    assert_eq!(groups_of("b", &[1, 2, 3]), [1, 2, 3]);
    assert_eq!(groups_of("c", &[1]), [2, 3]);
    meta.act(create("d", TopicType::Normal, 3));
    assert_eq!(numbers(&topic(&meta, "d").groups()), [1, 2, 3]);
}
