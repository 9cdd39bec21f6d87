//! Prints message bodies: text as text, other bytes in hex. Compressed bodies are decompressed first.

use std::borrow::Cow;
use std::io::{ErrorKind, Read};

use flate2::read::{GzDecoder, ZlibDecoder};
use serde_json::{Map, Value};
use wire::hex::hex;

use super::limits::BODY_BYTES_MAX;

/// Maximum size of a decompressed body. A larger one is printed compressed.
const UNPACKED_BYTES_MAX: usize = 64 << 20;
/// The first bytes of a gzip file.
const GZIP: [u8; 2] = [0x1f, 0x8b];
/// The first byte of zlib, which clients of RocketMQ 4 use. The protocol calls both gzip.
const ZLIB: u8 = 0x78;

/// Whether a body is compressed with zlib. The first two bytes may also begin a text.
fn is_zlib(body: &[u8]) -> bool {
    let is_binary = || std::str::from_utf8(body).is_err_and(|error| error.error_len().is_some());
    matches!(body, [ZLIB, 0x01 | 0x5e | 0x9c | 0xda, ..]) && is_binary()
}

/// Decompresses a body, up to `most` bytes. The flag says whether these are all. `None` if it is not compressed, or is damaged.
fn decompressed(body: &[u8], most: usize) -> Option<(Vec<u8>, bool)> {
    // One more than the limit, to see whether there are more.
    let limit = most as u64 + 1;
    let mut plain = Vec::new();
    let read = if body.starts_with(&GZIP) {
        GzDecoder::new(body).take(limit).read_to_end(&mut plain)
    } else if is_zlib(body) {
        ZlibDecoder::new(body).take(limit).read_to_end(&mut plain)
    } else {
        return None;
    };
    let is_whole = match read {
        Ok(_) => plain.len() <= most,
        Err(error) if error.kind() == ErrorKind::UnexpectedEof && !plain.is_empty() => false,
        Err(_) => return None,
    };
    plain.truncate(most);
    Some((plain, is_whole))
}

/// The decompressed body and `true` if it was compressed; otherwise the body as it is.
fn unpacked(body: &[u8]) -> (Cow<'_, [u8]>, bool) {
    match decompressed(body, UNPACKED_BYTES_MAX) {
        Some((plain, true)) => (plain.into(), true),
        _ => (body.into(), false),
    }
}

/// Whether the body contains a text, once it is decompressed.
pub fn contains(body: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(&unpacked(body).0).contains(text)
}

/// The start of a body in one line: as text, or its first bytes in hex. The body may be truncated.
pub fn line(body: &[u8], characters: usize) -> String {
    // A character has four bytes at most.
    let most = characters * 4;
    let decompressed = decompressed(body, most);
    let plain = decompressed.as_ref().map_or(body, |(plain, _)| plain.as_slice());
    let start = &plain[..plain.len().min(most)];
    let text = match std::str::from_utf8(start) {
        Ok(text) => text,
        // Only the last character is incomplete.
        Err(error) if error.error_len().is_none() => {
            std::str::from_utf8(&start[..error.valid_up_to()]).unwrap_or_default()
        }
        Err(_) => return format!("(binary) {}", hex(&start[..start.len().min(characters / 3)])),
    };
    let words = text.split(|letter: char| letter.is_whitespace() || letter.is_control());
    let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
    words.join(" ").chars().take(characters).collect()
}

/// Adds `body` if it is text, otherwise `body_hex`; and `body_encoding` if the text was compressed.
pub fn put(body: &[u8], fields: &mut Map<String, Value>) {
    let (plain, was_packed) = unpacked(body);
    match std::str::from_utf8(&plain) {
        Ok(text) => {
            fields.insert("body".to_owned(), text.into());
            if was_packed {
                fields.insert("body_encoding".to_owned(), "gzip".into());
            }
        }
        Err(_) => {
            fields.insert("body_hex".to_owned(), hex(body).into());
        }
    }
}

/// Adds `body` or `body_hex` with the bytes that the application sent. Unlike [`put`] it does not guess: the application may have
/// sent a gzip file. A body that its client compressed stays so, with `gzip`, if it could not be sent again otherwise.
pub fn put_exact(body: &[u8], is_compressed: bool, fields: &mut Map<String, Value>) {
    let plain = is_compressed.then(|| undone(body, BODY_BYTES_MAX as usize)).flatten();
    if is_compressed && plain.is_none() {
        fields.insert("gzip".to_owned(), true.into());
    }
    let bytes = plain.as_deref().unwrap_or(body);
    match std::str::from_utf8(bytes) {
        Ok(text) => fields.insert("body".to_owned(), text.into()),
        Err(_) => fields.insert("body_hex".to_owned(), hex(bytes).into()),
    };
}

