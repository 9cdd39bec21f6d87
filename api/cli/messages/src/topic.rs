//! `ledgermq topic`

use clap::{Subcommand, ValueEnum};
use client::access::Broker;
use machine::convert_topic_settings;
use machine::rules::acts::can_end;
use machine::settings::TopicSettings;
use proto::admin;
use proto::admin::act::Kind;
use serde::Serialize;
use serde_json::{Map, Value, json};
use terminal::ask;
use terminal::exit::Failure;
use terminal::output::{ConfirmArgs, note};
use terminal::target::ADMIN_TIMEOUT;
use terminal::{CommonArgs, Running};
use wire::moment::print_unix_ms;
use wire::plural::counted;
use wire::table::table;

use super::definitions::{existing, size_limit};
use super::figures::{self, Figures, TopicFigures};
use super::jobs::Jobs;
use super::settings::{TopicSettingsArgs, listed, topic_settings};
use super::topic_export::ExportArgs;
use super::topic_get::GetArgs;
use super::topic_import::ImportArgs;
use super::topic_purge::PurgeArgs;
use super::topic_spread::SpreadArgs;
use super::{acts, dedup_property, full_backlog, work_queues};

/// `ledgermq topic ...`
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic
    #[command(after_help = "Examples:
  ledgermq topic create demo
  ledgermq topic create orders --queues 16 --type fifo
  ledgermq topic create events --retention 72h --ttl 1h
  ledgermq topic create jobs --keep unacknowledged --max-backlog 100000
  ledgermq topic create invoices --broker-group g1
  ledgermq topic create prices --compact
  ledgermq topic create audit --tier --retention 365d")]
    Create {
        /// Topic name: at most 127 letters, digits, `-`, `_`, `%` and `|`
        name: String,
        /// Number of queues: consumers of a group read them in parallel. A topic of type priority has one for each
        /// priority [default: 8, or 10 priorities, or messaging.default_queues of the broker]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
        queues: Option<u32>,
        /// Messages that the topic accepts
        #[arg(long = "type", value_enum, value_name = "TYPE", default_value_t = TopicKind::Normal)]
        kind: TopicKind,
        /// Succeed if the topic exists already, and warn if it has other settings. Fail if it lacks a requested --compact or
        /// --keep unacknowledged
        #[arg(long)]
        if_not_exists: bool,
        #[command(flatten)]
        settings: Box<TopicSettingsArgs>,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// List the topics, with their messages, sizes and rates
    #[command(after_help = "Example:
  ledgermq topic list -o json

TYPE also has the marks compacted, tiered, kept (until acknowledged), read-only and copy (of a mirror). Only a user who may read the
cluster's state sees the mark copy. SIZE is an estimate for large topics. IN/S is the number of messages sent per second, as an
average of ten seconds. While a broker group does not answer, the numbers are `?`, or null in JSON.")]
    List {
        /// Include dead-letter topics
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Show a topic, its waiting, running, delayed and dead jobs, and its queues
    #[command(after_help = "Example:
  ledgermq topic describe orders")]
    Describe {
        /// The topic
        #[arg(value_name = "TOPIC")]
        name: String,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Change a topic's type or settings, or add queues
    #[command(after_help = "Examples:
  ledgermq topic update orders --queues 32
  ledgermq topic update orders --retention 24h --max-messages-per-second none
  ledgermq topic update jobs --keep unacknowledged --max-backlog none
  ledgermq topic update orders --tier --retention 365d")]
    Update {
        /// The topic
        #[arg(value_name = "TOPIC")]
        name: String,
        /// New number of queues; it can only grow
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4096))]
        queues: Option<u32>,
        /// Messages that the topic accepts
        #[arg(long = "type", value_enum, value_name = "TYPE")]
        kind: Option<TopicKind>,
        #[command(flatten)]
        settings: Box<TopicSettingsArgs>,
        #[command(flatten)]
        confirm: ConfirmArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Spread a topic's message groups over all its queues, after queues were added
    #[command(after_help = "Examples:
  ledgermq topic update orders --queues 32
  ledgermq topic spread orders --dry-run
  ledgermq topic spread orders --yes")]
    Spread(Box<SpreadArgs>),
    /// Print the newest value of a key in a compacted topic
    Get(Box<GetArgs>),
    /// Write the messages of a topic as JSON Lines
    Export(Box<ExportArgs>),
    /// Store exported messages in a topic, with their ids
    Import(Box<ImportArgs>),
    /// Delete the messages of a topic, and keep the topic
    Purge(Box<PurgeArgs>),
    /// Delete a topic and its messages
    #[command(after_help = "Example:
  ledgermq topic delete orders --yes")]
    Delete {
        /// The topic
        #[arg(value_name = "TOPIC")]
        name: String,
        #[command(flatten)]
        confirm: ConfirmArgs,
        #[command(flatten)]
        common: CommonArgs,
    },
}

