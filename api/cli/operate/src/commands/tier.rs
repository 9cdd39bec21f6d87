//! `ledgermq tier`

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand};
use client::access::Broker;
use proto::admin;
use serde_json::{Value, json};
use terminal::exit::Failure;
use terminal::output::spinner;
use terminal::report::ask_until_known;
use terminal::{CommonArgs, Running, ask};
use wire::moment::print_unix_ms;
use wire::shell::word;
use wire::table::table;
use wire::values::parse_duration;

/// Additional time for a request and its answer.
const WAY: Duration = Duration::from_secs(5);
/// Objects of each kind that the text names. The JSON has more.
const NAMED_MAX: usize = 20;

/// `ledgermq tier ...`
#[derive(Debug, Subcommand)]
pub enum TierCommand {
    /// Show how much is in the object store, and whether the uploads are in time
    #[command(after_help = "Example:
  ledgermq tier status

The newest part of the log always waits for its upload, because small objects are expensive. Only `late` and errors are signs of \
trouble. The command exits with 1 if tiered messages cannot be read, or if a leader has not checked its objects yet.")]
    Status {
        #[command(flatten)]
        common: CommonArgs,
    },
    /// Compare the objects that messages need with those in the object store
    #[command(after_help = "Examples:
  ledgermq tier check
  ledgermq tier check --group g1 --timeout 10m

The command only lists objects: it neither reads nor deletes any. It exits with 1 if objects are missing, or if it cannot \
compare all objects.")]
    Check(CheckArgs),
}

/// Arguments of `tier check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Compare only this broker group: g1, g2, ...
    #[arg(long, value_name = "BROKER_GROUP")]
    group: Option<String>,
    /// Maximum time for each broker group; at most 10m
    #[arg(long, default_value = "2m", value_name = "DURATION", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    common: CommonArgs,
}

impl TierCommand {
    /// Runs the command.
    pub fn run(self) -> Running {
        Box::pin(async move {
            match self {
                TierCommand::Status { common } => status(&common).await,
                TierCommand::Check(args) => args.run().await,
            }
        })
    }
}

async fn get(broker: &Broker) -> Result<admin::GetTierResponse, Failure> {
    Ok(ask!(broker.get_tier(admin::GetTierRequest {}))?)
}

async fn status(common: &CommonArgs) -> Result<(), Failure> {
    let broker = common.target.connect().await?;
    let (tier, known) = ask_until_known(async || get(&broker).await, unknown).await?;
    common.output.print(&value(&tier), || text(&tier));
    if tier.groups.iter().any(|group| group.unreadable.is_some()) {
        return Err(Failure::Failed("some tiered messages cannot be read".to_owned())
            .advise("`ledgermq tier check` lists missing objects"));
    }
    known
}

fn unknown(tier: &admin::GetTierResponse) -> Option<String> {
    let groups = doctor::tier::unknown_groups(tier);
    (!groups.is_empty()).then(|| format!("no report on the objects of {}", groups.join(", ")))
}

/// The state as JSON.
fn value(tier: &admin::GetTierResponse) -> Value {
    let group = |group: &admin::TierGroup| {
        let topics = group.topics.iter().map(|it| {
            json!({
                "topic": it.topic, "objects": it.objects, "bytes": it.bytes, "behind_bytes": it.behind_bytes,
            })
        });
        let fault = |it: &admin::TierFault| json!({ "since_unix_ms": it.since_unix_ms, "text": it.text });
        json!({
            "group": group.group, "node": group.node, "objects": group.objects, "bytes": group.bytes,
            "ending": group.ending, "behind_bytes": group.behind_bytes,
            "waiting_since_unix_ms": group.waiting_since_unix_ms, "overdue_ms": group.overdue_ms,
            "uploaded_unix_ms": group.uploaded_unix_ms,
            "fault": group.fault.as_ref().map(fault), "unreadable": group.unreadable.as_ref().map(fault),
            "checked_unix_ms": group.checked_unix_ms, "unchecked": group.unchecked,
            "shared_notice": group.shared_notice, "topics": topics.collect::<Vec<_>>(),
        })
    };
    let node = |node: &admin::TierNode| {
        json!({
            "node": node.node, "name": node.name, "place": node.place, "cache_bytes": node.cache_bytes,
            "read_bytes": node.read_bytes, "fetched_bytes": node.fetched_bytes, "failures": node.failures,
        })
    };
    json!({
        "place": tier.place,
        "silent_groups": tier.silent_groups,
        "groups": tier.groups.iter().map(group).collect::<Vec<_>>(),
        "nodes": tier.nodes.iter().map(node).collect::<Vec<_>>(),
    })
}

