//! Chooses the cryptography of all TLS connections.

use rustls::crypto::CryptoProvider;

/// The algorithms of ring, which also signs requests and encrypts secrets. So a build compiles only one such library.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, which SECURITY.md says")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}
