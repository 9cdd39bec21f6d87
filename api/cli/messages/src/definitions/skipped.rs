//! YAML files in a directory of definitions. `apply` cannot parse them, so it must not prune anything that they may define.

use super::step::{Step, Verb};

/// A file that is not parsed.
pub struct Skipped {
    pub name: String,
    /// `None` if it cannot be read.
    pub content: Option<String>,
}

impl Skipped {
    /// Makes each deletion impossible if the file has its name and its section. Other YAML files, such as those of Kubernetes,
    /// can share the directory.
    pub fn protect(&self, steps: &mut [Step]) {
        for step in steps {
            let section = match step.work.names() {
                (Verb::Delete, "topic") => "topics",
                (Verb::Delete, "group") => "groups",
                (Verb::Delete, _) => "users",
                _ => continue,
            };
            if self
                .content
                .as_deref()
                .is_none_or(|text| has_word(text, section) && has_word(text, &step.name))
            {
                let (file, title) = (&self.name, step.title());
                step.obstacles.push(format!(
                    "{file} is not read, and may define {title}: convert the file to TOML or JSON, or move it"
                ));
            }
        }
    }
}

fn has_word(text: &str, word: &str) -> bool {
    let continues = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-');
    text.match_indices(word)
        .any(|(at, _)| !text[..at].ends_with(continues) && !text[at + word.len()..].starts_with(continues))
}
