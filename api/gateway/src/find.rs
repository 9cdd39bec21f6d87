//! Finds the nodes: resolves names again and again, and asks the cluster for its nodes if the names do not lead to all of them.
//!
//! That question is an ordinary call, so with access control it needs a user. A report says only how many nodes live.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use client::access::{Broker, ClientError, Headers, HostPort};
use futures::stream::{FuturesUnordered, StreamExt};
use proto::admin::{self, ClusterStatusRequest};
use rand::seq::IndexedRandom;
use tokio::net::lookup_host;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, interval, sleep, timeout};

use crate::limits;
use crate::nodes::{Naming, Nodes};
use crate::protection::SharedProtection;
use crate::watch::Watch;

/// Finds and watches nodes until it is dropped. `given`: the configured names. The rest is for each [`Watch`].
pub async fn run(
    nodes: Arc<Nodes>,
    given: Vec<HostPort>,
    protection: SharedProtection,
    silence: Duration,
    is_exposed: bool,
) {
    let (tell, learned) = watch::channel(Vec::new());
    let watches = Watches {
        nodes: nodes.clone(),
        silence,
        is_exposed,
        tasks: JoinSet::new(),
        running: BTreeMap::new(),
        unwatched: 0,
    };
    tokio::join!(resolve(&given, learned, watches), learn(&nodes, &protection, tell));
}

/// The last known addresses of each name.
type Names = BTreeMap<HostPort, Vec<SocketAddr>>;

/// The tasks that watch addresses.
struct Watches {
    nodes: Arc<Nodes>,
    silence: Duration,
    is_exposed: bool,
    tasks: JoinSet<()>,
    running: BTreeMap<SocketAddr, AbortHandle>,
    /// The number of addresses above the limit.
    unwatched: usize,
}

impl Watches {
    /// Watches the addresses of these names. An address that has left the DNS is kept while it is still useful.
    fn follow(&mut self, names: &Names, given: &[HostPort], failing: &BTreeSet<HostPort>) {
        let Watches { nodes, silence, is_exposed, tasks, running, unwatched } = self;
        running.retain(|address, task| {
            let stays =
                names.values().any(|found| found.contains(address)) || !nodes.remove_if_unused(*address);
            if !stays {
                task.abort();
            }
            stays
        });
        while tasks.try_join_next().is_some() {}
        for (name, address) in names.iter().flat_map(|(name, found)| found.iter().map(move |it| (name, *it)))
        {
            if running.len() < limits::ADDRESSES_MAX {
                running.entry(address).or_insert_with(|| {
                    let node = nodes.add(address, name.clone());
                    tasks.spawn(
                        Watch { nodes: nodes.clone(), node, silence: *silence, is_exposed: *is_exposed }
                            .run(),
                    )
                });
            }
        }
        let left: BTreeSet<_> = names.values().flatten().filter(|it| !running.contains_key(it)).collect();
        if std::mem::replace(unwatched, left.len()) == 0 && !left.is_empty() {
            tracing::warn!(
                limit = limits::ADDRESSES_MAX,
                "the nodes have too many addresses, so some get no clients: name fewer in --nodes"
            );
        }
        nodes.rename(|address, last| naming(address, last, names, given, failing));
    }
}

/// The names of an address whose name was `last`. A name whose lookup fails may have lost the address to another one.
fn naming(
    address: SocketAddr,
    last: &HostPort,
    names: &Names,
    given: &[HostPort],
    failing: &BTreeSet<HostPort>,
) -> Option<Naming> {
    let has_it = |name: &HostPort| names.get(name).is_some_and(|found| found.contains(&address));
    let all = names.keys().filter(|name| has_it(name));
    let name = all.min_by_key(|name| (failing.contains(*name), !given.contains(*name), *name != last))?;
    Some(Naming { name: name.clone(), given: given.iter().position(has_it) })
}

/// Resolves the given and the learned names. A slow name delays no other, and a failed lookup keeps the last addresses.
async fn resolve(given: &[HostPort], mut learned: watch::Receiver<Vec<HostPort>>, mut watches: Watches) {
    let mut names = Names::new();
    let (mut lookups, mut asked, mut failing) = (FuturesUnordered::new(), BTreeSet::new(), BTreeSet::new());
    let mut ticks = interval(limits::LOOKUP_EVERY);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Ok(()) = learned.changed() => {}
            Some((name, found)) = lookups.next() => {
                asked.remove(&name);
                match found {
                    Ok(found) => {
                        failing.remove(&name);
                        names.insert(name, found);
                    }
                    Err(error) if failing.insert(HostPort::clone(&name)) => {
                        tracing::warn!(node = %name, %error, "cannot resolve the name of a node: trying again");
                    }
                    Err(_) => {}
                }
                watches.follow(&names, given, &failing);
                continue;
            }
        }
        #[expect(clippy::disallowed_methods, reason = "the statement takes no other lock")]
        let wanted: BTreeSet<HostPort> = given.iter().chain(learned.borrow().iter()).cloned().collect();
        names.retain(|name, _| wanted.contains(name));
        failing.retain(|name| wanted.contains(name));
        lookups.extend(wanted.into_iter().filter(|name| asked.insert(name.clone())).map(lookup));
    }
}

async fn lookup(name: HostPort) -> (HostPort, std::io::Result<Vec<SocketAddr>>) {
    let found = lookup_host(name.to_string()).await;
    // One more than the limit, to see whether there are more.
    (name, found.map(|found| found.take(limits::ADDRESSES_MAX + 1).collect()))
}

