//! The rules for names and settings in the catalog. Nodes refuse a request that breaks a rule. `ledgermq apply` checks its files
//! with the same functions before it changes anything. Each function returns the first problem that it finds.

pub mod names;
pub mod topic;
