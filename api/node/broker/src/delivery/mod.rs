//! Delivers messages to consumers: filters, long polls, receives from several broker groups, and messages that do not arrive.

pub(crate) mod batch_size;
pub(crate) mod call;
pub mod commits;
pub(crate) mod dead_letter_origin;
pub mod filter;
mod freezes;
pub(crate) mod groups;
pub mod long_poll;
pub(crate) mod rate;
pub mod readers;
pub(crate) mod release_pool;
pub(crate) mod settings;
pub(crate) mod undelivered;
pub(crate) mod waiting_filters;
