//! Encrypts the secrets of users, which the Raft group `meta` stores. Every node has the key; the log does not contain it.
//!
//! Secrets are encrypted, not hashed, because a signature can only be checked with the secret itself. An encrypted secret is
//! bound to its user's name: it does not decrypt in the row of another user.
//!
//! ```text
//! u8 version, 1 | 12 bytes nonce | the secret, ChaCha20-Poly1305 (RFC 8439) with the user's name as associated data | 16 bytes tag
//! ```

use std::fmt;
use std::path::Path;

use ring::aead::{self, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use thiserror::Error;

const VERSION: u8 = 1;
/// Length of the key in bytes.
pub const KEY_BYTES: usize = 32;

/// The cluster's key for the secrets of its users. Every node has the same file.
pub struct SecretsKey(LessSafeKey);

/// A key or an encrypted secret that cannot be used.
#[derive(Debug, Error)]
pub enum SecretsKeyError {
    /// The file of the key cannot be read.
    #[error("cannot use the secrets key {path}: {source}")]
    File {
        /// The file.
        path: String,
        /// The error of the file system.
        source: std::io::Error,
    },
    /// The file does not contain a key.
    #[error("{path} is not a secrets key: expected {KEY_BYTES} bytes as {} hex digits (create one with `ledgermq acl new-key`)", 2 * KEY_BYTES)]
    NoKey {
        /// The file.
        path: String,
    },
    /// The secret was encrypted with another key or for another user, or it is damaged.
    #[error(
        "cannot decrypt a secret: this node has another key. Give every node the same file in access.secrets_key"
    )]
    Opened,
    /// The system has no random bytes.
    #[error("the system has no random bytes")]
    Random,
}

impl fmt::Debug for SecretsKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("SecretsKey(..)")
    }
}

