//! The sizes, rates and marks of topics, for `topic list` and `top`.

use std::collections::{BTreeSet, HashMap};

use client::access::{Broker, ClientError};
use proto::admin;
use serde::Serialize;
use terminal::ask;

use crate::jobs::Jobs;
use crate::limits::{FIGURES_TIMEOUT, TOPICS_COUNTED_MAX};

/// A number that is not known, as table text.
pub const UNKNOWN: &str = "?";

/// The messages and rates of a topic. `None`: unknown.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct TopicFigures {
    pub messages: Option<u64>,
    /// An estimate, if there are many messages.
    pub bytes: Option<u64>,
    /// Averages of the last ten seconds that the nodes have completed.
    pub messages_in_per_s: Option<f64>,
    pub messages_out_per_s: Option<f64>,
    pub jobs: Option<Jobs>,
}

/// The figures of all broker groups.
#[derive(Debug)]
pub struct Figures {
    usage: HashMap<String, admin::TopicUsage>,
    jobs: HashMap<String, Jobs>,
    pub lags: Vec<admin::Lag>,
}

impl Figures {
    /// Asks for the figures. Returns why they are unknown, if a broker group is not counted or the answer takes long.
    pub async fn ask(broker: &Broker) -> Result<Figures, String> {
        let lags = async |limit| {
            let request = admin::ListLagsRequest { limit, ..Default::default() };
            let answer =
                ask!(broker.list_lags(request), FIGURES_TIMEOUT).map_err(|error| error.to_string())?;
            match answer.silent_groups.is_empty() {
                true => Ok(answer.lags),
                false => Err(format!("no answer from {}", answer.silent_groups.join(", "))),
            }
        };
        // The usage of an older node does not name the broker groups that it lacks. The lags do, and come from the same count. So
        // the usage is complete if the lags are, before it and after it.
        let asked = async {
            lags(1).await?;
            let usage = ask!(broker.list_usage(admin::ListUsageRequest::default()), FIGURES_TIMEOUT);
            let usage = usage.map_err(|error| error.to_string())?;
            if !usage.silent_groups.is_empty() {
                return Err(format!("no answer from {}", usage.silent_groups.join(", ")));
            }
            let jobs = usage.jobs.iter().map(|jobs| (jobs.topic.clone(), Jobs::of(jobs))).collect();
            let usage = usage.topics.into_iter().map(|topic| (topic.topic.clone(), topic)).collect();
            Ok(Figures { usage, jobs, lags: lags(0).await? })
        };
        tokio::time::timeout(FIGURES_TIMEOUT, asked).await.unwrap_or_else(|_| Err(late(broker)))
    }

    /// The figures of one topic.
    pub fn of(&self, topic: &str) -> TopicFigures {
        let empty = admin::TopicUsage::default();
        let usage = self.usage.get(topic).or((self.usage.len() < TOPICS_COUNTED_MAX).then_some(&empty));
        TopicFigures {
            messages: usage.map(|usage| usage.messages),
            bytes: usage.map(|usage| usage.bytes),
            messages_in_per_s: usage.map(|usage| usage.messages_in_per_s),
            messages_out_per_s: usage.map(|usage| usage.messages_out_per_s),
            jobs: self.jobs.get(topic).copied(),
        }
    }
}

/// The sentence for a node that takes too long.
pub fn late(broker: &Broker) -> String {
    format!("{} did not answer within {} s", broker.endpoint, FIGURES_TIMEOUT.as_secs())
}

/// The topics that a mirror copies. Only a user who may read the cluster's state gets them.
pub async fn copies(broker: &Broker) -> Result<BTreeSet<String>, ClientError> {
    let mirrors = match ask!(broker.list_mirrors(admin::ListMirrorsRequest::default()), FIGURES_TIMEOUT) {
        Err(error) if error.is_unknown_call() => Vec::new(),
        answer => answer?.mirrors,
    };
    let copies = mirrors.into_iter().flat_map(|mirror| mirror.copies);
    Ok(copies
        .filter(|copy| matches!(copy.state.as_str(), "copying" | "promoting"))
        .map(|copy| copy.topic)
        .collect())
}

/// The ways in which a topic differs from a usual one.
pub fn marks(topic: &admin::Topic, is_copy: bool) -> Vec<&'static str> {
    let settings = topic.settings.clone().unwrap_or_default();
    let all = [
        ("compacted", settings.compact()),
        ("tiered", settings.tier()),
        ("kept", settings.keep_unacknowledged()),
        ("read-only", settings.read_only()),
        ("copy", is_copy),
    ];
    all.into_iter().filter_map(|(mark, is_set)| is_set.then_some(mark)).collect()
}

/// A count as table text.
pub fn count(number: Option<u64>) -> String {
    number.map_or_else(|| UNKNOWN.to_owned(), |number| number.to_string())
}

/// A number per second as table text. Only no traffic at all is 0.
pub fn rate(per_s: Option<f64>) -> String {
    match per_s {
        None => UNKNOWN.to_owned(),
        Some(per_s) if per_s > 0.0 && per_s < 9.95 => format!("{:.1}", per_s.max(0.1)),
        Some(per_s) => format!("{:.0}", per_s.abs()),
    }
}

/// A number of bytes as table text.
pub fn size(bytes: Option<u64>) -> String {
    let Some(bytes) = bytes else { return UNKNOWN.to_owned() };
    let units = [("TiB", 1_u64 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) => format!("{:.1}{name}", bytes as f64 / unit as f64),
        None => format!("{bytes}B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn little_nothing_and_unknown_differ() {
        assert_eq!(
            [None, Some(0.0), Some(0.01), Some(9.96), Some(1234.4)].map(rate),
            ["?", "0", "0.1", "10", "1234"]
        );
        assert_eq!([None, Some(0), Some(1536), Some(3 << 30)].map(size), ["?", "0B", "1.5KiB", "3.0GiB"]);
    }
}
