use std::time::Duration;

use super::FileFormat::{Csv, Jsonl, Lines};
use super::*;
use crate::record::{Due, Origin};

fn read_with(args: &InputArgs, format: FileFormat, bytes: &[u8]) -> Result<Vec<Row>, String> {
    let all = Rows::open(bytes, format, args)
        .and_then(|mut rows| std::iter::from_fn(|| rows.read().transpose()).collect::<Result<Vec<_>, _>>());
    all.map_err(|problem| problem.failure("f").to_string())
}

fn records(format: FileFormat, text: &str) -> Vec<Record> {
    let rows = read_with(&InputArgs::default(), format, text.as_bytes()).unwrap();
    rows.into_iter().map(|row| row.record).collect()
}

fn bodies(args: &InputArgs, format: FileFormat, bytes: &[u8]) -> Vec<String> {
    let rows = read_with(args, format, bytes).unwrap();
    rows.into_iter().map(|row| String::from_utf8(row.record.body).unwrap()).collect()
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let plain = "id,city\n007,Zürich\n8,\"a, \"\"b\"\"\nc\"\n";
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
    let saved = [
        plain.into(),
        plain.trim_end().into(),
        format!("\u{feff}{}", plain.replacen('\n', "\r\n", 2)).into(),
        plain.replacen('\n', "\r", 2).into(),
        "sep=;\n;;\nid;city;\n007;Zürich;\n\n;;\n8;\"a, \"\"b\"\"\nc\"\n\x1a".into(),
        "id\tcity\n007\tZürich\n8\t\"a, \"\"b\"\"\nc\"\n".into(),
        "id, city\n007, Zürich\n8, \"a, \"\"b\"\"\nc\"\n".into(),
        utf16(&format!("\u{feff}{plain}"), u16::to_le_bytes),
        utf16(plain, u16::to_be_bytes),
    ];
    let expected = [r#"{"id":"007","city":"Zürich"}"#, r#"{"id":"8","city":"a, \"b\"\nc"}"#];
    for bytes in saved {
        assert_eq!(bodies(&InputArgs::default(), Csv, &bytes), expected, "{bytes:?}");
    }
    let args = InputArgs { encoding: "cp1252".parse().ok(), header_line: Some(2), ..InputArgs::default() };
    assert_eq!(bodies(&args, Csv, b"Cities, 2026\nid;city\n007;Z\xfcrich"), expected[..1]);
}

#[test]
fn a_row_with_a_body_names_the_fields_of_its_message() {
    let expected = [Record {
        body: br#"{"a": 1.10}"#.to_vec(),
        keys: vec!["12345678901234567890123".to_owned()],
        tag: Some("paid".to_owned()),
        due: Some(Due::After(Duration::from_secs(10))),
        properties: [("City".to_owned(), "Rome".to_owned())].into(),
        ..Record::default()
    }];
    let table =
        "Key,Tag,Message Group,Delay,City,Body\n12345678901234567890123,paid,,10s,Rome,\"{\"\"a\"\": 1.10}\"";
    assert_eq!(records(Csv, table), expected);
    let line = r#"{"body": {"a": 1.10}, "key": 12345678901234567890123, "tag": "paid", "delay": "10s", "City": "Rome"}"#;
    assert_eq!(records(Jsonl, line), expected);
}

#[test]
fn a_spreadsheet_can_delete_a_key() {
    let saved = records(Csv, "key,body,DELETE_KEY\na,,TRUE\nb,old,True");
    assert_eq!(saved, records(Csv, "key,body,DELETE_KEY\na,,true\nb,old,true"));
}

#[test]
fn a_row_deletes_its_key_or_the_file_gets_one_warning() {
    for (format, text, warnings) in [
        (Csv, "id,price,DELETE_KEY\na,5,true\nb,6,TRUE", 1),
        (Csv, "key,body,DELETE_KEY\na,v,1\nb,v,yes", 1),
        (Csv, "key,body,Delete Key\na,v,true", 1),
        (Jsonl, r#"{"key": "a", "body": "v", "properties": {"DELETE_KEY": "TRUE"}}"#, 1),
        (Jsonl, r#"{"key": "a", "properties": {"DELETE_KEY": true}}"#, 1),
        (Csv, "id,price,DELETE_KEY\na,5,FALSE\nb,6,", 0),
        (Csv, "key,body,DELETE_KEY\na,,TRUE\nb,v,FALSE\nc,v,", 0),
    ] {
        assert_eq!(remarks(format, text).matches("warning: ").count(), warnings, "{text}");
    }
}

#[test]
fn an_exported_record_is_read_again() {
    let record = Record {
        body: vec![0x1f, 0x8b, 0xff, 0, b'\n'],
        is_compressed: true,
        tag: Some(" ".to_owned()),
        keys: vec!["a b".to_owned(), "c\td".to_owned()],
        message_group: Some("g".to_owned()),
        properties: [("empty".to_owned(), String::new()), ("body".to_owned(), "null".to_owned())].into(),
        priority: Some(7),
        lite_topic: Some("l".to_owned()),
        trace_context: Some("00-1".to_owned()),
        due: Some(Due::At(1_234)),
        message_id: "M".to_owned(),
        born_unix_ms: Some(12),
        born_host: Some("host".to_owned()),
        origin: Origin::Queued,
        is_marked_empty: false,
        has_other_type: false,
        dead_letter: None,
        spent_timer_key: None,
        ordered_queue: None,
        flags: Default::default(),
    };
    let mut fields = record.fields();
    fields.extend([("topic".to_owned(), "old".into()), ("offset".to_owned(), 7.into())]);
    assert_eq!(records(Jsonl, &serde_json::to_string(&fields).unwrap()), [record]);
}

#[test]
fn options_take_fields_from_a_row_that_is_a_body() {
    let mut args = InputArgs::default();
    (args.columns.key_column, args.columns.whole_row) = (vec!["ID".to_owned()], true);
    let line = r#"{"id": 7, "tag": "data", "body": "data"}"#;
    let expected = Record { body: line.into(), keys: vec!["7".to_owned()], ..Record::default() };
    assert_eq!(read_with(&args, Jsonl, line.as_bytes()).unwrap()[0].record, expected);
    let missing = read_with(&args, Csv, b"a,b\n1,2").unwrap_err();
    assert_eq!(missing, "line 2 of f has no column `ID`: name one of a, b");
}

#[test]
fn lines_lose_only_their_ends() {
    assert_eq!(bodies(&InputArgs::default(), Lines, b"\xef\xbb\xbfa\r\n\n b\rc \n"), ["a", " b\rc "]);
    let args = InputArgs { encoding: Some(Encoding::Bytes), ..InputArgs::default() };
    assert_eq!(read_with(&args, Lines, b"\xff\xfe\r\n").unwrap()[0].record.body, b"\xff\xfe\r");
}

#[test]
fn a_malformed_row_is_named_and_can_be_skipped() {
    let cases: [(FileFormat, &[u8], &str); 19] = [
        (Jsonl, b"{\"body\": 1}\n\nhello", "is not a JSON object"),
        (Jsonl, b"{\"body\": 1}\n\n{\"body\": \"a", "is not a JSON object"),
        (Jsonl, b"{\"body\": 1}\n\n{\"body\": null}", "has no body"),
        (Jsonl, b"{\"key\": 1}\n\n{\"key\": 2, \"body\": 1}", "the first row has none"),
        (Jsonl, b"\n\n{\"body_hex\": \"f\"}", "not hexadecimal"),
        (Jsonl, b"\n\n{\"body\": 1, \"body_hex\": \"ff\"}", "two bodies"),
        (Jsonl, b"\n\n{\"body\": 1, \"body_truncated\": true}", "only the start"),
        (Jsonl, b"\n\n{\"body\": 1, \"tag\": \"a\", \"body\": 2}", "the field `body` twice"),
        (Csv, b"a,b\r\n\r\n1,2,3", "has 3 values"),
        (Csv, b"a,b\n1,2\n1", "has 1 value,"),
        (Csv, b"a,b\n1,2\na,b", "repeats the header"),
        (Csv, b"a,b\n1,2\n1,\xfc", "--encoding windows-1252"),
        (Csv, b"key,body\na,1\nb,", "has no body"),
        (Csv, b"body,delay\na,1s\nb,5", "is not a delay"),
        (Csv, b"body,note\na,b\nc,\"d\ne\"", "line break"),
        (Csv, b"a,,c\n1,,3\n1,2,3", "no name"),
        (Csv, b"Title\n\na,b", "--header-line"),
        (Lines, b"a\nb\n\xfc", "--encoding bytes"),
        (Lines, b"\xff\xfea\0\n\0\n\0\0\xd8", "is not text"),
    ];
    let skipping = InputArgs { skip_lines: "3".parse().ok(), ..InputArgs::default() };
    for (format, bytes, words) in cases {
        let error = read_with(&InputArgs::default(), format, bytes).unwrap_err();
        assert!(error.starts_with("line 3 of f ") && error.contains(words), "{words}: {error}");
        assert!(read_with(&skipping, format, bytes).is_ok(), "{words}");
    }
}

#[test]
fn a_file_that_cannot_be_split_is_refused() {
    let cases: [(&[u8], &str); 6] = [
        (b"a,b\n1,\"2\n3,4\n", "line 2 of f has a quote that is not closed"),
        (b"a,b\n1,\"2\n3,\"4\"\n", "line 2 of f has text after a closing quote"),
        (b"Title\na;b\n1;2\n", "line 2 of f has a delimiter"),
        (b"a;b,c\n1;2,3\n", "line 1 of f can be split at"),
        (b"a,a\n1,2\n", "line 1 of f has two columns"),
        (b"PK\x03\x04\x14\0", "line 1 of f is the start of a workbook"),
    ];
    for (bytes, start) in cases {
        let error = read_with(&InputArgs::default(), Csv, bytes).unwrap_err();
        assert!(error.starts_with(start), "{error}");
    }
}

fn remarks(format: FileFormat, text: &str) -> String {
    let args = InputArgs::default();
    let mut rows = Rows::open(text.as_bytes(), format, &args).unwrap();
    while rows.read().unwrap().is_some() {}
    rows.remarks.waiting.join("\n")
}

#[test]
fn a_value_in_quotes_keeps_its_bytes() {
    for end in ["\n", "\r\n", "\r"] {
        for value in ["a\r\n\r\nb", "a\rb\nc\r\n", "a\r\r\nb", "a\n\u{feff}b\n\x1a\nc"] {
            let table = format!("key,body{end}1,\"{value}\"{end}2,x{end}");
            assert_eq!(bodies(&InputArgs::default(), Csv, table.as_bytes()), [value, "x"], "{table:?}");
        }
    }
}

#[test]
fn quotes_between_tabs_join_no_rows_unless_an_option_says_so() {
    let with = |quotes| InputArgs { quotes, is_tsv: true, ..InputArgs::default() };
    for table in [&b"key\tbody\n1\t\"new\n2\t12\"\n"[..], b"body\n\"new\n12\"\n"] {
        let error = read_with(&with(None), Csv, table).unwrap_err();
        assert!(error.starts_with("line 2 of f has a quote that ends in line 3"), "{error}");
        assert_eq!(bodies(&with(Some(Quotes::Literal)), Csv, table), ["\"new", "12\""]);
        assert_eq!(bodies(&with(Some(Quotes::Csv)), Csv, table).len(), 1);
    }
    assert!(read_with(&with(None), Csv, b"body\n\"Big\" box").unwrap_err().contains("--quotes literal"));
}

#[test]
fn a_row_with_a_topic_and_an_offset_keeps_its_columns() {
    let names = |record: &Record| record.properties.keys().cloned().collect::<Vec<_>>();
    let foreign = records(Csv, "topic,offset,state,city,body\nt,7,paid,Rome,x");
    assert_eq!(names(&foreign[0]), ["city", "offset", "state", "topic"]);
    let printed = r#""topic": "t", "offset": 7, "message_id": "M", "keys": [], "properties": {}"#;
    assert_eq!(
        names(&records(Jsonl, &format!(r#"{{{printed}, "body": "x", "city": "Rome"}}"#))[0]),
        ["city"]
    );
    let salvaged = records(Jsonl, &format!(r#"{{{printed}, "body_hex": "1f8b", "body_encoding": "gzip"}}"#));
    assert!(salvaged[0].is_compressed);
    for time in ["stored_unix_ms", "dead_lettered_unix_ms"] {
        let row = format!(r#"{{"topic": "t", "offset": 7, "{time}": 1, "body": "x", "city": "Rome"}}"#);
        assert_eq!(names(&records(Jsonl, &row)[0]), ["city"], "{time}");
    }
}

#[test]
fn the_mark_gzip_needs_a_body_that_begins_like_gzip_or_zlib() {
    for (body, is_compressed) in [
        (r#""body_hex": "1f8b08""#, true),
        (r#""body_hex": "789c03""#, true),
        (r#""body_hex": "48890300""#, true),
        (r#""body": "redacted""#, false),
        (r#""body": "xylophone""#, false),
        (r#""body": "x""#, false),
    ] {
        for columns in ["", r#""topic": "t", "offset": 7, "#] {
            let row = format!(r#"{{{columns}{body}, "gzip": true}}"#);
            assert_eq!(records(Jsonl, &row)[0].is_compressed, is_compressed, "{row}");
        }
    }
}

#[test]
fn a_reserved_property_is_refused_unless_a_broker_has_stored_it() {
    let printed = r#""topic": "t", "offset": 7, "keys": [], "body": 1"#;
    let stored = format!(r#"{{{printed}, "properties": {{"WAIT": "true", "MQ2_FLAG": "7 0", "a": 1}}}}"#);
    let mut record = records(Jsonl, &stored).remove(0);
    let removed = instructions::remove_spent(&mut record, Purpose::Send, 2);
    assert_eq!(removed.iter().map(|(name, _)| *name).collect::<Vec<_>>(), ["WAIT"]);
    assert_eq!((record.properties.into_keys().collect(), record.flags.flag), (vec!["a".to_owned()], 7));

    let added = format!(r#"{{{printed}, "properties": {{}}, "TTL": 1}}"#);
    for row in [added.as_str(), r#"{"body": 1, "properties": {"TTL": 1}}"#] {
        let problem = read_with(&InputArgs::default(), Jsonl, row.as_bytes()).err().unwrap();
        assert!(problem.contains("TTL, whose name is reserved"), "{row}: {problem}");
    }
}

#[test]
fn a_timer_key_is_spent_only_if_its_message_was_due() {
    for (columns, is_spent) in [
        (r#""delay": "2h""#, false),
        (r#""delay": "2h", "offset": null, "stored_unix_ms": null"#, false),
        (r#""due_unix_ms": 3, "offset": null, "stored_unix_ms": 1"#, false),
        (r#""delay": "2h", "offset": 0"#, true),
        (r#""delay": "2h", "stored_unix_ms": 1"#, true),
        (r#""delay": "2h", "dead_lettered_unix_ms": 1"#, true),
        (r#""due_unix_ms": 1"#, true),
    ] {
        let message =
            r#""topic": "t", "message_id": "M", "body": 1, "properties": {"LEDGERMQ_TIMER_KEY": "k"}"#;
        let mut record = records(Jsonl, &format!("{{{message}, {columns}}}")).remove(0);
        instructions::remove_spent(&mut record, Purpose::Send, 2);
        assert_eq!(record.properties.contains_key("LEDGERMQ_TIMER_KEY"), !is_spent, "{columns}");
    }
}

#[test]
fn one_of_two_values_is_sent_with_a_warning() {
    for (format, text, sent) in [
        (Csv, "body,tag,Tag\nx,a,b", "body,tag\nx,b"),
        (Csv, "body,delay,due_unix_ms\nx,1h,1609459200000", "body,due_unix_ms\nx,1609459200000"),
        (Csv, "topic,offset,body,delay,due_unix_ms\nt,7,x,1h,1", "topic,offset,body,delay\nt,7,x,1h"),
        (Jsonl, r#"{"body": 1, "a": 1, "properties": {"a": 2}}"#, r#"{"body": 1, "a": 2}"#),
        (Jsonl, r#"{"body": 1, "properties": {"a": 1, "a": 2}}"#, r#"{"body": 1, "a": 2}"#),
    ] {
        assert_eq!(records(format, text), records(format, sent), "{text}");
        assert!(remarks(format, text).contains("has two values"), "{text}");
    }
    let mut args = InputArgs::default();
    args.columns.property_column = vec!["a".to_owned()];
    let edited = br#"{"topic": "t", "offset": 7, "body": 1, "a": "new", "properties": {"a": "old"}}"#;
    assert_eq!(read_with(&args, Jsonl, edited).unwrap()[0].record.properties["a"], "new");
}

#[test]
fn each_guess_about_a_file_is_named_once() {
    for (format, text, words) in [
        (Csv, "key\tbody\n1\t\"a\"\n2\t\"b\"", "first in line 2: --quotes literal"),
        (Csv, "body,due_unix_ms\na,1609459200\nb,1609459200", "line 2 is due in 1970"),
        (Lines, "10%\r20%\rdone\n", "a carriage return ends line 1"),
        (Jsonl, "{\"body\": 1}\n{\"body\": 1, \"city\": 2}", "as properties: city"),
    ] {
        let remarks = remarks(format, text);
        assert!(remarks.contains(words) && remarks.lines().count() == 1, "{words}: {remarks}");
    }
    assert_eq!(remarks(Csv, "key,body\n1,\"a\""), "");
    let printed = r#"{"topic": "t", "message_id": "M", "keys": [], "properties": {}, "body": 1, "body_encoding": "gzip"}"#;
    let both = remarks(Jsonl, &[printed; 2].join("\n"));
    assert!(both.contains("left out: body_encoding.") && both.contains("sent decompressed"), "{both}");
    assert_eq!(both.lines().count(), 2, "{both}");
}

#[test]
fn a_row_is_bounded_while_it_is_read() {
    use std::io::Read;

    use crate::limits::{COLUMNS_MAX, LABEL_BYTES_MAX};

    for (format, text, words) in [
        (Csv, ",".repeat(COLUMNS_MAX) + "a", "values"),
        (Csv, format!("a,b\n{}", "\"1\n2\",".repeat(COLUMNS_MAX)), "values"),
        (Jsonl, format!("{{{}\"a\":1}}", "\"a\":1,".repeat(COLUMNS_MAX)), "fields"),
        (Csv, format!("body,keys\nx,{}", "k ".repeat(LABEL_BYTES_MAX)), "bytes in `keys`"),
    ] {
        let error = read_with(&InputArgs::default(), format, text.as_bytes()).unwrap_err();
        assert!(error.contains("more than") && error.contains(words), "{error}");
    }
    // Each of its two lines is short enough.
    let long = || io::repeat(b'x').take(17 << 20);
    let (input, args) =
        ((&b"a,b\n"[..]).chain(long()).chain(&b",\"\n"[..]).chain(long()), InputArgs::default());
    let error = Rows::open(input, Csv, &args).unwrap().read().unwrap_err().failure("f").to_string();
    assert!(error.starts_with("line 2 of f begins a row that is longer"), "{error}");
}
