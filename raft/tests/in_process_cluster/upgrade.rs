//! Nodes of two versions with different feature levels.

use std::path::Path;

use machine::catalog::TopicType;
use machine::features::FeatureLevel;
use machine::request::{NewTopic, Rejection, RequestError};
use machine::settings::TopicSettings;
use raft::node::{Node, NodeOptions};
use testkit::{Cluster, PATIENCE, test_deadline};

const OLD: FeatureLevel = FeatureLevel(11);
const NEW: FeatureLevel = FeatureLevel(12);

async fn start(cluster: &mut Cluster, id: u64, reads_up_to: FeatureLevel) {
    let mut options = NodeOptions { reads_up_to, ..cluster.options(id) };
    options.members[id as usize - 1].zone = "x".to_owned();
    cluster.nodes[id as usize - 1] = Some(Node::start(options).await.expect("the node starts"));
}

/// A cluster in which node 3 still has the older version.
async fn in_the_middle_of_an_upgrade() -> Cluster {
    let mut cluster = Cluster::of(3, 1);
    for (id, reads_up_to) in [(1, NEW), (2, NEW), (3, OLD)] {
        start(&mut cluster, id, reads_up_to).await;
    }
    for node in cluster.nodes.iter().flatten() {
        node.ready(test_deadline()).await.expect("a leader for each group");
    }
    cluster
}

async fn level_of(node: &Node, wanted: FeatureLevel) {
    let mut catalog = node.catalog_changes();
    let seen = catalog.wait_for(|catalog| catalog.feature_level == wanted);
    let seen =
        tokio::time::timeout_at(test_deadline(), seen).await.map(|seen| seen.expect("the node runs").version);
    assert!(seen.is_ok(), "the level is {}, not {wanted}", node.catalog().feature_level);
}

async fn raise(node: &Node, to: Option<FeatureLevel>) -> Result<FeatureLevel, RequestError> {
    node.cluster().upgrades().raise_feature_level(to, test_deadline()).await
}

