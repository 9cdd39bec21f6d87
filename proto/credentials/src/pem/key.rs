//! Explains why a private key is not supported. It reads the algorithm, curve and size from the DER (RFC 5208, 5915 and 8017).

use der::asn1::{AnyRef, ObjectIdentifier};
use der::{Decode, Tagged};
use rustls::pki_types::PrivateKeyDer;

const RSA: &str = "1.2.840.113549.1.1.1";
const ELLIPTIC_CURVE: &str = "1.2.840.10045.2.1";

/// Why the TLS library rejected a key, and what to do.
pub(super) fn refusal(key: &PrivateKeyDer<'_>) -> String {
    let known = match key {
        PrivateKeyDer::Pkcs1(key) => rsa(key.secret_pkcs1_der()),
        PrivateKeyDer::Sec1(key) => sec1(key.secret_sec1_der()),
        PrivateKeyDer::Pkcs8(key) => pkcs8(key.secret_pkcs8_der()),
        _ => None,
    };
    known.unwrap_or_else(|| "the key is damaged".to_owned())
}

fn pkcs8(der: &[u8]) -> Option<String> {
    let parts = sequence(der)?;
    let algorithm: Vec<AnyRef<'_>> = parts.get(1)?.decode_as().ok()?;
    match identifier(*algorithm.first()?)?.as_str() {
        RSA => rsa(parts.get(2)?.value()),
        ELLIPTIC_CURVE => Some(curve(*algorithm.get(1)?)),
        "1.3.101.112" => None,
        other => Some(format!(
            "the key's algorithm is {}; use ECDSA with P-256 or P-384, RSA, or Ed25519",
            name(other)
        )),
    }
}

fn sec1(der: &[u8]) -> Option<String> {
    // The parameters name the curve.
    let is_parameters = |part: &AnyRef<'_>| part.tag().is_context_specific() && part.tag().number().0 == 0;
    let parameters = sequence(der)?.into_iter().find(is_parameters)?;
    Some(curve(AnyRef::from_der(parameters.value()).ok()?))
}

fn curve(parameters: AnyRef<'_>) -> String {
    let Some(curve) = identifier(parameters) else {
        return "the key describes its curve instead of naming it: \
                `openssl ec -in FILE -param_enc named_curve -out NEW-FILE` names it"
            .to_owned();
    };
    match curve.as_str() {
        "1.2.840.10045.3.1.7" | "1.3.132.0.34" => {
            "the key lacks its public half, or is damaged: add it with `openssl ec -in FILE -out NEW-FILE`"
                .to_owned()
        }
        other => format!("the key is on the curve {}; use P-256 or P-384", name(other)),
    }
}

fn rsa(der: &[u8]) -> Option<String> {
    let modulus = sequence(der)?.get(1)?.value();
    let digits = &modulus[modulus.iter().position(|byte| *byte != 0)?..];
    let bits = 8 * digits.len() - digits.first()?.leading_zeros() as usize;
    (!(2048..=4096).contains(&bits)).then(|| format!("the RSA key has {bits} bits; use 2048 to 4096"))
}

/// The common name of an algorithm or a curve; its identifier if the name is unknown.
fn name(identifier: &str) -> &str {
    match identifier {
        "1.2.840.10040.4.1" => "DSA",
        "1.2.840.113549.1.1.10" => "RSA-PSS",
        "1.3.101.110" => "X25519",
        "1.3.101.111" => "X448",
        "1.3.101.113" => "Ed448",
        "1.2.840.10045.3.1.1" => "P-192",
        "1.3.132.0.33" => "P-224",
        "1.3.132.0.35" => "P-521",
        "1.3.132.0.10" => "secp256k1",
        "1.3.36.3.3.2.8.1.1.7" => "brainpoolP256r1",
        "1.3.36.3.3.2.8.1.1.11" => "brainpoolP384r1",
        "1.3.36.3.3.2.8.1.1.13" => "brainpoolP512r1",
        "2.16.840.1.101.3.4.3.17" => "ML-DSA-44",
        "2.16.840.1.101.3.4.3.18" => "ML-DSA-65",
        "2.16.840.1.101.3.4.3.19" => "ML-DSA-87",
        other => other,
    }
}

/// An object identifier in dotted notation; `None` for another type.
fn identifier(element: AnyRef<'_>) -> Option<String> {
    element.decode_as::<ObjectIdentifier>().ok().map(|identifier| identifier.to_string())
}

/// The elements of a DER sequence; `None` for another type, or if it is damaged.
pub(crate) fn sequence(der: &[u8]) -> Option<Vec<AnyRef<'_>>> {
    Vec::from_der(der).ok()
}
