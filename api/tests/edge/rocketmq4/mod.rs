//! The older protocol, with a simple client of its frames.

mod added_queues;
mod administration;
mod as_rocketmq;
pub mod client;
mod consuming;
mod copied_letters;
mod cut_off;
mod filters;
mod kept;
mod late_commits;
mod light_queues;
mod limits;
mod meeting;
mod permissions;
mod pop;
mod producing;
mod quotas;
mod requests;
mod salvaged;
mod settings;
mod skipped;
pub mod traces;
mod users;
