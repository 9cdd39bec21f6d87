//! What the operator and the clients do. Each operation returns `None` if it is not possible.

use std::collections::BTreeSet;

use decisions::is_trusted;

use crate::state::{Barred, Disk, Group, MACHINES, State, Violation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Adds the broker group, on the first machine.
    AddGroup,
    /// Sends the one message.
    Send,
    /// Begins to move the replica: first to the second machine, then back.
    BeginMove,
    /// Gives the new replica the vote, and removes the old one from the placement.
    FinishMove,
    /// Gives up the broker group while none of its replicas runs with its data.
    GiveUp,
    Start(usize),
    /// Marks the directory of a machine as trusted, and takes a copy of its files. It counts as the fault, because the copy is
    /// loaded later.
    Save(usize),
    Stop(usize),
    /// Starts a machine with an empty disk.
    Wipe(usize),
    /// Starts a machine with the copy of its files.
    Load,
    /// Wipes all machines.
    InstallAnew,
    /// Removes the node of the first machine. Its service starts it again, and it sets its data aside.
    Remove,
    /// Restores a backup on a spare machine, while the cluster runs.
    RestoreBeside,
    /// Recovers a copy of the first machine's files on a spare machine, while the cluster runs.
    RecoverBeside,
}

impl Operation {
    pub fn all() -> impl Iterator<Item = Operation> {
        use Operation::{
            AddGroup, BeginMove, FinishMove, GiveUp, InstallAnew, Load, RecoverBeside, Remove, RestoreBeside,
            Save, Send, Start, Stop, Wipe,
        };
        let of_machine = |at| [Start(at), Save(at), Stop(at), Wipe(at)];
        [
            AddGroup,
            Send,
            BeginMove,
            FinishMove,
            GiveUp,
            Load,
            InstallAnew,
            Remove,
            RestoreBeside,
            RecoverBeside,
        ]
        .into_iter()
        .chain((0..MACHINES).flat_map(of_machine))
    }
}

impl Disk {
    /// A new process knows nothing of what its peers have permitted, or of what `meta` has decided meanwhile.
    fn restart(&mut self) {
        self.awaits_meta = self.replicas.contains_key(&Group::Placed);
        for barred in self.replicas.values_mut().filter_map(|replica| replica.barred.as_mut()) {
            *barred = Barred { in_doubt: barred.in_doubt, ..Barred::default() };
        }
    }
}

impl State {
    /// Whether the operator tries an operation now. Faults come at any moment, planned work when all running nodes are ready.
    pub fn allows(&self, operation: Operation) -> bool {
        let is_ready = |disk: &Disk| disk.replicas.values().all(|replica| replica.barred.is_none());
        let mut running = self.machines.iter().filter(|machine| machine.runs);
        let all_are_ready = running.all(|machine| machine.disk.as_ref().is_some_and(is_ready));
        match operation {
            Operation::Start(at) => !self.machines[at].runs && (at < 3 || all_are_ready),
            // The third machine is like the second one, except that it never has the broker group.
            Operation::Save(at) => at < 2 && self.faults_left > 0 && self.image.is_none() && all_are_ready,
            Operation::Stop(_) | Operation::Wipe(_) | Operation::InstallAnew => self.faults_left > 0,
            Operation::Remove | Operation::RestoreBeside | Operation::RecoverBeside => {
                self.faults_left > 0 && all_are_ready
            }
            Operation::GiveUp => {
                !self.with_group.is_empty() && self.machines.iter().any(|it| !it.runs && it.disk.is_some())
            }
            Operation::Load => self.image.is_some(),
            Operation::AddGroup | Operation::BeginMove => all_are_ready && self.moves < 2,
            Operation::Send => !self.with_group.is_empty() && self.moves == 0,
            Operation::FinishMove => self.moves > 0,
        }
    }

    pub fn operate(&mut self, seeds: usize, operation: Operation) -> Option<()> {
        use Operation::{InstallAnew, Load, RecoverBeside, Remove, RestoreBeside, Save, Stop, Wipe};
        self.faults_left -= u8::from(matches!(
            operation,
            Stop(_) | Wipe(_) | Save(_) | InstallAnew | Remove | RestoreBeside | RecoverBeside
        ));
        match operation {
            Operation::AddGroup => self.add_group(),
            Operation::Send => {
                let leader = (0..MACHINES).find_map(|at| self.leader(Group::Placed, at))?;
                self.lead(Group::Placed, leader, |log| {
                    (!std::mem::replace(&mut log.has_message, true)).then_some(true)
                })
            }
            Operation::BeginMove => self.begin_move(),
            Operation::FinishMove => self.finish_move(),
            Operation::GiveUp => self.give_up(),
            Remove => self.remove(),
            RestoreBeside | RecoverBeside => self.start_test(operation == RestoreBeside),
            Operation::Start(at) => {
                self.machines[at].runs = true;
                Some(())
            }
            Save(at) => {
                let mut disk = self.machines[at].disk.clone()?;
                disk.restart();
                self.image = Some((at, disk));
                Some(())
            }
            Stop(at) => {
                let machine = Some(&mut self.machines[at]).filter(|machine| machine.runs)?;
                (machine.runs, machine.listened) = (false, 0);
                machine.disk.iter_mut().for_each(Disk::restart);
                Some(())
            }
            Wipe(at) => self.wipe(at),
            Load => self.load(seeds),
            InstallAnew => (0..MACHINES).filter_map(|at| self.wipe(at)).last(),
        }
    }

