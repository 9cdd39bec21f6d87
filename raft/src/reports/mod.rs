//! Reports about a node and the cluster: status, metrics, lag, digests, and copies of replicas.

pub(crate) mod backup;
pub(crate) mod cause;
mod combine;
mod dead_jobs;
pub(crate) mod digest;
pub(crate) mod growth;
pub(crate) mod jobs;
pub(crate) mod lag;
mod letter_copies;
pub(crate) mod metrics;
pub(crate) mod status;
pub(crate) mod stuck;
pub(crate) mod usage;

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, OnceLock};

use machine::features::FeatureLevel;
use tokio::time::Instant;

use crate::options::{NodeOptions, Retention};
use crate::reports::lag::LagCache;
use crate::reports::letter_copies::LetterCopies;
use crate::requests::Requests;
use crate::routing::Router;
use crate::tls::PeerTls;

/// Metrics of this node, and the status of the cluster.
pub struct Reports {
    /// Locked while the rows of a replica are read for a digest: one digest at a time.
    digesting: Arc<tokio::sync::Mutex<()>>,
    lag: Arc<LagCache>,
    letter_copies: LetterCopies,
    messages_skipped: AtomicU64,
    /// When an operator last chose leaders through this node.
    leaders_chosen: Mutex<Option<Instant>>,
    joined: AtomicBool,
    reads_up_to: FeatureLevel,
    retention: Retention,
    /// The settings that must be equal on all nodes, by their keys.
    settings: OnceLock<HashMap<String, String>>,
    tls: PeerTls,
    pub(crate) router: Arc<Router>,
    pub(crate) requests: Arc<Requests>,
}

impl Reports {
    pub(crate) fn new(options: &NodeOptions, router: &Arc<Router>, requests: &Arc<Requests>) -> Reports {
        Reports {
            digesting: Arc::default(),
            lag: Arc::default(),
            letter_copies: LetterCopies::new(),
            messages_skipped: AtomicU64::default(),
            leaders_chosen: Mutex::default(),
            joined: AtomicBool::default(),
            reads_up_to: options.reads_up_to,
            retention: options.tuning.retention.clone(),
            settings: OnceLock::new(),
            tls: options.tls.clone(),
            router: router.clone(),
            requests: requests.clone(),
        }
    }
}
