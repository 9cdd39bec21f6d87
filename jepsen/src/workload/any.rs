//! All kinds of workloads.

use std::rc::Rc;
use std::sync::LazyLock;

use checkers::history::History;
use checkers::{Evidence, Verdict};
use clap::ValueEnum;
use clap::builder::PossibleValue;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::{Arena, Needs, Workload, library, pipeline, timer_keys};

/// Any kind of workload. New kinds are added here, because programs match all variants of [`Workload`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum AnyWorkload {
    /// Three stages of workers that acknowledge an input and send its result in one step.
    Pipeline,
    /// Delayed messages that are replaced, moved and cancelled by their timer keys.
    TimerKeys,
    /// Joined sends and workers of the Rust client library.
    Library,
    /// One of the basic kinds.
    #[serde(untagged)]
    Basic(Workload),
}

impl From<Workload> for AnyWorkload {
    fn from(basic: Workload) -> AnyWorkload {
        AnyWorkload::Basic(basic)
    }
}

impl AnyWorkload {
    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            AnyWorkload::Pipeline => "pipeline",
            AnyWorkload::TimerKeys => "timer-keys",
            AnyWorkload::Library => "library",
            AnyWorkload::Basic(basic) => basic.name(),
        }
    }

    /// The topics and consumer groups of the workload.
    pub(crate) fn needs(self) -> Needs {
        match self {
            AnyWorkload::Pipeline => pipeline::needs(),
            AnyWorkload::TimerKeys => timer_keys::needs(),
            AnyWorkload::Library => library::needs(),
            AnyWorkload::Basic(basic) => basic.needs(),
        }
    }

    /// Starts its processes. They end when the arena does.
    pub(super) fn start(self, arena: &Rc<Arena>, tasks: &mut JoinSet<()>) {
        match self {
            AnyWorkload::Pipeline => pipeline::start(arena, tasks),
            AnyWorkload::TimerKeys => timer_keys::start(arena, tasks),
            AnyWorkload::Library => library::start(arena, tasks),
            AnyWorkload::Basic(basic) => basic.start(arena, tasks),
        }
    }

    /// Checks the part of a property that the workload is made for. `None` if it is made for a whole property.
    pub(crate) fn check_part(self, history: &History) -> Option<Verdict> {
        match self {
            AnyWorkload::Pipeline => Some(checkers::check_pipelines(&Evidence::new(history))),
            AnyWorkload::TimerKeys => Some(checkers::check_timer_keys(&Evidence::new(history))),
            AnyWorkload::Library | AnyWorkload::Basic(_) => None,
        }
    }
}

impl ValueEnum for AnyWorkload {
    fn value_variants<'a>() -> &'a [AnyWorkload] {
        static ALL: LazyLock<Vec<AnyWorkload>> = LazyLock::new(|| {
            let basic = Workload::ALL.into_iter().map(AnyWorkload::Basic);
            basic.chain([AnyWorkload::Pipeline, AnyWorkload::TimerKeys, AnyWorkload::Library]).collect()
        });
        ALL.as_slice()
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        let help = match self {
            AnyWorkload::Pipeline => {
                "Three stages of workers that acknowledge an input and send its result in one step"
            }
            AnyWorkload::TimerKeys => {
                "Delayed messages that are replaced, moved and cancelled by their timer keys"
            }
            AnyWorkload::Library => {
                "Joined sends of message groups, and workers with steps, of the Rust client library"
            }
            AnyWorkload::Basic(basic) => return basic.to_possible_value(),
        };
        Some(PossibleValue::new(self.name()).help(help))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_has_one_name_on_the_command_line_and_in_json() {
        for &kind in AnyWorkload::value_variants() {
            assert_eq!(AnyWorkload::from_str(kind.name(), false), Ok(kind));
            assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
            assert_eq!(serde_json::from_value::<AnyWorkload>(kind.name().into()).unwrap(), kind);
        }
    }
}
