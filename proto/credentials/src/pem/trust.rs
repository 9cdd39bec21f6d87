//! The certificates by which one side of a TLS connection trusts the other.
//!
//! They belong to authorities, or to the other side itself. A self-signed certificate is its own issuer, and
//! `openssl req -x509` marks it as an authority's, which TLS does not accept from a server or a client. So a certificate that
//! is in the file, byte for byte, needs no issuer. Its dates and its name are checked like those of all others.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use super::{PemError, certificates, certificates_in};

/// Verifies servers and clients against the certificates of one file.
#[derive(Debug)]
pub struct Trust {
    listed: Vec<CertificateDer<'static>>,
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Trust {
    /// Reads the trusted certificates from a PEM file.
    ///
    /// # Errors
    /// [`PemError`] if the file cannot be read or has no valid certificate.
    pub fn read(path: &Path) -> Result<Arc<Trust>, PemError> {
        Trust::in_certificates(certificates(path)?).map_err(|reason| PemError::new(path, reason))
    }

    /// The trusted certificates in a PEM text.
    ///
    /// # Errors
    /// The reason why the text has no valid certificate.
    pub fn of_text(text: &str) -> Result<Arc<Trust>, String> {
        Trust::in_certificates(certificates_in(text)?)
    }

    fn in_certificates(listed: Vec<CertificateDer<'static>>) -> Result<Arc<Trust>, String> {
        let mut roots = RootCertStore::empty();
        for (number, certificate) in (1..).zip(&listed) {
            roots
                .add(certificate.clone())
                .map_err(|error| format!("certificate {number} in it cannot be read: {error}"))?;
        }
        let (roots, provider) = (Arc::new(roots), Arc::new(crate::crypto::provider()));
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let clients = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        Ok(Arc::new(Trust {
            listed,
            servers: servers.map_err(|error| error.to_string())?,
            clients: clients.map_err(|error| error.to_string())?,
        }))
    }

    fn lists(&self, certificate: &CertificateDer<'_>) -> bool {
        self.listed.iter().any(|listed| listed[..] == certificate[..])
    }
}

/// Whether a certificate was rejected only because of its issuer. The issuer is checked last, after the dates.
fn lacks_issuer(error: &Error) -> bool {
    let Error::InvalidCertificate(reason) = error else { return false };
    match reason {
        CertificateError::UnknownIssuer
        | CertificateError::BadSignature
        | CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => true,
        CertificateError::Other(OtherError(other)) => {
            matches!(other.downcast_ref::<webpki::Error>(), Some(webpki::Error::CaUsedAsEndEntity))
        }
        _ => false,
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.lists(certificate) {
            return self.servers.verify_server_cert(certificate, between, name, ocsp, now);
        }
        match self.servers.verify_server_cert(certificate, &[], name, ocsp, now) {
            Err(error) if lacks_issuer(&error) => {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.servers.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.servers.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.servers.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Trust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if !self.lists(certificate) {
            return self.clients.verify_client_cert(certificate, between, now);
        }
        match self.clients.verify_client_cert(certificate, &[], now) {
            Err(error) if lacks_issuer(&error) => Ok(ClientCertVerified::assertion()),
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

    use super::*;

    fn params(is_ca: IsCa) -> CertificateParams {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.is_ca = is_ca;
        params
    }

    fn authority() -> IsCa {
        IsCa::Ca(BasicConstraints::Unconstrained)
    }

    /// Whether a certificate is accepted with these trusted ones: for a server with this name, and for a client.
    fn takes(trusted: &str, shown: &CertificateDer<'_>, name: &'static str) -> (bool, bool) {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("trusted.pem");
        std::fs::write(&path, trusted).unwrap();
        let (trust, now) = (Trust::read(&path).unwrap(), UnixTime::now());
        let name = ServerName::try_from(name).unwrap();
        (
            trust.verify_server_cert(shown, &[], &name, &[], now).is_ok(),
            trust.verify_client_cert(shown, &[], now).is_ok(),
        )
    }

    #[test]
    fn a_certificate_in_the_file_needs_no_issuer() {
        let key = KeyPair::generate().unwrap();
        let of_another = KeyPair::generate().unwrap();
        for is_ca in [IsCa::NoCa, IsCa::ExplicitNoCa, authority()] {
            let own = params(is_ca).self_signed(&key).unwrap();
            assert_eq!(takes(&own.pem(), own.der(), "localhost"), (true, true), "{is_ca:?}");
            assert_eq!(takes(&own.pem(), own.der(), "other.test"), (false, true), "{is_ca:?}");
            let other = params(is_ca).self_signed(&of_another).unwrap();
            assert_eq!(takes(&own.pem(), other.der(), "localhost"), (false, false), "{is_ca:?}");
            let both = format!("{}{}", own.pem(), other.pem());
            assert_eq!(takes(&both, other.der(), "localhost"), (true, true), "{is_ca:?}");
            let mut past = params(is_ca);
            past.not_after = rcgen::date_time_ymd(2001, 1, 1);
            let past = past.self_signed(&key).unwrap();
            assert_eq!(takes(&past.pem(), past.der(), "localhost"), (false, false), "{is_ca:?}");
        }
    }

    #[test]
    fn an_authority_in_the_file_vouches_for_others() {
        let issuer = CertifiedIssuer::self_signed(params(authority()), KeyPair::generate().unwrap()).unwrap();
        let signed = params(IsCa::NoCa).signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        assert_eq!(takes(&issuer.pem(), signed.der(), "localhost"), (true, true));
        assert_eq!(takes(&signed.pem(), signed.der(), "localhost"), (true, true), "it is in the file itself");
        assert_eq!(takes(&signed.pem(), issuer.der(), "localhost"), (false, false));
    }
}
