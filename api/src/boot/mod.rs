//! Runs one node as a process, from its options to its end.

pub mod access;
mod equal_settings;
pub mod first_user;
pub mod log_writer;
pub mod logging;
pub mod mirrors;
pub mod oidc;
pub mod open_files;
pub mod panic;
pub mod peer_tls;
mod remarks;

use std::io::IsTerminal;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use admin::AdminNode;
use anyhow::Context;
use broker::NodeFacts;
use broker::access::authorizer::AccessControl;
use broker::options::{EdgeOptions, TlsOptions};
use broker::traces::{TraceOptions, Traces};
use config::{Member, Options};
use grpc::Edge;
use machine::features::FeatureLevel;
use machine::names::NodeId;
use raft::node::{DataLock, Node, NodeOptions, StartError, TierOptions, TransactionChecks, Tuning};
use remoting::{Remoting, RemotingOptions};
use terminal::exit::Failure;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use web::HttpOptions;
use web::metrics::Exporter;
use wire::edge_limits::EdgeLimits;

use crate::boot::access::Access;
use crate::boot::mirrors::Sources;

/// Maximum time to finish requests in flight when a node stops, and again to transfer its leaderships.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Maximum time for the last answers of a failed node. It must exceed the second that the client port waits for new connections.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(5);

/// The directory for a generated certificate, within the data directory.
const TLS_DIRECTORY: &str = "tls";

/// Runs a node until it is asked to stop (SIGTERM, SIGINT, or the end of `input_closed`) or fails, for example because of its
/// disk. `announce` is called once, when the node listens.
pub async fn run(
    options: Options,
    announce: impl FnOnce(&Node),
    input_closed: impl Future<Output = ()>,
) -> Result<(), Failure> {
    open_files::raise_limit();
    let lock = DataLock::take(&options.node.data).map_err(not_locked)?;
    let mut stop = StopSignals::listen()?;
    let mut asked = pin!(async {
        input_closed.await;
        "end of standard input"
    });
    for warning in options.overruled_addresses() {
        tracing::warn!("{warning}");
    }
    let access = access::prepare(&options)?;
    let oidc = oidc::prepare(&options.oidc)?;
    let node = tokio::select! {
        node = start(&options, lock) => node.map_err(|error| not_started(&error))?,
        _ = stop.next_or(&mut asked) => return Ok(()),
    };
    let key = access.as_ref().map(Access::key);
    node.reports().report_settings(equal_settings::of(&options, key.as_deref()));
    let sources = Arc::new(Sources::new(node.catalog_changes(), key));
    tokio::spawn(sources.clone().forget_deleted());
    node.mirrors().set_client(sources);
    let stopping = CancellationToken::new();
    let traces = traces(&options)?;
    let ports = async {
        let (facts, admin) = (NodeFacts::new(node.clone()), AdminNode::new(node.clone()));
        let exporter = Exporter::new(facts.clone(), &options.cluster.name, &options.node_name());
        let shutdown = stopping.clone().cancelled_owned();
        let control = access.as_ref().map_or_else(Default::default, |access| access.control.clone());
        let http_options = HttpOptions { oidc, ..http_options(&options, control.clone())? };
        let edge_options = EdgeOptions { traces: traces.clone(), access: control, ..edge_options(&options)? };
        let services = admin.clone().services(logging::change_level);
        let edge = grpc::serve(node.clone(), edge_options, services, shutdown).await?;
        exporter.watch(&edge);
        let remoting = serve_remoting(&options, &edge, admin.clone()).await?;
        // The HTTP port opens last: probes and `local restart` take its answer as proof that the client ports listen.
        let http = web::serve(facts, admin, exporter, http_options).await?;
        anyhow::Ok((http, edge, remoting))
    };
    let (http, mut edge, remoting) = ports.await.map_err(|error| not_started(&error))?;
    tracing::info!(node = %node.id(), name = options.node_name(), grpc = %edge.address, "listening");
    announce(&node);
    if let Some(access) = access {
        access::begin(access, node.clone(), stopping.clone());
    }

    let result = tokio::select! {
        reason = node.failed() => {
            if node.cluster().members().len() == 1 && !node.cluster().is_removed() {
                // Its clients have no other node, so answer their polls first.
                stopping.cancel();
                let _ = tokio::time::timeout(FAREWELL_TIMEOUT, &mut edge.task).await;
            }
            Err(match node.cluster().is_removed() {
                true => {
                    // Its clients change to other nodes, without an error.
                    stopping.cancel();
                    drain(&node, edge, remoting, traces).await;
                    Failure::Failed(format!(
                        "the node stopped: {reason}. Its data is no longer needed. If it starts again with cluster.seeds, it \
                         joins as a new node"
                    ))
                }
                false if node.cluster().upgrades().is_outdated() => Failure::Failed(format!("the node stopped: {reason}")),
                false if node.has_lost_data() => Failure::Disk(format!("the node stopped: {reason}")),
                false => Failure::Disk(format!(
                    "the node stopped: {reason}. Nothing acknowledged is lost: check the disk, then start the node again"
                )),
            })
        }
        ended = &mut edge.task => Err(Failure::Failed(format!("the gRPC server ended: {ended:?}"))),
        name = stop.next_or(&mut asked) => {
            tracing::info!(signal = name, "stopping: finishing requests in flight, then transferring leaderships");
            stopping.cancel();
            tokio::select! {
                () = drain(&node, edge, remoting, traces) => tracing::info!("stopped"),
                _ = stop.next() => tracing::warn!("stopped at once: received a second signal"),
            }
            Ok(())
        }
    };
    http.stop();
    result
}

