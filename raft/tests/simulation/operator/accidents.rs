//! Machines that start with a disk that is not their latest one.

use std::time::Duration;

use machine::names::NodeId;
use raft::node::GroupStatus;

use super::images::{Image, Medium};
use super::{Operator, Played};
use crate::invariants::Held;

/// The other nodes have a leader again after this time, and each has all that the others have.
const ELECTION_MS: std::ops::Range<u64> = 2000..2500;

impl Operator {
    /// Any image from the present cluster that `fits`.
    fn any_image(&mut self, fits: impl Fn(&Image) -> bool) -> Option<Image> {
        let installation = self.site.ledger.borrow().installation;
        let images = self.images.iter().filter(|image| image.installation == installation && fits(image));
        self.one_of(&images.cloned().collect::<Vec<_>>())
    }

    /// The cluster is installed anew with the same configuration. Then one machine gets its volume of the earlier cluster.
    pub(super) fn install_anew(&mut self) -> Played {
        // A node that was a majority by itself cannot know that its cluster has ended.
        let Some(&at) = self.dispensable()?.first() else { return Ok(false) };
        let volume = self.take_image(at);
        self.found()?;
        self.add_group(3)?;
        self.open_for_clients()?;
        if !self.dispensable()?.contains(&at) {
            return Ok(true);
        }
        let medium = self.any_medium();
        self.put_image(at, &volume, medium);
        self.site.start(at);
        self.perhaps_disturb();
        self.wait(2000..4000)?;
        self.site.until(super::health::PATIENCE, |site| site.is_calm())?;
        self.site.empty_disk(at);
        self.site.start(at);
        Ok(true)
    }

    /// One machine starts with any earlier image of its disk. In the image it may be the only voter of a Raft group.
    pub(super) fn roll_back_one(&mut self) -> Played {
        let as_only_voter = match self.dice.within(0..4) {
            0 | 2 => self.move_single_replica()?,
            1 => self.vote_alone_for_a_while()?,
            _ => None,
        };
        let machines = self.dispensable()?;
        let fits = |image: &Image| machines.contains(&image.machine);
        let Some(image) = as_only_voter.filter(fits).or_else(|| self.any_image(fits)) else {
            return Ok(false);
        };
        let medium = self.any_medium();
        self.put_image(image.machine, &image, medium);
        match medium {
            Medium::Files => self.silence_another(image.machine),
            // It looks like a node that was restarted. If it is needed for a majority at once, that is `roll_back_unseen`.
            Medium::Blocks => self.wait(ELECTION_MS)?,
        }
        self.site.start(image.machine);
        Ok(true)
    }

    /// A machine starts without its volume, and begins to replace its node. Then it gets the volume back.
    pub(super) fn mount_late(&mut self) -> Played {
        let Some(&at) = self.dispensable()?.first() else { return Ok(false) };
        self.site.stop(at);
        let volume = self.take_image(at);
        self.site.empty_disk(at);
        self.site.start(at);
        self.wait(0..2500)?;
        self.put_image(at, &volume, Medium::Blocks);
        self.site.start(at);
        self.perhaps_disturb();
        self.remove_dead_nodes()?;
        Ok(true)
    }

    /// Makes one of the other machines silent, so that this one is needed for a majority.
    fn silence_another(&mut self, at: usize) {
        let others: Vec<usize> = self.site.in_service().into_iter().filter(|other| *other != at).collect();
        let silent = *self.dice.pick(&others);
        self.site.pause(silent, Duration::from_millis(self.dice.within(0..4000)));
        self.perhaps_disturb();
    }

    /// As many machines as possible, while each Raft group keeps a voter that is not among them.
    fn all_but_witnesses(&mut self) -> Result<Vec<usize>, String> {
        let (status, mut chosen) = (self.status()?, Vec::new());
        for at in self.shuffled(self.site.in_service()) {
            chosen.push(at);
            let is_left = |id: &_| !chosen.iter().any(|at| self.site.machines[*at].id == *id);
            if !status.groups.iter().all(|group| group.voters.iter().any(is_left)) {
                chosen.pop();
            }
        }
        Ok(chosen)
    }

