//! Metrics for Prometheus on `/metrics`. `docs/reference/metrics.md` lists them all, which a test checks.
//!
//! Counters are updated with relaxed atomics where the events happen (`raft::measure`). A request collects all values once
//! ([`scrape`]), and each other file writes the metrics of one subject. Names are RocketMQ's where it has the same metric. The
//! number of label sets with topics or consumer groups is limited ([`names`]). Lags are expensive to compute, so they may be
//! some seconds old (`raft/src/reports/lag.rs`).

mod compaction;
mod consumers;
mod edge;
mod groups;
mod jobs;
mod messages;
mod mirrors;
mod names;
mod page;
mod process;
mod scrape;
mod tier;
mod waiting;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use axum::extract::{ConnectInfo, State};
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::registry::Registry;
use web_port::RunningEdge;

use crate::limits::SCRAPES_MAX;
use broker::NodeFacts;
use broker::connections::Peer;
use broker::connections::turns::Turns;
use grpc::Edge;
use names::KnownNames;
use scrape::Scrape;

/// The text format of the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Prometheus' own text format, the default.
    Prometheus,
    /// OpenMetrics 1.0, if the request accepts it.
    OpenMetrics,
}

impl Format {
    const OPEN_METRICS: &str = "application/openmetrics-text";

    fn wanted(headers: &HeaderMap) -> Format {
        let accepts = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        match accepts.into_iter().any(|accept| accept.contains(Format::OPEN_METRICS)) {
            true => Format::OpenMetrics,
            false => Format::Prometheus,
        }
    }

    fn content_type(self) -> &'static str {
        match self {
            Format::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Writes the metrics of a node.
pub struct Exporter {
    node: NodeFacts,
    cluster: String,
    name: String,
    started_s: f64,
    names: KnownNames,
    pub(crate) edge: RunningEdge,
    scrapes: Turns,
}

impl Exporter {
    /// An exporter for this node, with the names for the labels `cluster` and `node_id`.
    pub fn new(node: NodeFacts, cluster: &str, name: &str) -> Arc<Exporter> {
        let started_s = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |since| since.as_secs_f64());
        Arc::new(Exporter {
            node,
            cluster: cluster.to_owned(),
            name: name.to_owned(),
            started_s,
            names: KnownNames::default(),
            edge: RunningEdge::default(),
            scrapes: Turns::new(SCRAPES_MAX),
        })
    }

    /// Adds the metrics of this edge while it runs. Only the first call has an effect.
    pub fn watch(&self, edge: &Edge) {
        self.edge.set(edge.state.clone());
    }

    /// Writes all metrics.
    ///
    /// # Errors
    /// If a metric cannot be written, which is a bug.
    pub async fn scrape(&self, format: Format) -> anyhow::Result<String> {
        let begun = std::time::Instant::now();
        let measures = self.node.metrics().await;
        let catalog = self.node.catalog();
        let names = self.names.of(&catalog);
        let edge = self.edge.get();
        let scrape = Scrape {
            node: self.node.clone(),
            edge: edge.map(|edge| edge::EdgeScrape::of(&edge, &measures.lag)),
            started_s: self.started_s,
            folded: Default::default(),
            measures,
            catalog,
            names,
            begun,
        };
        let labels = [("cluster", self.cluster.clone()), ("node_type", "broker".into())];
        let labels = labels.into_iter().chain([("node_id", self.name.clone())]);
        let mut registry = Registry::with_labels(labels.map(|(key, value)| (key.into(), value.into())));
        registry.register_collector(Box::new(scrape));
        // Thousands of lines: do not block the threads that process messages.
        let written = tokio::task::spawn_blocking(move || {
            let mut page = String::new();
            let written = match format {
                Format::Prometheus => prometheus_text::encode(&mut page, &registry),
                Format::OpenMetrics => text::encode(&mut page, &registry),
            };
            written.map(|()| page)
        });
        Ok(written.await??)
    }
}

/// Answers `GET /metrics`.
pub async fn answer(
    State(exporter): State<Arc<Exporter>>,
    ConnectInfo(peer): ConnectInfo<Peer>,
    headers: HeaderMap,
) -> Response {
    let _turn = exporter.scrapes.take(Some(peer.address.ip())).await;
    let format = Format::wanted(&headers);
    match exporter.scrape(format).await {
        Ok(page) => ([(CONTENT_TYPE, format.content_type())], page).into_response(),
        Err(error) => {
            tracing::error!(%error, "cannot write the metrics");
            (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")).into_response()
        }
    }
}
