//! The waiting, running, delayed and dead jobs of a topic, for `topic describe` and `top`.

use client::access::Broker;
use proto::admin;
use serde::Serialize;
use terminal::ask;
use wire::plural::counted;

use crate::figures::UNKNOWN;
use crate::limits::FIGURES_TIMEOUT;

/// The jobs of a topic: see [`admin::TopicJobs`].
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Jobs {
    pub waiting: u64,
    pub running: u64,
    pub delayed: u64,
    pub dead: u64,
    pub dead_incomplete: bool,
    pub consumer_groups: u64,
    pub backlog: Option<u64>,
}

impl Jobs {
    pub fn of(jobs: &admin::TopicJobs) -> Jobs {
        let admin::TopicJobs {
            waiting,
            running,
            delayed,
            dead,
            dead_incomplete,
            consumer_groups,
            backlog,
            ..
        } = *jobs;
        Jobs { waiting, running, delayed, dead, dead_incomplete, consumer_groups, backlog }
    }

    /// Asks for the jobs of a topic. Returns why they are unknown.
    pub async fn ask(broker: &Broker, topic: &str) -> Result<Jobs, String> {
        let request = admin::ListUsageRequest { topic: topic.to_owned() };
        let usage = ask!(broker.list_usage(request), FIGURES_TIMEOUT).map_err(|error| error.to_string())?;
        match (usage.jobs.first(), usage.silent_groups.is_empty()) {
            (Some(jobs), _) => Ok(Jobs::of(jobs)),
            (None, false) => Err(format!("no answer from {}", usage.silent_groups.join(", "))),
            (None, true) => Err("a node has not counted them yet, or has an older version".to_owned()),
        }
    }

    /// The waiting, running, delayed and dead jobs as table text.
    pub fn cells(jobs: Option<Jobs>) -> [String; 4] {
        let Some(jobs) = jobs else { return [UNKNOWN; 4].map(str::to_owned) };
        let dead = format!("{}{}", jobs.dead, if jobs.dead_incomplete { "+" } else { "" });
        [jobs.waiting.to_string(), jobs.running.to_string(), jobs.delayed.to_string(), dead]
    }

    pub fn sentence(self) -> String {
        let [waiting, running, delayed, dead] = Jobs::cells(Some(self));
        let groups = match self.consumer_groups {
            0 => "no consumer group subscribes".to_owned(),
            groups => format!("read by {}", counted(groups, "consumer group")),
        };
        format!("jobs: {waiting} waiting, {running} running, {delayed} delayed, {dead} dead; {groups}")
    }
}
