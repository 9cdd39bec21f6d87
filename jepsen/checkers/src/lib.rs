//! Checks the recorded history of a message broker against eighteen properties.
//!
//! A test (or an operator's check) records the calls of its clients in a [`history`]: when each call began, when it ended, and
//! how. After the run it reads the data that the broker stored. Then [`check_all`] returns a [`Verdict`] for each [`Property`]:
//! held, violated or not checked. The crate depends on no particular broker, network or clock.
//!
//! ```
//! use checkers::history::History;
//!
//! # fn demo(file: &[u8]) -> Result<(), checkers::history::ReadError> {
//! let history = History::read(file)?;
//! for (property, verdict) in checkers::check_all(&history) {
//!     println!("{property}: {verdict:?}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A timeout is an unknown outcome, never a failure; [`Evidence`] resolves it from the final reads. Calls that overlap may have
//! happened in either order. Every checker takes O(n log n) time.

pub mod history;

mod evidence;
mod limits;
mod properties;
mod property;
mod verdict;

#[cfg(test)]
mod story;

pub use evidence::{Evidence, Resolution, Resolved};
pub use properties::pipeline::check as check_pipelines;
pub use properties::timer_keys::check as check_timer_keys;
pub use property::{Property, check_all};
pub use verdict::{Example, Losses, Verdict};