/// Which messages a topic accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TopicKind {
    /// without order
    Normal,
    /// in order within their message group
    Fifo,
    /// with a delivery time
    Delay,
    /// delivered when their transaction is committed
    Transaction,
    /// the highest priority first
    Priority,
    /// in small topics inside this one, for one device or session each
    Lite,
    /// all of these but priority and lite
    Mixed,
}

impl TopicKind {
    /// The value in the admin API.
    pub fn wire(self) -> i32 {
        let kind = match self {
            TopicKind::Normal => admin::TopicType::Normal,
            TopicKind::Fifo => admin::TopicType::Fifo,
            TopicKind::Delay => admin::TopicType::Delay,
            TopicKind::Transaction => admin::TopicType::Transaction,
            TopicKind::Priority => admin::TopicType::Priority,
            TopicKind::Lite => admin::TopicType::Lite,
            TopicKind::Mixed => admin::TopicType::Mixed,
        };
        kind as i32
    }
}

#[derive(Debug, Serialize)]
struct TopicView {
    name: String,
    id: u32,
    r#type: String,
    queues: u32,
    ordered_queues: u32,
    spreading: Option<Value>,
    created_unix_ms: i64,
    settings: Map<String, Value>,
}

impl TopicView {
    fn of(topic: Option<admin::Topic>) -> TopicView {
        let topic = topic.unwrap_or_default();
        let kind = topic.r#type().as_str_name().trim_start_matches("TOPIC_TYPE_").to_ascii_lowercase();
        TopicView {
            r#type: kind,
            name: topic.name,
            id: topic.id,
            queues: topic.queues,
            ordered_queues: topic.ordered_queues,
            spreading: topic
                .spreading
                .as_ref()
                .map(|step| json!({ "from": step.from, "to": step.to, "begun_unix_ms": step.begun_unix_ms })),
            created_unix_ms: topic.created_unix_ms,
            settings: topic_settings(&topic.settings.unwrap_or_default()),
        }
    }

    /// The number of queues with message groups, as table text.
    fn message_groups(&self) -> String {
        match (&self.spreading, self.ordered_queues) {
            (Some(_), ordered) => format!("on {ordered}, being spread"),
            (None, ordered) if ordered == 0 || ordered == self.queues => "on all queues".to_owned(),
            (None, ordered) => format!("on {ordered}"),
        }
    }

    /// The command that spreads the message groups over all queues, or cancels that; after a line break.
    async fn next_step(&self, broker: &Broker, common: &CommonArgs) -> String {
        let (name, flags) = (&self.name, common.target.flags());
        match (&self.spreading, self.ordered_queues) {
            (Some(_), _) => format!("\nTo cancel the spread: ledgermq topic spread {name} --abort{flags}"),
            (None, ordered) if ordered == 0 || ordered == self.queues => String::new(),
            (None, _) if self.refuses_spread(broker).await => String::new(),
            (None, _) => {
                format!("\nTo use all queues for message groups: ledgermq topic spread {name}{flags}")
            }
        }
    }

    /// Whether the topic's type, its compaction or a mirror rules out a spread.
    async fn refuses_spread(&self, broker: &Broker) -> bool {
        matches!(self.r#type.as_str(), "lite" | "priority")
            || self.settings.get("compact") == Some(&Value::Bool(true))
            || figures::copies(broker).await.is_ok_and(|copies| copies.contains(&self.name))
    }

    fn sentence(&self) -> String {
        let set = listed(&self.settings);
        let groups = match (&self.spreading, self.ordered_queues) {
            (Some(_), ordered) => format!(", message groups on {ordered} of them and being spread"),
            // A node of an earlier version sends 0.
            (None, ordered) if ordered == 0 || ordered == self.queues => String::new(),
            (None, ordered) => format!(", message groups on {ordered} of them"),
        };
        let priorities = match self.r#type.as_str() {
            "priority" => format!(" for priorities 0 to {}", self.queues.saturating_sub(1)),
            _ => String::new(),
        };
        format!(
            "topic {}: {}, {}{priorities}{groups}{set}, created {}",
            self.name,
            self.r#type,
            counted(self.queues, "queue"),
            print_unix_ms(self.created_unix_ms)
        )
    }
}

