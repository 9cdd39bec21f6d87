//! The HTTP API, and the console that uses it.

mod access;
mod calls;
mod console;
mod events;
mod meaning;
mod page;
mod queue;
mod refusals;
mod resending;
mod sessions;
pub mod support;
