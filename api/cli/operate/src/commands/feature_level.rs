//! `ledgermq cluster feature-level`

use clap::Args;
use proto::admin;
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note};
use terminal::{CommonArgs, ask};

/// Arguments of `cluster feature-level`.
#[derive(Debug, Args)]
pub struct FeatureLevelArgs {
    /// Raise the feature level to this one [default: the highest that all nodes support]
    #[arg(long, value_name = "LEVEL", num_args = 0..=1, default_missing_value = "0")]
    raise: Option<u32>,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl FeatureLevelArgs {
    /// Shows or raises the feature level.
    pub async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let status = ask!(broker.cluster_status(admin::ClusterStatusRequest {}))?;
        let common = status.nodes.iter().map(|node| node.max_feature_level).min().unwrap_or_default();
        let Some(to) = self.raise else {
            let nodes = status.nodes.iter().map(|node| {
                json!({
                    "id": node.id, "name": node.name, "version": node.version,
                    "max_feature_level": node.max_feature_level,
                })
            });
            let value = json!({ "feature_level": status.feature_level, "nodes": nodes.collect::<Vec<_>>() });
            self.common.output.print(&value, || said(&status, common));
            return Ok(());
        };
        let wanted = if to == 0 { common } else { to };
        if wanted > status.feature_level {
            self.confirm.confirm(&format!(
                "This raises the feature level from {} to {wanted}. Versions that do not support it can then no longer be \
                 started.",
                status.feature_level
            ))?;
        }
        let answer = ask!(broker.raise_feature_level(admin::RaiseFeatureLevelRequest { to }))?;
        self.common.output.print(&json!({ "before": answer.before, "feature_level": answer.level }), || {
            match answer.level > answer.before {
                true => format!("raised the feature level from {} to {}", answer.before, answer.level),
                false => format!("the feature level is still {}", answer.level),
            }
        });
        if to == 0 {
            warn_of_older_nodes(&status, answer.level);
        }
        Ok(())
    }
}

/// Names the nodes that keep the cluster at `level`, if another node supports a higher one.
fn warn_of_older_nodes(status: &admin::ClusterStatusResponse, level: u32) {
    let highest = status.nodes.iter().map(|node| node.max_feature_level).max().unwrap_or_default();
    for node in status.nodes.iter().filter(|node| node.max_feature_level == level && level < highest) {
        note(&format!(
            "warning: node {} ({}) supports only feature level {level}: upgrade it, and raise the level again to reach {highest}",
            node.id, node.name
        ));
    }
}

fn said(status: &admin::ClusterStatusResponse, common: u32) -> String {
    let mut text = format!("the cluster is at feature level {}", status.feature_level);
    for node in &status.nodes {
        text.push_str(&match node.max_feature_level {
            0 => format!(
                "\nnode {} ({}) does not answer, or does not report its highest feature level",
                node.id, node.name
            ),
            level => {
                format!(
                    "\nnode {} ({}) runs {} and supports feature level {level}",
                    node.id, node.name, node.version
                )
            }
        });
    }
    if common > status.feature_level {
        text.push_str(
            "\nIf you will not go back to an older version: ledgermq cluster feature-level --raise",
        );
    }
    text
}
