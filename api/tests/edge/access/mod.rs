//! Access control with a real server.

mod cases;
mod matrix;
mod reach;
mod salvaged;
pub mod support;
mod tools;
mod users;
mod waiting;
