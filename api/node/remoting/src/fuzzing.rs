//! Entry point for fuzzing frames (`cargo fuzz` sets `cfg(fuzzing)`).

use bytes::Bytes;

use crate::commands::consumers::{self, FilterCheck, Heartbeat, LockRequest};
use crate::commands::pull::PullHeader;
use crate::commands::send::{SendHeader, full_names, read_batch};
use crate::frame::{Frame, LENGTH_BYTES};
use crate::message::{bits, compression, properties, sent};

/// The largest content of a compressed body.
const CONTENT_MAX: usize = 1 << 16;

/// Reads the bytes after the length of a frame, and what they may contain. A frame must not change when it is written and read
/// again.
pub fn frame(bytes: &[u8]) {
    let Ok(frame) = Frame::decode(&Bytes::copy_from_slice(bytes)) else { return };
    let written = [&frame.encode_head()[LENGTH_BYTES..], &frame.body].concat();
    assert_eq!(Frame::decode(&written.into()).as_ref(), Ok(&frame), "the frame changed");

    let _ = PullHeader::read(&frame.fields);
    let _ = full_names(&frame);
    let _ = read_batch(&frame.body, 100);
    let _ = consumers::read::<Heartbeat>(&frame.body);
    let _ = consumers::read::<LockRequest>(&frame.body);
    let _ = consumers::read::<FilterCheck>(&frame.body);
    for flags in [bits::LZ4, bits::ZSTD] {
        let _ = compression::to_zlib(flags, &frame.body, CONTENT_MAX);
    }
    if let Ok(header) = SendHeader::read(&frame) {
        let sent = sent::Sent {
            topic: header.topic,
            topic_type: Some(machine::catalog::TopicType::Mixed),
            flag: header.flag,
            sys_flag: header.sys_flag,
            born_ms: header.born_ms,
            reconsume_times: header.reconsume_times,
            body: frame.body,
        };
        let _ = sent::convert(
            sent,
            properties::entries(&header.properties),
            "127.0.0.1:1".to_owned(),
            1_700_000_000_000,
            String::new,
        );
    }
}
