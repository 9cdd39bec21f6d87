//! `ledgermq mirror`

mod inventory;
mod status;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use client::access::Broker;
use client::credentials::Credentials;
use client::source_address::SourceAddress;
use client::tls::ClientTls;
use doctor::mirrors::assessed;
use proto::admin;
use serde_json::json;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note, spinner};
use terminal::report::ask_until_known;
use terminal::{CommonArgs, Running, ask};
use wire::table::table;
use wire::values::parse_duration;

use self::status::{behind, text, unknown, value};

/// Time between two checks of the progress.
const LOOK_EVERY: Duration = Duration::from_millis(300);

/// `ledgermq mirror ...`
#[derive(Debug, Subcommand)]
pub enum MirrorCommand {
    /// Start to copy topics and consumer groups from another cluster
    #[command(
        after_help = "Run this command on the cluster that gets the copies. That cluster reads the other cluster, the source, \
through the source's client port. New topics that match are found within ten seconds. A copy has the same queues and offsets as \
the original topic, and each message once. Consumers can read a copy, but producers cannot send to it until it is promoted.

To move from Apache RocketMQ, name its name servers with rocketmq:// before the address.

Examples:
  ledgermq mirror create dr --from broker.other.site:8081 --topics 'orders.*' --groups '*'
  ledgermq mirror create dr --from eu1:8081,eu2:8081 --topics orders,prices --from-user mirror --from-secret-file ./secret
  ledgermq mirror create old --from rocketmq://names.old.site:9876 --topics '*' --groups '*'"
    )]
    Create(CreateArgs),
    /// Change the source, credentials or topics of a mirror
    #[command(
        after_help = "The existing copies are kept, and copying continues. Options that are left out change nothing. The source \
must be the same cluster as before.

Examples:
  ledgermq mirror update dr --from eu3:8081,eu4:8081
  ledgermq mirror update dr --from-user mirror --from-secret-file ./new-secret"
    )]
    Update(UpdateArgs),
    /// List mirrors
    #[command(after_help = "Example:
  ledgermq mirror list -o json")]
    List {
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Show what a mirror copies, how far it is behind, and what a loss of the source would mean now
    #[command(after_help = "Example:
  ledgermq mirror status dr

Exits with 1 if the health is unknown: a copy has an error, or the source has not answered recently.")]
    Status {
        #[command(flatten)]
        of: MirrorArgs,
    },
    /// Turn copies into ordinary topics, which accept messages from producers
    #[command(
        after_help = "First stop the producers and consumers at the source. The command waits until nothing is missing, and \
copies delayed messages and retries. It refuses if something would stay at the source, such as dead letters or open \
transactions. With --now it promotes anyway, and the status lists what stayed. Without --topic, the mirror ends: it copies no \
further topics. A promotion cannot be undone.

Examples:
  ledgermq mirror promote dr --dry-run
  ledgermq mirror promote dr
  ledgermq mirror promote dr --topic orders --yes
  ledgermq mirror promote dr --now"
    )]
    Promote(PromoteArgs),
    /// Stop copying until the mirror is resumed
    #[command(after_help = "Example:
  ledgermq mirror pause dr")]
    Pause {
        #[command(flatten)]
        of: MirrorArgs,
    },
    /// Continue a paused mirror
    #[command(after_help = "Example:
  ledgermq mirror resume dr")]
    Resume {
        #[command(flatten)]
        of: MirrorArgs,
    },
    /// Delete a mirror whose copies are all promoted or deleted
    #[command(after_help = "Example:
  ledgermq mirror delete dr --yes

Topics stay as they are.")]
    Delete {
        #[command(flatten)]
        of: MirrorArgs,
        #[command(flatten)]
        confirm: ConfirmArgs,
    },
}

