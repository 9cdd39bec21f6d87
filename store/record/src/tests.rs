//! Records survive their encoding in each version, and damage is found.

use bytes::Bytes;
use proptest::prelude::*;

use super::{
    BodyEncoding, HEADER_BYTES, MessageRecord, RecordError, RecordHead, RecordVersion, RecordView,
    checksum_of,
};

const VERSIONS: [RecordVersion; 2] = [RecordVersion::First, RecordVersion::Second];

fn example() -> MessageRecord {
    MessageRecord {
        topic: "orders".into(),
        message_id: "01A2".into(),
        tag: Some("paid".into()),
        keys: vec!["k1".into(), "k2".into()],
        message_group: Some("customer-7".into()),
        properties: vec![("a".into(), "1".into())],
        trace_context: None,
        due_ms: None,
        half: false,
        priority: None,
        lite_topic: None,
        in_queue_order: false,
        born_host: "host".into(),
        born_ms: 1_700_000_000_000,
        store_host: "127.0.0.1:8081".into(),
        body_encoding: BodyEncoding::Gzip,
        body: Bytes::from_static(b"hello"),
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn the_bytes_of_a_record_are_part_of_the_format() {
    assert_eq!(
        hex(&example().encode()),
        "01010000456d4f1e066f7264657273043031413204686f73740e3132372e302e302e313a383038310304706169640a\
         637573746f6d65722d3702026b31026b32010161013180d095ffbc3168656c6c6f"
    );
}

#[test]
fn the_body_shares_the_memory_of_the_record() {
    let bytes = example().encode();
    let body = MessageRecord::decode(&bytes).unwrap().body;
    assert_eq!(body.as_ptr(), bytes[bytes.len() - 5..].as_ptr());
}

/// A message as an official client sends it, half a second after it made the id.
fn usual() -> MessageRecord {
    MessageRecord {
        message_id: "01FFEEDDCCBBAA00110000000500000001".into(),
        born_ms: 1_609_459_205_500,
        ..example()
    }
}

#[test]
fn the_bytes_of_version_2_are_part_of_the_format() {
    let bytes = usual().encode_as(RecordVersion::Second);
    assert_eq!(hex(&bytes[..4]), "02d96200");
    assert_eq!(
        hex(&bytes[HEADER_BYTES..]),
        "ffeeddccbbaa00110000000500000001 066f7264657273 04686f7374 0a637573746f6d65722d37 7f0000011f91 e807 \
         0470616964 02026b31026b32 0101610131 68656c6c6f"
            .replace(' ', "")
    );
}

#[test]
fn later_fields_are_skipped_and_unknown_flags_refused() {
    let changed = |flag_byte: usize, flag: u8| {
        let mut bytes = usual().encode_as(RecordVersion::Second).to_vec();
        bytes[flag_byte] |= flag;
        let body_at = bytes.len() - usual().body.len();
        bytes.splice(body_at..body_at, [3, 1, 1, 0xff]);
        let checksum = checksum_of(&bytes);
        bytes[4..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
        let decoded = MessageRecord::decode(&bytes.clone().into());
        assert_eq!(
            MessageRecord::peek_body(&bytes).map(|it| it.0),
            decoded.as_ref().ok().map(|it| &it.body[..])
        );
        decoded
    };
    assert_eq!(changed(2, 0x80), Ok(usual()));
    assert_eq!(changed(3, 0x01), Err(RecordError::Malformed { what: "header" }));
}

#[test]
fn an_older_reader_gets_version_1() {
    let [first, second] = VERSIONS.map(|version| usual().encode_as(version));
    for (newest, expected) in [(0, &first), (1, &first), (2, &second)] {
        assert_eq!(MessageRecord::for_reader(second.clone(), newest), expected, "up to {newest}");
    }
    let damaged = second.slice(..second.len() - 1);
    assert_eq!(MessageRecord::for_reader(damaged.clone(), 1), damaged);
}

#[test]
fn every_flipped_bit_is_detected() {
    for bytes in VERSIONS.map(|version| usual().encode_as(version)) {
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut damaged = bytes.to_vec();
                damaged[at] ^= 1 << bit;
                let result = MessageRecord::decode(&damaged.into());
                assert!(result.is_err(), "bit {bit} of byte {at} was flipped without an error");
            }
        }
    }
}

#[test]
fn the_checksum_covers_the_end_of_a_record_of_any_length() {
    for length in 1..1_000 {
        let mut bytes = MessageRecord { body: vec![7; length].into(), ..usual() }.encode().to_vec();
        assert!(MessageRecord::is_intact(&bytes), "a body of {length} bytes");
        *bytes.last_mut().unwrap() ^= 1;
        assert!(!MessageRecord::is_intact(&bytes), "a body of {length} bytes");
    }
}

#[test]
fn only_a_checked_record_is_read_without_its_checksum() {
    let mut bytes = usual().encode_as(RecordVersion::Second).to_vec();
    bytes[4] ^= 1;
    assert!(matches!(RecordView::read_once(&bytes, false), Err(RecordError::Checksum { .. })));
    assert_eq!(RecordView::read_once(&bytes, true).unwrap().body, b"hello");
    assert_eq!(
        [false, true].map(|is_checked| MessageRecord::check_once(&bytes, is_checked).is_ok()),
        [false, true]
    );
}

#[test]
fn every_truncation_is_detected() {
    for bytes in VERSIONS.map(|version| usual().encode_as(version)) {
        for end in 0..bytes.len() {
            assert!(MessageRecord::decode(&bytes.slice(..end)).is_err(), "cut at {end}");
        }
        let short = MessageRecord::decode(&bytes.slice(..3));
        assert_eq!(short, Err(RecordError::Truncated { what: "the header", at: 3 }));
    }
}

fn records() -> impl Strategy<Value = MessageRecord> {
    // Texts that can be packed, and those that nearly can.
    let id = "(0[12])?[0-9A-F]{32}|(01)?[0-9A-F]{31}[aG]?|.*";
    let host = r"(0?[0-9]{1,2}\.|2[0-5]{2}\.){3}[0-9]:[0-9]{1,5}|.*";
    let texts = (".*", id, host, host);
    // `any::<String>()` has the same pattern, but parses it again for each text.
    let text = prop::string::string_regex(r"\PC*").expect("a pattern").boxed();
    let maybe = || prop::option::of(text.clone());
    let optional = (maybe(), maybe(), maybe());
    let waiting = (any::<Option<u64>>(), any::<bool>(), any::<Option<u32>>(), maybe());
    let optional = (optional, waiting);
    let lists =
        (prop::collection::vec(text.clone(), 0..100), prop::collection::vec((text.clone(), text), 0..100));
    (texts, optional, lists, any::<u64>(), any::<bool>(), any::<Vec<u8>>()).prop_map(
        |(texts, (optional, waiting), lists, born_ms, gzip, body)| MessageRecord {
            topic: texts.0,
            message_id: texts.1,
            tag: optional.0,
            keys: lists.0,
            message_group: optional.1,
            properties: lists.1,
            trace_context: optional.2,
            due_ms: waiting.0,
            half: waiting.1,
            priority: waiting.2,
            lite_topic: waiting.3,
            in_queue_order: !waiting.1,
            born_host: texts.2,
            born_ms,
            store_host: texts.3,
            body_encoding: if gzip { BodyEncoding::Gzip } else { BodyEncoding::Identity },
            body: body.into(),
        },
    )
}

proptest! {
    #[test]
    fn a_record_survives_its_encoding(record in records()) {
        for version in VERSIONS {
            prop_assert_eq!(MessageRecord::decode(&record.encode_as(version)), Ok(record.clone()));
        }
    }

    #[test]
    fn the_head_of_a_record_has_its_fields(record in records()) {
        let encoded = VERSIONS.map(|version| record.encode_as(version));
        let order = record.message_group.or(record.lite_topic);
        let head = RecordHead { message_id: record.message_id, born_host: record.born_host, order };
        for bytes in encoded {
            prop_assert_eq!(RecordHead::peek(&bytes), Some(head.clone()));
            prop_assert_eq!(MessageRecord::peek_body(&bytes), Some((&record.body[..], record.body_encoding)));
            prop_assert_eq!(MessageRecord::peek_topic(&bytes), Some(record.topic.as_str()));
            prop_assert!(MessageRecord::peek_id(&bytes).is_some_and(|id| id.as_str() == head.message_id));
        }
    }

    #[test]
    fn any_bytes_are_decoded_without_panic(mut bytes in any::<Vec<u8>>(), version in 0u8..4) {
        if bytes.len() >= HEADER_BYTES {
            (bytes[0], bytes[3]) = (version, 0);
            let checksum = checksum_of(&bytes);
            bytes[4..HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
        }
        let _ = RecordHead::peek(&bytes);
        let _ = MessageRecord::peek_body(&bytes);
        let _ = MessageRecord::decode(&bytes.into());
    }
}
