//! Verifies an ID token (OpenID Connect Core 3.1.3.7).

use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Algorithm, DecodingKey, Header, Validation};
use serde::Deserialize;
use serde_json::{Value, json};

use super::claims::Claims;
use crate::limits::PROVIDER_CLOCK_ERROR_MAX;

/// The provider's public keys (RFC 7517). They stay JSON until they are used: a key of an unknown kind must not spoil the others.
#[derive(Deserialize)]
pub struct Keys {
    keys: Vec<Value>,
}

/// The values that a token must have.
pub struct Expected<'a> {
    pub issuer: &'a str,
    pub client_id: &'a str,
    pub nonce: &'a str,
}

/// Returns the claims of a valid token, or the reason why it is not valid.
pub fn verify(token: &str, keys: &Keys, expected: &Expected<'_>) -> Result<Claims, &'static str> {
    let header = jsonwebtoken::decode_header(token).map_err(|_| "it is not signed by a known algorithm")?;
    if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
        return Err("it is signed with a shared secret, not with a key of the provider");
    }
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["iss", "aud", "exp", "sub"]);
    validation.set_audience(&[expected.client_id]);
    validation.validate_nbf = true;
    validation.leeway = PROVIDER_CLOCK_ERROR_MAX.as_secs();
    for key in keys.keys.iter().filter_map(|key| candidate(key, &header)) {
        let error = match jsonwebtoken::decode::<Claims>(token, &key, &validation) {
            Ok(verified) => return check_binding(&verified.claims, expected).map(|()| verified.claims),
            Err(error) => error,
        };
        return Err(match error.kind() {
            ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm => continue,
            ErrorKind::ExpiredSignature => "it has expired, or a clock is wrong",
            ErrorKind::ImmatureSignature => "it is not valid yet, or a clock is wrong",
            ErrorKind::InvalidAudience => "it is for another client",
            ErrorKind::MissingRequiredClaim(_) => "it lacks one of the claims iss, aud, exp and sub",
            _ => "it is malformed",
        });
    }
    Err("no key of the provider has signed it")
}

/// The key, if it may have signed a token with this header.
fn candidate(key: &Value, header: &Header) -> Option<DecodingKey> {
    let allows = |field: &str, value: Value| key.get(field).is_none_or(|given| *given == value);
    let is_named = header.kid.as_ref().is_none_or(|id| allows("kid", json!(id)));
    if !(is_named && allows("use", json!("sig")) && allows("alg", json!(header.alg))) {
        return None;
    }
    DecodingKey::from_jwk(&serde_json::from_value(key.clone()).ok()?).ok()
}