    /// Begins a new term in each Raft group. From their images these machines may begin the same term again, with the same leader.
    fn elect_one_of(&mut self, machines: &[usize]) -> Held {
        let ids: Vec<NodeId> = machines.iter().map(|at| self.site.machines[*at].id).collect();
        for GroupStatus { group, leader, mut voters, .. } in self.status()?.groups {
            voters.retain(|id| ids.contains(id) && leader != Some(*id));
            let Some(to) = self.one_of(&voters) else { continue };
            self.transfer_leader(group, to)?;
        }
        self.wait(200..1000)
    }

    /// Takes images of these machines at different moments, stops all machines, and puts the images back.
    fn stop_and_roll_back(&mut self, machines: &[usize], medium: Medium) -> Held {
        let mut images = Vec::new();
        for at in machines {
            images.push(self.take_image(*at));
            self.wait(200..1000)?;
        }
        if self.dice.once_in(2) {
            self.elect_one_of(machines)?;
        }
        // So each of the other machines has every acknowledged message.
        self.site.ledger.borrow_mut().is_quiet = true;
        self.wait(300..400)?;
        self.site.in_service().into_iter().for_each(|at| self.site.stop(at));
        self.site.ledger.borrow_mut().is_quiet = false;
        images.iter().for_each(|image| self.put_image(image.machine, image, medium));
        Ok(())
    }

    /// Most machines get their files back from copies. They start first, and the machines that have everything later.
    pub(super) fn roll_back_most(&mut self) -> Played {
        let machines = self.all_but_witnesses()?;
        if machines.len() < 2 {
            return Ok(false);
        }
        self.stop_and_roll_back(&machines, Medium::Files)?;
        machines.iter().for_each(|at| self.site.start(*at));
        self.perhaps_disturb();
        self.wait(0..4000)?;
        self.site.in_service().into_iter().for_each(|at| self.site.start(at));
        Ok(true)
    }

    /// As [`Operator::roll_back_most`], from snapshots of volumes. While the others are down, nothing shows these machines that
    /// they are behind, so they go on. The nodes that know better must keep what they have, and say so.
    pub(super) fn roll_back_unseen(&mut self) -> Played {
        let machines = self.all_but_witnesses()?;
        if machines.len() < 2 {
            return Ok(false);
        }
        self.stop_and_roll_back(&machines, Medium::Blocks)?;
        self.site.ledger.borrow_mut().expect_split();
        machines.iter().for_each(|at| self.site.start(*at));
        self.wait(2500..5000)?;
        for at in self.site.in_service() {
            self.site.machines[at].is_suspect = true;
            self.site.start(at);
        }
        self.wait(2000..3000)?;
        Ok(true)
    }

    /// A machine is cloned, and the clone starts beside it: under a name of its own, or under the same. Often the network is
    /// split so that each of the two has its own peers.
    pub(super) fn start_beside(&mut self) -> Played {
        let Some(&original) = self.dispensable()?.first() else { return Ok(false) };
        let (image, medium) = (self.take_image(original), self.any_medium());
        let mut others = self.shuffled(self.site.in_service());
        others.retain(|at| *at != original);
        let clone = self.site.new_machine();
        self.site.machines[clone].in_service = false;
        if self.dice.once_in(2) {
            self.site.machines[clone].name = self.site.machines[original].name.clone();
            // The cluster may take the clone for the original at a new address.
            self.site.machines[original].is_suspect = true;
        }
        self.put_image(clone, &image, medium);
        self.wait(0..1000)?;
        let lasts = Duration::from_millis(self.dice.within(3000..6000));
        if self.dice.once_in(3) {
            self.perhaps_disturb();
        } else {
            let (near, far) = others.split_at(others.len() / 2);
            for one in near.iter().chain([&original]) {
                far.iter().chain([&clone]).for_each(|other| self.site.cut(*one, *other, lasts));
            }
        }
        self.site.start(clone);
        self.site.pass(lasts)?;
        self.wait(0..1000)?;
        self.site.retire(clone);
        Ok(true)
    }

    /// A machine starts with an image of another machine's disk, which may have left the cluster long ago.
    pub(super) fn start_with_other_disk(&mut self) -> Played {
        let Some(&at) = self.dispensable()?.first() else { return Ok(false) };
        let Some(image) = self.any_image(|image| image.machine != at) else { return Ok(false) };
        let medium = self.any_medium();
        self.put_image(at, &image, medium);
        self.site.start(at);
        self.perhaps_disturb();
        Ok(true)
    }
}
