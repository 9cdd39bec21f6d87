//! Replicates: a node's replicas of Raft groups, and its connections to the other nodes.
//!
//! [`group`] has one replica: its log, its tables and its part in Raft. [`peers`] has the other nodes. The crate `raft`
//! builds a node from them, and is the only one that uses this crate.
//!
//! openraft is compiled here and nowhere else, which takes minutes. So no public function has its types, and a public
//! function that waits for openraft is not `async`. It returns a boxed future, because the compiler makes the code of
//! an `async` function in each crate that awaits it.

pub mod clock;
pub mod failure;
#[cfg(fuzzing)]
pub mod fuzzing;
pub mod group;
pub mod latest;
pub mod limits;
pub mod measure;
pub mod peers;
pub mod platform;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod spans;
pub mod tls;
