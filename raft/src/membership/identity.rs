//! The identity of a node: created once, and stored with its data.
//!
//! The file `node.json` in the data directory contains the id of the node, its cluster, and the other nodes. A new
//! node writes it before all other data, and updates it when the cluster changes. So a node that starts while its
//! peers are down knows which peers to look for. If the file is missing but the configuration has an id, the data
//! belongs to the node with this id: earlier versions wrote no such file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use machine::catalog::NodeInfo;
use machine::features::FeatureLevel;
use machine::names::{ClusterId, NodeId, RaftGroupId};
use serde::{Deserialize, Serialize};

use crate::membership::{bootstrap, former};
use crate::options::NodeOptions;
use crate::platform;
use crate::start_error::StartError;
use crate::whole_file;

/// The name of the file.
pub(crate) const FILE: &str = "node.json";
/// Its name until it is complete.
pub(crate) const NEXT_FILE: &str = "node.json.new";
/// The version of the file, until it is the feature level.
const VERSION: u32 = 1;
/// The old data of a node that was removed from the cluster, until its replacement is complete.
pub(crate) const FORMER: &str = "former";
/// The directory of all Raft groups, below the data directory.
pub(crate) const GROUPS: &str = "groups";

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    version: u32,
    /// The cluster's name.
    pub cluster: String,
    /// The node's id.
    pub node: NodeId,
    /// A random number, created once with the data.
    pub incarnation: u64,
    /// Distinguishes clusters of the same name: a random number from the founding. Until then, and in clusters that older
    /// versions founded, it is [`NodeOptions::fingerprint`].
    pub tag: u64,
    /// The cluster's id, once this node knows it for certain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// Whether the node has its id from the configuration, not from `meta`.
    pub founder: bool,
    /// Whether the node belongs to no cluster yet: see [`bootstrap::founding`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfounded: bool,
    /// Whether a recovery of the whole cluster has replaced the tag, but has not ended: see [`crate::offline::recover`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recovering: bool,
    /// The incarnations of the founders that `meta` does not list yet. They may not have their tickets yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unregistered: Vec<u64>,
    /// The highest feature level that all founders could read at the founding. `None` if one of them did not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founders_level: Option<FeatureLevel>,
    /// The Raft groups that this node may found, with their first voters: see [`crate::membership::replica_start`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tickets: BTreeMap<RaftGroupId, Vec<NodeId>>,
    /// Whether it has finished joining: it has its replicas and votes.
    #[serde(rename = "settled")]
    pub joined: bool,
    /// Whether the cluster has removed it.
    pub removed: bool,
    /// The highest number of a broker group that this node has known.
    pub broker_groups: u32,
    /// The broker groups without a replica on this node.
    #[serde(rename = "not_held", default, skip_serializing_if = "BTreeSet::is_empty")]
    pub remote_groups: BTreeSet<RaftGroupId>,
    /// The broker groups whose replica moved to another node. Their data on this node is deleted at the next start.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub leaving: BTreeSet<RaftGroupId>,
    /// The nodes of the cluster, including this one.
    pub members: Vec<NodeInfo>,
    /// The founders of a cluster that was restored from a backup with `cluster.seeds`. In the backup, `meta` has other nodes
    /// with the same ids, until each founder has registered itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restored: Vec<NodeInfo>,
    /// In a restored cluster: the other nodes of the cluster that was backed up. No node calls them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub original: BTreeSet<NodeId>,
}

/// The identity that a new node got from its configuration or from the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AssignedIdentity {
    pub node: NodeId,
    pub tag: u64,
    pub founder: bool,
    pub broker_groups: u32,
    pub remote_groups: BTreeSet<RaftGroupId>,
    pub members: Vec<NodeInfo>,
    pub original: BTreeSet<NodeId>,
}

impl AssignedIdentity {
    /// The identity of one of the members in the options.
    pub(crate) fn of_founder(options: &NodeOptions) -> AssignedIdentity {
        AssignedIdentity {
            node: options.id,
            tag: options.fingerprint(),
            founder: true,
            broker_groups: options.broker_groups,
            remote_groups: BTreeSet::new(),
            members: options.members.clone(),
            original: BTreeSet::new(),
        }
    }
}

