//! `ledgermq definitions export`

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use machine::catalog::DEAD_LETTERS_PREFIX;
use machine::rules::names;
use serde_json::{Value, json};
use terminal::exit::Failure;
use terminal::output::{Format, line, note};
use terminal::{CommonArgs, Running};

use super::cluster::Cluster;
use super::model::{Definitions, Group, Topic, User, Values, in_order, rule_values};
use super::subscriptions;

/// A section of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Section {
    Topics,
    Groups,
    Users,
}

/// Arguments of `ledgermq definitions export`.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ledgermq definitions export > definitions.toml
  ledgermq definitions export --only topics,groups -o json

`ledgermq apply` reads both formats. Equal clusters give equal text. It has no secrets, offsets, messages or copies of mirrors.
Topics of dead letters and retries appear only if they have settings, and subscriptions only to exported topics with `keep`.")]
pub struct ExportArgs {
    /// Export only these sections. Users need an administrator
    #[arg(long, value_enum, value_name = "SECTIONS", value_delimiter = ',')]
    only: Vec<Section>,
    #[command(flatten)]
    common: CommonArgs,
}

impl ExportArgs {
    /// Runs the command.
    #[inline(never)]
    pub fn run(self) -> Running {
        Box::pin(self.execute())
    }

    async fn execute(self) -> Result<(), Failure> {
        let wants = |section| self.only.is_empty() || self.only.contains(&section);
        let broker = self.common.target.connect().await?;
        let advice = "run the command as an administrator, or add --only topics,groups";
        let cluster = Cluster::read(&broker, wants(Section::Users).then_some(advice)).await?;
        if let Some(hidden) = cluster.hidden(wants(Section::Topics), wants(Section::Groups)) {
            note(&format!("warning: {hidden}"));
        }
        let mut definitions = cluster.has.clone();
        definitions.groups.retain(|_, _| wants(Section::Groups));
        definitions.topics.retain(|name, topic| wants(Section::Topics) && keep(&cluster, name, topic));
        if !definitions.groups.is_empty()
            && definitions.topics.values().any(|it| it.settings.keeps_unacknowledged())
        {
            let mut all = subscriptions::read(&broker, true).await.unwrap_or_else(|error| {
                note(&format!("warning: the subscriptions are left out: {error}"));
                Default::default()
            });
            all.retain(|it| subscriptions::is_exported(&definitions, it));
            definitions.subscriptions = all;
        }
        let sections = sections(&definitions);
        // Not `OutputArgs::print`: it would take a topic for a field that has an old name, and print the topic twice.
        line(&match self.common.output.output {
            Format::Json => format!("{:#}", as_json(sections)),
            Format::Text => as_toml(sections),
        });
        Ok(())
    }
}

/// Whether a topic is exported. Removes the values that another cluster chooses itself.
fn keep(cluster: &Cluster, name: &str, topic: &mut Topic) -> bool {
    if let Some(mirror) = cluster.mirror_of(name) {
        note(&format!("note: topic {name} is left out: it is a copy of mirror {mirror}"));
        return false;
    }
    if name.starts_with(DEAD_LETTERS_PREFIX) {
        topic.queues = None;
    }
    names::owner(name).is_none() || !topic.settings.is_empty()
}

