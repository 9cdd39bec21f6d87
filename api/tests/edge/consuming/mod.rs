//! Receives, acknowledgements, retries and dead letters.

mod changed_filters;
mod committed_repeats;
mod consumers;
pub(crate) mod dead_letters;
pub(crate) mod flow;
mod holds;
mod isolation;
mod lag;
mod large_batches;
mod lease_runs;
mod lite;
pub(crate) mod packed;
mod priority;
pub(crate) mod pull;
mod receipts;
mod repeats;
mod retries;
mod stuck;
mod subscriptions;
pub(crate) mod waiting;
mod workers;
