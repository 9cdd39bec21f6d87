//! Faults of machines and of the network that leave a majority, which must serve while they last.

use std::time::Duration;

use machine::names::RaftGroupId;
use raft::simulation::{self, NameServer};

use super::health::PATIENCE;
use super::images::{Image, Medium};
use super::liveness::{AFTER_ELECTION, WITHOUT_ELECTION};
use super::{Operator, Played};
use crate::invariants::Held;

/// Well above the time after which the newest data would serve.
const IMAGE_RUNS_FOR: Duration = Duration::from_secs(8);

impl Operator {
    pub(super) fn others(&self, than: &[usize]) -> Vec<usize> {
        self.site.in_service().into_iter().filter(|at| !than.contains(at)).collect()
    }

    /// A machine that each Raft group can do without. It is a leader, if such a machine leads.
    fn dispensable_leader(&mut self) -> Result<Option<usize>, String> {
        let (status, mut machines) = (self.status()?, self.dispensable()?);
        let leads = |at: usize| status.groups.iter().any(|it| it.leader == Some(self.site.machines[at].id));
        machines.sort_by_key(|at| !leads(*at));
        Ok(machines.first().copied())
    }

    /// A leader is killed, paused or cut off, until the other machines have shown that they serve.
    pub(super) fn lose_leader(&mut self) -> Played {
        let Some(lost) = self.dispensable_leader()? else { return Ok(false) };
        let others = self.others(&[lost]);
        match self.dice.within(0..3) {
            0 => self.site.stop(lost),
            1 => self.site.pause(lost, PATIENCE),
            _ => others.iter().for_each(|at| self.site.cut(lost, *at, PATIENCE)),
        }
        self.expect_service(&others, AFTER_ELECTION)?;
        self.site.mend_links();
        self.site.start(lost);
        Ok(true)
    }

    /// Each lookup takes seconds, or fails, and a leader dies. It starts again before the name server is mended.
    pub(super) fn lose_leader_without_names(&mut self, fails: bool) -> Played {
        let Some(lost) = self.dispensable_leader()? else { return Ok(false) };
        let delay = Duration::from_millis(self.dice.within(if fails { 0..2000 } else { 1000..5000 }));
        let name_server = NameServer { delay, fails };
        simulation::note(format_args!("{name_server:?}"));
        simulation::set_name_server(name_server);
        self.wait(0..1000)?;
        self.site.stop(lost);
        let others = self.others(&[lost]);
        self.expect_service(&others, AFTER_ELECTION)?;
        self.site.start(lost);
        self.expect_service(&others, AFTER_ELECTION)?;
        // A new process knows no address. Slow lookups give it one, so they go on.
        if fails {
            simulation::set_name_server(NameServer::default());
        }
        Ok(true)
    }

    /// A firewall forgets one connection of a kind, or all of them. The nodes still reach each other on the rest.
    pub(super) fn forget_connections(&mut self, is_framed: bool) -> Played {
        // A framed connection is opened only after its first use.
        let all = self.site.in_service();
        self.expect_service(&all, WITHOUT_ELECTION)?;
        let mut connections = simulation::connections();
        connections.retain(|connection| connection.is_framed == is_framed);
        let Some(single) = self.one_of(&connections) else { return Ok(false) };
        for connection in if self.dice.once_in(2) { vec![single] } else { connections } {
            simulation::note(format_args!("half-open: {connection:?}"));
            simulation::forget(&connection);
        }
        self.expect_service(&all, WITHOUT_ELECTION)?;
        Ok(true)
    }

    /// The machine with the only replica of a broker group restarts while its link to the leader of `meta` is cut. A third
    /// machine reaches both. The machine may first start with an earlier image, which only that leader can notice.
    pub(super) fn restart_behind_cut(&mut self) -> Played {
        let Some(holder) = self.holder_of_single_replica()? else { return Ok(false) };
        let others = self.others(&[holder]);
        let leader = *self.dice.pick(&others);
        let third = self.others(&[holder, leader]);
        self.transfer_leader(RaftGroupId::META, self.site.machines[third[0]].id)?;
        let earlier = self.take_image(holder);
        for group in self.status()?.groups.iter().filter(|group| group.placed.is_none()) {
            self.transfer_leader(group.group, self.site.machines[leader].id)?;
        }
        self.restore_health()?;
        self.site.cut(holder, leader, PATIENCE);
        if self.dice.once_in(2) {
            self.start_image_for_a_while(holder, &earlier)?;
        }
        self.site.restart(holder, Duration::ZERO);
        self.expect_service(&third, AFTER_ELECTION)?;
        self.site.mend_links();
        Ok(true)
    }

    /// Then the operator puts the newest data back. Any message that the image has acknowledged is lost.
    fn start_image_for_a_while(&mut self, at: usize, image: &Image) -> Held {
        self.site.stop(at);
        let newest = self.take_image(at);
        self.put_image(at, image, Medium::Blocks);
        self.site.start(at);
        self.site.pass(IMAGE_RUNS_FOR)?;
        self.put_image(at, &newest, Medium::Blocks);
        self.trust(at)
    }

    /// The machine of a broker group with one replica.
    fn holder_of_single_replica(&mut self) -> Result<Option<usize>, String> {
        Ok(self.status()?.groups.iter().find_map(|group| match group.placed.as_deref() {
            Some(&[node]) => self.site.machine_of(node),
            _ => None,
        }))
    }
}