/// Asks for the list of nodes while a live node is not known, and warns if that does not help.
async fn learn(nodes: &Nodes, protection: &SharedProtection, learned: watch::Sender<Vec<HostPort>>) {
    let (mut asked, mut complete, mut has_warned) = (None::<Instant>, Instant::now(), false);
    let mut failure = None;
    loop {
        sleep(limits::FIND_EVERY).await;
        let (reached, live) = nodes.coverage();
        let pause = if reached < live {
            limits::LEARN_EVERY
        } else {
            (complete, has_warned) = (Instant::now(), false);
            #[expect(clippy::disallowed_methods, reason = "the statement takes no other lock")]
            let listed = learned.borrow().len();
            if reached >= listed {
                continue;
            }
            limits::RELEARN_EVERY
        };
        if complete.elapsed() >= limits::UNKNOWN_NODE_GRACE && !std::mem::replace(&mut has_warned, true) {
            let reason =
                failure.as_deref().unwrap_or("the addresses that the cluster lists do not answer here");
            tracing::warn!(
                reached,
                live,
                reason,
                "some nodes are not known, so they cannot replace a lost one: name all nodes in --nodes, or with \
                 --access-key a user that may get the cluster"
            );
        }
        // After the warning, a refusal is not likely to pass, and each one is a line in the audit log of a node.
        let pause = if has_warned && failure.is_some() { limits::RELEARN_EVERY } else { pause };
        if asked.is_some_and(|asked| asked.elapsed() < pause) {
            continue;
        }
        let mut answering = nodes.answering();
        answering.retain(|(_, report)| report.serves_grpc());
        let Some((node, report)) = answering.choose(&mut rand::rng()).cloned() else { continue };
        failure = match timeout(limits::LEARN_WAIT, listed(&node.name(), &protection.get().headers)).await {
            Ok(Ok(listed)) => {
                learned.send_replace(names_of(&listed, report.client_port));
                None
            }
            Ok(Err(error)) => Some(error.to_string()),
            Err(_) => Some(format!("{} did not list the nodes in time", node.name())),
        };
        asked = Some(Instant::now());
    }
}

async fn listed(at: &HostPort, headers: &Headers) -> Result<Vec<admin::Node>, ClientError> {
    let broker = Broker::connect(at.clone(), headers.clone()).await?;
    let request = headers.request(ClusterStatusRequest {}, limits::LEARN_WAIT);
    Ok(broker.answer(broker.admin().cluster_status(request).await)?.nodes)
}

/// A name for each node. Nodes that advertise the same address, that of a load balancer, are reached at their host for peers.
/// `port`: the port on which one of them listens for clients.
fn names_of(listed: &[admin::Node], port: u16) -> Vec<HostPort> {
    let name = |node: &admin::Node| match listed.iter().filter(|other| other.grpc == node.grpc).count() {
        1 => node.grpc.parse().ok(),
        _ => format!("{}:{port}", node.peer.rsplit_once(':')?.0).parse().ok(),
    };
    listed.iter().take(limits::ADDRESSES_MAX).filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_the_name_that_leads_to_it_now() {
        let name = |host: &str| format!("{host}:1").parse::<HostPort>().unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        let given = ["n1", "n2"].map(name);
        // The names that have the address, those whose lookup fails, its last name, and the result.
        let cases = [
            ("n2", "", "n1", Some(("n2", Some(1)))),
            ("n1 n2", "", "n2", Some(("n2", Some(0)))),
            ("n1 n2", "n1", "n1", Some(("n2", Some(0)))),
            ("learned n1", "", "learned", Some(("n1", Some(0)))),
            ("learned", "learned", "n1", Some(("learned", None))),
            ("", "", "n1", None),
        ];
        for (names, failing, last, expected) in cases {
            let names = names.split_whitespace().map(|host| (name(host), vec![address])).collect();
            let failing = failing.split_whitespace().map(name).collect();
            let expected = expected.map(|(host, given)| Naming { name: name(host), given });
            assert_eq!(naming(address, &name(last), &names, &given, &failing), expected, "{names:?}");
        }
    }

    /// The test never yields, so no watch runs or connects.
    #[tokio::test]
    async fn addresses_above_the_limit_are_counted_and_not_watched() {
        let mut watches = Watches {
            nodes: Arc::new(Nodes::new(Duration::MAX)),
            silence: limits::SILENCE_MIN,
            is_exposed: false,
            tasks: JoinSet::new(),
            running: BTreeMap::new(),
            unwatched: 0,
        };
        for above in [0, 1] {
            let ports = 1..=(limits::ADDRESSES_MAX + above) as u16;
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port))).collect();
            watches.follow(&Names::from([("mq:1".parse().unwrap(), addresses)]), &[], &BTreeSet::new());
            assert_eq!((watches.running.len(), watches.unwatched), (limits::ADDRESSES_MAX, above));
        }
    }

    #[test]
    fn nodes_behind_one_address_are_reached_at_their_own_hosts() {
        let listed =
            [("mq:443", "a.mq:8083"), ("mq:443", "[::2]:8083"), ("c:9000", "10.0.0.3:8083"), ("", "")];
        let listed = listed.map(|(grpc, peer)| admin::Node {
            grpc: grpc.into(),
            peer: peer.into(),
            ..admin::Node::default()
        });
        let names: Vec<String> = names_of(&listed, 8081).iter().map(ToString::to_string).collect();
        assert_eq!(names, ["a.mq:8081", "[::2]:8081", "c:9000"]);
    }
}
