//! Access control with a real server.

mod cases;
mod matrix;
mod reach;
pub mod support;
mod users;
mod waiting;