/// The state for people.
fn text(tier: &admin::GetTierResponse) -> String {
    let without: Vec<&str> =
        tier.nodes.iter().filter(|it| it.place.is_empty()).map(|it| it.name.as_str()).collect();
    if tier.groups.is_empty() && without.len() == tier.nodes.len() {
        return "no node has an object store for tiered topics: set `tier.place` on every node".to_owned();
    }
    let mut text = match tier.place.as_str() {
        "" => "this node has no object store for tiered topics\n".to_owned(),
        place => format!("tiered messages are in {place}\n"),
    };
    if !without.is_empty() {
        text += &format!(
            "nodes without an object store: {}. Set `tier.place` on every node\n",
            without.join(", ")
        );
    }
    if let Some(why) = unknown(tier) {
        text += &format!("unknown: {why}\n");
    } else if tier.groups.is_empty() {
        return text + "no topic is tiered: `ledgermq topic create NAME --tier`, or `topic update`";
    }
    let row = |group: &admin::TierGroup| {
        [
            group.group.clone(),
            group.node.to_string(),
            group.objects.to_string(),
            size(group.bytes),
            size(group.behind_bytes),
            group.uploaded_unix_ms.map_or_else(|| "-".to_owned(), print_unix_ms),
            state(group),
            reads(group),
        ]
    };
    let rows: Vec<_> = tier.groups.iter().map(row).collect();
    let header = ["GROUP", "LEADER", "OBJECTS", "SIZE", "NOT UPLOADED", "LAST UPLOAD", "UPLOADS", "READS"];
    text += &format!("\n{}", table(header, &rows));
    for (group, fault) in tier.groups.iter().filter_map(|group| Some((group, group.fault.as_ref()?))) {
        text += &format!(
            "\n{} has failed since {}: {}\n",
            group.group,
            print_unix_ms(fault.since_unix_ms),
            fault.text
        );
    }
    for (group, fault) in tier.groups.iter().filter_map(|it| Some((&it.group, it.unreadable.as_ref()?))) {
        let since = print_unix_ms(fault.since_unix_ms);
        text += &format!("\ntiered messages of {group} have been unreadable since {since}: {}\n", fault.text);
    }
    if let Some(notice) = tier.groups.iter().find_map(|group| group.shared_notice.as_ref()) {
        text += &format!(
            "\nno object is deleted, because a copy of this cluster's data may need it. \
             If the data was only moved, or the copy is gone, delete {notice}\n"
        );
    }
    let mut topics: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for topic in tier.groups.iter().flat_map(|group| &group.topics) {
        let sum = topics.entry(&topic.topic).or_default();
        *sum = (sum.0 + topic.objects, sum.1 + topic.bytes);
    }
    let row = |(topic, (objects, bytes)): (&&str, &(u64, u64))| {
        [(*topic).to_owned(), objects.to_string(), size(*bytes)]
    };
    let rows: Vec<_> = topics.iter().map(row).collect();
    text + &format!("\n{}", table(["TOPIC", "OBJECTS", "SIZE"], &rows))
}

fn state(group: &admin::TierGroup) -> String {
    match (group.overdue_ms, &group.fault) {
        (0, None) => "in time".to_owned(),
        (0, Some(_)) => "failing".to_owned(),
        (late_ms, _) => format!("{} min late", late_ms.div_ceil(60_000)),
    }
}