impl Identity {
    pub(crate) fn new(options: &NodeOptions, incarnation: u64, assigned: AssignedIdentity) -> Identity {
        Identity {
            version: VERSION,
            cluster: options.cluster.clone(),
            node: assigned.node,
            incarnation,
            tag: assigned.tag,
            cluster_id: None,
            founder: assigned.founder,
            unfounded: false,
            recovering: false,
            unregistered: Vec::new(),
            founders_level: None,
            tickets: BTreeMap::new(),
            joined: assigned.founder,
            removed: false,
            broker_groups: assigned.broker_groups,
            remote_groups: assigned.remote_groups,
            leaving: BTreeSet::new(),
            members: assigned.members,
            restored: Vec::new(),
            original: assigned.original,
        }
    }

    /// The identity in the data directory. `None` if there is none.
    ///
    /// # Errors
    /// If the file cannot be read, or has an unknown format.
    pub(crate) fn read(data: &Path) -> Result<Option<Identity>, StartError> {
        let path = data.join(FILE);
        let text = match fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(StartError::Data { path, source }),
        };
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        let damaged = |error: serde_json::Error| {
            StartError::Options(format!(
                "{} is damaged ({error}). It identifies this node. Nothing was changed. Restore it from a copy, or \
                 move the whole data directory away: the node then joins the cluster as a new one",
                path.display()
            ))
        };
        let versioned: Versioned = serde_json::from_slice(&text).map_err(damaged)?;
        if let Some(why) = FeatureLevel::NEWEST.falls_short_of(FeatureLevel(versioned.version)) {
            return Err(StartError::Options(format!("a newer ledgermq wrote {}: {why}", path.display())));
        }
        serde_json::from_slice(&text).map(Some).map_err(damaged)
    }

    /// Whether [`Identity::note_level`] would change it.
    pub(crate) fn is_below(&self, level: FeatureLevel) -> bool {
        level >= FeatureLevel::GUARDED_DATA && self.version < level.0
    }

    /// Keeps older programs away from data of this feature level. The released ones replay the logs of the broker groups before they
    /// look at the level. They reject the commands that they cannot read, and store that in the tables: the replica has then lost
    /// those messages for good. The version of this file is the only thing that they check earlier.
    pub(crate) fn note_level(&mut self, level: FeatureLevel) {
        if self.is_below(level) {
            self.version = level.0;
        }
    }

    /// Whether it stops programs that could read the data of a cluster at this level.
    pub(crate) fn is_above(&self, level: FeatureLevel) -> bool {
        self.version > level.0.max(VERSION)
    }

    /// Takes back the note of a level that the cluster has not reached.
    pub(crate) fn lower_to(&mut self, level: FeatureLevel) {
        self.version = VERSION;
        self.note_level(level);
    }

    /// Writes the whole file durably, or leaves the old one unchanged.
    pub(crate) fn write(&self, data: &Path) -> io::Result<()> {
        whole_file::replace(data, (FILE, NEXT_FILE), |_| Ok(serde_json::to_vec_pretty(self)?))
    }

    fn check(&self, options: &NodeOptions) -> Result<(), StartError> {
        let data = options.data.display();
        if self.cluster != options.cluster {
            return Err(StartError::Options(format!(
                "the data directory {data} belongs to cluster {:?}, but this node is configured for {:?}: correct \
                 cluster.name, or check the data directory",
                self.cluster, options.cluster
            )));
        }
        if options.seeds.is_empty() && options.id != self.node {
            return Err(StartError::Options(format!(
                "the data directory {data} belongs to node {}, but this node is configured as node {}: correct node.id, or \
                 check the data directory",
                self.node, options.id
            )));
        }
        if self.recovering {
            return Err(StartError::Options(format!(
                "the recovery of {data} was interrupted, and this node has left its old cluster: repeat `ledgermq cluster \
                 recover --data {data}`"
            )));
        }
        Ok(())
    }
}

