//! Several workloads at the same time on one cluster. They share its log, its elections and its disks.

use std::fmt;
use std::rc::Rc;

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::{AnyWorkload, Arena, Needs, Workload};

/// The workloads of a run, one or several.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<AnyWorkload>", into = "Vec<AnyWorkload>")]
pub struct Work {
    /// The basic ones of `all`.
    basic: Vec<Workload>,
    all: Vec<AnyWorkload>,
}

impl From<Workload> for Work {
    fn from(one: Workload) -> Work {
        AnyWorkload::Basic(one).into()
    }
}

impl From<AnyWorkload> for Work {
    fn from(one: AnyWorkload) -> Work {
        Work::new(vec![one])
    }
}

impl TryFrom<Vec<AnyWorkload>> for Work {
    type Error = String;

    fn try_from(kinds: Vec<AnyWorkload>) -> Result<Work, String> {
        Work::of_any(kinds)
    }
}

impl From<Work> for Vec<AnyWorkload> {
    fn from(work: Work) -> Vec<AnyWorkload> {
        work.all
    }
}

impl Work {
    /// Combines workloads.
    ///
    /// # Errors
    /// If there are none, or two of them use the same topic.
    pub fn of(kinds: Vec<Workload>) -> Result<Work, String> {
        Work::of_any(kinds.into_iter().map(AnyWorkload::Basic).collect())
    }

    /// Combines workloads of any kind.
    ///
    /// # Errors
    /// As for [`Work::of`].
    pub fn of_any(kinds: Vec<AnyWorkload>) -> Result<Work, String> {
        let mut owners: Vec<(String, AnyWorkload)> = Vec::new();
        for &kind in &kinds {
            for topic in kind.needs().topics {
                if let Some((_, owner)) = owners.iter().find(|(name, _)| *name == topic.name) {
                    return Err(format!(
                        "{} and {} both use topic {}: remove one of them",
                        owner.name(),
                        kind.name(),
                        topic.name
                    ));
                }
                owners.push((topic.name, kind));
            }
        }
        match kinds.is_empty() {
            true => Err("no workload given".to_owned()),
            false => Ok(Work::new(kinds)),
        }
    }

    fn new(all: Vec<AnyWorkload>) -> Work {
        let basic = all.iter().filter_map(|kind| match kind {
            AnyWorkload::Basic(basic) => Some(*basic),
            _ => None,
        });
        Work { basic: basic.collect(), all }
    }

    /// The workloads.
    pub fn all(&self) -> &[AnyWorkload] {
        &self.all
    }

    /// The basic workloads among them.
    pub fn kinds(&self) -> &[Workload] {
        &self.basic
    }

    /// Whether this workload is included.
    pub fn has(&self, kind: Workload) -> bool {
        self.basic.contains(&kind)
    }

    /// The form for the command line.
    pub fn argument(&self) -> String {
        self.names(",")
    }

    fn names(&self, between: &str) -> String {
        self.all.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(between)
    }

    /// The topics and consumer groups of all workloads.
    pub fn needs(&self) -> Needs {
        let mut all = Needs::default();
        for kind in &self.all {
            all.add(kind.needs());
        }
        all
    }

    /// Starts the processes of all workloads. They end when the arena does.
    pub fn start(&self, arena: &Rc<Arena>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for kind in &self.all {
            kind.start(arena, &mut tasks);
        }
        tasks
    }
}

/// For people, and for names of directories.
impl fmt::Display for Work {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.names("+"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_works_at_the_same_time_works_on_topics_of_its_own() {
        let work = Work::of(vec![Workload::Fifo, Workload::Delay]).unwrap();
        assert_eq!((work.to_string(), work.argument()), ("fifo+delay".to_owned(), "fifo,delay".to_owned()));
        let needs = work.needs();
        assert_eq!((needs.topics.len(), needs.subscriptions.len()), (2, 2));
        assert_eq!(needs.settle, Workload::Delay.needs().settle);
        let error = Work::of(vec![Workload::Queue, Workload::Membership]).unwrap_err();
        assert!(error.contains("queue and membership both use topic"), "{error}");
        assert!(Work::of(vec![Workload::Fifo, Workload::Fifo]).is_err());
        assert!(Work::of(Vec::new()).is_err());
    }

    #[test]
    fn work_is_a_list_of_names_in_json() {
        let work = Work::of_any(vec![Workload::Fifo.into(), AnyWorkload::TimerKeys]).unwrap();
        assert_eq!(work.kinds(), [Workload::Fifo]);
        let json = serde_json::to_string(&work).unwrap();
        assert_eq!(json, r#"["fifo","timer-keys"]"#);
        assert_eq!(serde_json::from_str::<Work>(&json).unwrap(), work);
    }
}