async fn start(options: &Options, lock: DataLock) -> anyhow::Result<Node> {
    let node_options = node_options(options)?;
    let tls = node_options.tls.clone();
    let node = Node::start_locked(node_options, lock).await.context("cannot start the node")?;
    peer_tls::keep_fresh(tls);
    Ok(node)
}

fn not_locked(error: StartError) -> Failure {
    let StartError::InUse { path, holder } = error else { return Failure::of_chain(&error.into()) };
    let process = holder.map_or("another process".to_owned(), |id| format!("process {id}"));
    Failure::Failed(format!("the data directory {} is in use by {process}", path.display()))
        .advise("stop that process first, or use another directory with --data")
}

/// The failure of a node that did not start. A wrong configuration and damaged data have exit codes of their own: after these
/// systemd leaves the node stopped, because only an operator can help. Missing or mixed certificates are often being replaced, so
/// systemd tries again.
fn not_started(error: &anyhow::Error) -> Failure {
    let failure = Failure::of_chain(error);
    let text = failure.to_string();
    match error.downcast_ref::<StartError>() {
        Some(StartError::Options(_)) => Failure::Usage(text),
        Some(StartError::Group(fault)) if fault.is_damage() => Failure::Disk(text),
        _ => failure,
    }
}

/// Serves clients of RocketMQ 4, if this is enabled.
async fn serve_remoting(
    options: &Options,
    edge: &Edge,
    admin: AdminNode,
) -> anyhow::Result<Option<Remoting>> {
    let section = &options.remoting;
    let Some(state) = edge.state.upgrade().filter(|_| section.enabled) else { return Ok(None) };
    let remoting_options = RemotingOptions {
        name_server_bind: address("remoting.name_server_bind", &section.name_server_bind)?,
        broker_bind: address("remoting.broker_bind", &section.broker_bind)?,
        broker_advertise: options.remoting_advertised(),
    };
    let remoting = remoting::serve(state, admin, remoting_options).await?;
    tracing::info!(name_server = %remoting.name_server, broker = %remoting.broker, "listening for clients of RocketMQ 4");
    Ok(Some(remoting))
}

/// Stops the edge, then the node: requests in flight still need the node.
async fn drain(node: &Node, edge: Edge, remoting: Option<Remoting>, traces: Option<Arc<Traces>>) {
    let deadline = Instant::now() + DRAIN_TIMEOUT;
    match tokio::time::timeout_at(deadline, edge.task).await {
        Ok(Ok(Ok(()))) => {}
        Ok(ended) => tracing::warn!(?ended, "the gRPC server ended with an error"),
        Err(_) => tracing::warn!("requests in flight were interrupted: they took too long"),
    }
    if let Some(remoting) = remoting
        && tokio::time::timeout_at(deadline, remoting.task).await.is_err()
    {
        tracing::warn!("requests of RocketMQ 4 clients were interrupted: they took too long");
    }
    node.drain(Instant::now() + DRAIN_TIMEOUT).await;
    if let Some(traces) = traces {
        traces.close().await;
    }
}

/// Exports traces of calls, if a collector is configured.
fn traces(options: &Options) -> Result<Option<Arc<Traces>>, Failure> {
    let section = &options.tracing;
    if section.otlp_endpoint.is_empty() {
        return Ok(None);
    }
    let options = TraceOptions {
        endpoint: section.otlp_endpoint.clone(),
        sample_ratio: section.sample_ratio.0,
        service: section.service_name.clone(),
        node: options.node_name(),
        cluster: options.cluster.name.clone(),
    };
    Traces::start(&options).map(Some).map_err(Failure::Usage)
}

/// The TLS settings of the ports for clients and HTTP.
fn certificate(options: &Options) -> TlsOptions {
    let file = |path: &PathBuf| (!path.as_os_str().is_empty()).then(|| path.clone());
    TlsOptions {
        cert: file(&options.grpc.tls_cert),
        key: file(&options.grpc.tls_key),
        client_authority: file(&options.access.client_authority),
        directory: options.node.data.join(TLS_DIRECTORY),
        only: false,
    }
}