/// Determines the identity of this node: from its data, else from its configuration, else from the cluster. Stores it
/// in the options, and durably in the data directory.
///
/// # Errors
/// If the data belongs to another node or cluster, or cannot be read or written.
pub(crate) async fn establish(options: &mut NodeOptions) -> Result<Identity, StartError> {
    let data = options.data.clone();
    let failed = |source| StartError::Data { path: data.clone(), source };
    let mut identity = Identity::read(&data)?;
    if let Some(removed) = identity.take_if(|identity| identity.removed && !options.seeds.is_empty()) {
        tracing::warn!(was = %removed.node, "the cluster removed this node: joining again as a new one");
        set_aside_data(&data, removed.node).map_err(failed)?;
    }
    let mut identity = match identity {
        Some(identity) => identity,
        None => {
            let incarnation = platform::random() as u64;
            let former = former::cluster(&former(&data)).map_err(failed)?;
            let assigned = match options.seeds.is_empty() {
                true if former.is_some() && !data.join(GROUPS).exists() => {
                    return Err(StartError::Options(format!(
                        "{} has the data of a node that its cluster removed. To join again, this node needs cluster.seeds. \
                         Otherwise move the data directory away",
                        data.display()
                    )));
                }
                true => AssignedIdentity::of_founder(options),
                false => {
                    refuse_data_without_identity(&data)?;
                    bootstrap::identify(options, incarnation, former.as_ref()).await?
                }
            };
            let unfounded = assigned.founder && !data.join(GROUPS).exists();
            let mut identity = Identity { unfounded, ..Identity::new(options, incarnation, assigned) };
            // An empty node can get entries before it knows the cluster's level. See `upgrade.rs`.
            if !data.join(GROUPS).exists() {
                identity.note_level(options.reads_up_to);
            }
            identity.write(&data).map_err(failed)?;
            identity
        }
    };
    identity.check(options)?;
    if identity.removed {
        return Err(StartError::Options(format!(
            "node {} was removed from the cluster, and its id is never used again. Move its data directory {} away. \
             To join again, it needs cluster.seeds in its configuration instead of an id",
            identity.node,
            data.display()
        )));
    }
    bootstrap::callers::forget(&data).map_err(failed)?;
    if options.seeds.is_empty() {
        identity.original.retain(|id| options.members.iter().all(|info| info.id != *id));
    }
    apply_to_options(options, &identity);
    Ok(identity)
}

/// Rule R6: data without an identity may be the last copy of an acknowledged message.
fn refuse_data_without_identity(data: &Path) -> Result<(), StartError> {
    let groups = data.join(GROUPS);
    match groups.exists() {
        true => Err(StartError::Options(format!(
            "{} is there, but no {FILE}, which identifies the node. Nothing was changed. Restore {FILE}, or move the \
             whole data directory away: the node then joins the cluster as a new one",
            groups.display()
        ))),
        false => Ok(()),
    }
}

/// Stores the identity in the options. Configured addresses of other nodes are newer than the stored ones.
fn apply_to_options(options: &mut NodeOptions, identity: &Identity) {
    let mut own = options.own();
    (own.id, own.incarnation) = (identity.node, identity.incarnation);
    let is_configured = options.seeds.is_empty();
    let configured = std::mem::take(&mut options.members);
    let mut members = identity.members.clone();
    members.retain(|known| known.id != identity.node);
    if is_configured {
        members.retain(|known| configured.iter().all(|info| info.id != known.id));
        members.extend(configured.into_iter().filter(|info| info.id != identity.node));
    }
    members.push(own);
    members.sort_by_key(|info| info.id);
    options.id = identity.node;
    options.members = members;
    // The configured number counts only at the first start.
    options.broker_groups = identity.broker_groups;
}

