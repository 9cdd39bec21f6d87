//! Rows of consumer groups: cursors, leases, acknowledgements, dead letters.

pub mod acknowledged;
pub mod cursor;
pub mod dead_letter;
pub mod deleted_subscription;
pub mod failures;
pub mod journal;
pub mod kept_start;
pub mod lease;
pub mod lite;
pub mod rate;