fn refusal(result: Result<FeatureLevel, RequestError>) -> String {
    match result {
        Err(RequestError::Rejected(Rejection::Invalid(why))) => why.to_string(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_level_is_raised_once_all_nodes_can_read_it() {
    let mut cluster = in_the_middle_of_an_upgrade().await;
    let raised = raise(cluster.node(1), None).await;
    assert_eq!(raised.expect("all nodes can read the older level"), OLD);
    let why = refusal(raise(cluster.node(1), Some(NEW)).await);
    assert!(why.starts_with("node 3 ") && why.contains("reads up to feature level 11, not 12"), "{why}");
    cluster.topic("empty", TopicType::Normal, 1).await;
    let lite = cluster.node(1).topics().update(
        "empty",
        Some(TopicType::Lite),
        None,
        TopicSettings::default(),
        test_deadline(),
    );
    let why = lite.await.expect_err("node 3 knows no fence").to_string();
    assert!(why.contains("feature level 12"), "{why}");
    cluster.stop(3).await;
    let why = refusal(raise(cluster.node(2), None).await);
    assert!(why.starts_with("node 3 ") && why.contains("does not answer"), "{why}");

    start(&mut cluster, 3, NEW).await;
    cluster.node(3).ready(test_deadline()).await.expect("it is back");
    assert_eq!(raise(cluster.node(3), None).await.expect("all are new"), NEW);
    for id in 1..=3 {
        level_of(cluster.node(id), NEW).await;
    }
    let why = refusal(raise(cluster.node(1), Some(OLD)).await);
    assert!(why.contains("cannot go down"), "{why}");

    // An older version starts with newer data.
    cluster.stop(3).await;
    let older = NodeOptions { reads_up_to: OLD, ..cluster.options(3) };
    let Err(error) = Node::start(older).await else { panic!("an older version runs over newer data") };
    assert!(
        error.to_string().contains("the cluster is at feature level 12, and this version knows only 11"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_is_at_the_newest_level_that_all_can_read() {
    for reads_up_to in [NEW, OLD] {
        let mut cluster = Cluster::of(3, 1);
        for id in [1, 2] {
            start(&mut cluster, id, NEW).await;
        }
        start(&mut cluster, 3, reads_up_to).await;
        for id in 1..=3 {
            cluster.node(id).ready(test_deadline()).await.expect("a leader for each group");
            assert_eq!(cluster.node(id).catalog().feature_level, reads_up_to, "at the first start");
        }
    }
}

/// The operator has not raised the level, to be able to return to the older version.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_without_data_raises_no_level() {
    let mut cluster = in_the_middle_of_an_upgrade().await;
    level_of(cluster.node(1), OLD).await;
    cluster.stop(3).await;
    std::fs::remove_dir_all(cluster.dir.path().join("3")).expect("deleted");
    start(&mut cluster, 3, NEW).await;
    cluster.node(3).ready(test_deadline()).await.expect("it is back");
    let topic = NewTopic {
        name: "t".to_owned(),
        kind: TopicType::Normal,
        queues: 1,
        if_not_exists: false,
        settings: Default::default(),
    };
    let topic = cluster.node(3).topics().create(topic, test_deadline()).await.expect("the topic is created");
    for id in 1..=3 {
        let mut catalog = cluster.node(id).catalog_changes();
        let seen = catalog.wait_for(|catalog| catalog.topics.contains_key(&topic.name));
        let seen =
            tokio::time::timeout_at(test_deadline(), seen).await.expect("in time").expect("the node runs");
        assert_eq!(seen.feature_level, OLD, "the level was raised without a request");
    }
}

/// The node returns with its data from before the level was raised, and with the version of that time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_missed_that_the_level_was_raised_ends_when_it_hears_of_it() {
    let mut cluster = in_the_middle_of_an_upgrade().await;
    cluster.stop(3).await;
    let (data, kept) = (cluster.dir.path().join("3"), cluster.dir.path().join("kept"));
    copy(&data, &kept);
    start(&mut cluster, 3, NEW).await;
    cluster.node(3).ready(test_deadline()).await.expect("it is back");
    assert_eq!(raise(cluster.node(1), None).await.expect("all are new"), NEW);
    cluster.stop(3).await;
    std::fs::remove_dir_all(&data).expect("deleted");
    std::fs::rename(&kept, &data).expect("the older data is back");

    start(&mut cluster, 3, OLD).await;
    let node = cluster.node(3).clone();
    let why = tokio::time::timeout_at(test_deadline(), node.failed()).await.expect("it ends");
    assert!(why.contains("the cluster is at feature level 12, and this version knows only 11"), "{why}");
    assert!(node.cluster().upgrades().is_outdated());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_an_older_version_could_not_read_is_not_written() {
    let mut cluster = Cluster::of(1, 1);
    start(&mut cluster, 1, FeatureLevel::FIRST).await;
    cluster.node(1).ready(test_deadline()).await.expect("a leader for each group");
    let topic = cluster.topic("t", TopicType::Fifo, 1).await;
    let spread = cluster.node(1).topics().spread(&topic.name, PATIENCE, test_deadline()).await;
    let Err(RequestError::Rejected(Rejection::Invalid(why))) = spread else { panic!("{spread:?}") };
    assert!(why.contains("needs feature level 2, but the cluster is at 1"), "{why}");
    let no_id = cluster.node(1).cluster().known_id(test_deadline()).await;
    assert!(matches!(no_id, Err(RequestError::Rejected(Rejection::Invalid(_)))), "{no_id:?}");
    assert_eq!(cluster.node(1).cluster().members()[0].zone, "", "it has a zone that other nodes cannot know");
    let compacted = || NewTopic {
        name: "compacted".to_owned(),
        kind: TopicType::Normal,
        queues: 1,
        if_not_exists: false,
        settings: TopicSettings { compact: Some(true), ..TopicSettings::default() },
    };
    let created = cluster.node(1).topics().create(compacted(), test_deadline()).await;
    let Err(RequestError::Rejected(Rejection::Invalid(why))) = created else { panic!("{created:?}") };
    assert!(why.contains("needs feature level 5, but the cluster is at 1"), "{why}");
    cluster.stop(1).await;
    start(&mut cluster, 1, FeatureLevel::NEWEST).await;
    cluster.node(1).ready(test_deadline()).await.expect("a leader for each group");
    raise(cluster.node(1), None).await.expect("it reads all");
    cluster.node(1).topics().spread(&topic.name, PATIENCE, test_deadline()).await.expect("now it may");
    let id = cluster.node(1).cluster().known_id(test_deadline()).await;
    assert!(id.is_ok(), "the cluster has no id after its level was raised: {id:?}");
    let mut catalog = cluster.node(1).catalog_changes();
    let in_zone = catalog.wait_for(|catalog| catalog.nodes.values().all(|info| info.zone == "x"));
    let in_zone = tokio::time::timeout_at(test_deadline(), in_zone).await.is_ok();
    assert!(in_zone, "the node has no zone after the level was raised");
    cluster.node(1).topics().create(compacted(), test_deadline()).await.expect("now it may");
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("the directory") {
        let entry = entry.expect("an entry");
        let to = to.join(entry.file_name());
        match entry.path().is_dir() {
            true => copy(&entry.path(), &to),
            false => drop(std::fs::copy(entry.path(), to).expect("the file")),
        }
    }
}
