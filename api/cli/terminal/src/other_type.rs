//! Marks the printed messages that their topic holds although its type refuses them, as after a change of the type.
//!
//! `topic export` and `log salvage` set the mark. `topic import` passes the type of its topic only with such a line.

use proto::admin::TopicType::{self, Delay, Fifo, Lite, Mixed, Normal, Priority, Transaction};
use serde_json::Value;

/// The field of such a line.
pub const OTHER_TYPE: &str = "other_type";

/// Adds the mark if a topic of this type would refuse an import of the line. An import sends a transaction if the topic needs one.
pub fn mark_other_type(line: &mut Value, topic: TopicType) {
    let has = |name: &str| !line[name].is_null();
    let accepting: &[TopicType] = if has("due_unix_ms") {
        &[Delay, Mixed]
    } else if has("priority") {
        &[Priority]
    } else if has("lite_topic") {
        &[Lite]
    } else if has("message_group") {
        &[Fifo, Transaction, Mixed]
    } else {
        &[Normal, Transaction, Mixed]
    };
    if !accepting.contains(&topic) {
        line[OTHER_TYPE] = true.into();
    }
}
