//! Reads and checks the credentials of nodes and users: keys, certificates, secrets and signatures.

pub mod certificate;
pub mod crypto;
mod limits;
pub mod pem;
pub mod secret;
pub mod secrets_key;
pub mod signature;
pub mod text;
