//! A model of the life cycle: four machines, `meta` and one placed broker group.
//!
//! The nodes decide with the broker's own functions (the crate `decisions`). Raft is one atomic step: a quorum elects a leader,
//! which gives its log to all replicas that may follow it. An operator stops machines, wipes them, brings back earlier copies
//! of their files, installs the cluster anew, removes a node, tests a backup beside the cluster, and adds, moves and gives up
//! the broker group. The checker tries every order of these steps, up to a number of faults. Then it must find the old rules,
//! which are planted bugs. [`gateway`] is a second model.

mod first_start;
mod gateway;
mod liveness;
mod operator;
mod replication;
mod state;

use std::fmt::Debug;
use std::hash::Hash;
use std::process::ExitCode;
use std::time::Instant;

use stateright::{Checker, Model, Property};
use store::planted::{PlantedBug, plant};

use crate::gateway::{ENDS_WELL, Gateway, NEVER_RETURNS, OLD_MAJORITY_RETURNS, Rule};
use crate::operator::Operation;
use crate::state::{Group, State, Violation};

const ONE_CLUSTER: &str = "no cluster is founded while a node of the old one runs";
const OWN_PEERS: &str = "nodes of different clusters reject each other";
const FOUNDED_ONCE: &str = "a broker group is founded once";
const NOTHING_LOST: &str = "a leader has all acknowledged entries that a disk still has";
const STAYS_GIVEN_UP: &str = "a broker group that was given up gets no leader";
const ORIGINAL_UNTOUCHED: &str = "a restored node calls no node of its original";
const STAYS_READY: &str = "a node that a leader of its cluster reaches stays ready, whoever calls it";
const IS_LIVE: &str = "a majority with its data gets a leader within a bound, and is ready";
const MOVES_BACK: &str = "the broker group moves away and back with its message";

/// The events until a replaced majority runs again are three stops, a recovery and two starts. One more can disturb them.
const GATEWAY_EVENTS: u8 = 7;

/// The configuration of the cluster, and the bound of the search.
#[derive(Clone, Copy, Debug)]
struct Setup {
    /// The first machines are the seeds. The only seed has a name, whose new address its peers learn late.
    seeds: usize,
    /// Number of faults and operations that destroy or stop something.
    faults: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Time passes for a node without data.
    Listen(usize),
    /// A node without a cluster asks the others.
    Ask(usize),
    /// A node founds the broker group with its ticket.
    UseTicket(usize),
    /// A replica without its vote asks the other replicas.
    AskReplicas(Group, usize),
    /// A replica is elected, and replicates its log.
    Lead(Group, usize),
    Operate(Operation),
}

impl Model for Setup {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::new(self.faults)]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        if state.violation.is_some() {
            return;
        }
        // Most of the time goes into copies of the state, so steps that are plainly impossible are left out here.
        for (at, machine) in state.machines.iter().enumerate().filter(|(_, machine)| machine.runs) {
            let Some(disk) = machine.disk.as_ref().filter(|disk| disk.tag.is_some()) else {
                steps.extend([Step::Listen(at), Step::Ask(at)]);
                continue;
            };
            steps.extend(disk.has_ticket.then_some(Step::UseTicket(at)));
            for (group, replica) in &disk.replicas {
                steps.extend(replica.barred.map(|_| Step::AskReplicas(*group, at)));
                steps.extend(state.can_lead(*group, at).then_some(Step::Lead(*group, at)));
            }
        }
        steps.extend(Operation::all().filter(|operation| state.allows(*operation)).map(Step::Operate));
    }

    fn next_state(&self, before: &State, step: Step) -> Option<State> {
        let mut state = before.clone();
        match step {
            Step::Listen(at) => state.listen(self.seeds, at),
            Step::Ask(at) => state.ask(self.seeds, at),
            Step::UseTicket(at) => state.use_ticket(at),
            Step::AskReplicas(group, at) => state.ask_replicas(group, at),
            Step::Lead(group, at) => state.lead(group, at, |_| Some(false)),
            Step::Operate(operation) => state.operate(self.seeds, operation),
        }?;
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Setup>> {
        vec![
            Property::always(ONE_CLUSTER, |_, state: &State| {
                state.violation != Some(Violation::SecondCluster)
            }),
            Property::always(OWN_PEERS, |_, state: &State| !state.mixes_clusters()),
            Property::always(FOUNDED_ONCE, |_, state: &State| {
                state.violation != Some(Violation::FoundedTwice)
            }),
            Property::always(NOTHING_LOST, |_, state: &State| state.violation != Some(Violation::Loss)),
            Property::always(STAYS_GIVEN_UP, |_, state: &State| {
                state.violation != Some(Violation::ServedAfterGiveUp)
            }),
            Property::always(ORIGINAL_UNTOUCHED, |_, state: &State| {
                state.violation != Some(Violation::OriginalCalled)
            }),
            Property::always(STAYS_READY, |_, state: &State| !state.yields_to_test()),
            // It multiplies the time of the search, which is long enough with two faults.
            Property::always(IS_LIVE, |setup: &Setup, state| setup.faults > 1 || setup.becomes_live(state)),
            // Shows that the search reaches the end of the longest story.
            Property::sometimes(MOVES_BACK, |_, state: &State| state.has_moved_back()),
        ]
    }
}

