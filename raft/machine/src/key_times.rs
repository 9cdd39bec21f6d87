//! For how long a message holds its business key.

use serde::{Deserialize, Serialize};
use store::tables::waiting::business_key::BusinessKey;

use crate::catalog::Topic;
use crate::limits::DEDUP_WINDOW_MS;

/// The times for which an earlier message with the same business key counts. They must be those of the moment at which the keys are
/// compared: a send, or the commit of a transaction. Older times would drop a message as the repeat of one that has expired since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyTimes {
    /// See [`BusinessKey::window_ms`].
    pub window_ms: u64,
    /// See [`BusinessKey::life_ms`].
    pub life_ms: u64,
    /// See [`BusinessKey::expired_ms`]. It is no age, because a command can wait for a leader before it is applied.
    pub expired_ms: u64,
}

impl KeyTimes {
    /// The times of a topic. An earlier message that has reached the time to live or the retention may be gone unread, so it does not
    /// count. The new message has no say in these times.
    pub fn of(topic: &Topic) -> KeyTimes {
        let settings = &topic.settings;
        let window_ms = settings.dedup_window_ms.unwrap_or(DEDUP_WINDOW_MS);
        let retention_ms = settings.retention_ms.filter(|_| !settings.keeps_unacknowledged());
        let lives = [settings.ttl_ms, retention_ms].into_iter().flatten();
        let life_ms = lives.filter(|ms| (1..=window_ms).contains(ms)).min().unwrap_or(0);
        KeyTimes { window_ms, life_ms, expired_ms: topic.mapping.expired_ms }
    }

    /// The key with this hash and these times. It always has a life, which tells it from a key for older nodes. A life that outlasts
    /// the window changes nothing else.
    pub fn key(self, hash: u128) -> BusinessKey {
        let life_ms = if self.life_ms == 0 { self.window_ms.saturating_add(1) } else { self.life_ms };
        BusinessKey { hash, window_ms: self.window_ms, life_ms, expired_ms: self.expired_ms }
    }

    /// The key of a half message at its commit. Its window never grows: the topic may have another property by now, or none, and then
    /// the longer window was never meant for this key.
    pub(crate) fn at_commit(self, begun: BusinessKey) -> BusinessKey {
        KeyTimes { window_ms: self.window_ms.min(begun.window_ms), ..self }.key(begun.hash)
    }
}
