//! Real processes with TLS on all ports, certificates for peers, and access control: every command, every HTTP route, and the
//! errors for a wrong port or wrong TLS settings.

mod commands;
mod library;
mod mirrors;
mod mistakes;
mod proxy;
mod routes;
mod sessions;
mod site;
