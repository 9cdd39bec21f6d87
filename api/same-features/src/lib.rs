//! Has no code, only dependencies. Every other crate has it among its dev-dependencies.
//!
//! Cargo joins the features of a library over the crates that a command names. Without this crate, `cargo test -p messages` would
//! want fewer features than `make build`, and compile most libraries a second time.