fn reads(group: &admin::TierGroup) -> String {
    match (&group.unreadable, group.checked_unix_ms) {
        (Some(_), _) => "failing".to_owned(),
        (None, _) if group.objects == 0 => "-".to_owned(),
        (None, Some(checked_ms)) => format!("good at {}", print_unix_ms(checked_ms)),
        (None, None) => "unknown".to_owned(),
    }
}

fn size(bytes: u64) -> String {
    let units = [("TiB", 1_u64 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1} {name}", bytes as f64 / unit as f64),
        None => format!("{bytes} B"),
    }
}

impl CheckArgs {
    async fn run(self) -> Result<(), Failure> {
        let broker = self.common.target.connect().await?;
        let tier = get(&broker).await?;
        let groups = match &self.group {
            Some(group) => vec![group.clone()],
            None => tier.groups.iter().map(|it| &it.group).chain(&tier.silent_groups).cloned().collect(),
        };
        let mut compared = Vec::new();
        for group in groups {
            let bar = spinner(&format!("listing the objects of {group}"));
            let request = admin::CompareTierRequest {
                group: group.clone(),
                timeout_ms: self.timeout.as_millis() as u64,
            };
            let answer = ask!(broker.compare_tier(request), self.timeout + WAY);
            bar.finish_and_clear();
            compared.push((group, answer?));
        }
        let value = json!({ "groups": compared.iter().map(compared_value).collect::<Vec<_>>() });
        self.common.output.print(&value, || compared_text(&compared, &self.common.target.flags()));
        outcome(&compared).and_then(|()| same_place(&tier))
    }
}

/// The comparison covers the object store of one node. Other nodes can have another object store, as during a move.
fn same_place(tier: &admin::GetTierResponse) -> Result<(), Failure> {
    match tier.nodes.iter().find(|it| it.place.trim_end_matches('/') != tier.place.trim_end_matches('/')) {
        None => Ok(()),
        Some(node) => Err(Failure::Failed(format!(
            "the object store of {} was not checked, because that node has another `tier.place`",
            node.name
        ))
        .advise("set the same `tier.place` on every node")),
    }
}

/// A broker group and its comparison.
type Compared = (String, admin::CompareTierResponse);

fn compared_value((group, found): &Compared) -> Value {
    let unknown = found.unknown.iter().map(|it| json!({ "name": it.name, "bytes": it.bytes }));
    let gaps = found.gaps.iter().map(|it| {
        json!({
            "topic": it.topic, "queue": it.queue, "first": it.first, "end": it.end,
            "consumer_groups": it.consumer_groups,
        })
    });
    json!({
        "group": group, "intact": found.intact, "missing": found.missing, "unknown": unknown.collect::<Vec<_>>(),
        "more_missing": found.more_missing, "more_unknown": found.more_unknown,
        "gaps": gaps.collect::<Vec<_>>(), "gaps_complete": found.gaps_complete,
    })
}

fn missing_of(found: &admin::CompareTierResponse) -> u64 {
    found.missing.len() as u64 + found.more_missing
}

fn unknown_of(found: &admin::CompareTierResponse) -> u64 {
    found.unknown.len() as u64 + found.more_unknown
}