/// The bytes that the application sent: without the compression of its client.
pub fn exact(body: &[u8], is_compressed: bool) -> Cow<'_, [u8]> {
    is_compressed.then(|| undone(body, UNPACKED_BYTES_MAX)).flatten().map_or(body.into(), Cow::Owned)
}

/// The whole decompressed body, if it has at most `most` bytes.
fn undone(body: &[u8], most: usize) -> Option<Vec<u8>> {
    decompressed(body, most).and_then(|(plain, is_whole)| is_whole.then_some(plain))
}

/// The body as text, or a description of its bytes.
pub fn text(body: &[u8]) -> Cow<'_, str> {
    let (plain, _) = unpacked(body);
    match plain {
        Cow::Borrowed(bytes) => match std::str::from_utf8(bytes) {
            Ok(text) => text.into(),
            Err(_) => binary(bytes).into(),
        },
        Cow::Owned(bytes) => String::from_utf8(bytes).unwrap_or_else(|error| binary(error.as_bytes())).into(),
    }
}

fn binary(bytes: &[u8]) -> String {
    const SHOWN: usize = 32;
    let more = if bytes.len() > SHOWN { "..." } else { "" };
    let shown = hex(&bytes[..bytes.len().min(SHOWN)]);
    format!("({} bytes of binary data: {shown}{more}; save them with --out FILE)", bytes.len())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::{GzEncoder, ZlibEncoder};

    use super::*;

    fn fields(body: &[u8]) -> Value {
        let mut fields = Map::new();
        put(body, &mut fields);
        fields.into()
    }

    #[test]
    fn no_byte_is_lost() {
        assert_eq!(fields(b"hello"), serde_json::json!({ "body": "hello" }));
        assert_eq!(fields(&[0xff, 0]), serde_json::json!({ "body_hex": "ff00" }));
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        packed.write_all(b"hello").unwrap();
        let packed = packed.finish().unwrap();
        assert_eq!(fields(&packed), serde_json::json!({ "body": "hello", "body_encoding": "gzip" }));
        assert_eq!(text(&packed), "hello");
        assert_eq!(
            fields(&GZIP),
            serde_json::json!({ "body_hex": "1f8b" }),
            "only the first bytes are those of gzip"
        );
        assert!(text(&[0xff; 99]).starts_with("(99 bytes of binary data: ffff"));
        assert!(contains(&packed, "ell") && contains(b"hello", "ell") && !contains(&packed, "x"));
        assert_eq!(line(&packed[..packed.len() - 9], 3), "hel", "the end of the body is missing");
    }

    #[test]
    fn an_export_undoes_only_the_compression_of_a_client() {
        let packed = |plain: &[u8]| {
            let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
            packed.write_all(plain).unwrap();
            packed.finish().unwrap()
        };
        let exact = |body: &[u8], is_compressed| {
            let mut fields = Map::new();
            put_exact(body, is_compressed, &mut fields);
            Value::from(fields)
        };
        let (small, large) = (packed(b"hello"), packed(&vec![0; BODY_BYTES_MAX as usize + 1]));
        assert_eq!(exact(&small, true), serde_json::json!({ "body": "hello" }));
        assert_eq!(exact(&small, false), serde_json::json!({ "body_hex": hex(&small) }));
        assert_eq!(exact(&large, true), serde_json::json!({ "body_hex": hex(&large), "gzip": true }));
    }

    #[test]
    fn a_body_from_a_client_of_rocketmq_4_is_readable() {
        for level in [1, 5, 9] {
            let mut packed = ZlibEncoder::new(Vec::new(), Compression::new(level));
            packed.write_all("{\"état\": 1}".repeat(50).as_bytes()).unwrap();
            let packed = packed.finish().unwrap();
            assert!(text(&packed).starts_with("{\"état\": 1}{"), "{packed:x?}");
            assert_eq!(line(&packed[..packed.len() - 9], 3), "{\"é", "the end of the body is missing");
        }
        assert_eq!((text(b"x^2 + y^2"), line(b"x^2 + y^2", 60)), ("x^2 + y^2".into(), "x^2 + y^2".into()));
    }

    #[test]
    fn a_line_has_the_start_of_a_body() {
        assert_eq!(line(b"{\n  \"a\": 1,\r\n\t\"b\": 2\n}\n", 60), "{ \"a\": 1, \"b\": 2 }");
        assert_eq!(line("订单已创建".as_bytes(), 3), "订单已");
        assert_eq!(line(&"é".as_bytes()[..1], 3), "");
        assert_eq!(line(b"red\x1b[31m", 60), "red [31m", "a terminal must not obey a message");
        assert_eq!(line(&[0xff; 99], 6), "(binary) ffff");
    }
}
