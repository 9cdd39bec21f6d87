//! Tiered storage: the object store with the old messages of tiered topics, and how this node reads it.
//!
//! From top to bottom: in [`duties`] the leader of a broker group uploads packs, and [`reports`] compares them with the objects.
//! Both belong to the rooms of their names. The other modules are below all rooms: with them any replica reads packs, through a
//! cache on disk.

pub(crate) mod audits;
pub(crate) mod cache;
mod deadlines;
pub(crate) mod duties;
mod marker;
pub(crate) mod options;
pub(crate) mod packs;
pub(crate) mod reader;
pub(crate) mod reports;
pub(crate) mod stamp;
pub(crate) mod store;