impl TopicCommand {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        match self {
            TopicCommand::Create { name, queues, kind, if_not_exists, settings, common } => {
                let broker = common.target.connect().await?;
                if let Some(option) = settings.work_queue_option() {
                    work_queues::require(&broker, option).await?;
                }
                let settings = settings.wire();
                // A new topic has no messages yet, so a warning is enough.
                check_keeping(&broker, ConfirmArgs { yes: true }, Kind::CreateTopic, &name, &settings)
                    .await?;
                let request = admin::CreateTopicRequest {
                    name,
                    r#type: kind.wire(),
                    queues: queues.unwrap_or(0),
                    if_not_exists,
                    settings: Some(settings),
                };
                let call = broker.headers.request(request.clone(), ADMIN_TIMEOUT);
                let answer = broker.answer(broker.admin().create_topic(call).await)?;
                if if_not_exists {
                    existing::compare_topic(&request, answer.topic.as_ref());
                }
                size_limit::warn(None, answer.topic.as_ref());
                let view = TopicView::of(answer.topic);
                common.output.print(&view, || view.sentence());
                Ok(())
            }
            TopicCommand::List { all, common } => list(all, &common).await,
            TopicCommand::Describe { name, common } => describe(name, &common).await,
            TopicCommand::Update { name, queues, kind, settings, confirm, common } => {
                let (new_option, settings) = (settings.work_queue_option(), settings.wire());
                if queues.is_none() && kind.is_none() && settings == admin::TopicSettings::default() {
                    let advice = "give --queues, --type, --retention or another setting (see --help)";
                    return Err(Failure::Usage("nothing to change".to_owned()).advise(advice));
                }
                let broker = common.target.connect().await?;
                if let Some(option) = new_option {
                    work_queues::require(&broker, option).await?;
                }
                if let Some(wanted) = &settings.dedup_property
                    && let Some(warning) = dedup_property::change_warning(&broker, &name, wanted).await
                {
                    note(&format!("warning: {warning}"));
                }
                check_keeping(&broker, confirm, Kind::UpdateTopic, &name, &settings).await?;
                let sets_keep = settings.keep_unacknowledged == Some(true);
                let change = admin::UpdateTopicRequest {
                    name: name.clone(),
                    r#type: kind.map(TopicKind::wire),
                    queues,
                    settings: Some(settings),
                };
                let before = size_limit::before(&broker, &change).await;
                let answer =
                    ask!(broker.update_topic(change)).map_err(|error| Failure::topic_error(error, &name))?;
                size_limit::warn(before, answer.topic.as_ref());
                full_backlog::warn(&broker, answer.topic.as_ref().filter(|_| sets_keep)).await;
                let view = TopicView::of(answer.topic);
                let next_step = view.next_step(&broker, &common).await;
                common.output.print(&view, || view.sentence() + &next_step);
                Ok(())
            }
            TopicCommand::Spread(args) => args.run().await,
            TopicCommand::Get(args) => args.run().await,
            TopicCommand::Export(args) => args.run().await,
            TopicCommand::Import(args) => args.run().await,
            TopicCommand::Purge(args) => args.run().await,
            TopicCommand::Delete { name, confirm, common } => {
                let question = format!("This deletes topic {name} and its messages.");
                let act = acts::act(Kind::DeleteTopic, "", &name);
                let broker = acts::confirmed(&common, confirm, &question, act).await?;
                let request = admin::DeleteTopicRequest { name: name.clone() };
                let admin::DeleteTopicResponse { emptied, missing } =
                    ask!(broker.delete_topic(request)).map_err(|error| Failure::topic_error(error, &name))?;
                if emptied {
                    note(&format!(
                        "warning: topic {name} exists as long as its consumer group: `ledgermq group delete` deletes both"
                    ));
                } else if missing {
                    note(&format!(
                        "warning: there is no topic {name}: check the name, unless `ledgermq group delete` has deleted it"
                    ));
                }
                common.output.print(
                    &json!({ "deleted": name, "emptied": emptied, "missing": missing }),
                    || match (emptied, missing) {
                        (true, _) => format!("deleted the dead letters of topic {name}"),
                        (_, true) => {
                            format!("nothing to delete: there is no topic {name}, and no such consumer group")
                        }
                        _ => format!("deleted topic {name}"),
                    },
                );
                Ok(())
            }
        }
    }
}

/// Asks or warns if new settings of a topic end the keeping of messages.
async fn check_keeping(
    broker: &Broker,
    confirm: ConfirmArgs,
    kind: Kind,
    name: &str,
    settings: &admin::TopicSettings,
) -> Result<(), Failure> {
    if !can_end(name, None, &convert_topic_settings!(settings.clone() => TopicSettings)) {
        return Ok(());
    }
    let act = admin::Act { settings: Some(settings.clone()), ..acts::act(kind, "", name) };
    acts::ask_or_warn(broker, confirm, act).await
}