fn compared_text(compared: &[Compared], flags: &str) -> String {
    if compared.is_empty() {
        return "no topic is tiered, so there are no objects to compare".to_owned();
    }
    let row = |(group, found): &Compared| {
        let (missing, unknown) = (missing_of(found), unknown_of(found));
        [group.clone(), found.intact.to_string(), missing.to_string(), unknown.to_string()]
    };
    let rows: Vec<_> = compared.iter().map(row).collect();
    let mut text = table(["GROUP", "INTACT", "MISSING", "NOT NEEDED"], &rows);
    for (_, found) in compared {
        let missing = found.missing.iter().map(|name| format!("\nmissing: {name}"));
        text.extend(missing.take(NAMED_MAX));
        text += &others(missing_of(found));
        let unknown =
            found.unknown.iter().map(|it| format!("\nnot needed: {} ({})", it.name, size(it.bytes)));
        text.extend(unknown.take(NAMED_MAX));
        text += &others(unknown_of(found));
    }
    if compared.iter().any(|(_, found)| unknown_of(found) > 0) {
        text += "\nAn interrupted upload can leave an object for a day. You may delete such objects once they are older than two \
                 days: this cluster does not refer to them. But if a copy of its data uses the same bucket, they may be the messages \
                 of that copy.";
    }
    if compared.iter().any(|(_, found)| missing_of(found) > 0) {
        text += "\nMessages of missing objects that are still on the disks stay there, with all later messages of their broker \
                 group. The disks fill until you restore the objects, or those messages are deleted.";
    }
    text.extend(compared.iter().map(|it| gaps_text(it, flags)));
    text
}

/// The unreadable offsets of a broker group, and the commands that move consumer groups past them.
fn gaps_text((group, found): &Compared, flags: &str) -> String {
    let mut text = String::new();
    if !found.gaps.is_empty() {
        text += &format!(
            "\n\nConsumers wait at these messages of {group}. Skip the messages only if you cannot restore the objects:"
        );
    }
    for gap in &found.gaps {
        let admin::TierGap { topic, queue, first, end, consumer_groups } = gap;
        text += &format!("\ntopic {topic}, queue {queue}, offsets {first} to {}", end.saturating_sub(1));
        let mut names: Vec<String> = consumer_groups.iter().map(|name| word(name)).collect();
        if names.is_empty() {
            text += &format!(
                ", only for a GROUP whose ACKED offset in `ledgermq group describe GROUP{flags}` is among them"
            );
            names.push("GROUP".to_owned());
        }
        for name in names {
            text += &format!(
                "\n    ledgermq group reset-offset {name} {} --queue {queue} --to-offset {end}{flags}",
                word(topic)
            );
        }
    }
    if !found.gaps.is_empty() {
        // A consumer group that is behind has not reached the gap yet.
        text += "\nIf a consumer group has not reached these offsets, a reset skips intact messages. Let its consumers \
                 receive until they wait, and repeat this check.";
    }
    if missing_of(found) > 0 && !found.gaps_complete {
        text += &format!(
            "\n\nNot all unreadable offsets of {group} are listed. Ask an upgraded node with a replica of {group}, or raise --timeout. \
             The list ends after 1,000 ranges."
        );
    }
    text
}

/// The line after the named objects.
fn others(count: u64) -> String {
    match count.saturating_sub(NAMED_MAX as u64) {
        0 => String::new(),
        others => format!("\n... and {others} others"),
    }
}

