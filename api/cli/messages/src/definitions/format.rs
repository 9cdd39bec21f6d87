//! Parses the text of a file of definitions: TOML, or JSON with the same keys.
//! In JSON, `null` means that a key is left out, but a list and the keys of a rule refuse it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::marker::PhantomData;
use std::num::{NonZeroU32, NonZeroU64};
use std::path::Path;

use clap::ValueEnum;
use credentials::text;
use machine::access::{Action, Effect, Network, Resource, Rule};
use machine::limits::SYSTEM_TOPIC_NAME_BYTES_MAX;
use machine::settings::TopicSettings;
use proto::admin;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use wire::values::{ByteCount, parse_duration};

use super::model::{Group, Topic, User, action};
use super::pieces::{self, Piece};
use super::secrets::SecretSource;
use crate::group::From as Start;
use crate::limits::{
    ATTEMPTS_DEFAULT, DEFINITIONS_COMMAS_MAX, DEFINITIONS_ENTRIES_MAX, DEFINITIONS_PIECE_BYTES,
};
use crate::rate;
use crate::settings::{self, Keep, Retry};
use crate::topic::TopicKind;

const TOO_LARGE: &str = "it is too large to be parsed: check that it is the right file, or split it";

/// A file. A section that it lacks is `None`.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "the sections topics, groups and users")]
pub struct File {
    pub topics: Option<Named<TopicEntry>>,
    pub groups: Option<Named<GroupEntry>>,
    pub users: Option<Named<UserEntry>>,
}

impl File {
    fn entries(&self) -> usize {
        Named::len(self.topics.as_ref()) + Named::len(self.groups.as_ref()) + Named::len(self.users.as_ref())
    }

    fn append(&mut self, later: File) {
        Named::append(&mut self.topics, later.topics);
        Named::append(&mut self.groups, later.groups);
        Named::append(&mut self.users, later.users);
    }
}

/// Parses a file. The error names the line, and never quotes it: a secret may have been written there.
pub fn parse(content: &str) -> Result<File, String> {
    if content.matches(',').count() > DEFINITIONS_COMMAS_MAX {
        return Err(TOO_LARGE.to_owned());
    }
    let mut file = File::default();
    let mut add = |part: File| {
        file.append(part);
        (file.entries() <= DEFINITIONS_ENTRIES_MAX).then_some(()).ok_or(TOO_LARGE)
    };
    if content.trim_start().starts_with('{') {
        add(parse_json(content)?)?;
    } else {
        // Only in one piece can the lines of an entry be anywhere.
        let piece_bytes =
            if text::check_parsable(content).is_ok() { usize::MAX } else { DEFINITIONS_PIECE_BYTES };
        for piece in pieces::of(content, piece_bytes) {
            add(parse_toml(content, &piece)?)?;
        }
    }
    Ok(file)
}

/// This parser builds no tree, so it needs only the memory of its result.
fn parse_json(content: &str) -> Result<File, String> {
    serde_json::from_str(content).map_err(|error| {
        let (line, column, whole) = (error.line(), error.column(), error.to_string());
        let message = whole.trim_end_matches(&format!(" at line {line} column {column}"));
        format!("line {line}, column {column}: {}", explained(message, content, line))
    })
}

fn parse_toml(content: &str, piece: &Piece<'_>) -> Result<File, String> {
    let document = [piece.header, &content[piece.lines.clone()]].concat();
    if text::check_parsable(&document).is_err() {
        let place = text::place(content, piece.last_entry);
        return Err(format!(
            "{place}: this entry is too large to be parsed: it may lack a closing bracket or quote"
        ));
    }
    toml::from_str(&document).map_err(|error: toml::de::Error| {
        let at =
            piece.lines.start + error.span().map_or(0, |span| span.start).saturating_sub(piece.header.len());
        let line = content.get(..at).unwrap_or(content).matches('\n').count() + 1;
        format!("{}: {}", text::place(content, at), explained(error.message(), content, line))
    })
}

