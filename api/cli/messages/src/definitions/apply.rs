//! `ledgermq definitions apply`

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use client::access::Broker;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, Format, note, progress, try_line};
use terminal::{CommonArgs, Running};
use wire::values::parse_duration;

use super::cluster::{Cluster, default_retention_ms};
use super::model::Definitions;
use super::plan::{Inputs, Plan, Prunable};
use super::report::{self, Progress};
use super::secrets::{self, Secrets};
use super::step::{Step, Verb, Work};
use super::{check, files, keeping, subscriptions};
use crate::dedup_property;

/// The pause between two attempts to reach the cluster.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);

/// Arguments of `ledgermq apply`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq apply -f definitions.toml --dry-run
  ledgermq apply -f common/ -f production.toml
  ledgermq apply -f definitions.toml --check --prune
  ledgermq apply -f definitions.toml --prune=rules --yes

`ledgermq definitions export` prints such a file. A setting that a definition leaves out gets its default. The command checks all
files before it changes anything, and can be repeated. It asks before it deletes anything, and before a change that can delete
messages, such as a shorter retention, or any retention for dead letters that were kept.")]
pub struct ApplyArgs {
    /// A TOML or JSON file, a directory of such files, or - for standard input; may be repeated. A file is UTF-8, or UTF-16
    /// with a byte order mark
    #[arg(short = 'f', long = "file", value_name = "PATH", required = true, num_args = 1..)]
    files: Vec<PathBuf>,
    /// Show the changes, and make none
    #[arg(long)]
    dry_run: bool,
    /// As --dry-run, but exit with 3 if the cluster differs from the definitions, and with 1 if something cannot be compared
    #[arg(long)]
    check: bool,
    /// With --check: do not read or compare the secrets of users
    #[arg(long, requires = "check")]
    without_secrets: bool,
    /// Delete topics, groups, users and rules that the definitions lack, or only the named kinds. System topics, copies of
    /// mirrors and your own user stay
    #[arg(
        long,
        value_enum,
        value_name = "KINDS",
        value_delimiter = ',',
        num_args = 0..=1,
        require_equals = true,
        default_missing_values = ["topics", "groups", "users", "rules"]
    )]
    prune: Vec<Prunable>,
    /// Wait this long for a cluster that cannot be reached yet (5m)
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    confirm: ConfirmArgs,
    #[command(flatten)]
    common: CommonArgs,
}

