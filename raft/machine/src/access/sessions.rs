//! The events that end sessions of the console before their time.
//!
//! A session is a cookie, so only its end is stored. An end is dropped once its sessions have expired anyway, or at a limit. The
//! clock may be wrong then, so a dropped end never brings a session back: all older sessions end in its place.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::limits::{LOGOUTS_MAX, LOGOUTS_PER_NAME_MAX, SESSION_END_KEPT_MS};

/// The name of the entry that applies to all sessions. No user or person has it.
const EVERYONE: &str = "";

/// An event that ends sessions of a user or a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionEnd {
    /// The logout of one session.
    Logout {
        /// The time of its login, in milliseconds since 1970.
        begun_ms: u64,
    },
    /// The user got a new secret, or was deleted.
    SecretEnded {
        /// The first version of the catalog with this change.
        version: u64,
    },
    /// The user is enabled or created again. Its earlier sessions must not come back with it.
    Returned {
        /// The first version of the catalog with this change.
        version: u64,
    },
}

/// The ended sessions of one name, as a row of `meta`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndsOfName {
    /// The entry is dropped after this time, in milliseconds since 1970.
    kept_until_ms: u64,
    /// All sessions that began before this time count as logged out, if they also began before [`EndsOfName::version`].
    before_ms: u64,
    /// The first version of the catalog with the last event. A clock that was ahead cannot end the sessions that began with it.
    #[serde(default)]
    version: u64,
    /// The sessions that are logged out, by the times of their logins.
    logouts: BTreeSet<u64>,
    /// See [`SessionEnd::SecretEnded`]; 0 for never.
    pub secret_version: u64,
    /// See [`SessionEnd::Returned`]; 0 for never.
    pub return_version: u64,
}

/// The ended sessions, by the name of their user or person.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EndedSessions(pub(crate) BTreeMap<String, EndsOfName>);

impl EndedSessions {
    /// The entry of a name.
    pub fn of(&self, name: &str) -> Option<&EndsOfName> {
        self.0.get(name)
    }

    /// Whether any user has [returned](SessionEnd::Returned) after this version of the catalog.
    pub fn has_return_after(&self, version: u64) -> bool {
        self.0.values().any(|ends| ends.return_version > version)
    }

    /// Whether the session that `name` began at this time, with this version of the catalog, is logged out.
    pub fn is_logged_out(&self, name: &str, begun_ms: u64, version: u64) -> bool {
        let mut entries = [name, EVERYONE].into_iter().filter_map(|name| self.of(name));
        entries.any(|ends| {
            begun_ms < ends.before_ms && version < ends.version || ends.logouts.contains(&begun_ms)
        })
    }

    /// Notes an event, which this version of the catalog is the first to have. Returns the names whose entries have changed or
    /// are dropped.
    pub fn note(&mut self, name: &str, end: SessionEnd, now_ms: u64, version: u64) -> Vec<String> {
        let mut changed = self.drop_entries(|ends| ends.kept_until_ms < now_ms);
        self.0.entry(name.to_owned()).or_default().note(end, now_ms, version);
        changed.push(name.to_owned());
        if self.0.values().map(|ends| ends.logouts.len().max(1)).sum::<usize>() > LOGOUTS_MAX {
            changed.extend(self.drop_entries(|_| true));
        }
        changed
    }

    /// Drops some entries, and ends all sessions from before their last events instead. Returns the names that have changed.
    fn drop_entries(&mut self, goes: impl Fn(&EndsOfName) -> bool) -> Vec<String> {
        let dropped = self.0.iter().filter(|(name, ends)| *name != EVERYONE && goes(ends));
        let mut changed: Vec<String> = dropped.map(|(name, _)| name.clone()).collect();
        for name in &changed {
            let ends = self.0.remove(name).expect("it was found");
            let everyone = self.0.entry(EVERYONE.to_owned()).or_default();
            let last_event_ms = ends.kept_until_ms.saturating_sub(SESSION_END_KEPT_MS);
            everyone.before_ms = everyone.before_ms.max(last_event_ms + 1);
            everyone.version = everyone.version.max(ends.version);
        }
        if !changed.is_empty() {
            changed.push(EVERYONE.to_owned());
        }
        changed
    }
}

impl EndsOfName {
    fn note(&mut self, end: SessionEnd, now_ms: u64, version: u64) {
        self.keep_after(now_ms);
        self.version = self.version.max(version);
        match end {
            SessionEnd::SecretEnded { version } => self.secret_version = version,
            SessionEnd::Returned { version } => self.return_version = version,
            SessionEnd::Logout { begun_ms } => {
                // The clock of the login's node may be ahead.
                self.keep_after(begun_ms);
                self.logouts.insert(begun_ms);
            }
        }
        let expired_ms = now_ms.saturating_sub(SESSION_END_KEPT_MS);
        while let Some(oldest_ms) = self.logouts.first().copied()
            && (oldest_ms < expired_ms || self.logouts.len() > LOGOUTS_PER_NAME_MAX)
        {
            self.logouts.pop_first();
            self.before_ms = self.before_ms.max(oldest_ms + 1);
        }
    }

    fn keep_after(&mut self, time_ms: u64) {
        self.kept_until_ms = self.kept_until_ms.max(time_ms.saturating_add(SESSION_END_KEPT_MS));
    }
}