    fn wipe(&mut self, at: usize) -> Option<()> {
        let machine = &mut self.machines[at];
        machine.disk.take()?;
        machine.incarnation += MACHINES as u64;
        Some(())
    }

    /// The node notices that its files are a copy, and puts its replicas in doubt in spite of the mark.
    fn load(&mut self, seeds: usize) -> Option<()> {
        let (at, mut disk) = self.image.take()?;
        // An image of the only voter, while no node that joined later runs, is a lost majority.
        let is_alone = disk.catalog().voters.len() == 1 && seeds == 1;
        if is_alone && self.nodes().all(|(of, _)| of == at) {
            return None;
        }
        for replica in disk.replicas.values_mut().filter(|_| !is_trusted(true, true)) {
            let in_doubt = replica.barred.is_none_or(|barred| barred.in_doubt);
            replica.barred = Some(Barred { in_doubt, ..Barred::default() });
        }
        disk.has_ticket = false;
        // If no disk of its cluster is left, the copy is a backup: the cluster continues from there, and its later history is gone.
        let mut disks = self.machines.iter().filter_map(|machine| machine.disk.as_ref());
        if disk.catalog().founder.is_none() && disks.all(|other| other.cluster != disk.cluster) {
            self.with_group.remove(&disk.cluster);
        }
        self.machines[at].disk = Some(disk);
        self.machines[at].runs = true;
        Some(())
    }

    /// The node on a machine, if it may vote in `meta`, and the leader of `meta`.
    fn member(&self, at: usize) -> Option<(&Disk, usize)> {
        let (_, disk) =
            self.nodes().find(|(of, disk)| *of == at && disk.replicas[&Group::Meta].barred.is_none())?;
        Some((disk, self.leader(Group::Meta, at)?))
    }

    fn add_group(&mut self) -> Option<()> {
        let (founder, leader) = self.member(0).map(|(disk, leader)| (disk.id, leader))?;
        self.lead(Group::Meta, leader, |log| {
            log.founder.replace(founder).is_none().then_some(())?;
            log.placement = BTreeSet::from([founder]);
            Some(true)
        })
    }

    fn give_up(&mut self) -> Option<()> {
        let has_data = |disk: &Disk| disk.replicas.get(&Group::Placed).is_some_and(|it| it.barred.is_none());
        if self.nodes().any(|(_, disk)| has_data(disk)) {
            return None;
        }
        let leader = (0..MACHINES).find_map(|at| self.leader(Group::Meta, at))?;
        self.lead(Group::Meta, leader, |log| (!std::mem::take(&mut log.placement).is_empty()).then_some(true))
    }

    fn remove(&mut self) -> Option<()> {
        let (disk, leader) = self.member(0)?;
        let (id, former) =
            (disk.id, (disk.tag?, disk.catalog().members.values().copied().filter(|at| *at != 0).collect()));
        self.lead(Group::Meta, leader, |log| {
            log.members.remove(&id)?;
            log.voters.remove(&id);
            (!log.voters.is_empty() && !log.placement.contains(&id)).then_some(true)
        })?;
        self.wipe(0)?;
        self.machines[0].former = Some(former);
        Some(())
    }

    /// The test cluster has the catalog of the real one, and the id of its first node.
    fn start_test(&mut self, is_restored: bool) -> Option<()> {
        let (disk, _) = self.member(0)?;
        let original =
            disk.catalog().members.keys().copied().filter(|id| is_restored && *id != disk.id).collect();
        let called = self.called_with(disk.catalog(), disk.id, &original);
        match (called.is_empty(), is_restored) {
            // Nothing has changed for the real cluster.
            (true, _) => return None,
            (false, true) => self.violation = Some(Violation::OriginalCalled),
            (false, false) => self.called_by_test = called,
        }
        Some(())
    }

    /// The machine that the replica moves to, in the move with this number.
    fn target(number: u8) -> usize {
        usize::from(number == 1)
    }

    fn begin_move(&mut self) -> Option<()> {
        self.moves = Some(self.moves + 1).filter(|moves| *moves <= 2)?;
        let (to, leader) = self.member(State::target(self.moves)).map(|(disk, leader)| (disk.id, leader))?;
        self.lead(Group::Meta, leader, |log| {
            (log.placement.len() == 1 && log.placement.insert(to)).then_some(true)
        })
    }

    fn finish_move(&mut self) -> Option<()> {
        let at = State::target(self.moves);
        let (disk, of_meta) = self.member(at).filter(|(disk, _)| disk.catalog().placement.len() == 2)?;
        let only = BTreeSet::from([disk.id]);
        disk.replicas.get(&Group::Placed).filter(|replica| replica.barred.is_none())?;
        self.lead(Group::Placed, self.leader(Group::Placed, at)?, |log| {
            log.voters.clone_from(&only);
            Some(true)
        })?;
        self.lead(Group::Meta, of_meta, |log| {
            log.placement = only;
            Some(true)
        })
    }
}
