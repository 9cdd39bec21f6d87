//! `ledgermq cluster move-replica`

use std::time::{Duration, Instant};

use clap::Args;
use client::access::Broker;
use proto::admin;
use serde_json::json;
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::ConfirmArgs;

use super::nodes::WaitArgs;
use super::steps::{STEP, Steps};

/// Pause between two calls.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Arguments of `cluster move-replica`.
#[derive(Debug, Args)]
pub struct MoveArgs {
    /// The broker group: g1, g2, ...
    #[arg(value_name = "BROKER_GROUP")]
    group: String,
    /// The node to move it from (id or name); may be down
    #[arg(long, value_name = "NODE")]
    from: String,
    /// The node to move it to (id or name)
    #[arg(long, value_name = "NODE")]
    to: String,
    #[command(flatten)]
    args: WaitArgs,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl MoveArgs {
    /// Asks for confirmation, and moves the replica.
    pub async fn run(self) -> Result<(), Failure> {
        let (group, from, to) = (&self.group, &self.from, &self.to);
        let broker = self.args.common.target.connect().await?;
        self.confirm.confirm(&format!(
            "The replica of {group} at node {from} will move to node {to}. Node {from} deletes it at its next start."
        ))?;
        let took_ms = move_replica(&broker, group, from, to, self.args.until()).await?;
        let value = json!({ "group": group, "from": from, "to": to, "took_ms": took_ms });
        self.args.common.output.print(&value, || {
            format!(
                "moved the replica of {group} from node {from} to node {to} in {:.1} s",
                took_ms as f64 / 1000.0
            )
        });
        Ok(())
    }
}

/// Moves a replica, and shows the progress. Each call is one step, and may be repeated. Returns the duration in
/// milliseconds.
pub(super) async fn move_replica(
    broker: &Broker,
    group: &str,
    from: &str,
    to: &str,
    until: Instant,
) -> Result<u64, Failure> {
    // `rebalance` and `spread-zones` skip a broker group with an unfinished move.
    let mut steps = Steps::begin(&format!("{group}: node {to} is catching up"), until)
        .continued_by(&format!("ledgermq cluster move-replica {group} --from {from} --to {to}"));
    loop {
        let request =
            admin::MoveReplicaRequest { group: group.to_owned(), from: from.to_owned(), to: to.to_owned() };
        let answer = ask!(broker.move_replica(request), STEP);
        let Some(answer) = steps.answer(answer).await? else { continue };
        if answer.done {
            return Ok(steps.finish());
        }
        if let Some(behind) = answer.behind {
            steps.show_behind(behind);
        }
        steps.check_time(|| match answer.behind {
            Some(behind) => format!("{group} has not moved yet: node {to} is {behind} entries behind"),
            None => {
                format!("{group} has not moved yet: node {to} has not opened its replica: check its log")
            }
        })?;
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
