//! How far an import has come. It is saved before each call, so that only the messages of one call can be in doubt.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::PathBuf;

use machine::hash::{hash64, hash128};
use serde::{Deserialize, Serialize};
use terminal::exit::Failure;
use wire::message_id::MessageIds;

use super::limits::{IMPORT_IDS_MAX, IMPORT_STATE_BYTES_MAX};
use super::record::Record;
use super::stored::{LastSeen, Recoveries};
use super::work_file::{open_locked, rename_durably, with_suffix};

/// The content of a state file.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct State {
    /// The identity of the topic. `None` until it exists.
    pub topic: Option<String>,
    /// The id of its cluster. Empty until a node has named it.
    #[serde(default)]
    pub cluster_id: String,
    /// The recoveries of the topic's broker groups. Empty until a node has named them.
    #[serde(default)]
    pub recoveries: Recoveries,
    /// The options that make messages from lines, and the [`Ids::fields_digest`] after the messages in doubt. `None` in the state of
    /// an older command.
    pub options: Option<(String, u64)>,
    /// Makes the new ids of this import differ from those of another one.
    pub salt: String,
    /// The number of messages, from the start of the input, that the broker has answered.
    pub done: u64,
    /// Their digest: the import continues only with the same input.
    pub digest: u64,
    /// The number of them that the broker took for repeats.
    pub repeats: u64,
    /// The number of them that were in doubt, and were not sent again because of a later write of their key.
    #[serde(default)]
    pub left_out: u64,
    /// The number of messages after them that may be stored.
    pub in_doubt: usize,
    /// The input above the line that the broker has refused last. It is stored, and a change in it would give its messages other ids.
    pub above_refused: Option<Prefix>,
    /// When the messages in doubt were first sent, in milliseconds since 1970. `None` in the state of an older command.
    pub sent_unix_ms: Option<i64>,
    /// For each queue, an offset before which those messages are not.
    pub ends: Vec<u64>,
    /// The last messages that the import has stored.
    #[serde(default)]
    pub last: LastSeen,
}

/// The first messages of an input: their number, and their digest.
pub type Prefix = (u64, u64);

/// The locked file with a [`State`].
pub struct StateFile {
    pub path: PathBuf,
    _locked: File,
}

impl StateFile {
    /// Also returns the state of an interrupted import.
    pub fn open(path: PathBuf) -> Result<(StateFile, Option<State>), Failure> {
        let file =
            open_locked(&path).map_err(|failure| failure.advise("name another file with --state FILE"))?;
        let is_empty = file.metadata().is_ok_and(|metadata| metadata.len() == 0);
        let state = (!is_empty)
            .then(|| serde_json::from_reader(BufReader::new((&file).take(IMPORT_STATE_BYTES_MAX))))
            .transpose();
        let state = state.map_err(|error| {
            Failure::Usage(format!("{} is not the state of an import ({error})", path.display()))
                .advise("name another file with --state")
        })?;
        Ok((StateFile { path, _locked: file }, state))
    }

    pub fn save(&mut self, state: &State) -> Result<(), Failure> {
        let next = with_suffix(&self.path, ".new");
        let mut file = open_locked(&next)?;
        let json = serde_json::to_vec(state).expect("a state has string keys only");
        let written = file.set_len(0).and_then(|()| file.write_all(&json));
        written
            .and_then(|()| rename_durably(&file, &next, &self.path))
            .map_err(|error| self.failed(&error))?;
        self._locked = file;
        Ok(())
    }

