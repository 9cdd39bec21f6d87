//! The requests of a client that its next node must get: its last heartbeat, and all requests without an answer.
//!
//! The lost node may have stored a send. Then its message is stored twice, as when the client itself repeats it.

use std::collections::HashMap;

use tokio::time::Instant;

use super::frames::Head;
use crate::limits::{REPEAT_PULL_WITHIN, REPEAT_WITHIN, STORED_OVERHEAD_BYTES};
use crate::room::{Counted, Resource, Room};

const PULL: i32 = 11;
const LITE_PULL: i32 = 361;
const HEARTBEAT: i32 = 34;
const UNREGISTER: i32 = 35;

#[derive(Debug)]
struct Stored {
    /// Its place in the order of the connection.
    number: u64,
    frame: Vec<u8>,
    /// When the client stops waiting for the answer.
    until: Instant,
    _counted: Counted,
}

/// The stored requests of one connection.
#[derive(Debug)]
pub struct Unanswered {
    room: Room,
    /// By their `opaque`.
    requests: HashMap<i32, Stored>,
    /// It makes the client a member of its groups. The client sends the next one after up to 30 s.
    heartbeat: Option<(i32, Stored)>,
    /// The `opaque` of a repeated heartbeat whose answer the client already has.
    unwanted: Option<i32>,
    count: u64,
    pruned: Instant,
}

impl Unanswered {
    /// Nothing is stored yet.
    pub fn new(room: Room, now: Instant) -> Unanswered {
        Unanswered { room, requests: HashMap::new(), heartbeat: None, unwanted: None, count: 0, pruned: now }
    }

    /// Notes a frame of the client.
    pub fn sent(&mut self, head: Head, frame: &[u8], now: Instant) {
        if head.is_answer() {
            return;
        }
        if now >= self.pruned + REPEAT_WITHIN {
            self.prune(now);
        }
        self.count += 1;
        let within = if matches!(head.code, PULL | LITE_PULL) { REPEAT_PULL_WITHIN } else { REPEAT_WITHIN };
        let store = || {
            let counted = self.room.take(Resource::Stored, frame.len() + STORED_OVERHEAD_BYTES)?;
            Some(Stored { number: self.count, frame: frame.to_vec(), until: now + within, _counted: counted })
        };
        // A new heartbeat may need the room of the last one. After `UNREGISTER`, the last one would make the client a member again.
        if matches!(head.code, HEARTBEAT | UNREGISTER) {
            self.heartbeat = None;
        }
        if head.code == HEARTBEAT {
            self.heartbeat = store().map(|stored| (head.opaque, stored));
        }
        if let Some(stored) = head.wants_answer().then(store).flatten() {
            self.requests.insert(head.opaque, stored);
        }
    }

    /// Notes a frame of the node. Returns whether the client must get it.
    pub fn received(&mut self, head: Head) -> bool {
        if !head.is_answer() {
            return true;
        }
        self.requests.remove(&head.opaque);
        self.unwanted.take_if(|opaque| *opaque == head.opaque).is_none()
    }

    /// The frames for the next node, in the order in which the client sent them.
    pub fn repeated(&mut self, now: Instant) -> Vec<u8> {
        self.prune(now);
        let heartbeat = self.heartbeat.as_ref().filter(|(opaque, _)| !self.requests.contains_key(opaque));
        self.unwanted = heartbeat.map(|(opaque, _)| *opaque);
        let mut all: Vec<&Stored> =
            self.requests.values().chain(heartbeat.map(|(_, stored)| stored)).collect();
        all.sort_unstable_by_key(|stored| stored.number);
        all.iter().map(|stored| &stored.frame[..]).collect::<Vec<_>>().concat()
    }

    fn prune(&mut self, now: Instant) {
        self.requests.retain(|_, stored| now < stored.until);
        self.pruned = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEND: i32 = 310;

    fn head(code: i32, opaque: i32, flag: i32) -> Head {
        serde_json::from_value(serde_json::json!({ "code": code, "opaque": opaque, "flag": flag })).unwrap()
    }

    #[test]
    fn the_next_node_gets_the_heartbeat_and_the_requests_that_still_wait() {
        let now = Instant::now();
        let mut open = Unanswered::new(Room::of_size(1 << 20), now);
        let sent = [
            (HEARTBEAT, 0, b"h"),
            (SEND, 0, b"a"),
            (PULL, 0, b"p"),
            (SEND, 2, b"o"),
            (SEND, 0, b"b"),
            (0, 1, b"r"),
        ];
        for (opaque, (code, flag, frame)) in (1..).zip(sent) {
            open.sent(head(code, opaque, flag), frame, now);
        }
        assert_eq!(open.repeated(now), b"hapb");
        assert!(open.received(head(0, 1, 1)) && open.received(head(0, 2, 1)));
        assert!(open.received(head(40, 5, 2)), "a request of the node answers nothing");
        assert_eq!(open.repeated(now), b"hpb");
        assert!(!open.received(head(0, 1, 1)), "the client has this answer");
        assert_eq!(open.repeated(now + REPEAT_WITHIN), b"hp");
        open.sent(head(UNREGISTER, 7, 0), b"u", now + REPEAT_WITHIN);
        assert_eq!(open.repeated(now + REPEAT_WITHIN), b"pu");
    }

    #[test]
    fn stored_bytes_have_a_limit() {
        let (now, room) = (Instant::now(), Room::of_size(STORED_OVERHEAD_BYTES + 1));
        let mut open = Unanswered::new(room, now);
        open.sent(head(SEND, 1, 0), b"a", now);
        open.sent(head(SEND, 2, 0), b"b", now);
        assert_eq!(open.repeated(now), b"a");
        open.received(head(0, 1, 1));
        open.sent(head(SEND, 3, 0), b"c", now);
        assert_eq!(open.repeated(now), b"c");
    }

    #[test]
    fn a_heartbeat_replaces_the_last_one_at_the_limit() {
        let now = Instant::now();
        let mut open = Unanswered::new(Room::of_size(STORED_OVERHEAD_BYTES + 1), now);
        for (opaque, frame) in [(1, b"a"), (2, b"b")] {
            open.sent(head(HEARTBEAT, opaque, 0), frame, now);
            open.received(head(0, opaque, 1));
        }
        assert_eq!(open.repeated(now), b"b");
    }
}
