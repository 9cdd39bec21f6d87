//! Shared by `dev` and `serve`: the flags and the start of a node in this process.

use clap::Args;
use config::Options;
use credentials::secret::FIRST_ADMINISTRATOR;
use operate::lifetime::LifetimeArgs;
use raft::node::Node;
use serde_json::{Value, json};
use terminal::exit::Failure;
use terminal::output::{Format, OutputArgs, try_line};
use tokio::time::{Duration, Instant};

use super::insecure::InsecureArgs;
use crate::boot;

/// How often the log says why the node is not ready yet.
const READY_PATIENCE: Duration = Duration::from_secs(10);

/// Arguments of the commands that run a node.
#[derive(Debug, Args)]
pub struct NodeArgs {
    #[command(flatten)]
    insecure: InsecureArgs,
    #[command(flatten)]
    lifetime: LifetimeArgs,
    #[command(flatten)]
    output: OutputArgs,
}

impl NodeArgs {
    /// Checks that a node may start with this configuration.
    pub fn check(&self, options: &Options) -> Result<(), Failure> {
        let access = &options.access;
        if self.prints_json() && access.enabled && access.admin_secret.as_os_str().is_empty() {
            return Err(Failure::Usage(
                "with -o json the node cannot print the first administrator's secret".to_owned(),
            )
            .advise("name a file with the secret in access.admin_secret"));
        }
        self.insecure.check(options)
    }

    /// Whether the output is for programs.
    pub fn prints_json(&self) -> bool {
        self.output.output == Format::Json
    }

    /// Runs the node. Prints its `welcome`, or its addresses as JSON, when it is ready: scripts send their first request at once.
    pub async fn run(self, options: Options, welcome: Option<String>) -> Result<(), Failure> {
        let announcement = self.prints_json().then(|| addresses(&options).to_string()).or(welcome);
        let has_users = options.access.enabled;
        let announce = |node: &Node| {
            let Some(announcement) = announcement else { return };
            let node = node.clone();
            tokio::spawn(async move {
                if is_ready(&node, has_users).await {
                    print(&announcement);
                }
            });
        };
        boot::run(options, announce, self.lifetime.ended()).await
    }
}

/// Waits until the first request of a client can succeed. False if the node stops before that.
async fn is_ready(node: &Node, has_users: bool) -> bool {
    while let Err(why) = node.ready(Instant::now() + READY_PATIENCE).await {
        tracing::info!(%why, "not ready yet");
    }
    !has_users || node.catalog_changes().wait_for(|catalog| !catalog.users.is_empty()).await.is_ok()
}

fn print(text: &str) {
    if let Err(error) = try_line(text) {
        tracing::warn!(%error, "cannot write to standard output");
    }
}

/// Everything that a program needs to use the node.
fn addresses(options: &Options) -> Value {
    let endpoint = options.advertised();
    let host = endpoint.rsplit_once(':').map_or("", |(host, _)| host);
    let reached = |bind: &str| match bind.rsplit_once(':') {
        Some(("0.0.0.0" | "[::]", port)) => format!("{host}:{port}"),
        _ => bind.to_owned(),
    };
    let (http, remoting, access) = (&options.http, &options.remoting, &options.access);
    let scheme = if http.tls_only { "https" } else { "http" };
    let http = if http.advertise.is_empty() { reached(&http.bind) } else { http.advertise.clone() };
    json!({
        "endpoint": endpoint,
        "http_url": format!("{scheme}://{http}"),
        "name_server": remoting.enabled.then(|| reached(&remoting.name_server_bind)),
        "access_key": access.enabled.then_some(FIRST_ADMINISTRATOR),
        "secret_key_file": access.enabled.then(|| access.admin_secret.to_string_lossy()),
        "data": options.node.data.to_string_lossy(),
        "pid": std::process::id(),
        "version": env!("CARGO_PKG_VERSION"),
    })
}