/// The name of each section, and its entries by name.
type Sections = [(&'static str, BTreeMap<String, Values>); 3];

fn sections(definitions: &Definitions) -> Sections {
    fn each<T>(things: &BTreeMap<String, T>, values: fn(&T) -> Values) -> BTreeMap<String, Values> {
        things.iter().map(|(name, thing)| (name.clone(), values(thing))).collect()
    }
    fn with_rules(user: &User) -> Values {
        let mut values = user.values();
        let rules: Vec<Values> = user.rules.values().map(rule_values).collect();
        values.extend((!rules.is_empty()).then(|| ("rules".to_owned(), json!(rules))));
        values
    }
    let mut groups = each(&definitions.groups, Group::values);
    for (name, values) in &mut groups {
        let own = definitions.subscriptions.range((name.clone(), String::new())..);
        let topics: Vec<&String> =
            own.take_while(|(group, _)| group == name).map(|(_, topic)| topic).collect();
        values.extend((!topics.is_empty()).then(|| ("subscriptions".to_owned(), json!(topics))));
    }
    [
        ("topics", each(&definitions.topics, Topic::values)),
        ("groups", groups),
        ("users", each(&definitions.users, with_rules)),
    ]
}

fn as_json(sections: Sections) -> Value {
    json!(BTreeMap::from(sections))
}

/// A table for each entry, and a line for each setting and each rule, so that a change is a small diff.
fn as_toml(sections: Sections) -> String {
    let mut tables = Vec::new();
    for (section, entries) in sections {
        for (name, values) in entries {
            let is_bare = name.chars().all(|letter| letter.is_ascii_alphanumeric() || "_-".contains(letter));
            let name = if is_bare { name } else { toml_value(&name.into()) };
            tables.push([vec![format!("[{section}.{name}]")], assignments(&values)].concat().join("\n"));
        }
    }
    // `apply` refuses a file without any section.
    if tables.is_empty() { "[topics]".to_owned() } else { tables.join("\n\n") }
}

fn assignments(values: &Values) -> Vec<String> {
    in_order(values.keys()).into_iter().map(|key| format!("{key} = {}", toml_value(&values[key]))).collect()
}

fn toml_value(value: &Value) -> String {
    match value {
        Value::String(text) => toml::Value::from(text.as_str()).to_string(),
        Value::Object(values) => format!("{{ {} }}", assignments(values).join(", ")),
        Value::Array(items) if items.iter().any(Value::is_object) => {
            let lines: Vec<String> = items.iter().map(toml_value).collect();
            format!("[\n  {},\n]", lines.join(",\n  "))
        }
        Value::Array(items) => format!("[{}]", items.iter().map(toml_value).collect::<Vec<_>>().join(", ")),
        Value::Null | Value::Bool(_) | Value::Number(_) => value.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proto::admin;

    use super::*;
    use crate::definitions::format::parse;
    use crate::settings::every_topic_setting;

    /// Has no `..Default::default()` for settings: a new setting must get a value, and then must survive both formats.
    fn with_every_setting() -> Definitions {
        let settings = every_topic_setting();
        let kind = admin::TopicType::Fifo as i32;
        let topic = admin::Topic { r#type: kind, queues: 3, settings: Some(settings), ..Default::default() };
        let exponential = admin::ExponentialRetry { initial_ms: 10, max_ms: 60_000, multiplier_percent: 125 };
        let group = admin::Group {
            name: String::new(),
            in_use: false,
            id: 1,
            created_unix_ms: 1,
            fifo: true,
            max_attempts: 5,
            start_from: admin::StartFrom::Time as i32,
            start_unix_ms: 1_769_903_999_123,
            retry: Some(admin::RetryPolicy { levels_ms: Vec::new(), exponential: Some(exponential) }),
            paused: true,
            in_flight_max: 7,
            max_per_s: 8,
            max_rate: None,
            isolate_retries: true,
        };
        let rule = admin::AccessRule {
            resource: "topic:a*".to_owned(),
            actions: vec!["get".to_owned(), "publish".to_owned()],
            sources: vec!["10.0.0.0/8".to_owned(), "::1".to_owned()],
            deny: true,
        };
        let user = admin::User {
            name: String::new(),
            admin: true,
            enabled: false,
            created_unix_ms: 1,
            rules: vec![rule],
        };
        let max_rate = Some(admin::DeliveryRate { count: 100, period_s: 60 });
        let slow = Group::of(admin::Group { max_per_s: 2, max_rate, ..group.clone() });
        Definitions {
            topics: [("shop%orders|1".to_owned(), Topic::of(topic))].into(),
            groups: [("billing".to_owned(), Group::of(group)), ("slow".to_owned(), slow)].into(),
            users: [("first.last".to_owned(), User::of(user).unwrap())].into(),
            ..Definitions::default()
        }
    }

    #[test]
    fn every_setting_is_read_back_from_both_formats() {
        let all = with_every_setting();
        for text in [as_toml(sections(&all)), as_json(sections(&all)).to_string()] {
            let file = parse(&text).unwrap_or_else(|error| panic!("{error}:\n{text}"));
            let users = file.users.unwrap().0.into_iter();
            let read = Definitions {
                topics: file.topics.unwrap().0.into_iter().map(|(name, it)| (name, it.topic())).collect(),
                groups: file.groups.unwrap().0.into_iter().map(|(name, it)| (name, it.group())).collect(),
                users: users.map(|(name, it)| (name, it.user("", Path::new("")).unwrap())).collect(),
                ..Definitions::default()
            };
            assert_eq!(read, all, "{text}");
        }
    }
}