impl ApplyArgs {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        let only_shows = self.dry_run || self.check;
        let files::Input { wanted, skipped, absent } = files::read(&self.files, !self.prune.is_empty())?;
        let (secrets, unreadable) =
            if self.without_secrets { Default::default() } else { secrets::read(&wanted) };
        if !only_shows && !unreadable.is_empty() {
            return Err(report::refusal(&unreadable));
        }
        // The review of a change often has no secrets.
        unreadable.iter().for_each(|problem| note(&format!("warning: {problem}; it is not compared")));
        let (broker, Plan { mut steps, warnings, unknown, at_stake }) =
            self.plan_when_reachable(&wanted, &secrets).await?;
        skipped.iter().for_each(|file| file.protect(&mut steps));
        warnings.iter().chain(&unknown).for_each(|warning| note(&format!("warning: {warning}")));
        // Absent input does not say that its topics should go. An empty section says so.
        if !absent.is_empty() && steps.iter().any(|step| step.work.names().0 == Verb::Delete) {
            if !only_shows {
                return Err(absent_refusal(&absent));
            }
            note(
                "warning: a real run is refused, because --prune could delete too much while input is absent",
            );
        }
        if self.check && steps.is_empty() && !(unknown.is_empty() && unreadable.is_empty()) {
            let next = match unreadable.is_empty() {
                true => "run the command as a user who may list everything, or without --prune",
                false => "provide the secrets, or add --without-secrets",
            };
            let why =
                "it is not known whether the cluster matches the definitions: not everything was compared";
            return Err(Failure::Failed(why.to_owned()).advise(next));
        }
        if self.common.output.output == Format::Text && !steps.is_empty() {
            printed(try_line(&report::diff(&steps)))?;
        }
        let mut allowed = self.verdict(&steps);
        if allowed.is_ok() && !only_shows && self.confirm.asks() && !at_stake.is_empty() {
            allowed = self.check_unchanged(&wanted, &at_stake).await;
        }
        let (progress, result) = match allowed.is_ok() && !only_shows {
            true => run(&broker, &steps).await,
            false => (Progress::Planned, allowed),
        };
        let output = self
            .common
            .output
            .try_print(&report::json(&steps, progress), || report::summary(&steps, progress));
        result.and(printed(output))
    }

    async fn plan_when_reachable(
        &self,
        wanted: &Definitions,
        secrets: &Secrets,
    ) -> Result<(Broker, Plan), Failure> {
        let (began, mut last) = (Instant::now(), String::new());
        loop {
            match self.plan(wanted, secrets).await {
                Err(failure)
                    if is_unreachable(&failure) && self.wait.is_some_and(|wait| began.elapsed() < wait) =>
                {
                    let reason = failure.json()["error"].as_str().unwrap_or_default().to_owned();
                    if reason != last {
                        note(&format!("note: waiting for the cluster: {reason}"));
                        last = reason;
                    }
                    tokio::time::sleep(CONNECT_PAUSE).await;
                }
                planned => return planned,
            }
        }
    }

    async fn plan(&self, wanted: &Definitions, secrets: &Secrets) -> Result<(Broker, Plan), Failure> {
        let broker = self.common.target.connect().await?;
        let needs_users = !wanted.users.is_empty() || self.prune.contains(&Prunable::Users);
        let advice = "run the command as an administrator, or define no users and prune none";
        let mut cluster = Cluster::read(&broker, needs_users.then_some(advice)).await?;
        let unknown = match wanted.subscriptions.is_empty() {
            true => None,
            false => {
                subscriptions::read_wanted(&broker, wanted, &mut cluster.has, self.wait.is_some()).await?
            }
        };
        if cluster.mirrors.is_none()
            && [Prunable::Topics, Prunable::Groups].iter().any(|it| self.prune.contains(it))
        {
            return Err(Failure::Failed(
                "--prune must know the copies of mirrors, and this user may not list them".to_owned(),
            )
            .advise("allow the user the action `get` on the cluster"));
        }
        let mut plan = Plan::new(&Inputs {
            wanted,
            cluster: &cluster,
            secrets: &secrets::changed(&broker, secrets, &cluster.has).await?,
            prune: &self.prune,
            caller: secrets::caller(&broker),
            default_retention_ms: default_retention_ms(&broker).await,
        });
        plan.warnings.extend(unknown);
        if cluster.has.users.is_empty() && !wanted.users.is_empty() {
            plan.warnings.push(
                "access control is off: the nodes accept users only if they have access.secrets_key"
                    .to_owned(),
            );
        }
        plan.unknown.extend(
            cluster.hidden(self.prune.contains(&Prunable::Topics), self.prune.contains(&Prunable::Groups)),
        );
        check::with_cluster(&broker, &mut plan.steps).await?;
        let refusals = keeping::add_losses(&broker, wanted, &cluster, &mut plan.steps).await;
        plan.warnings.extend(refusals);
        for step in &plan.steps {
            if !step.losses.is_empty() {
                let created = cluster.created.get(&(step.work.names().1, step.name.clone()));
                plan.at_stake.push((step.title(), created.copied()));
            }
            if let Some(wanted) = step.work.topic_change().dedup_property
                && matches!(step.work, Work::UpdateTopic { .. })
            {
                plan.warnings.extend(dedup_property::change_warning(&broker, &step.name, &wanted).await);
            }
        }
        Ok((broker, plan))
    }

    /// A question can wait for long, and steps name their subjects only by name. The numbers of messages are not compared,
    /// because they never rest in a busy topic.
    async fn check_unchanged(
        &self,
        wanted: &Definitions,
        confirmed: &[(String, Option<i64>)],
    ) -> Result<(), Failure> {
        let (_, now) = self.plan(wanted, &Secrets::new()).await?;
        if now.at_stake == confirmed {
            return Ok(());
        }
        let why =
            "nothing was changed: the cluster has changed since the question, and other data is at stake";
        Err(Failure::Failed(why.to_owned()).advise("repeat the command"))
    }

    /// Fails if the steps must not run, or if `--check` finds any.
    fn verdict(&self, steps: &[Step]) -> Result<(), Failure> {
        if self.check && !steps.is_empty() {
            return Err(Failure::Nothing("the cluster differs from the definitions".to_owned()));
        }
        let of_step = |step: &Step| -> Vec<String> {
            let title = step.title();
            let named =
                |why: &String| if why.contains(&title) { why.clone() } else { format!("{title}: {why}") };
            step.obstacles.iter().map(named).collect()
        };
        let obstacles: Vec<String> = steps.iter().flat_map(of_step).collect();
        match report::question(steps) {
            _ if !obstacles.is_empty() => Err(report::refusal(&obstacles)),
            Some(question) if !self.dry_run => self.confirm.confirm(&question),
            _ => Ok(()),
        }
    }
}

/// Runs the steps until one fails.
async fn run(broker: &Broker, steps: &[Step]) -> (Progress, Result<(), Failure>) {
    let bar = progress(steps.len() as u64, "applying");
    for (index, step) in steps.iter().enumerate() {
        if let Err(failure) = step.run(broker).await {
            bar.finish_and_clear();
            let done = format!("{index} of {} changes were made, then {} failed", steps.len(), step.title());
            let failure = failure.reworded(|reason| format!("{done}: {reason}"));
            return (
                Progress::FailedAt(index),
                Err(failure.advise("remove the cause, and repeat the command")),
            );
        }
        bar.inc(1);
    }
    bar.finish_and_clear();
    (Progress::Done, Ok(()))
}

fn absent_refusal(absent: &[String]) -> Failure {
    let problem = |input: &String| {
        format!(
            "{input}, so --prune could delete too much: restore or remove it. To define nothing, write a file with the line \
             [topics]"
        )
    };
    report::refusal(&absent.iter().map(problem).collect::<Vec<_>>())
}

fn is_unreachable(failure: &Failure) -> bool {
    match failure {
        Failure::Advised { failure, .. } => is_unreachable(failure),
        other => matches!(other, Failure::Unreachable(_)),
    }
}

/// A reader that has had enough (`| head`) neither ends the command nor changes its exit code.
fn printed(result: std::io::Result<()>) -> Result<(), Failure> {
    match result {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(Failure::Failed(format!("cannot write to standard output: {error}")))
        }
        _ => Ok(()),
    }
}