/// The message of a parser about a line, with advice for the usual mistakes.
fn explained(message: &str, content: &str, line: usize) -> String {
    let message = message.trim_end().replace("unknown field", "unknown key");
    if ["secret", "secret_key", "password"]
        .iter()
        .any(|key| message.starts_with(&format!("unknown key `{key}`")))
    {
        return "a secret does not belong into definitions: name its file with `secret_file`, or its variable with `secret_env`"
            .to_owned();
    }
    let written = content.lines().nth(line.saturating_sub(1)).unwrap_or_default();
    match written.chars().take_while(|letter| *letter != '#').find_map(text::lookalike) {
        Some((name, remedy)) => format!("{message}. The line has {name}: {remedy}"),
        None => message,
    }
}

/// Entries with their names. A map would silently drop one of two entries with the same name, which JSON allows.
pub struct Named<T>(pub Vec<(String, T)>);

impl<T> Named<T> {
    fn len(section: Option<&Named<T>>) -> usize {
        section.map_or(0, |section| section.0.len())
    }

    fn append(section: &mut Option<Named<T>>, later: Option<Named<T>>) {
        match (section.as_mut(), later) {
            (Some(section), Some(later)) => section.0.extend(later.0),
            (None, later) => *section = later,
            (_, None) => {}
        }
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Named<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(NamedVisitor(PhantomData))
    }
}

struct NamedVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for NamedVisitor<T> {
    type Value = Named<T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a table for each name, such as [topics.orders]")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Named<T>, A::Error> {
        let mut entries = Vec::new();
        while let Some(entry) = map.next_entry::<String, T>()? {
            if entries.len() == DEFINITIONS_ENTRIES_MAX {
                return Err(A::Error::custom(TOO_LARGE));
            }
            // Each subscription and each problem gets a copy of the name. No valid name is longer than that of a system topic.
            if entry.0.len() > SYSTEM_TOPIC_NAME_BYTES_MAX {
                return Err(A::Error::custom(format!("a name is too long: it has {} bytes", entry.0.len())));
            }
            entries.push(entry);
        }
        Ok(Named(entries))
    }
}

/// Declares values that a file has as text: the type, an example for errors, and the function that parses the text.
macro_rules! texts {
    ($($name:ident($value:ty): $example:literal, $parse:expr;)*) => {$(
        struct $name($value);

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let text = String::deserialize(from)
                    .map_err(|_| D::Error::custom(concat!("expected text in quotes, such as \"", $example, "\"")))?;
                let parse: fn(&str) -> Result<$value, String> = $parse;
                parse(&text).map($name).map_err(D::Error::custom)
            }
        }
    )*};
}

texts! {
    KindText(TopicKind): "fifo", choice;
    KeepText(Keep): "unacknowledged", choice;
    DurationText(u64): "72h", settings::duration_ms;
    DurationOrZeroText(u64): "1h", settings::duration_or_zero_ms;
    BrokerGroupText(u32): "g1", settings::broker_group;
    RetryText(Retry): "1s,5s,10s", str::parse;
    RateText(admin::DeliveryRate): "100/m", rate::parse;
    StartText(Start): "first", start;
    ActionText(Action): "publish", action;
    NameText(String): "NAME", name;
}