    pub fn delete(&self) -> Result<(), Failure> {
        fs::remove_file(&self.path).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> Failure {
        Failure::io(format!("write {}", self.path.display()), error)
    }
}

/// Chooses the ids of an input's messages. Each run of an import chooses the same ones.
#[derive(Default)]
pub struct Ids {
    pub salt: String,
    /// Whether every message gets a new id.
    renews: bool,
    /// The number of messages so far, and their digest.
    pub count: u64,
    pub digest: u64,
    /// As `digest`, with all other fields that an option can change. No id depends on it.
    pub fields_digest: u64,
    /// The number of messages whose id an earlier one had.
    pub renamed: u64,
    seen: Seen,
}

/// Hashes of the latest texts, and of those before them.
#[derive(Default)]
pub struct Seen([HashSet<u64>; 2]);

impl Seen {
    /// Notes a text, and returns whether it is new.
    pub fn is_first(&mut self, text: &str) -> bool {
        let Seen([latest, before]) = self;
        if latest.len() >= IMPORT_IDS_MAX {
            *before = std::mem::take(latest);
        }
        let hash = hash64(text.as_bytes());
        latest.insert(hash) && !before.contains(&hash)
    }
}

impl Ids {
    /// `salt`: that of an interrupted import.
    pub fn new(salt: Option<String>, renews: bool) -> Ids {
        Ids { salt: salt.unwrap_or_else(|| MessageIds::new().next()), renews, ..Ids::default() }
    }

    /// Gives the next record its id. Returns its ids without and with `--new-ids`, which may differ between the runs.
    pub fn assign(&mut self, record: &mut Record) -> [String; 2] {
        let (given, keys) = (std::mem::take(&mut record.message_id), record.keys.join(" "));
        self.count += 1;
        let before = [self.digest, hash64(&record.body)].map(u64::to_le_bytes).concat();
        self.digest = hash64(&[&before, given.as_bytes(), keys.as_bytes()].concat());
        let fields = (&record.tag, &record.message_group, &record.properties, record.due, record.priority);
        self.fields_digest = hash64(format!("{} {} {fields:?}", self.fields_digest, self.digest).as_bytes());
        let derived = |seed: &str| {
            format!("{:032X}", hash128(format!("{seed} {} {}", self.count, self.digest).as_bytes()))
        };
        let (new, renamed) = (derived(&self.salt), derived(&given));
        let kept = match given.is_empty() {
            true => new.clone(),
            false if self.seen.is_first(&given) => given,
            // A topic can have an id twice, as after `dlq resend`. The broker would not store the second message.
            false => {
                self.renamed += u64::from(!self.renews);
                renamed
            }
        };
        record.message_id = if self.renews { new.clone() } else { kept.clone() };
        [kept, new]
    }

    /// The messages so far.
    pub fn prefix(&self) -> Prefix {
        (self.count, self.digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_renamed_until_it_is_forgotten() {
        // A forgotten id stays as it is. The broker then stores the message, or the import counts it as a repeat.
        for (between, renamed) in [(IMPORT_IDS_MAX, 1), (2 * IMPORT_IDS_MAX, 0)] {
            let mut ids = Ids::new(None, false);
            let mut assign = |id: usize| {
                let mut record = Record { message_id: id.to_string(), ..Record::default() };
                ids.assign(&mut record);
                record.message_id
            };
            (0..=between).for_each(|id| assert_eq!(assign(id), id.to_string()));
            assert_eq!((u64::from(assign(0) != "0"), ids.renamed), (renamed, renamed));
        }
    }

    #[test]
    fn a_state_above_the_limit_is_refused_and_not_taken_for_a_new_import() {
        let path = std::env::temp_dir().join(format!("ledgermq-{}.import", MessageIds::new().next()));
        let json = serde_json::to_string(&State { done: 7, ..State::default() }).unwrap();
        let [at, above] = [0, 1].map(|above| {
            let width = IMPORT_STATE_BYTES_MAX as usize + above;
            fs::write(&path, format!("{json:>width$}")).unwrap();
            StateFile::open(path.clone()).map(|(_, state)| state.map(|state| state.done))
        });
        fs::remove_file(&path).unwrap();
        assert_eq!(at.unwrap(), Some(7));
        assert!(above.unwrap_err().to_string().contains("is not the state of an import"));
    }
}