/// Searches all states with today's rules. Returns whether all properties hold, and the search has reached `goal`.
fn holds<M>(name: &str, model: M, goal: &'static str) -> bool
where
    M: Model<State: Clone + Debug + Hash + PartialEq + Send + Sync, Action: Clone + Debug + PartialEq>
        + Send
        + Sync
        + 'static,
{
    let began = Instant::now();
    // A search that continues after a violation would report the longest history, and not the shortest.
    let checker = model.checker().finish_when(stateright::HasDiscoveries::AnyFailures).spawn_bfs().join();
    let mut found = checker.discoveries();
    let is_reached = found.remove(goal).is_some();
    println!("{name}: {} states in {:.0?}", checker.unique_state_count(), began.elapsed());
    if !is_reached && found.is_empty() {
        println!("  NOT REACHED: {goal}");
    }
    let holds = is_reached && found.is_empty();
    for (property, path) in found {
        println!("  VIOLATED: {property}: {:?}", path.into_actions());
    }
    holds
}

/// Searches with an old rule, until the property is violated. Returns whether it is.
fn violates<M>(name: &str, model: M, property: &'static str) -> bool
where
    M: Model<State: Clone + Debug + Hash + PartialEq + Send + Sync, Action: Clone + Debug + PartialEq>
        + Send
        + Sync
        + 'static,
{
    let wanted = stateright::HasDiscoveries::AnyOf([property].into());
    let path = model.checker().finish_when(wanted).spawn_bfs().join().discovery(property);
    let steps = path.map(stateright::Path::into_actions);
    match &steps {
        Some(steps) => {
            println!("{name}: found in {} steps, the last of them {:?}", steps.len(), steps.last())
        }
        None => println!("{name}: MISSED: it should violate that {property}"),
    }
    steps.is_some()
}

/// As [`violates`], for an old rule that is a planted bug.
fn finds(setup: Setup, bug: PlantedBug, property: &'static str) -> bool {
    plant(Some(bug));
    let is_found = violates(bug.name(), setup, property);
    plant(None);
    is_found
}

fn main() -> ExitCode {
    let Ok(faults) = std::env::args().nth(1).map_or(Ok(1), |text| text.parse()) else {
        eprintln!("usage: model [FAULTS]: the number of faults in one history, 1 by default");
        return ExitCode::from(2);
    };
    let [one, three] = [1, 3].map(|seeds| Setup { seeds, faults });
    let results = [
        holds(&format!("{one:?}"), one, MOVES_BACK),
        holds(&format!("{three:?}"), three, MOVES_BACK),
        holds("Gateway", Gateway::new(Rule::Product, GATEWAY_EVENTS), OLD_MAJORITY_RETURNS),
        violates(
            "gateway-keeps-first-cluster",
            Gateway::new(Rule::AliveIsEnough, GATEWAY_EVENTS),
            NEVER_RETURNS,
        ),
        // One event is too few for a recovery.
        violates("gateway-keeps-live-node", Gateway::new(Rule::AliveIsEnough, 1), ENDS_WELL),
        finds(Setup { faults: 1, ..three }, PlantedBug::EmptyReplicaFounds, FOUNDED_ONCE),
        finds(Setup { faults: 2, ..three }, PlantedBug::TagFromConfiguration, OWN_PEERS),
        finds(Setup { faults: 1, ..one }, PlantedBug::SeedFoundsEarly, ONE_CLUSTER),
        finds(Setup { faults: 1, ..one }, PlantedBug::RemovedSeedFounds, ONE_CLUSTER),
        finds(Setup { faults: 1, ..three }, PlantedBug::GivenUpGroupServes, STAYS_GIVEN_UP),
        finds(Setup { faults: 1, ..one }, PlantedBug::TrustIsCopied, NOTHING_LOST),
        finds(Setup { faults: 1, ..three }, PlantedBug::RestoredCallsOriginal, ORIGINAL_UNTOUCHED),
        finds(Setup { faults: 1, ..three }, PlantedBug::CallerOutranksLeader, STAYS_READY),
        finds(Setup { faults: 1, ..three }, PlantedBug::CallerOutranksLeader, IS_LIVE),
    ];
    let passed = results.iter().filter(|passed| **passed).count();
    println!("model: {passed} passed, {} failed", results.len() - passed);
    if passed == results.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
