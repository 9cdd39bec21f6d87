//! Bytes as hexadecimal digits. Each receipt handle and message id is read and written by these functions.

const DIGITS: &[u8; 16] = b"0123456789abcdef";
/// The value of each digit in either case; [`NO_DIGIT`] for all other bytes.
static VALUES: [u8; 256] = values();
const NO_DIGIT: u8 = 0xFF;

const fn values() -> [u8; 256] {
    let mut values = [NO_DIGIT; 256];
    let mut value = 0;
    while value < DIGITS.len() {
        values[DIGITS[value] as usize] = value as u8;
        values[DIGITS[value].to_ascii_uppercase() as usize] = value as u8;
        value += 1;
    }
    values
}

/// Two digits for each byte.
pub fn hex(bytes: &[u8]) -> String {
    let mut text = Vec::with_capacity(2 * bytes.len());
    for byte in bytes {
        text.extend_from_slice(&[DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]]);
    }
    String::from_utf8(text).expect("digits are ASCII")
}

/// Bytes from digits in either case, two each; `None` for anything else.
pub fn unhex(text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = vec![0; text.len() / 2];
    read(text, &mut bytes).then_some(bytes)
}

/// As [`unhex`], for a known number of bytes.
pub fn unhex_exact<const BYTES: usize>(text: &[u8]) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    read(text, &mut bytes).then_some(bytes)
}

/// Whether `text` has two digits for each of the bytes.
fn read(text: &[u8], bytes: &mut [u8]) -> bool {
    if text.len() != 2 * bytes.len() {
        return false;
    }
    // The values of digits are below 16. Looking at all of them together, once, saves a branch for each.
    let mut seen = 0;
    for (pair, byte) in text.as_chunks::<2>().0.iter().zip(bytes) {
        let (high, low) = (VALUES[usize::from(pair[0])], VALUES[usize::from(pair[1])]);
        seen |= high | low;
        *byte = (high << 4) | (low & 15);
    }
    seen < 16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_has_two_digits() {
        assert_eq!(hex(&[0x00, 0x0f, 0xa5, 0xff]), "000fa5ff");
        assert_eq!(hex(&[]), "");
    }

    #[test]
    fn bytes_read_back_in_either_case() {
        let all: Vec<u8> = (0..=255).collect();
        assert_eq!(unhex(hex(&all).as_bytes()), Some(all.clone()));
        assert_eq!(unhex(hex(&all).to_uppercase().as_bytes()), Some(all));
        assert_eq!(unhex_exact(b"0fA5"), Some([0x0f, 0xa5]));
    }

    #[test]
    fn anything_else_is_no_number() {
        for text in ["0", "0g", "g0", "é", " 1", "+1", "00:0", "0/"] {
            assert_eq!(unhex(text.as_bytes()), None, "{text}");
        }
        assert_eq!(unhex_exact::<2>(b"00"), None);
        assert_eq!(unhex_exact::<2>(b"000000"), None);
    }
}
