//! Reads text files in common encodings, and names characters that are invisible or look like others.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use crate::limits::{
    PARSED_BYTES_MAX, PARSED_BYTES_PER_BYTE, PARSED_BYTES_PER_SIGN, PARSED_BYTES_PER_TABLE,
    TEXT_FILE_BYTES_MAX,
};

/// Reads a text file in UTF-8, or in UTF-16 with a byte order mark. All line breaks become `\n`.
///
/// # Errors
/// I/O errors of the system; [`io::ErrorKind::InvalidData`] for a file in another encoding, or one that is too large.
pub fn read(path: &Path) -> io::Result<String> {
    let text = read_from(File::open(path)?, TEXT_FILE_BYTES_MAX)?;
    check_parsable(&text)?;
    Ok(text)
}

/// As [`read`], for any input, and without [`check_parsable`].
///
/// # Errors
/// See [`read`].
pub fn read_from(input: impl Read, bytes_max: u64) -> io::Result<String> {
    decode(&bounded(input, bytes_max)?).map_err(invalid)
}

/// Every text that is parsed into a tree comes through here: the parser of TOML has no limit of its own, and needs up to some
/// hundred bytes for a byte.
///
/// # Errors
/// If the tree could need more than the limit.
pub fn check_parsable(text: &str) -> io::Result<()> {
    let mut parsed_bytes = text.len() * PARSED_BYTES_PER_BYTE;
    for byte in text.bytes() {
        parsed_bytes += match byte {
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'-' => 0,
            b'.' | b'[' | b'{' => PARSED_BYTES_PER_TABLE,
            _ => PARSED_BYTES_PER_SIGN,
        };
        if parsed_bytes > PARSED_BYTES_MAX {
            return Err(invalid(
                "it is too large to be parsed: check that it is the right file, or split it",
            ));
        }
    }
    Ok(())
}

/// The bytes of a file that [`read`] would not find too large.
///
/// # Errors
/// See [`read`].
pub fn bytes(path: &Path) -> io::Result<Vec<u8>> {
    bounded(File::open(path)?, TEXT_FILE_BYTES_MAX)
}

fn bounded(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match input.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
        true => Err(invalid(format!("it is larger than {} MiB", bytes_max >> 20))),
        false => Ok(bytes),
    }
}

fn invalid(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

/// Decodes the content of a text file: see [`read`].
///
/// # Errors
/// A message for people, with the position of the first invalid byte.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes)?,
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest)?,
        _ => utf8(bytes)?,
    };
    match text.find('\0') {
        Some(at) => {
            Err(format!("{} has a zero byte, as UTF-16 does: save the file as UTF-8", place(&text, at)))
        }
        None => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    let valid = match std::str::from_utf8(bytes) {
        Ok(text) => return Ok(text.to_owned()),
        Err(error) => error.valid_up_to(),
    };
    let before = String::from_utf8_lossy(&bytes[..valid]);
    let place = place(&before, before.len());
    Err(format!("{place} has the byte 0x{:02X}, which is not UTF-8: save the file as UTF-8", bytes[valid]))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, odd) = bytes.as_chunks::<2>();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    match String::from_utf16(&units) {
        Ok(text) if odd.is_empty() => Ok(text),
        _ => Err("the file starts as UTF-16 but has invalid characters: save it as UTF-8".to_owned()),
    }
}

/// Line and column of a byte in a text, both counted from 1.
pub fn place(text: &str, at: usize) -> String {
    let before = text.get(..at).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {line}, column {column}")
}

/// The name of a character for error messages, such as `a no-break space (U+00A0)`.
pub fn name(c: char) -> String {
    let code = u32::from(c);
    match c {
        ' ' => "a space".to_owned(),
        '\n' | '\r' => "a line break".to_owned(),
        '\t' => "a tab".to_owned(),
        _ => match lookalike(c) {
            Some((name, _)) => format!("{name} (U+{code:04X})"),
            None => format!("`{c}` (U+{code:04X})"),
        },
    }
}

/// The name of a character that is invisible or looks like another, and the remedy. Word processors, chats and web pages insert
/// such characters instead of the typed ones.
pub fn lookalike(c: char) -> Option<(&'static str, &'static str)> {
    Some(match c {
        '\n' | '\r' | '\t' | ' '..='~' => return None,
        '\u{a0}' | '\u{2007}' | '\u{202f}' => ("a no-break space", "write a space"),
        '\u{ad}'
        | '\u{200b}'..='\u{200f}'
        | '\u{202a}'..='\u{202e}'
        | '\u{2060}'..='\u{2064}'
        | '\u{feff}' => ("an invisible character", "delete it"),
        '\u{2018}'..='\u{201b}' | '\u{2032}' => ("a curly quote", "write '"),
        '\u{201c}'..='\u{201f}' | '\u{2033}' | '\u{ab}' | '\u{bb}' => ("a curly quote", "write \""),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => ("a long dash", "write -"),
        '\u{ff01}'..='\u{ff5e}' => ("a full-width character", "write the ordinary one"),
        _ if c.is_whitespace() => ("an unusual space", "write a space"),
        _ if c.is_control() => ("a control character", "delete it"),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, mark: [u8; 2], bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        mark.into_iter().chain(text.encode_utf16().flat_map(bytes)).collect()
    }

    #[test]
    fn a_text_is_the_same_however_it_was_saved() {
        let windows = "name = \"ü\"\r\nid = 1\r\n";
        let saved = [
            windows.replace('\r', "").into_bytes(),
            windows.replace('\n', "").into_bytes(),
            windows.into(),
            format!("\u{feff}{windows}").into_bytes(),
            utf16(windows, [0xff, 0xfe], u16::to_le_bytes),
            utf16(windows, [0xfe, 0xff], u16::to_be_bytes),
        ];
        for bytes in saved {
            assert_eq!(decode(&bytes).as_deref(), Ok("name = \"ü\"\nid = 1\n"), "{bytes:?}");
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn another_encoding_is_refused_at_its_first_byte() {
        let latin1 = decode(b"id = 1\nname = \"\xfc\"\n").unwrap_err();
        assert!(latin1.starts_with("line 2, column 9 has the byte 0xFC"), "{latin1}");
        let unmarked = decode(b"i\0d\0").unwrap_err();
        assert!(unmarked.starts_with("line 1, column 2") && unmarked.contains("UTF-16"), "{unmarked}");
        let cut = decode(&[0xff, 0xfe, b'a', 0, b'b']).unwrap_err();
        assert!(cut.contains("UTF-16"), "{cut}");
        let scratch = tempfile::tempdir().unwrap();
        let path = scratch.path().join("latin1");
        std::fs::write(&path, b"\xfc").unwrap();
        assert_eq!(read(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn characters_have_names_if_nobody_sees_them() {
        assert_eq!(name('\u{a0}'), "a no-break space (U+00A0)");
        assert_eq!(name('\u{201c}'), "a curly quote (U+201C)");
        assert_eq!(name('\u{3000}'), "an unusual space (U+3000)");
        assert_eq!(name('\u{7}'), "a control character (U+0007)");
        assert_eq!(name('ü'), "`ü` (U+00FC)");
        for plain in ['a', ' ', '~', '\t', '\n', 'ü', '中'] {
            assert_eq!(lookalike(plain), None, "{plain:?}");
        }
    }
}