/// A mirror, and how to reach its cluster.
#[derive(Debug, Args)]
pub struct MirrorArgs {
    /// The mirror
    #[arg(value_name = "MIRROR")]
    name: String,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `mirror create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// The name of the mirror
    name: String,
    /// Client addresses of the source's nodes. Name several, so that a restarted node finds the source while one of them is down
    #[arg(long, value_name = "HOST:PORT", required = true, value_delimiter = ',')]
    from: Vec<SourceAddress>,
    /// The topics to copy; a name may end in *
    #[arg(long, value_name = "NAMES", required = true, value_delimiter = ',')]
    topics: Vec<String>,
    /// The consumer groups to copy, with their progress; a name may end in *
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    groups: Vec<String>,
    #[command(flatten)]
    access: SourceAccessArgs,
    #[command(flatten)]
    common: CommonArgs,
}

/// Arguments of `mirror update`.
#[derive(Debug, Args)]
pub struct UpdateArgs {
    #[command(flatten)]
    of: MirrorArgs,
    /// Client addresses of the source's nodes
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    from: Vec<SourceAddress>,
    /// The topics to copy; a name may end in *. Topics that already have a copy are still copied
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    topics: Vec<String>,
    /// The consumer groups to copy, with their progress; a name may end in *
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    groups: Vec<String>,
    #[command(flatten)]
    access: SourceAccessArgs,
}

/// How a mirror proves its user to the source, and the source itself to the mirror.
#[derive(Debug, Args)]
pub struct SourceAccessArgs {
    /// The user who reads at the source: it needs `subscribe` on the topics, and `get` on the consumer groups
    #[arg(long, value_name = "NAME", requires = "from_secret_file")]
    from_user: Option<String>,
    /// The file with that user's secret
    #[arg(long, value_name = "FILE", requires = "from_user")]
    from_secret_file: Option<PathBuf>,
    /// Use TLS to the source, and trust the certificates (PEM) in this file. It is read once: after a change, run `mirror update`
    #[arg(long, value_name = "FILE")]
    from_tls_ca: Option<PathBuf>,
    /// The name in the source's certificates, if it differs from the host
    #[arg(long, value_name = "HOST")]
    from_tls_server_name: Option<String>,
}

/// Arguments of `mirror promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    #[command(flatten)]
    of: MirrorArgs,
    /// Only this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Do not wait until nothing is missing, and accept that something stays at the source
    #[arg(long)]
    now: bool,
    /// Only list what would stay at the source
    #[arg(long, conflicts_with = "now")]
    dry_run: bool,
    /// Timeout of this command; the promotion continues
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = parse_duration)]
    wait: Duration,
    #[command(flatten)]
    confirm: ConfirmArgs,
}

impl MirrorCommand {
    /// Runs the command.
    pub fn run(self) -> Running {
        Box::pin(async move {
            match self {
                MirrorCommand::Create(args) => args.run().await,
                MirrorCommand::Update(args) => args.run().await,
                MirrorCommand::List { common } => list(&common).await,
                MirrorCommand::Status { of } => {
                    let broker = of.common.target.connect().await?;
                    let (mirror, known) = ask_until_known(async || of.status(&broker).await, unknown).await?;
                    of.print(&mirror);
                    known
                }
                MirrorCommand::Promote(args) => args.run().await,
                MirrorCommand::Pause { of } => pause(&of, false).await,
                MirrorCommand::Resume { of } => pause(&of, true).await,
                MirrorCommand::Delete { of, confirm } => delete(&of, confirm).await,
            }
        })
    }
}

impl MirrorArgs {
    async fn status(&self, broker: &Broker) -> Result<admin::Mirror, Failure> {
        let request = admin::ListMirrorsRequest { name: self.name.clone() };
        let found = ask!(broker.list_mirrors(request))?;
        let mirror = found.mirrors.into_iter().next().map(assessed);
        mirror.ok_or_else(|| Failure::Failed(format!("there is no mirror {}", self.name)))
    }

    fn print(&self, mirror: &admin::Mirror) {
        let mirror = &assessed(mirror.clone());
        self.common.output.print(&value(mirror), || text(mirror));
    }
}

/// The values of [`SourceAccessArgs`], as requests have them: empty if unset.
#[derive(Default)]
struct SourceAccess {
    access_key: String,
    secret: String,
    tls_ca: String,
    tls_server_name: String,
}

impl SourceAccessArgs {
    fn read(self) -> Result<SourceAccess, Failure> {
        let mut access = SourceAccess {
            tls_server_name: self.from_tls_server_name.unwrap_or_default(),
            ..SourceAccess::default()
        };
        if let (Some(user), Some(file)) = (&self.from_user, &self.from_secret_file) {
            let credentials = Credentials::with_secret_of(user, file).map_err(Failure::Usage)?;
            (access.access_key, access.secret) = (credentials.access_key, credentials.secret);
        }
        if let Some(file) = &self.from_tls_ca {
            access.tls_ca = credentials::text::read(file)
                .map_err(|error| Failure::Usage(format!("cannot read {}: {error}", file.display())))?;
            // In a request, no certificates mean no TLS.
            ClientTls::trusting_text(&access.tls_ca)
                .map_err(|why| Failure::Usage(format!("{}: {why}", file.display())))?;
        }
        Ok(access)
    }
}

