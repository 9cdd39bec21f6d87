//! Liveness: whenever a majority with its data can talk, it acknowledges within a bound and is ready.
//!
//! [`super::health`] checks the cluster after all faults have ended. This property must hold while a fault lasts.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use tokio::time::sleep;

use super::Operator;
use crate::invariants::Held;

/// The bound if the fault may cost a leader: the timeout of an election, a second one after a split vote, and a repeated send.
pub const AFTER_ELECTION: Duration = Duration::from_secs(5);
/// The bound if each Raft group keeps its leader.
pub const WITHOUT_ELECTION: Duration = Duration::from_secs(2);
/// The time in which new rounds begin. A fault may show only when a timer ends.
const WATCHED: Duration = Duration::from_millis(1500);
const ROUND_PAUSE: Duration = Duration::from_millis(200);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

impl Operator {
    /// Checks the property for these machines, which reach a majority of each Raft group. In each round, each of them must
    /// acknowledge a new message in each queue, and be ready.
    pub(super) fn expect_service(&mut self, machines: &[usize], within: Duration) -> Held {
        let end = self.site.now() + WATCHED;
        while self.site.now() < end {
            let begun = self.site.now();
            self.serve_one_round(machines, within)?;
            self.longest_round = self.longest_round.max(self.site.now() - begun);
            self.site.pass(ROUND_PAUSE)?;
        }
        Ok(())
    }

    fn serve_one_round(&mut self, machines: &[usize], within: Duration) -> Held {
        let topic = self.site.ledger.borrow().topics[0].clone();
        let owed = Rc::new(RefCell::new(BTreeSet::new()));
        for at in machines {
            let process = self.site.machines[*at].process.clone().ok_or_else(|| self.describe(*at))?;
            for (queue, group) in (0..).zip(&topic.queues) {
                let debt = format!("{} in {group}", process.name());
                owed.borrow_mut().insert(debt.clone());
                let (owed, topic, ledger) = (owed.clone(), topic.clone(), self.site.ledger.clone());
                let sender = process.clone();
                process.submit(Box::new(move |node| {
                    Box::pin(async move {
                        while !sender.send_new(&node, &ledger, &topic, queue).await {
                            sleep(RETRY_PAUSE).await;
                        }
                        owed.borrow_mut().remove(&debt);
                    })
                }));
            }
        }
        let serves =
            |site: &super::Site| owed.borrow().is_empty() && machines.iter().all(|at| site.is_ready(*at));
        if self.site.until(within, serves)? {
            return Ok(());
        }
        let unready: Vec<String> =
            machines.iter().filter(|at| !self.site.is_ready(**at)).map(|at| self.describe(*at)).collect();
        Err(format!(
            "a majority can talk, but does not serve within {within:?}: no acknowledgement through {:?}; {unready:?}",
            owed.borrow()
        ))
    }
}
