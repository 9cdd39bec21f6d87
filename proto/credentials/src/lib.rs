//! What proves who a node or a user is: keys, certificates, secrets and signatures, and the files that contain them.

pub mod certificate;
pub mod pem;
pub mod secret;
pub mod secrets_key;
pub mod signature;
pub mod text;
