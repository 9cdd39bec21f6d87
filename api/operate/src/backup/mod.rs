//! Backups of a whole cluster: taken while it serves or from a stopped node, stored in a directory or a bucket, restored into
//! new data directories.
//!
//! **Order of the groups.** The broker groups are copied first, in any order, and `meta` last. Broker groups refer to
//! topics and consumer groups by id, and `meta` assigned these ids before. So a later copy of `meta` knows each id, even if
//! its topic was deleted since. In the other order, a topic created in between would have messages but be missing in the
//! catalog. Worse, the restored `meta` would assign its id again, and another topic would find messages in its queues (rule
//! R10). Broker groups do not refer to each other, so their order does not matter.
//!
//! **Late enough.** A node copies a replica only when it has all that a quorum confirmed after the request. So the copy of `meta`
//! is newer than those of the broker groups. If its node then lists other broker groups, these are copied, and `meta` again.
//!
//! **Within a group** the log is copied first and the snapshot after it: see [`raft::node::ReplicaCopy`].

mod copy;
mod destination;
mod manifest;
mod pace;
mod restore;
mod restore_seed;
mod save;
mod save_stopped;
mod unfinished;

pub use destination::Destination;
pub use pace::Pace;
pub use restore::{Restored, Target, restore, shape};
pub use restore_seed::{SeedRestored, restore_seed};
pub use save::save;
pub use save_stopped::save_stopped;
pub use unfinished::Saved;
