//! Mirrors of other clusters: see [`machine::mirrors`].
//!
//! Each module belongs to the room of its name. From top to bottom: [`duties`] copies and promotes, and [`requests`] changes
//! mirrors in the catalog and reads cursors for other clusters.

pub(crate) mod duties;
pub(crate) mod requests;