/// Checks that the provider made the token for this client and this attempt.
fn check_binding(claims: &Claims, expected: &Expected<'_>) -> Result<(), &'static str> {
    if claims.text("iss") != Some(expected.issuer) {
        return Err("it is from another issuer");
    }
    let has_others = claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.len() > 1);
    if (has_others || claims.get("azp").is_some()) && claims.text("azp") != Some(expected.client_id) {
        return Err("it is for another client");
    }
    match claims.text("nonce") == Some(expected.nonce) {
        true => Ok(()),
        false => Err("it belongs to another sign-in"),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use base64::Engine;
    use base64::prelude::BASE64_URL_SAFE_NO_PAD;
    use jsonwebtoken::{EncodingKey, get_current_timestamp};
    use ring::rand::SystemRandom;
    use ring::signature::{Ed25519KeyPair, KeyPair};

    use super::*;

    const EXPECTED: Expected<'static> =
        Expected { issuer: "https://id.example", client_id: "mq", nonce: "n" };

    /// A provider's key.
    pub struct Signer {
        private: EncodingKey,
        pub public: Value,
    }

    impl Signer {
        pub fn new(id: &str) -> Signer {
            let pair = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).unwrap();
            let x = BASE64_URL_SAFE_NO_PAD
                .encode(Ed25519KeyPair::from_pkcs8(pair.as_ref()).unwrap().public_key());
            let public = json!({ "kty": "OKP", "crv": "Ed25519", "kid": id, "x": x });
            Signer { private: EncodingKey::from_ed_der(pair.as_ref()), public }
        }

        /// A token for [`EXPECTED`], with these changes. A null removes a claim.
        pub fn token(&self, changes: &Value) -> String {
            let kid = self.public["kid"].as_str().map(str::to_owned);
            let header = Header { kid, ..Header::new(Algorithm::EdDSA) };
            jsonwebtoken::encode(&header, &claims(changes), &self.private).unwrap()
        }
    }

    fn claims(changes: &Value) -> Value {
        let exp = get_current_timestamp() + 600;
        let mut claims =
            json!({ "iss": EXPECTED.issuer, "aud": "mq", "sub": "eve", "nonce": "n", "exp": exp });
        let all = claims.as_object_mut().unwrap();
        all.extend(changes.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        claims
    }

    fn refusal(token: &str, keys: &[&Value]) -> Option<&'static str> {
        verify(token, &Keys { keys: keys.iter().copied().cloned().collect() }, &EXPECTED).err()
    }

    #[test]
    fn a_token_with_a_wrong_claim_is_refused() {
        let (signer, now) = (Signer::new("1"), get_current_timestamp());
        let refused = |changes: &Value| refusal(&signer.token(changes), &[&signer.public]);
        for valid in [json!({}), json!({ "aud": ["mq", "x"], "azp": "mq" }), json!({ "nbf": now + 30 })] {
            assert_eq!(refused(&valid), None, "{valid}");
        }
        for (changes, expected) in [
            (json!({ "iss": "https://id.example/" }), "another issuer"),
            (json!({ "iss": [EXPECTED.issuer] }), "another issuer"),
            (json!({ "aud": "x" }), "another client"),
            (json!({ "aud": [] }), "another client"),
            (json!({ "aud": ["mq", "x"] }), "another client"),
            (json!({ "azp": "x" }), "another client"),
            (json!({ "exp": now - 120 }), "expired"),
            (json!({ "nbf": now + 600 }), "not valid yet"),
            (json!({ "nonce": "m" }), "another sign-in"),
            (json!({ "nonce": null }), "another sign-in"),
            (json!({ "iss": null }), "lacks"),
            (json!({ "aud": null }), "lacks"),
            (json!({ "exp": null }), "lacks"),
            (json!({ "sub": null }), "lacks"),
        ] {
            let reason = refused(&changes);
            assert!(reason.is_some_and(|reason| reason.contains(expected)), "{changes}: {reason:?}");
        }
    }

    #[test]
    fn a_token_needs_the_signature_of_a_signing_key_of_the_provider() {
        let (signer, other) = (Signer::new("1"), Signer::new("1"));
        let (token, unsigned) = (signer.token(&json!({})), Some("no key of the provider has signed it"));
        assert_eq!(refusal(&token, &[&json!({ "kty": "new" }), &other.public, &signer.public]), None);
        assert_eq!(refusal(&token, &[&other.public]), unsigned);
        for (field, value) in [("kid", "2"), ("use", "enc"), ("alg", "RS256")] {
            let mut key = signer.public.clone();
            key[field] = value.into();
            assert_eq!(refusal(&token, &[&key]), unsigned, "{field}");
        }
        let encoded = |part: Value| BASE64_URL_SAFE_NO_PAD.encode(part.to_string());
        let parts: Vec<&str> = token.split('.').collect();
        let changed = [parts[0], &encoded(claims(&json!({ "sub": "admin" }))), parts[2]].join(".");
        assert_eq!(refusal(&changed, &[&signer.public]), unsigned);

        let none = format!("{}.{}.", encoded(json!({ "alg": "none" })), parts[1]);
        for text in [&none, "", "a.b.c"] {
            assert_eq!(refusal(text, &[&signer.public]), Some("it is not signed by a known algorithm"));
        }
        let shared =
            jsonwebtoken::encode(&Header::default(), &claims(&json!({})), &EncodingKey::from_secret(b"k"));
        let reason = refusal(&shared.unwrap(), &[&json!({ "kty": "oct", "k": "aw" })]);
        assert!(reason.unwrap().contains("shared secret"));
    }
}
