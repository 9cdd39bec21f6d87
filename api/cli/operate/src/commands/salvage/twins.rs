//! Numbers equal records that have no offset. Without a number, the target would take the second one for a repeat.
//!
//! Only equal records are counted together: a repeated command must give a record the same number, even if it can read more or fewer
//! of the others. Records with the same stored time and the state `unknown` get no number, because they can be a send and its repeat.

use std::collections::BTreeMap;

use machine::hash::hash128;
use raft::salvage::MessageState;

/// How often each record was seen, by the hash of its place and its bytes.
type Counts = BTreeMap<u128, u32>;

#[derive(Default)]
pub(super) struct Twins {
    undated: Counts,
    /// Timers come in the order of their due times, so only those of the current time are kept.
    timers: (Option<u64>, Counts),
}

impl Twins {
    /// The place of a record, with a number if an equal record has had that place.
    pub(super) fn place(
        &mut self,
        place: String,
        record: &[u8],
        state: &MessageState,
        stored_ms: Option<u64>,
        due_ms: Option<u64>,
    ) -> String {
        let counts = match state {
            MessageState::Unknown if stored_ms.is_none() => &mut self.undated,
            MessageState::Delayed => {
                if self.timers.0 != due_ms {
                    self.timers = (due_ms, Counts::new());
                }
                &mut self.timers.1
            }
            _ => return place,
        };
        let count = counts.entry(hash128(&[place.as_bytes(), record].concat())).or_default();
        *count += 1;
        if *count == 1 { place } else { format!("{place} {count}") }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn places(state: MessageState, stored_ms: Option<u64>) -> [String; 4] {
        let mut twins = Twins::default();
        [b"a", b"b", b"a", b"a"].map(|record| twins.place("p".to_owned(), record, &state, stored_ms, Some(9)))
    }

    #[test]
    fn equal_timers_and_undated_records_get_places_of_their_own() {
        assert_eq!(places(MessageState::Delayed, None), ["p", "p", "p 2", "p 3"]);
        assert_eq!(places(MessageState::Unknown, None), ["p", "p", "p 2", "p 3"]);
        assert_eq!(places(MessageState::Unknown, Some(1)), ["p"; 4]);
    }
}
