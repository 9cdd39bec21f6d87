//! Sentences that name the guesses about a file. Each kind is said once, for its first line.

use std::collections::BTreeSet;

use terminal::output::note;

use crate::limits::NOTED_PROPERTIES_MAX;

/// The remarks about one file.
#[derive(Default)]
pub struct Remarks {
    kinds: BTreeSet<&'static str>,
    properties: BTreeSet<String>,
    /// Those that are not printed yet.
    pub waiting: Vec<String>,
}

impl Remarks {
    /// Adds a remark that begins with `note: ` or `warning: `, unless there was one of its kind.
    pub fn add(&mut self, kind: &'static str, text: impl FnOnce() -> String) {
        if self.is_first(kind) {
            self.waiting.push(text());
        }
    }

    /// Names the columns that are sent as properties. Rows can differ, so each column is named when it first occurs.
    pub fn add_properties(&mut self, mut names: Vec<&str>) {
        if self.properties.len() >= NOTED_PROPERTIES_MAX {
            return;
        }
        names.retain(|name| !self.properties.contains(*name));
        if names.is_empty() {
            return;
        }
        self.properties.extend(names.iter().map(|name| (*name).to_owned()));
        let is_last = self.properties.len() >= NOTED_PROPERTIES_MAX;
        let more = if is_last { ". Further ones are not named" } else { "" };
        self.waiting.push(format!("note: these columns are sent as properties: {}{more}", names.join(", ")));
    }

    /// Whether `kind` occurs for the first time.
    pub fn is_first(&mut self, kind: &'static str) -> bool {
        self.kinds.insert(kind)
    }

    pub fn print(&mut self) {
        self.waiting.drain(..).for_each(|text| note(&wire::printable::one_line(&text)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_is_named_once_up_to_a_limit() {
        let mut remarks = Remarks::default();
        for names in [vec!["a"], vec!["a"], vec!["a", "at"]] {
            remarks.add_properties(names);
        }
        let note = "note: these columns are sent as properties:";
        assert_eq!(remarks.waiting, [format!("{note} a"), format!("{note} at")]);
        (0..NOTED_PROPERTIES_MAX).for_each(|number| remarks.add_properties(vec![&number.to_string()]));
        assert_eq!(remarks.waiting.len(), NOTED_PROPERTIES_MAX);
        assert!(remarks.waiting.last().unwrap().ends_with("Further ones are not named"));
    }
}
