//! Finds out whether the data directory is the one that this node last used, and stores the runs ([`crate::peers::runs`]).
//!
//! A copy of a directory has the id and the votes of its node, but may lack what the node has promised since, and the original may
//! still run. So a directory under another name is refused. Its replicas are *in doubt* ([`crate::group::rejoin`]) if
//!
//! - `run.json` is not the file that this node wrote: it contains its own time of creation, which a copy does not keep;
//! - the node has another address; or
//! - a peer knows a later run, or an entry that the node has acknowledged and lacks. That shows an image of a whole disk.
//!
//! A single replica is also in doubt if it was restored without the others ([`super::stamps`]).
//!
//! The file is separate from `node.json`, because older versions would drop these fields when they write that one.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use decisions::is_trusted;
use machine::names::{NodeId, RaftGroupId};
use serde::{Deserialize, Serialize};
use store::planted::{PlantedBug, planted};

use crate::group::{Group, history, rejoin};
use crate::latest::{Latest, TakeLatest};
use crate::membership::identity::{GROUPS, Identity};
use crate::membership::{Membership, stamps};
use crate::options::NodeOptions;
use crate::peers::runs::{KnownRuns, Run};
use crate::platform;
use crate::start_error::StartError;
use crate::whole_file;

const FILE: &str = "run.json";
/// Its name until it is complete.
const NEXT_FILE: &str = "run.json.new";

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Stored {
    /// When the file was created, in nanoseconds since 1970. 0 if the file system does not know.
    birth: u64,
    /// The number of this node's last run.
    number: u64,
    /// The number and the process of the admitted run of each peer.
    peers: BTreeMap<NodeId, (u64, u64)>,
    /// An operator vouches for the directory. That holds for the next start, and not in a copy of the file.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    trusted: bool,
    /// The last run kept the [`stamps`]. An older version drops this field, and may have replaced replicas since the last stamp.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    stamps: bool,
}

/// When a file was created, in nanoseconds since 1970. 0 if the file system does not know.
pub(super) fn birth(file: &File) -> io::Result<u64> {
    let created = file.metadata()?.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Ok(created.map_or(0, |since| since.as_nanos() as u64))
}

impl Stored {
    fn of(known: &KnownRuns) -> Stored {
        let peers = known.peers.iter().map(|(id, run)| (*id, (run.number, run.process))).collect();
        Stored { number: known.own.number, peers, stamps: true, ..Stored::default() }
    }

    /// The content, and whether the file is a copy. A damaged file counts as one.
    fn read(data: &Path) -> io::Result<(Stored, bool)> {
        let file = match File::open(data.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((Stored::default(), false)),
            opened => opened?,
        };
        let Ok(stored) = serde_json::from_reader::<_, Stored>(io::BufReader::new(&file)) else {
            return Ok((Stored::default(), true));
        };
        let is_copy = stored.birth != birth(&file)?;
        Ok((stored, is_copy))
    }

    /// Writes the whole file durably, or leaves the old one unchanged.
    fn write(self, data: &Path) -> io::Result<()> {
        let content = |file: &File| Ok(serde_json::to_vec_pretty(&Stored { birth: birth(file)?, ..self })?);
        whole_file::replace(data, (FILE, NEXT_FILE), content)
    }
}

/// The directories of all replicas.
pub(super) fn replicas(data: &Path) -> io::Result<Vec<(RaftGroupId, PathBuf)>> {
    let entries = match fs::read_dir(data.join(GROUPS)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        read => read?.collect::<io::Result<Vec<_>>>()?,
    };
    let replica =
        |entry: &fs::DirEntry| Some((RaftGroupId::parse(entry.file_name().to_str()?)?, entry.path()));
    let mut replicas: Vec<_> = entries.iter().filter_map(replica).collect();
    replicas.sort();
    Ok(replicas)
}

