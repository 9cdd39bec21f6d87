//! The integration tests of the binary. They are one program, because each program takes long to link.

mod cli;
mod cluster;
mod edge;
mod gateway;
mod hostile;
mod library;
mod protected;