/// A template with an unset variable leaves an empty text, which the broker would take for no setting. Spaces are a name like any
/// other: a topic can have such a setting, and its export must apply.
fn name(text: &str) -> Result<String, String> {
    match text {
        "" => Err("the value is empty: give one, or leave the key out".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

fn choice<T: ValueEnum>(text: &str) -> Result<T, String> {
    T::from_str(text, true).map_err(|_| {
        let known = T::value_variants().iter().filter_map(T::to_possible_value);
        let names: Vec<String> = known.map(|value| value.get_name().to_owned()).collect();
        format!("`{text}` is none of {}", names.join(", "))
    })
}

fn start(text: &str) -> Result<Start, String> {
    // A duration means that long ago, which is another time at every run.
    let start = text.parse().ok().filter(|_| parse_duration(text).is_err());
    start.ok_or_else(|| {
        format!("`{text}` is no start: write first, last, or a time such as 2026-01-31T23:59:59Z")
    })
}

/// A size of at least one byte.
struct Size(u64);

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        match ByteCount::deserialize(from)? {
            ByteCount(0) => {
                Err(D::Error::custom("a size must be at least 1 byte: for no limit, leave the key out"))
            }
            ByteCount(bytes) => Ok(Size(bytes)),
        }
    }
}

/// `[topics.NAME]`
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the settings of a topic, such as [topics.orders]")]
pub struct TopicEntry {
    #[serde(rename = "type")]
    kind: Option<KindText>,
    queues: Option<u32>,
    keep: Option<KeepText>,
    max_backlog: Option<NonZeroU64>,
    broker_group: Option<BrokerGroupText>,
    retention: Option<DurationText>,
    retention_bytes: Option<Size>,
    ttl: Option<DurationText>,
    max_messages_per_second: Option<NonZeroU32>,
    max_bytes_per_second: Option<Size>,
    dedup_window: Option<DurationText>,
    dedup_property: Option<NameText>,
    lite_idle: Option<DurationText>,
    compact: Option<bool>,
    compact_after: Option<DurationOrZeroText>,
    deletes_kept: Option<DurationText>,
    tier: Option<bool>,
    read_only: Option<bool>,
}

impl TopicEntry {
    pub fn topic(self) -> Topic {
        let settings = TopicSettings {
            retention_ms: self.retention.map(|it| it.0),
            retention_bytes: self.retention_bytes.map(|it| it.0),
            ttl_ms: self.ttl.map(|it| it.0),
            max_messages_per_s: self.max_messages_per_second.map(NonZeroU32::get),
            max_bytes_per_s: self.max_bytes_per_second.map(|it| it.0),
            dedup_window_ms: self.dedup_window.map(|it| it.0),
            dedup_property: self.dedup_property.map(|it| it.0),
            lite_idle_ms: self.lite_idle.map(|it| it.0),
            compact: self.compact,
            compact_after_ms: self.compact_after.map(|it| it.0),
            deletes_kept_ms: self.deletes_kept.map(|it| it.0),
            tier: self.tier,
            read_only: self.read_only,
            keep_unacknowledged: self.keep.map(|it| it.0 == Keep::Unacknowledged),
            max_backlog: self.max_backlog.map(NonZeroU64::get),
            broker_group: self.broker_group.map(|it| it.0),
        };
        let kind = self.kind.map_or(TopicKind::Normal, |it| it.0).wire();
        let kind = admin::TopicType::try_from(kind).expect("made from this enum");
        Topic { kind, queues: self.queues, settings }
    }
}

/// `[groups.NAME]`
#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a table with the settings of a consumer group, such as [groups.billing]"
)]
pub struct GroupEntry {
    #[serde(default)]
    pub subscriptions: Vec<String>,
    fifo: Option<bool>,
    from: Option<StartText>,
    max_attempts: Option<u32>,
    retry: Option<RetryText>,
    in_flight_max: Option<u64>,
    max_per_second: Option<NonZeroU32>,
    max_rate: Option<RateText>,
    isolate_retries: Option<bool>,
    paused: Option<bool>,
}

impl GroupEntry {
    pub fn group(self) -> Group {
        let (max_per_second, max_rate) = match (self.max_per_second, self.max_rate.map(|it| it.0)) {
            (None, max_rate) => rate::fields(max_rate),
            // With both, the check reports a problem.
            (Some(count), max_rate) => (Some(count.get()), max_rate),
        };
        Group {
            fifo: self.fifo.unwrap_or(false),
            from: self.from.map_or(Start::First, |it| it.0),
            max_attempts: self.max_attempts.unwrap_or(ATTEMPTS_DEFAULT),
            retry: Some(self.retry.map_or(Retry::Levels, |it| it.0).wire()),
            in_flight_max: self.in_flight_max.unwrap_or(0),
            max_per_second: max_per_second.unwrap_or(0),
            max_rate,
            isolate_retries: self.isolate_retries.unwrap_or(false),
            paused: self.paused,
        }
    }
}

/// `[users.NAME]`
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with the settings of a user, such as [users.shop]")]
pub struct UserEntry {
    admin: Option<bool>,
    enabled: Option<bool>,
    secret_file: Option<NameText>,
    secret_env: Option<NameText>,
    #[serde(default)]
    rules: Vec<RuleEntry>,
}

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a rule, such as { resource = \"topic:orders\", actions = [\"publish\"] }"
)]
struct RuleEntry {
    resource: Resource,
    actions: Vec<ActionText>,
    #[serde(default, deserialize_with = "sources")]
    sources: BTreeSet<Network>,
    #[serde(default)]
    deny: bool,
}