/// Begins a run, before the replicas are opened. Also returns whether an operator vouches for the directory.
///
/// # Errors
/// If the directory belongs to a node of another name, a single node has an older `meta`, or a doubt cannot be recorded.
pub(crate) fn begin(options: &NodeOptions, identity: &mut Identity) -> Result<(KnownRuns, bool), StartError> {
    let (data, own) = (&options.data, options.own());
    let failed = |source| StartError::Data { path: data.clone(), source };
    let (stored, is_copy) = Stored::read(data).map_err(failed)?;
    let before = identity.members.iter().find(|info| info.id == own.id).unwrap_or(&own);
    let is_trusted = is_trusted(stored.trusted, is_copy);
    let is_checked = !is_trusted && !planted(PlantedBug::CopyIsTrusted);
    if is_checked && before.name != own.name {
        let (data, id) = (data.display(), own.id);
        return Err(StartError::Options(format!(
            "the data directory {data} belongs to node {id}, which is called {:?}, but this node is called {:?}. Nothing was \
             changed. If this machine is a clone, empty its data directory: it then joins as a new node. Otherwise correct \
             node.name. To rename the node, run `ledgermq cluster repair {id} --data {data} --trust`",
            before.name, own.name
        )));
    }
    let has_moved = before.peer != own.peer;
    if !stored.stamps {
        stamps::accept(data).map_err(failed)?;
    }
    if is_checked && !identity.unfounded {
        doubt_restored(data, identity)?;
    }
    // The replicas of a cluster that is not founded are empty.
    if is_checked && (is_copy || has_moved) && !identity.unfounded {
        tracing::warn!(
            is_copy,
            has_moved,
            "this data directory is a copy, or has a new address: its replicas ask their peers before they vote"
        );
        replicas(data)
            .and_then(|all| all.iter().try_for_each(|(_, dir)| rejoin::note_doubt(dir)))
            .map_err(failed)?;
        identity.tickets.clear();
        identity.write(data).map_err(failed)?;
    }
    let run = Run { number: stored.number + 1, process: platform::random() as u64 };
    let peers = stored.peers.into_iter().map(|(id, (number, process))| (id, Run { number, process }));
    let known = KnownRuns::new((!identity.unfounded).then_some(identity.tag), run, peers.collect());
    if is_trusted {
        // The operator has vouched for this name and this address. They are stored first, because this start can still fail.
        if let Some(info) = identity.members.iter_mut().find(|info| info.id == own.id) {
            (info.name, info.peer) = (own.name, own.peer);
        }
        identity.write(data).map_err(failed)?;
        // The mark must not stay for another start.
        Stored::of(&known).write(data).map_err(failed)?;
    } else {
        record(data, Stored::of(&known));
    }
    Ok((known, is_trusted))
}

/// Puts the replicas in doubt that were restored without the others. A single node has no peer that could update its `meta`.
fn doubt_restored(data: &Path, identity: &mut Identity) -> Result<(), StartError> {
    let failed = |source| StartError::Data { path: data.to_owned(), source };
    let stamps::Restored { older, copied } = stamps::restored(data).map_err(failed)?;
    if identity.members.len() == 1 && older.contains(&RaftGroupId::META) {
        let data = data.display();
        return Err(StartError::Options(format!(
            "{data}/{GROUPS}/meta is older than the rest of the data directory, or lacks the stamp that shows its age. So a new \
             topic could get the id and the messages of another one. Nothing was changed. Restore the whole data directory from one \
             moment. To continue with this `meta`, run `ledgermq cluster recover --data {data}`"
        )));
    }
    if older.is_empty() && copied.is_empty() {
        return Ok(());
    }
    for group in older.union(&copied) {
        tracing::warn!(%group, "this replica was restored or copied without the others: it asks its peers before it votes");
        rejoin::note_doubt(&data.join(GROUPS).join(group.to_string())).map_err(failed)?;
        identity.tickets.remove(group);
    }
    identity.write(data).map_err(failed)
}

/// A node must run on a full disk, too. Then its next run may seem outdated, which costs no more than a doubt.
fn record(data: &Path, stored: Stored) {
    if let Err(error) = stored.write(data) {
        tracing::warn!(%error, "cannot write {FILE}");
    }
}

/// Records that an operator vouches for the directory of a stopped node: it has the newest data of its node, and no other process
/// uses a copy. Returns the replicas that were in doubt.
///
/// The number of the run jumps to the time in milliseconds, which is above all earlier runs of the node. So the next start outdates
/// them, but an image of the trusted directory does not outdate the runs that follow.
///
/// # Errors
/// If the disk fails.
pub(crate) fn trust(data: &Path) -> io::Result<Vec<RaftGroupId>> {
    let (stored, _) = Stored::read(data)?;
    Stored { trusted: true, number: stored.number.max(platform::wall_ms()), ..stored }.write(data)?;
    stamps::accept(data)?;
    let mut doubted = Vec::new();
    for (group, dir) in replicas(data)? {
        // A repaired replica needs the record of its two histories: without the record, its old data is deleted.
        if rejoin::Loss::noted(&dir).is_none_or(rejoin::Loss::is_doubt) {
            history::clear(&dir)?;
        }
        if rejoin::trust(&dir)? {
            doubted.push(group);
        }
    }
    Ok(doubted)
}

