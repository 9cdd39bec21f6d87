//! The older protocol, with a simple client of its frames.

mod administration;
pub mod client;
mod consuming;
mod limits;
mod permissions;
mod producing;
mod requests;
pub mod traces;
mod users;
