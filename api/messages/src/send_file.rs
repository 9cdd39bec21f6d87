//! Reads the messages of `ledgermq send --from-file`: one JSON object a line, as `dlq export` and `receive -o json` print them.

use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use serde::Deserialize;
use terminal::exit::Failure;
use wire::hex::unhex;

use super::limits::{BODY_BYTES_MAX, FILE_BYTES_MAX};

/// The parts of a message that its producer chooses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub body: Vec<u8>,
    pub is_compressed: bool,
    pub tag: Option<String>,
    pub keys: Vec<String>,
    pub message_group: Option<String>,
    pub properties: HashMap<String, String>,
}

/// A line of the file. Its other fields describe the old message, and are ignored.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Line {
    body: Option<String>,
    body_hex: Option<String>,
    body_truncated: bool,
    gzip: bool,
    tag: Option<String>,
    keys: Vec<String>,
    message_group: Option<String>,
    properties: HashMap<String, String>,
}

/// Reads all messages of a file; `-` is standard input.
pub fn read(path: &Path) -> Result<Vec<Content>, Failure> {
    if path == Path::new("-") {
        return read_lines(std::io::stdin(), "standard input");
    }
    let name = path.display().to_string();
    read_lines(
        File::open(path).map_err(|error| Failure::Usage(format!("cannot read {name}: {error}")))?,
        &name,
    )
}

fn read_lines(input: impl Read, name: &str) -> Result<Vec<Content>, Failure> {
    let (mut contents, mut bytes) = (Vec::new(), 0);
    for (number, line) in (1_u64..).zip(BufReader::new(input.take(FILE_BYTES_MAX + 1)).split(b'\n')) {
        let line = line.map_err(|error| Failure::io(format!("read {name}"), &error))?;
        bytes += line.len() as u64 + 1;
        if bytes > FILE_BYTES_MAX {
            let large = Failure::Usage(format!("{name} is larger than {FILE_BYTES_MAX} bytes"));
            return Err(large.advise("split it with `split -C 500M`, and send each part"));
        }
        if !line.trim_ascii().is_empty() {
            contents.push(content(&line).map_err(|why| {
                Failure::Usage(format!("line {number} of {name} {why}; nothing was sent"))
                    .advise(r#"write one message a line, such as {"body": "hello"}"#)
            })?);
        }
    }
    match contents.is_empty() {
        true => Err(Failure::Nothing(format!("{name} has no messages"))),
        false => Ok(contents),
    }
}

/// The error continues a sentence about the line.
fn content(line: &[u8]) -> Result<Content, String> {
    // serde also reads an array as a struct.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err("is not a JSON object".to_owned());
    }
    let line: Line = serde_json::from_slice(line).map_err(|error| {
        format!("is not a message ({})", error.to_string().replace(" at line 1 column ", " at column "))
    })?;
    let body = match (line.body, line.body_hex) {
        _ if line.body_truncated => return Err("has only the start of its body".to_owned()),
        (Some(text), None) => text.into_bytes(),
        (None, Some(digits)) => unhex(digits.as_bytes()).ok_or("has a body_hex that is not hexadecimal")?,
        _ => return Err("needs either body or body_hex".to_owned()),
    };
    if body.len() as u64 > BODY_BYTES_MAX {
        return Err(format!("has a body of more than {BODY_BYTES_MAX} bytes"));
    }
    Ok(Content {
        body,
        is_compressed: line.gzip,
        tag: line.tag.filter(|tag| !tag.is_empty()),
        keys: line.keys,
        message_group: line.message_group.filter(|group| !group.is_empty()),
        properties: line.properties,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_are_read_and_other_fields_are_ignored() {
        let lines = "{\"body\": \"a\", \"tag\": \"\", \"offset\": 7}\r\n\n{\"body_hex\": \"ff00\", \"gzip\": true, \"tag\": null}";
        let text = Content { body: b"a".to_vec(), ..Content::default() };
        let bytes = Content { body: vec![0xff, 0], is_compressed: true, ..Content::default() };
        assert_eq!(read_lines(lines.as_bytes(), "f").unwrap(), [text, bytes]);
    }

    #[test]
    fn a_malformed_line_is_named() {
        for wrong in [
            "hello",
            r#"["a"]"#,
            "{}",
            r#"{"body": 7}"#,
            r#"{"body": "a"#,
            r#"{"body_hex": "f"}"#,
            r#"{"body": "a", "body_hex": "ff"}"#,
            r#"{"body": "a", "body_truncated": true}"#,
        ] {
            let failure = read_lines(format!("{{\"body\": \"a\"}}\n{wrong}\n").as_bytes(), "f").unwrap_err();
            assert!(failure.to_string().starts_with("line 2 of f "), "{wrong}: {failure}");
            assert_eq!(failure.json()["code"], "usage");
        }
    }
}
