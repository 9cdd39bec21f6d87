//! Authentication of users by the TLS certificate of their connection, instead of a signature.
//!
//! ```text
//! authorization: LedgerMQ-Certificate Credential=USER
//! ```
//!
//! TLS has already checked the certificate: an authority for users' certificates signed it, and the client has its private key.
//! The certificate is the user's if one of its DNS names (subject alternative names) equals the user's name. Upper and lower
//! case differ: `Eve` and `eve` are two users. Wildcards match no user.

use der::Tagged;
use der::asn1::{AnyRef, GeneralizedTime, UtcTime};
use rustls::pki_types::CertificateDer;
use webpki::EndEntityCert;

use crate::pem::sequence;

const SCHEME: &str = "LedgerMQ-Certificate";
const CREDENTIAL: &str = "Credential=";

/// The value of the `authorization` header for this user.
pub fn header(user: &str) -> String {
    format!("{SCHEME} {CREDENTIAL}{user}")
}

/// The user that a header claims to be; `None` for another kind of header.
pub fn claimed(header: &str) -> Option<&str> {
    let (scheme, credential) = header.trim().split_once(' ')?;
    credential.trim().strip_prefix(CREDENTIAL).filter(|_| scheme == SCHEME)
}

/// Whether a certificate is for this user.
pub fn is_of(certificate: &CertificateDer<'_>, user: &str) -> bool {
    EndEntityCert::try_from(certificate).is_ok_and(|parsed| parsed.valid_dns_names().any(|name| name == user))
}

/// The start of a certificate's validity (RFC 5280), in milliseconds since 1970.
pub fn starts_unix_ms(der: &[u8]) -> Option<i64> {
    date_unix_ms(der, 0)
}

/// The end of a certificate's validity (RFC 5280), in milliseconds since 1970.
pub fn ends_unix_ms(der: &[u8]) -> Option<i64> {
    date_unix_ms(der, 1)
}

fn date_unix_ms(der: &[u8], index: usize) -> Option<i64> {
    let body: Vec<AnyRef<'_>> = sequence(der)?.first()?.decode_as().ok()?;
    // After the optional version come the serial number, the signature and the issuer.
    let validity = body.iter().filter(|field| !field.tag().is_context_specific()).nth(3)?;
    let date = *validity.decode_as::<Vec<AnyRef<'_>>>().ok()?.get(index)?;
    let since_1970 = match date.decode_as::<UtcTime>() {
        Ok(time) => time.to_unix_duration(),
        Err(_) => date.decode_as::<GeneralizedTime>().ok()?.to_unix_duration(),
    };
    since_1970.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_names_a_user() {
        assert_eq!(claimed(&header("ops.eve")), Some("ops.eve"));
        for other in
            ["", "LedgerMQ-Certificate", "Basic Credential=x", "MQv2-HMAC-SHA1 Credential=x, Signature=y"]
        {
            assert_eq!(claimed(other), None, "{other}");
        }
    }

    #[test]
    fn a_certificate_is_of_those_whose_names_it_bears() {
        let names = ["eve", "127.0.0.1", "*.ops.example", "ops.eve", "ops_2"].map(str::to_owned);
        let made = rcgen::generate_simple_self_signed(names).unwrap();
        let certificate = made.cert.der();
        for user in ["eve", "ops.eve", "ops_2"] {
            assert!(is_of(certificate, user), "{user}");
        }
        for other in
            ["adam", "ev", "eve.x", "", "127.0.0.1", "*", "e ve", "Eve", "eve.", "a.ops.example", "ops"]
        {
            assert!(!is_of(certificate, other), "{other}");
        }
        assert!(!is_of(&CertificateDer::from(vec![1, 2, 3]), "eve"));
    }
}
