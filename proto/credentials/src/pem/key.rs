//! Explains why a private key is not supported. It reads the algorithm, curve and size from the DER (RFC 5208, 5915 and 8017).

use rustls::pki_types::PrivateKeyDer;

const OBJECT_IDENTIFIER: u8 = 0x06;
/// The DER tag of a sequence.
pub(super) const SEQUENCE: u8 = 0x30;
/// The DER tag of the parameters of an elliptic curve key, which name its curve.
const PARAMETERS: u8 = 0xa0;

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
    let algorithm = elements(parts.get(1)?.1);
    match identifier(algorithm.first()?.1).as_str() {
        RSA => rsa(parts.get(2)?.1),
        ELLIPTIC_CURVE => Some(curve(*algorithm.get(1)?)),
        "1.3.101.112" => None,
        other => Some(format!(
            "the key's algorithm is {}; use ECDSA with P-256 or P-384, RSA, or Ed25519",
            name(other)
        )),
    }
}

fn sec1(der: &[u8]) -> Option<String> {
    let parameters = sequence(der)?.into_iter().find(|(tag, _)| *tag == PARAMETERS)?;
    Some(curve(*elements(parameters.1).first()?))
}

fn curve((tag, content): (u8, &[u8])) -> String {
    if tag != OBJECT_IDENTIFIER {
        return "the key describes its curve instead of naming it: \
                `openssl ec -in FILE -param_enc named_curve -out NEW-FILE` names it"
            .to_owned();
    }
    match identifier(content).as_str() {
        "1.2.840.10045.3.1.7" | "1.3.132.0.34" => {
            "the key lacks its public half, or is damaged: add it with `openssl ec -in FILE -out NEW-FILE`"
                .to_owned()
        }
        other => format!("the key is on the curve {}; use P-256 or P-384", name(other)),
    }
}

fn rsa(der: &[u8]) -> Option<String> {
    let modulus = sequence(der)?.get(1)?.1;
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

/// An object identifier in dotted notation.
fn identifier(content: &[u8]) -> String {
    let (mut numbers, mut number) = (Vec::new(), 0_u64);
    for byte in content {
        number = (number << 7) | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            // The first two numbers are encoded as one: 40 times the first, which is 0, 1 or 2, plus the second.
            if numbers.is_empty() {
                numbers.push((number / 40).min(2));
                number -= 40 * numbers[0];
            }
            numbers.push(number);
            number = 0;
        }
    }
    numbers.iter().map(u64::to_string).collect::<Vec<_>>().join(".")
}

/// The elements of a DER sequence; `None` for another type.
pub(super) fn sequence(der: &[u8]) -> Option<Vec<(u8, &[u8])>> {
    match element(der)? {
        (SEQUENCE, content, _) => Some(elements(content)),
        _ => None,
    }
}

/// Tags and contents of the elements, up to the first damaged one.
fn elements(mut der: &[u8]) -> Vec<(u8, &[u8])> {
    let mut found = Vec::new();
    while let Some((tag, content, rest)) = element(der) {
        found.push((tag, content));
        der = rest;
    }
    found
}

/// The first element's tag and content, and the bytes after it.
pub(super) fn element(der: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let ([tag, first], rest) = der.split_first_chunk::<2>()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(*first), rest),
        0x81..=0x83 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (digits.iter().fold(0_usize, |length, digit| (length << 8) | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((*tag, content, rest))
}
