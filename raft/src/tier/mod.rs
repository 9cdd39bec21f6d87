//! Tiered storage: the object store with the old messages of tiered topics, and how this node reads it.
//!
//! The leader of a broker group uploads packs (`duties/tier/`). Any replica can read them: through a cache on disk.

pub(crate) mod audits;
pub(crate) mod cache;
mod marker;
pub(crate) mod options;
pub(crate) mod packs;
pub(crate) mod reader;
mod requests;
pub(crate) mod stamp;
pub(crate) mod store;
