//! Prints message bodies: text as text, other bytes in hex. Compressed bodies are decompressed first.

use std::borrow::Cow;

use serde_json::{Map, Value};
use wire::hex::hex;
use wire::packed::{self, GZIP, ZLIB};
use wire::printable::one_line;

use super::limits::BODY_BYTES_MAX;

/// Maximum size of a decompressed body. A larger one is printed compressed.
const UNPACKED_BYTES_MAX: usize = 64 << 20;

/// Whether a body seems to be compressed. The first two bytes of zlib may also begin a text.
fn seems_packed(body: &[u8]) -> bool {
    let is_binary = || std::str::from_utf8(body).is_err_and(|error| error.error_len().is_some());
    body.starts_with(&GZIP) || (matches!(body, [ZLIB, 0x01 | 0x5e | 0x9c | 0xda, ..]) && is_binary())
}

/// The decompressed body if it was compressed; otherwise the body as it is, which is borrowed.
fn unpacked(body: &[u8]) -> Cow<'_, [u8]> {
    undone(body, UNPACKED_BYTES_MAX).map_or(body.into(), Cow::Owned)
}

/// Whether the body contains a text, once it is decompressed.
pub fn contains(body: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(&unpacked(body)).contains(text)
}

/// The start of a body in one line: as text, or its first bytes in hex. The body may be truncated.
pub fn line(body: &[u8], characters: usize) -> String {
    // A character has four bytes at most.
    let most = characters * 4;
    let decompressed = seems_packed(body).then(|| packed::start(body, most)).flatten();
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

/// Adds `body` and `body_encoding` if the body is compressed text. Otherwise as [`put_stored`].
pub fn put(body: &[u8], is_compressed: bool, fields: &mut Map<String, Value>) {
    match undone(body, UNPACKED_BYTES_MAX).and_then(|plain| String::from_utf8(plain).ok()) {
        Some(text) => {
            fields.insert("body".to_owned(), text.into());
            fields.insert("body_encoding".to_owned(), "gzip".into());
        }
        None => put_stored(body, is_compressed, fields),
    }
}

/// Adds the bytes that the application sent. Unlike [`put`] it does not guess: the application may have sent a gzip file. A body
/// that its client compressed stays so if it could not be sent again otherwise.
pub fn put_exact(body: &[u8], is_compressed: bool, fields: &mut Map<String, Value>) {
    match is_compressed.then(|| undone(body, BODY_BYTES_MAX as usize)).flatten() {
        // An empty body would delete its key in a compacted topic.
        Some(plain) if !plain.is_empty() => put_stored(&plain, false, fields),
        _ => put_stored(body, is_compressed, fields),
    }
}

/// Adds `body` if the bytes are text, otherwise `body_hex`; and `gzip` if the producer's client has compressed them.
pub fn put_stored(body: &[u8], is_compressed: bool, fields: &mut Map<String, Value>) {
    if is_compressed {
        fields.insert("gzip".to_owned(), true.into());
    }
    match std::str::from_utf8(body) {
        Ok(text) => fields.insert("body".to_owned(), text.into()),
        Err(_) => fields.insert("body_hex".to_owned(), hex(body).into()),
    };
}

/// The bytes that the application sent: without the compression of its client. `None` if that cannot be undone.
pub fn exact(body: &[u8], is_compressed: bool) -> Option<Cow<'_, [u8]>> {
    if is_compressed { undone(body, UNPACKED_BYTES_MAX).map(Cow::Owned) } else { Some(body.into()) }
}

/// The whole decompressed body, if it has at most `most` bytes.
fn undone(body: &[u8], most: usize) -> Option<Vec<u8>> {
    seems_packed(body).then(|| packed::whole(body, most)).flatten()
}

/// The body as text, or a description of its bytes.
pub fn text(body: &[u8]) -> String {
    described(&unpacked(body))
}

/// The [`text`] of a body, and below it one line with the facts about its message.
pub fn above_facts(body: &[u8], mut facts: Vec<String>) -> String {
    let plain = unpacked(body);
    facts.extend(matches!(plain, Cow::Owned(_)).then(|| "body decompressed".to_owned()));
    format!("{}\n  {}", described(&plain), one_line(&facts.join(", ")))
}

fn described(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(|_| binary(bytes), str::to_owned)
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
        put(body, false, &mut fields);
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
    fn a_compressed_body_is_printed_whole_or_as_it_is() {
        let (mut gzip, mut zlib) = (
            GzEncoder::new(Vec::new(), Compression::fast()),
            ZlibEncoder::new(Vec::new(), Compression::fast()),
        );
        gzip.write_all(b"hello").and_then(|()| zlib.write_all(b"hello")).unwrap();
        let (gzip, zlib) = (gzip.finish().unwrap(), zlib.finish().unwrap());
        assert_eq!(fields(&gzip.repeat(2))["body"], "hellohello");
        assert_eq!(exact(&gzip.repeat(2), true).as_deref(), Some(&b"hellohello"[..]));
        let mut others = vec![zlib.repeat(2), [&gzip[..], &zlib[..]].concat()];
        for packed in [&gzip[..], &zlib[..]] {
            others.extend(
                [&b"\0"[..], b"\x1f\x8b", b"a longer text after the end"].map(|rest| [packed, rest].concat()),
            );
            others.push(packed[..packed.len() - 1].to_vec());
        }
        for body in others {
            assert_eq!(exact(&body, true), None, "{body:x?}");
            for put in [put, put_exact, put_stored] {
                let mut fields = Map::new();
                put(&body, true, &mut fields);
                assert_eq!(Value::from(fields), serde_json::json!({ "body_hex": hex(&body), "gzip": true }));
            }
        }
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
        let empty = packed(b"");
        assert_eq!(exact(&empty, true), serde_json::json!({ "body_hex": hex(&empty), "gzip": true }));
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