/// Keeps the data of a removed node until its replacement is complete.
fn set_aside_data(data: &Path, node: NodeId) -> io::Result<()> {
    let former = data.join(FORMER).join(format!("node-{node}"));
    fs::create_dir_all(&former)?;
    for name in [GROUPS, FILE] {
        match fs::rename(data.join(name), former.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    File::open(&former)?.sync_all()?;
    File::open(data)?.sync_all()
}

/// The directory with the data of removed nodes.
pub(crate) fn former(data: &Path) -> PathBuf {
    data.join(FORMER)
}

/// Deletes the replicas that this node has recorded as moved to other nodes. Deletes nothing else (rule R6).
pub(crate) fn delete_moved_replicas(
    options: &NodeOptions,
    mut identity: Identity,
) -> Result<Identity, StartError> {
    // The other ones stay recorded until they are deleted, too: a replica without half of its files cannot be opened.
    while let Some(group) = identity.leaving.pop_first() {
        let path = options.data.join(GROUPS).join(group.to_string());
        let failed = |source| StartError::Data { path: path.clone(), source };
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => tracing::info!(%group, "deleted a replica that had moved to another node"),
        }
        identity.remote_groups.insert(group);
        identity.tickets.remove(&group);
        identity.write(&options.data).map_err(failed)?;
    }
    Ok(identity)
}

/// The Raft groups that a node opens at its start: those that are placed on it, and all others of which it has data
/// (rule R6).
pub(crate) fn groups(options: &NodeOptions, identity: &Identity) -> Vec<RaftGroupId> {
    let is_there = |group: &RaftGroupId| options.data.join(GROUPS).join(group.to_string()).exists();
    let all = (0..=options.broker_groups).map(RaftGroupId);
    all.filter(|group| !identity.remote_groups.contains(group) || is_there(group)).collect()
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::options::Tuning;

    fn info(id: u64, peer: &str) -> NodeInfo {
        NodeInfo {
            id: NodeId(id),
            name: format!("node{id}"),
            grpc: format!("{peer}:1"),
            http: String::new(),
            peer: peer.to_owned(),
            incarnation: 0,
            zone: String::new(),
        }
    }

    fn options(data: &Path) -> NodeOptions {
        NodeOptions {
            cluster: "c".into(),
            id: NodeId(2),
            members: vec![info(1, "a:1"), info(2, "b:1")],
            seeds: Vec::new(),
            peer_bind: "127.0.0.1:0".parse().unwrap(),
            data: data.to_owned(),
            broker_groups: 1,
            tuning: Tuning::default(),
            transaction_checks: Default::default(),
            reads_up_to: FeatureLevel::NEWEST,
            tls: Default::default(),
        }
    }

    #[tokio::test]
    async fn a_node_is_who_its_data_says() {
        let data = tempfile::tempdir().unwrap();
        let mut first = options(data.path());
        let made = establish(&mut first).await.unwrap();
        assert_eq!((made.node, made.unfounded, made.joined), (NodeId(2), true, true));
        let mut again = options(data.path());
        again.members[0] = info(1, "moved:1");
        let read = establish(&mut again).await.unwrap();
        assert_eq!(
            (read.incarnation, read.tag),
            (made.incarnation, made.tag),
            "a peer's new address changed the cluster's tag"
        );
        assert_eq!(again.members[0].peer, "moved:1");
        let mut other = NodeOptions { id: NodeId(1), ..options(data.path()) };
        let refusal = establish(&mut other).await.unwrap_err().to_string();
        assert!(refusal.contains("belongs to node 2"), "{refusal}");
        let mut other = NodeOptions { cluster: "d".into(), ..options(data.path()) };
        let refusal = establish(&mut other).await.unwrap_err().to_string();
        assert!(refusal.contains("belongs to cluster \"c\""), "{refusal}");
    }

    #[tokio::test]
    async fn a_removed_node_does_not_come_back_under_its_id() {
        let data = tempfile::tempdir().unwrap();
        let made = establish(&mut options(data.path())).await.unwrap();
        Identity { removed: true, ..made }.write(data.path()).unwrap();
        let refusal = establish(&mut options(data.path())).await.unwrap_err().to_string();
        assert!(refusal.contains("was removed from the cluster"), "{refusal}");
    }

    #[tokio::test]
    async fn a_moved_replica_stays_recorded_until_it_is_deleted() {
        let data = tempfile::tempdir().unwrap();
        let options = &mut options(data.path());
        let made = establish(options).await.unwrap();
        let [first, second] = [RaftGroupId(1), RaftGroupId(2)];
        let groups = data.path().join(GROUPS);
        fs::create_dir_all(groups.join("g1/log")).unwrap();
        // It cannot be deleted, as if the process ended there.
        fs::write(groups.join("g2"), "no directory").unwrap();
        let moved = Identity { leaving: BTreeSet::from([first, second]), ..made };
        moved.write(data.path()).unwrap();
        assert!(delete_moved_replicas(options, moved).is_err());
        let read = Identity::read(data.path()).unwrap().unwrap();
        assert_eq!((read.leaving, read.remote_groups), (BTreeSet::from([second]), BTreeSet::from([first])));
        assert!(!groups.join("g1").exists());
    }

    #[test]
    fn an_identity_that_is_damaged_or_too_new_is_refused() {
        let data = tempfile::tempdir().unwrap();
        fs::write(data.path().join(FILE), b"{\"version\": 999}").unwrap();
        let refusal = Identity::read(data.path()).unwrap_err().to_string();
        assert!(refusal.contains("newer ledgermq"), "{refusal}");
        fs::write(data.path().join(FILE), b"{\"version\":").unwrap();
        let refusal = Identity::read(data.path()).unwrap_err().to_string();
        assert!(refusal.contains("is damaged"), "{refusal}");
    }

    #[test]
    fn data_without_a_name_is_not_taken_for_empty() {
        let data = tempfile::tempdir().unwrap();
        fs::create_dir(data.path().join(GROUPS)).unwrap();
        assert!(refuse_data_without_identity(data.path()).is_err());
    }
}
