//! Checks a node's own certificate as a peer with the same authority would.

use credentials::certificate::ends_unix_ms;
use credentials::pem::Trust;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, Error};

/// The state of the certificate that a node presents to its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnCertificate {
    /// The end of its validity, in milliseconds since 1970. `None` without TLS, or if it is unknown.
    pub ends_unix_ms: Option<i64>,
    /// The reason why the node would refuse it from a peer. `None` if it would not.
    pub refusal: Option<String>,
}

impl OwnCertificate {
    /// Checks a chain at the current time.
    pub(super) fn check(chain: &[CertificateDer<'_>], trust: &Trust) -> OwnCertificate {
        let Some((own, between)) = chain.split_first() else { return OwnCertificate::default() };
        let refusal = verify(own, between, trust).err().map(|error| error.to_string());
        OwnCertificate { ends_unix_ms: ends_unix_ms(own), refusal }
    }
}

/// A node both opens and accepts connections, so its certificate must be valid for a client and for a server.
fn verify(own: &CertificateDer<'_>, between: &[CertificateDer<'_>], trust: &Trust) -> Result<(), Error> {
    let now = UnixTime::now();
    trust.verify_client_cert(own, between, now)?;
    // Only the peers know the name that they connect to. It is checked last, so a wrong name hides no other error.
    let any_name = ServerName::try_from("peer.invalid").expect("a valid host name");
    match trust.verify_server_cert(own, between, &any_name, &[], now) {
        Err(Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
        )) => Ok(()),
        verified => verified.map(drop),
    }
}