impl UpdateArgs {
    async fn run(self) -> Result<(), Failure> {
        let access = self.access.read()?;
        let request = admin::UpdateMirrorRequest {
            name: self.of.name.clone(),
            from: self.from.iter().map(ToString::to_string).collect(),
            topics: self.topics,
            groups: self.groups,
            access_key: access.access_key,
            secret: access.secret,
            tls_ca: access.tls_ca,
            tls_server_name: access.tls_server_name,
        };
        let broker = self.of.common.target.connect().await?;
        let answer = ask!(broker.update_mirror(request))?;
        let mirror = answer.mirror.unwrap_or_default();
        warn_if_promoted(&mirror);
        self.of.print(&mirror);
        Ok(())
    }
}

impl CreateArgs {
    async fn run(self) -> Result<(), Failure> {
        let access = self.access.read()?;
        if access.tls_ca.is_empty() && !access.tls_server_name.is_empty() {
            return Err(Failure::Usage("--from-tls-server-name needs --from-tls-ca".to_owned()));
        }
        let request = admin::CreateMirrorRequest {
            name: self.name,
            from: self.from.iter().map(ToString::to_string).collect(),
            topics: self.topics,
            groups: self.groups,
            access_key: access.access_key,
            secret: access.secret,
            tls_ca: access.tls_ca,
            tls_server_name: access.tls_server_name,
        };
        let broker = self.common.target.connect().await?;
        let answer = ask!(broker.create_mirror(request))?;
        let mirror = answer.mirror.unwrap_or_default();
        self.common.output.print(&value(&mirror), || {
            let name = &mirror.name;
            format!(
                "mirror {name} copies from {}\n`ledgermq mirror status {name}` shows the progress",
                mirror.from.join(", ")
            )
        });
        Ok(())
    }
}

impl PromoteArgs {
    async fn run(self) -> Result<(), Failure> {
        let name = &self.of.name;
        if self.dry_run {
            return inventory::dry_run(&self.of.common, name, self.topic.unwrap_or_default()).await;
        }
        let what = match &self.topic {
            Some(topic) => format!("Topic {topic}"),
            None => "All topics".to_owned(),
        };
        let broker = self.of.common.target.connect().await;
        // A user may promote without the right to see the status, so a failure here stops nothing.
        if self.now
            && let Ok(broker) = &broker
            && self.of.status(broker).await.is_ok_and(|mirror| mirror.state == "paused")
        {
            note(&format!(
                "warning: mirror {name} is paused, so delayed messages, retries and all messages since the pause stay at the \
                 source. To copy them, run `ledgermq mirror resume {name}` before the promotion"
            ));
        }
        self.confirm.confirm(&format!(
            "{what} of mirror {name} will accept messages from producers, and no longer from the source. This cannot be undone."
        ))?;
        let broker = broker?;
        let request = admin::PromoteMirrorRequest {
            name: name.clone(),
            topic: self.topic.clone().unwrap_or_default(),
            now: self.now,
        };
        let mut mirror = ask!(broker.promote_mirror(request))?.mirror.unwrap_or_default();
        let promoting = mirror.copies.iter().filter(|copy| copy.state == "promoting");
        let topics: Vec<String> = promoting.map(|copy| copy.topic.clone()).collect();
        let bar = spinner("waiting until nothing is missing");
        let until = Instant::now() + self.wait;
        while mirror.copies.iter().any(|copy| copy.state == "promoting") && Instant::now() < until {
            tokio::time::sleep(LOOK_EVERY).await;
            mirror = self.of.status(&broker).await?;
        }
        bar.finish_and_clear();
        let waits = mirror.copies.iter().filter(|copy| copy.state == "promoting").count();
        if waits > 0 {
            let (why, advice) = why_not_promoted(&mirror);
            return Err(Failure::Failed(format!("{waits} topics are not promoted yet: {why}")).advise(advice));
        }
        self.of.print(&mirror);
        if status::is_from_rocketmq(&mirror) {
            note(
                "warning: a broker that no name server lists was not checked. Before you remove RocketMQ, compare its \
                 topics with the copies. If delayed messages were not checked, also wait for your longest delay",
            );
        }
        if !self.now
            && mirror
                .copies
                .iter()
                .any(|it| it.state == "promoted" && it.missing != Some(0) && topics.contains(&it.topic))
        {
            let why = "the topics are promoted, but the source changed in the last moment";
            return Err(Failure::Failed(why.to_owned()).advise(
                "stop its clients, and do what each listed item says. Without a list, read the rest there",
            ));
        }
        Ok(())
    }
}