impl Membership {
    /// Stores the runs whenever they change, and puts the replicas in doubt if this run is outdated.
    pub(super) async fn follow_runs(self: Arc<Self>, is_trusted: bool) {
        let (runs, mut has_lacked) = (self.router.peers.runs(), false);
        let mut changes = runs.changes();
        // Peers may have called before this task began.
        changes.mark_changed();
        loop {
            // Also when the node stops: then an image that was taken while it ran is a copy of an earlier file.
            let runs_on = self.router.unless_stopped(changes.changed()).await.is_some();
            let (own, outdated_by) = changes.peek(|known| (known.own, known.outdated_by));
            if let Some(later) = outdated_by {
                // The operator has accepted that this process lacks entries, but not that another process has run since.
                match is_trusted && later.process == own.process {
                    true if !std::mem::replace(&mut has_lacked, true) => {}
                    // A leader insists until the replica asks for the entries. A sole voter has nobody to ask.
                    true => self.doubt_replicas(|group| group.voters() != [self.router.id]),
                    false => self.doubt_replicas(|_| true),
                }
                runs.renew();
            }
            let (data, stored) = (self.setup.data.clone(), Stored::of(&changes.take_latest()));
            let _ = platform::spawn_blocking(move || record(&data, stored)).await;
            if !runs_on {
                return;
            }
        }
    }

    fn doubt_replicas(&self, is_meant: impl Fn(&Group) -> bool) {
        let groups = || self.router.groups.open().filter(|group| is_meant(group));
        if groups().any(|group| !group.recovery.vote_lost()) {
            tracing::error!(
                "a peer knows a later state of this node: its disk is an earlier image, or a copy of it has run. Its replicas \
                 ask their peers before they vote again"
            );
        }
        self.identity.note(|identity| identity.tickets.clear());
        groups().for_each(|group| self.doubt(group));
    }

    /// Puts a running replica in doubt.
    pub(super) fn doubt(&self, group: &Group) {
        let noted = group.recovery.doubt(&group.dir);
        group.campaign_if_allowed();
        if let Err(error) = noted {
            self.router
                .failure
                .tell(format!("{} must not vote, but that cannot be recorded: {error}", group.id));
        }
    }

    /// Handles the news that another process runs as this node. Both may get it, from different peers. A process continues only
    /// if it has its vote and a peer that serves it.
    pub(crate) fn runs_beside_another(&self, peer: NodeId) {
        let votes = self.router.groups.get(RaftGroupId::META).is_some_and(|meta| !meta.recovery.bars_votes());
        if !votes || !self.router.peers.ids().into_iter().any(|id| self.router.presence.is_up(id)) {
            let (id, data) = (self.router.id, self.setup.data.display());
            self.router.failure.tell_loss(format!(
                "node {peer} is connected to another process that runs as node {id}. Stop that one if {data} is to replace it. \
                 To add a node instead, give it a name of its own and an empty data directory"
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use machine::catalog::NodeInfo;
    use machine::features::FeatureLevel;

    use super::*;
    use crate::membership::identity::AssignedIdentity;

    fn options(data: &Path, name: &str, peer: &str) -> NodeOptions {
        let own = NodeInfo {
            id: NodeId(1),
            name: name.to_owned(),
            grpc: String::new(),
            http: String::new(),
            peer: peer.to_owned(),
            incarnation: 1,
            zone: String::new(),
        };
        NodeOptions {
            cluster: "test".into(),
            id: own.id,
            members: vec![own],
            seeds: Vec::new(),
            peer_bind: "127.0.0.1:0".parse().unwrap(),
            data: data.to_owned(),
            broker_groups: 1,
            tuning: Default::default(),
            transaction_checks: Default::default(),
            reads_up_to: FeatureLevel::NEWEST,
            tls: Default::default(),
        }
    }

    #[test]
    fn stamps_from_before_the_run_of_an_older_version_do_not_stop_a_node() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        let options = options(data, "single", "single:1");
        let mut identity = Identity::new(&options, 1, AssignedIdentity::of_founder(&options));
        identity.write(data).unwrap();
        let mut starts = || begin(&options, &mut identity).is_ok();
        assert!(starts());
        let meta = data.join(GROUPS).join("meta");
        fs::create_dir_all(&meta).unwrap();
        stamps::renew(data);
        fs::remove_file(meta.join("stamp.json")).unwrap();
        assert!(!starts());
        Stored { stamps: false, ..Stored::read(data).unwrap().0 }.write(data).unwrap();
        assert!(starts() && starts());
    }

    #[test]
    fn a_trusted_start_stores_its_name_and_address_and_uses_up_the_mark() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        let first = options(data, "old", "old:1");
        let mut identity = Identity::new(&first, 1, AssignedIdentity::of_founder(&first));
        identity.tickets.insert(RaftGroupId(1), vec![NodeId(1)]);
        identity.write(data).unwrap();
        trust(data).unwrap();
        // Each start ends right after its first step. A doubt clears the tickets.
        let start = |peer: &str| {
            let mut identity = Identity::read(data).unwrap().unwrap();
            let (_, is_trusted) = begin(&options(data, "new", peer), &mut identity).unwrap();
            (is_trusted, identity.tickets.is_empty())
        };
        assert_eq!(start("new:1"), (true, false));
        assert_eq!(start("new:1"), (false, false));
        assert_eq!(start("other:1"), (false, true));
    }
}
