//! Generates, checks and reads the secrets of users.

use std::io;
use std::path::Path;

use errors::ErrorText;
use ring::rand::{SecureRandom, SystemRandom};

use crate::text;

/// The user name of the first administrator.
pub const FIRST_ADMINISTRATOR: &str = "admin";

/// Random bytes in a generated secret: slightly more than HMAC-SHA1 can use.
const BYTES: usize = 24;
/// Shortest secret. An attacker could guess a shorter one from a single signature.
const LENGTH_MIN: usize = 16;
const LENGTH_MAX: usize = 256;

/// A new random secret in hex.
///
/// # Panics
/// If the system has no random bytes: nothing is safe without them.
pub fn new() -> String {
    let mut bytes = [0; BYTES];
    SystemRandom::new().fill(&mut bytes).expect("the system gives random bytes");
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Checks the length and the characters of a secret.
///
/// # Errors
/// A message for people. It does not contain the secret.
pub fn check(secret: &str) -> Result<(), ErrorText> {
    let rule = errors::secret_letters(LENGTH_MIN, LENGTH_MAX);
    if let Some((at, stray)) = secret.char_indices().find(|(_, c)| !c.is_ascii_graphic()) {
        // The name of a letter would show a part of the secret.
        let stray = if stray.is_alphanumeric() { "another letter".to_owned() } else { text::name(stray) };
        return Err(errors::text!("{rule}: {} has {stray}", text::place(secret, at)));
    }
    match (LENGTH_MIN..=LENGTH_MAX).contains(&secret.len()) {
        true => Ok(()),
        false => Err(rule),
    }
}

/// Reads a secret from a file, without the spaces and line breaks around it.
///
/// # Errors
/// See [`text::read`].
pub fn read(path: &Path) -> io::Result<String> {
    Ok(text::read(path)?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_made_will_do_and_is_never_the_same() {
        let (one, other) = (new(), new());
        assert_ne!(one, other);
        assert_eq!((one.len(), check(&one)), (48, Ok(())));
    }

    #[test]
    fn what_can_be_guessed_or_not_be_written_is_refused() {
        for wrong in
            ["", "short", "fifteen-letters", "with a blank in it", &"x".repeat(257), "ümläüte-are-not-ok"]
        {
            assert!(check(wrong).is_err(), "{wrong:?} was taken");
        }
        assert!(check("sixteen-letters.").is_ok());
        let pasted = check("sixteen-letters.\u{a0}").unwrap_err();
        assert!(pasted.ends_with("line 1, column 17 has a no-break space (U+00A0)"), "{pasted}");
        let letter = check("sixteen-lettérs.").unwrap_err();
        assert!(
            letter.ends_with("column 13 has another letter"),
            "the error shows a part of the secret: {letter}"
        );
    }

    #[test]
    fn a_file_has_a_secret_whatever_is_around_it() {
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("secret");
        let by_power_shell: Vec<u8> =
            "\u{feff}sixteen-letters.\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [b"sixteen-letters.".to_vec(), b" sixteen-letters.\r\n\n".to_vec(), by_power_shell] {
            std::fs::write(&path, bytes).unwrap();
            assert_eq!(read(&path).unwrap(), "sixteen-letters.");
        }
    }
}