fn http_options(options: &Options, access: AccessControl) -> anyhow::Result<HttpOptions> {
    Ok(HttpOptions {
        bind: address("http.bind", &options.http.bind)?,
        tls: TlsOptions { only: options.http.tls_only, ..certificate(options) },
        access,
        cluster: options.cluster.name.clone(),
        oidc: None,
    })
}

fn edge_options(options: &Options) -> anyhow::Result<EdgeOptions> {
    let messaging = &options.messaging;
    Ok(EdgeOptions {
        bind: address("grpc.bind", &options.grpc.bind)?,
        stand_in_for: options
            .grpc
            .takeover_binds
            .iter()
            .map(|neighbour| address("grpc.takeover_binds", neighbour))
            .collect::<anyhow::Result<_>>()?,
        tls: TlsOptions { only: options.grpc.tls_only, ..certificate(options) },

        limits: EdgeLimits {
            connections: open_files::room_for_connections(options.limits.connections),
            ..options.limits.over(EdgeLimits {
                client_messages_per_s: messaging.client_messages_per_second,
                client_bytes_per_s: messaging.client_bytes_per_second.0,
                ..EdgeLimits::default()
            })
        },
        transaction_check_after: options.transactions.check_after_ms.duration(),
        cluster: options.cluster.name.clone(),
        advertises_nothing: options.advertises_nothing(),
        ..EdgeOptions::from(messaging)
    })
}

fn node_options(options: &Options) -> anyhow::Result<NodeOptions> {
    // The other nodes tell their zones themselves.
    let zone_of = |id| if id == options.node_id() { options.node.zone.clone() } else { String::new() };
    let info = |member: Member| {
        let zone = zone_of(member.id);
        member.info(zone)
    };
    Ok(NodeOptions {
        cluster: options.cluster.name.clone(),
        id: NodeId(options.node_id()),
        members: options.members().into_iter().map(info).collect(),
        seeds: options.cluster.seeds.clone(),
        peer_bind: address("peer.bind", &options.peer.bind)?,
        data: options.node.data.clone(),
        broker_groups: options.cluster.broker_groups,
        tuning: Tuning {
            heartbeat: options.raft.heartbeat_ms.duration(),
            any_node: Some(options.cluster.any_node.clone()).filter(|address| !address.is_empty()),
            election_timeout: options.raft.election_timeout_ms.duration(),
            segment_bytes: options.log.segment_bytes.0,
            tail_cache_bytes: usize::try_from(options.log.tail_cache_bytes.0)?,
            table_memory_bytes: usize::try_from(options.tables.memory_bytes.0)?,
            snapshot_log_bytes: options.raft.snapshot_log_bytes.0,
            snapshot_entries_kept: options.raft.snapshot_entries_kept,
            snapshot_bytes_per_s: options.raft.snapshot_bytes_per_second.0,
            balance_leaders_after: options.raft.balance_leaders_after_ms.duration(),
            retention: options.retention.tuning(),
            disk: options.disk.tuning(),
            tier: tier_options(options)?,
        },
        transaction_checks: TransactionChecks {
            interval: options.transactions.check_interval_ms.duration(),
            limit: options.transactions.check_limit,
            open_max: Duration::from_secs(3600 * u64::from(options.transactions.open_max_hours)),
        },
        reads_up_to: FeatureLevel::NEWEST,
        tls: options.peer.tls()?,
    })
}

/// The object store for old messages, if one is configured.
fn tier_options(options: &Options) -> anyhow::Result<Option<TierOptions>> {
    let section = &options.tier;
    if section.place.is_empty() {
        return Ok(None);
    }
    let store =
        objects::tier::open(&section.place).map_err(|error| anyhow::anyhow!("tier.place: {error}"))?;
    Ok(Some(section.tuning(store, options.disk.quota_bytes)))
}

fn address(key: &str, text: &str) -> anyhow::Result<SocketAddr> {
    text.parse().with_context(|| format!("{key} is `{text}`"))
}

/// The signals that ask a node to stop.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl StopSignals {
    fn listen() -> Result<StopSignals, Failure> {
        let listen = |kind| signal(kind).map_err(|error| Failure::io("listen for signals", &error));
        Ok(StopSignals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hangup: listen(SignalKind::hangup())?,
        })
    }

    /// Waits for a signal or for another reason to stop, and returns its name.
    async fn next_or(&mut self, other: impl Future<Output = &'static str>) -> &'static str {
        tokio::select! {
            name = self.next() => name,
            name = other => name,
        }
    }

    /// Waits for a signal, and returns its name. SIGHUP is ignored if standard input is not a terminal.
    async fn next(&mut self) -> &'static str {
        loop {
            tokio::select! {
                _ = self.terminate.recv() => return "SIGTERM",
                _ = self.interrupt.recv() => return "SIGINT",
                _ = self.hangup.recv() => if std::io::stdin().is_terminal() { return "SIGHUP" },
            }
        }
    }
}