fn outcome(compared: &[Compared]) -> Result<(), Failure> {
    match compared.iter().map(|(_, found)| missing_of(found)).sum::<u64>() {
        0 => Ok(()),
        missing => {
            let objects = match missing {
                1 => "1 object is".to_owned(),
                _ => format!("{missing} objects are"),
            };
            Err(Failure::Failed(format!("{objects} missing or damaged: their messages cannot be read"))
                .advise("restore them from the versions or from a copy of the bucket, under the same names"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, place: &str) -> admin::TierNode {
        admin::TierNode { name: name.into(), place: place.into(), ..admin::TierNode::default() }
    }

    #[test]
    fn the_status_has_the_sizes_and_the_reason_of_a_delay() {
        let topic = |bytes| admin::TierTopic { topic: "audit".into(), objects: 1, bytes, behind_bytes: 0 };
        let group = |name: &str, bytes| admin::TierGroup {
            group: name.into(),
            node: 2,
            objects: 1,
            bytes,
            topics: vec![topic(bytes)],
            ..admin::TierGroup::default()
        };
        let fault = admin::TierFault { since_unix_ms: 0, text: "bucket old: access denied".into() };
        let failing = admin::TierGroup { fault: Some(fault), overdue_ms: 90_000, ..group("g1", 3 << 29) };
        let tier = admin::GetTierResponse {
            place: "s3://old".into(),
            groups: vec![failing, group("g2", 1 << 29)],
            nodes: vec![node("node1", "s3://old"), node("node2", "")],
            silent_groups: vec!["g3".into()],
        };
        assert!(same_place(&tier).is_err());
        let text = text(&tier);
        for part in [
            "tiered messages are in s3://old",
            "nodes without an object store: node2.",
            "unknown: no report on the objects of g3",
            "1.5 GiB",
            "2 min late",
            "in time",
            "access denied",
            "audit  2        2.0 GiB",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        let value = value(&tier);
        assert_eq!(value["groups"][0]["fault"]["text"], "bucket old: access denied");
        assert_eq!(value["groups"][1]["uploaded_unix_ms"], Value::Null);
        assert_eq!(value["nodes"][1]["place"], "");
    }

    #[test]
    fn an_unused_object_store_says_what_to_do() {
        let text = |place: &str| {
            text(&admin::GetTierResponse {
                place: place.into(),
                nodes: vec![node("node1", place)],
                ..admin::GetTierResponse::default()
            })
        };
        assert!(text("").contains("set `tier.place`"));
        assert!(text("s3://old").contains("ledgermq topic create NAME --tier"));
    }

    #[test]
    fn a_gap_has_the_command_that_skips_it() {
        let consumer_groups = vec!["a|b".to_owned()];
        let gap = admin::TierGap { topic: "audit".into(), queue: 2, first: 5, end: 70, consumer_groups };
        let found = admin::CompareTierResponse { more_missing: 1, gaps: vec![gap], ..Default::default() };
        let text = compared_text(&[("g1".to_owned(), found)], " --profile b");
        for part in
            ["offsets 5 to 69", "reset-offset 'a|b' audit --queue 2 --to-offset 70 --profile b", "Not all"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn the_advice_for_a_gap_skips_no_intact_message() {
        let gap = admin::TierGap { topic: "audit".into(), first: 68, end: 134, ..Default::default() };
        let found = admin::CompareTierResponse { more_missing: 1, gaps: vec![gap], ..Default::default() };
        let text = compared_text(&[("g1".to_owned(), found)], "");
        for part in ["only for a GROUP whose ACKED offset", "receive until they wait"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_missing_object_warns_that_the_disks_fill() {
        let text = |more_missing| {
            let found = admin::CompareTierResponse { more_missing, ..Default::default() };
            compared_text(&[("g1".to_owned(), found)], "")
        };
        assert!(text(1).contains("The disks fill"));
        assert!(!text(0).contains("The disks fill"));
    }

    #[test]
    fn missing_objects_are_a_failure_and_others_are_not() {
        let unknown = vec![admin::StoredObject { name: "a/g1/7".into(), bytes: 2048 }];
        let good = admin::CompareTierResponse { intact: 9, unknown, ..admin::CompareTierResponse::default() };
        let compared = vec![("g1".to_owned(), good.clone())];
        assert!(outcome(&compared).is_ok());
        let text = compared_text(&compared, "");
        assert!(
            text.contains("not needed: a/g1/7 (2.0 KiB)") && text.contains("older than two days"),
            "{text}"
        );

        let missing: Vec<String> = (0..NAMED_MAX + 1).map(|number| format!("a/g2/{number}")).collect();
        let bad = admin::CompareTierResponse { missing, more_missing: 5, ..good };
        let compared = vec![("g2".to_owned(), bad)];
        let failure = outcome(&compared).unwrap_err().to_string();
        assert!(failure.starts_with("26 objects are missing or damaged"), "{failure}");
        let text = compared_text(&compared, "");
        assert!(text.contains("missing: a/g2/19") && text.contains("... and 6 others"), "{text}");
    }
}
