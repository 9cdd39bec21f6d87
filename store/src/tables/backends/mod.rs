//! The implementations of [`TableStore`](super::TableStore): RocksDB, and two for simulations and tests.

pub(crate) mod file;
pub(crate) mod memory;
mod pending;
pub(crate) mod rocks;
