//! Messages as a client sends them, with every property there is.
#![no_main]

use std::time::Duration;

use broker::check::message::{MessageLimits, message};
use libfuzzer_sys::fuzz_target;
use prost::Message;

fuzz_target!(|data: &[u8]| {
    let Ok(sent) = proto::v2::Message::decode(data) else { return };
    let Ok(sent) = grpc::convert::sent::new_message(sent) else { return };
    let limits = MessageLimits {
        body_bytes: 1 << 20,
        max_delay: Duration::from_secs(365 * 86_400),
        empty_body: false,
    };
    if message(&sent, limits).is_ok() {
        assert!(!sent.record.message_id.is_empty() && sent.record.body.len() <= limits.body_bytes);
    }
});