/// The reason why a promotion still waits, and the advice for it. An error has its own remedy, and stays when the producers stop.
fn why_not_promoted(mirror: &admin::Mirror) -> (String, &'static str) {
    let mut errors = [&mirror.error].into_iter().chain(mirror.copies.iter().map(|copy| &copy.error));
    match errors.find(|error| !error.is_empty()) {
        Some(error) => {
            (error.clone(), "remove that cause, or add --now to promote without the missing messages")
        }
        None => (
            format!("{} messages are missing", mirror.behind),
            "stop the producers at the source, or add --now if the source is lost",
        ),
    }
}

async fn list(common: &CommonArgs) -> Result<(), Failure> {
    let broker = common.target.connect().await?;
    let ask = async || {
        let found = ask!(broker.list_mirrors(admin::ListMirrorsRequest::default()))?.mirrors;
        Ok::<Vec<_>, Failure>(found.into_iter().map(assessed).collect())
    };
    let (found, known) = ask_until_known(ask, |found| found.iter().find_map(unknown)).await?;
    common.output.print(&json!({ "mirrors": found.iter().map(value).collect::<Vec<_>>() }), || {
        if found.is_empty() {
            return "there are no mirrors: create one with `ledgermq mirror create`".to_owned();
        }
        let row = |mirror: &admin::Mirror| {
            [
                mirror.name.clone(),
                mirror.from.join(","),
                mirror.state.clone(),
                mirror.copies.len().to_string(),
                behind(mirror),
                mirror.health.clone(),
            ]
        };
        let rows: Vec<_> = found.iter().map(row).collect();
        table(["MIRROR", "FROM", "STATE", "TOPICS", "BEHIND", "HEALTH"], &rows)
    });
    known
}

async fn pause(of: &MirrorArgs, resume: bool) -> Result<(), Failure> {
    let broker = of.common.target.connect().await?;
    let request = admin::PauseMirrorRequest { name: of.name.clone(), resume };
    let mirror = ask!(broker.pause_mirror(request))?.mirror.unwrap_or_default();
    warn_if_promoted(&mirror);
    of.common.output.print(&value(&mirror), || {
        format!("mirror {} is {}", of.name, if resume { "resumed" } else { "paused" })
    });
    Ok(())
}

/// A promoted mirror accepts changes, but never copies again.
fn warn_if_promoted(mirror: &admin::Mirror) {
    if mirror.state == "promoted" {
        note(&format!(
            "warning: mirror {} is promoted and copies nothing more, so this has no effect. To copy further topics, run \
             `ledgermq mirror create`",
            mirror.name
        ));
    }
}

async fn delete(of: &MirrorArgs, confirm: ConfirmArgs) -> Result<(), Failure> {
    confirm.confirm(&format!("Mirror {} will be deleted. Its topics stay as they are.", of.name))?;
    let broker = of.common.target.connect().await?;
    let request = admin::DeleteMirrorRequest { name: of.name.clone() };
    ask!(broker.delete_mirror(request))?;
    let value = json!({ "mirror": of.name, "deleted": true });
    of.common.output.print(&value, || format!("mirror {} was deleted", of.name));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_file_of_certificates_does_not_turn_tls_off() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let from_tls_ca = Some(file.path().to_owned());
        let args = SourceAccessArgs {
            from_user: None,
            from_secret_file: None,
            from_tls_ca,
            from_tls_server_name: None,
        };
        assert!(matches!(args.read(), Err(Failure::Usage(_))));
    }

    #[test]
    fn only_a_promotion_without_an_error_waits_for_producers() {
        let behind = admin::Mirror::default();
        assert!(why_not_promoted(&behind).1.contains("stop the producers"));
        let held_up = admin::Mirror { error: "the copy cannot follow".to_owned(), ..behind };
        let (why, advice) = why_not_promoted(&held_up);
        assert!(why == held_up.error && !advice.contains("producers"), "{why}: {advice}");
    }
}