/// An empty list reads as no address, but a rule without sources applies to every address.
fn sources<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeSet<Network>, D::Error> {
    let networks = Some(BTreeSet::deserialize(from)?).filter(|networks| !networks.is_empty());
    networks.ok_or_else(|| {
        D::Error::custom("`sources` is empty: name a network, or leave the key out to mean every address")
    })
}

impl UserEntry {
    /// `directory` is that of the file. The path of a secret starts there.
    pub fn user(self, name: &str, directory: &Path) -> Result<User, String> {
        let secret = match (self.secret_file, self.secret_env) {
            (Some(_), Some(_)) => {
                return Err(format!("user {name} has secret_file and secret_env: keep one"));
            }
            (Some(file), None) => Some(SecretSource::File(directory.join(file.0))),
            (None, variable) => variable.map(|name| SecretSource::Variable(name.0)),
        };
        let mut rules = BTreeMap::new();
        for RuleEntry { resource, actions, sources, deny } in self.rules {
            let effect = if deny { Effect::Deny } else { Effect::Allow };
            let actions = actions.into_iter().map(|it| it.0).collect();
            let rule = Rule { resource: resource.clone(), actions, sources, effect };
            if let Some(Rule { resource, .. }) = rules.insert((resource, effect), rule) {
                let verb = if deny { "deny" } else { "allow" };
                return Err(format!(
                    "user {name} has two rules that {verb} actions on {resource}: make them one"
                ));
            }
        }
        Ok(User { admin: self.admin.unwrap_or(false), enabled: self.enabled, secret, rules })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_its_line() {
        for (content, expected) in [
            ("[topics.a]\nqueues = 1\nretension = \"1h\"", "line 3, column 1: unknown key `retension`"),
            ("[topic.a]", "line 1, column 2: unknown key `topic`"),
            ("[topics.a]\nretention = 7", "line 2, column 13: expected text in quotes, such as \"72h\""),
            ("[topics.a]\nretention = \"7\"", "line 2, column 13: `7` is not a duration"),
            ("[topics.a]\ntype = \"ordered\"", "line 2, column 8: `ordered` is none of normal, fifo"),
            ("[topics.a]\ntype = \u{201c}fifo\u{201d}", "The line has a curly quote"),
            ("[[topics]]\nname = \"a\"", "expected a table for each name"),
            ("[groups.a]\nfrom = \"2h\"", "line 2, column 8: `2h` is no start"),
            ("[users.a]\nrules = [\n{ resource = \"*\", actions = [\"read\"] }]", "line 3, column 2"),
            ("{\"topics\": {\n\"a\": {\"queus\": 1}}}", "line 2, column 13: unknown key `queus`"),
        ] {
            let error = parse(content).err().expect(content);
            assert!(error.contains(expected), "{content:?}: {error}");
        }
    }

    #[test]
    fn a_name_that_is_longer_than_any_valid_one_is_refused_before_it_is_copied() {
        for form in ["[groups.NAME]", r#"{"users": {"NAME": {}}}"#] {
            let with = |bytes| parse(&form.replace("NAME", &"n".repeat(bytes))).err();
            assert_eq!(with(SYSTEM_TOPIC_NAME_BYTES_MAX), None);
            let error = with(SYSTEM_TOPIC_NAME_BYTES_MAX + 1).expect(form);
            assert!(error.contains("a name is too long: it has 256 bytes"), "{error}");
        }
    }

    #[test]
    fn a_name_of_spaces_is_not_empty() {
        let topic = |content: &str| toml::from_str::<TopicEntry>(content).map(TopicEntry::topic);
        assert_eq!(topic("dedup_property = ' '").unwrap().settings.dedup_property.as_deref(), Some(" "));
        assert!(topic("dedup_property = ''").is_err());
    }

    #[test]
    fn a_secret_in_a_file_is_refused_and_not_repeated() {
        for content in
            ["[users.a]\nsecret = \"hunter2\"", "{\"users\": {\"a\": {\"password\": \"hunter2\"}}}"]
        {
            let error = parse(content).err().expect(content);
            assert!(error.contains("secret_file") && !error.contains("hunter2"), "{error}");
        }
    }
}