async fn list(all: bool, common: &CommonArgs) -> Result<(), Failure> {
    let broker = common.target.connect().await?;
    let answer = ask!(broker.list_topics(admin::ListTopicsRequest { all, confirmed: false }))?;
    if answer.topics.is_empty() {
        let advice = "no topics: create one with `ledgermq topic create demo`";
        common.output.print(&json!({ "topics": [] }), || advice.to_owned());
        return Ok(());
    }
    // The names need no other node and no further permission, so they are listed even without the rest.
    let (figures, copies) = tokio::join!(Figures::ask(&broker), figures::copies(&broker));
    let listed = |topic: admin::Topic| {
        let copy = copies.as_ref().ok().map(|copies| copies.contains(&topic.name));
        ListedTopic {
            figures: figures.as_ref().map(|figures| figures.of(&topic.name)).unwrap_or_default(),
            marks: figures::marks(&topic, copy == Some(true)),
            copy,
            view: TopicView::of(Some(topic)),
        }
    };
    let topics: Vec<ListedTopic> = answer.topics.into_iter().map(listed).collect();
    common.output.print(&json!({ "topics": topics }), || {
        let rows: Vec<_> = topics.iter().map(ListedTopic::row).collect();
        table(["NAME", "TYPE", "QUEUES", "MESSAGES", "SIZE", "IN/S", "MESSAGE GROUPS", "CREATED"], &rows)
    });
    if let Err(why) = figures {
        note(&format!("warning: the messages, sizes and rates are unknown: {why}"));
    }
    Ok(())
}

/// A topic in `topic list`.
#[derive(Serialize)]
struct ListedTopic {
    #[serde(flatten)]
    view: TopicView,
    #[serde(flatten)]
    figures: TopicFigures,
    marks: Vec<&'static str>,
    /// Whether a mirror copies the topic. `None`: unknown.
    copy: Option<bool>,
}

impl ListedTopic {
    fn row(&self) -> [String; 8] {
        let ListedTopic { view, figures, marks, .. } = self;
        [
            view.name.clone(),
            [&[view.r#type.as_str()], marks.as_slice()].concat().join(", "),
            view.queues.to_string(),
            figures::count(figures.messages),
            figures::size(figures.bytes),
            figures::rate(figures.messages_in_per_s),
            view.message_groups(),
            print_unix_ms(view.created_unix_ms),
        ]
    }
}

/// Number of messages in a queue. A node of an earlier version does not count them.
pub(crate) fn messages_in(queue: &admin::QueueStatus) -> u64 {
    queue.messages.unwrap_or_else(|| queue.next_offset.saturating_sub(queue.first_offset))
}

async fn describe(name: String, common: &CommonArgs) -> Result<(), Failure> {
    let broker = common.target.connect().await?;
    let request = admin::DescribeTopicRequest { name: name.clone() };
    let answer = ask!(broker.describe_topic(request)).map_err(|error| Failure::topic_error(error, &name))?;
    let view = TopicView::of(answer.topic);
    let jobs = Jobs::ask(&broker, &name).await;
    let next_step = view.next_step(&broker, common).await;
    let queues: Vec<_> = answer
        .queues
        .iter()
        .map(|queue| {
            json!({
                "queue": queue.queue,
                "broker_group": queue.broker_group,
                "leader_node": queue.leader_node,
                "first_offset": queue.first_offset,
                "next_offset": queue.next_offset,
                "messages": messages_in(queue),
            })
        })
        .collect();
    let behind = answer.behind_spread.iter();
    let behind: Vec<_> = behind.map(|it| json!({ "group": it.group, "messages": it.messages })).collect();
    let value = json!({
        "name": view.name, "id": view.id, "type": view.r#type, "created_unix_ms": view.created_unix_ms,
        "settings": view.settings, "queues": queues, "ordered_queues": view.ordered_queues,
        "spreading": view.spreading, "behind_spread": behind, "jobs": jobs.as_ref().ok(),
    });
    common.output.print(&value, || {
        let rows: Vec<_> = answer
            .queues
            .iter()
            .map(|queue| {
                [
                    queue.queue.to_string(),
                    queue.broker_group.clone(),
                    queue.leader_node.to_string(),
                    queue.first_offset.to_string(),
                    queue.next_offset.to_string(),
                    messages_in(queue).to_string(),
                ]
            })
            .collect();
        let behind = answer.behind_spread.iter().map(|it| {
            let (group, messages) = (&it.group, it.messages);
            format!(
                "\nconsumer group {group} must acknowledge {messages} older messages before it gets new ones"
            )
        });
        let behind = behind.collect::<String>();
        let queues = table(["QUEUE", "GROUP", "LEADER", "FIRST", "NEXT", "MESSAGES"], &rows);
        let jobs = jobs.as_ref().map_or_else(|why| format!("jobs: unknown ({why})"), |jobs| jobs.sentence());
        format!("{}\n{jobs}{behind}{next_step}\n{queues}", view.sentence())
    });
    Ok(())
}