impl SecretsKey {
    /// The key with these bytes.
    pub fn of_bytes(bytes: &[u8; KEY_BYTES]) -> SecretsKey {
        SecretsKey(LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, bytes).expect("the length is right")))
    }

    /// Reads the key from a file with hex digits. It may end with a line break.
    ///
    /// # Errors
    /// [`SecretsKeyError::File`], [`SecretsKeyError::NoKey`].
    pub fn read(path: &Path) -> Result<SecretsKey, SecretsKeyError> {
        let named = path.display().to_string();
        let text = crate::text::read(path)
            .map_err(|source| SecretsKeyError::File { path: named.clone(), source })?;
        let digits: Option<Vec<u8>> =
            text.trim_end().chars().map(|digit| digit.to_digit(16).map(|it| it as u8)).collect();
        let bytes: Vec<u8> = digits
            .unwrap_or_default()
            .chunks(2)
            .filter(|pair| pair.len() == 2)
            .map(|pair| pair[0] << 4 | pair[1])
            .collect();
        match <[u8; KEY_BYTES]>::try_from(bytes) {
            Ok(bytes) if text.trim_end().len() == 2 * KEY_BYTES => Ok(SecretsKey::of_bytes(&bytes)),
            _ => Err(SecretsKeyError::NoKey { path: named }),
        }
    }

    /// Creates a key in a new file that only its owner can read.
    ///
    /// # Errors
    /// [`SecretsKeyError::File`], also if the file exists.
    pub fn make(path: &Path) -> Result<(), SecretsKeyError> {
        use std::io::Write;
        use std::os::unix::fs::OpenOptionsExt;
        let failed = |source| SecretsKeyError::File { path: path.display().to_string(), source };
        if let Some(parent) = path.parent() {
            std::fs::create_dir_all(parent).map_err(failed)?;
        }
        let mut file =
            std::fs::File::options().write(true).create_new(true).mode(0o600).open(path).map_err(failed)?;
        file.write_all(SecretsKey::text()?.as_bytes()).and_then(|()| file.sync_all()).map_err(failed)
    }

    /// A new key in the format of its file.
    ///
    /// # Errors
    /// [`SecretsKeyError::Random`].
    pub fn text() -> Result<String, SecretsKeyError> {
        let mut bytes = [0; KEY_BYTES];
        SystemRandom::new().fill(&mut bytes).map_err(|_| SecretsKeyError::Random)?;
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(digits + "\n")
    }

    /// Eight hex digits that tell keys apart, and do not help to find the key.
    pub fn fingerprint(&self) -> String {
        // The fixed nonce is safe because it always seals the same empty text.
        let nonce = Nonce::assume_unique_for_key([0; aead::NONCE_LEN]);
        let tag = self.0.seal_in_place_separate_tag(nonce, Aad::empty(), &mut []).expect("the text is empty");
        tag.as_ref()[..4].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// Encrypts a user's secret.
    ///
    /// # Errors
    /// [`SecretsKeyError::Random`].
    pub fn seal(&self, user: &str, secret: &[u8]) -> Result<Vec<u8>, SecretsKeyError> {
        let mut nonce = [0; aead::NONCE_LEN];
        SystemRandom::new().fill(&mut nonce).map_err(|_| SecretsKeyError::Random)?;
        let mut sealed = secret.to_vec();
        let unique = Nonce::assume_unique_for_key(nonce);
        self.0
            .seal_in_place_append_tag(unique, Aad::from(user.as_bytes()), &mut sealed)
            .expect("a secret is short enough");
        Ok([&[VERSION][..], &nonce, &sealed].concat())
    }

    /// Decrypts a user's secret.
    ///
    /// # Errors
    /// [`SecretsKeyError::Opened`].
    pub fn open(&self, user: &str, sealed: &[u8]) -> Result<Vec<u8>, SecretsKeyError> {
        let (version, rest) = sealed.split_first().ok_or(SecretsKeyError::Opened)?;
        let (nonce, rest) = rest.split_first_chunk().ok_or(SecretsKeyError::Opened)?;
        if *version != VERSION {
            return Err(SecretsKeyError::Opened);
        }
        let mut opened = rest.to_vec();
        let aad = Aad::from(user.as_bytes());
        let secret = self.0.open_in_place(Nonce::assume_unique_for_key(*nonce), aad, &mut opened);
        let length = secret.map_err(|_| SecretsKeyError::Opened)?.len();
        opened.truncate(length);
        Ok(opened)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_opened_by_its_key_for_its_user_only() {
        let (key, other) = (SecretsKey::of_bytes(&[7; 32]), SecretsKey::of_bytes(&[8; 32]));
        let sealed = key.seal("shop", b"secret").unwrap();
        assert_eq!(key.open("shop", &sealed).unwrap(), b"secret");
        assert!(key.open("admin", &sealed).is_err() && other.open("shop", &sealed).is_err());
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert!(key.open("shop", &damaged).is_err(), "byte {at}");
        }
        for short in 0..sealed.len() {
            assert!(key.open("shop", &sealed[..short]).is_err());
        }
        assert!(!sealed.windows(6).any(|part| part == b"secret"));
        assert_ne!(key.seal("shop", b"secret").unwrap(), sealed, "each has a nonce of its own");
    }

    #[test]
    fn a_key_is_made_once_for_its_owner_only() {
        use std::os::unix::fs::PermissionsExt;
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("deep").join("key");
        SecretsKey::make(&path).unwrap();
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        let sealed = SecretsKey::read(&path).unwrap().seal("u", b"s").unwrap();
        assert!(SecretsKey::make(&path).is_err(), "a new key would lock out all users");
        assert_eq!(SecretsKey::read(&path).unwrap().open("u", &sealed).unwrap(), b"s");
    }

    #[test]
    fn only_equal_keys_have_the_same_fingerprint() {
        let [first, same, other] = [7, 7, 8].map(|byte| SecretsKey::of_bytes(&[byte; 32]).fingerprint());
        assert!(first == same && first != other, "{first} {same} {other}");
    }

    #[test]
    fn a_key_is_read_from_hex() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("key");
        std::fs::write(&path, format!("{}\n", "07".repeat(32))).unwrap();
        let sealed = SecretsKey::of_bytes(&[7; 32]).seal("u", b"s").unwrap();
        assert_eq!(SecretsKey::read(&path).unwrap().open("u", &sealed).unwrap(), b"s");
        for wrong in ["", "07", &"0g".repeat(32), &"07".repeat(33), &format!("{}0", "07".repeat(32))] {
            std::fs::write(&path, wrong).unwrap();
            let error = SecretsKey::read(&path).unwrap_err();
            assert!(error.to_string().contains("new-key"), "{wrong:?}: {error}");
        }
        assert!(SecretsKey::read(&scratch.path().join("none")).unwrap_err().to_string().contains("none"));
        assert_eq!(format!("{:?}", SecretsKey::of_bytes(&[7; 32])), "SecretsKey(..)");
    }
}
