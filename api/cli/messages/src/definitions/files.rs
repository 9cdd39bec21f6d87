//! Finds and reads the files of definitions, and joins them.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use terminal::exit::Failure;
use terminal::output::note;

use super::format::{self, Named};
use super::model::Definitions;
use super::skipped::Skipped;
use super::{check, report};
use crate::limits::{DEFINITIONS_BYTES_MAX, DEFINITIONS_DEPTH_MAX};

/// The path that means standard input.
const INPUT: &str = "-";

/// The content of the paths of a command.
pub struct Input {
    pub wanted: Definitions,
    pub skipped: Vec<Skipped>,
    /// A sentence for each place whose definitions may be missing.
    pub absent: Vec<String>,
}

/// Reads and checks all files. The failure lists every problem that was found. `prunes`: whether the command deletes what
/// the files lack. Only then does it return the skipped files, too.
pub fn read(paths: &[PathBuf], prunes: bool) -> Result<Input, Failure> {
    let (mut joined, mut found) = (Joined::default(), Found::default());
    for path in paths {
        if let Err(error) = found.add(path, 0) {
            joined.problems.push(format!("cannot read {}: {error}", path.display()));
        }
    }
    let Found { files, yaml, mut absent } = found;
    for file in &files {
        let name = if file == Path::new(INPUT) { "standard input".into() } else { file.to_string_lossy() };
        match content(file) {
            // The command before the pipe has probably failed.
            Ok(content) if file == Path::new(INPUT) && content.trim().is_empty() => {
                joined.problems.push("standard input is empty".to_owned());
            }
            // A failed `definitions export > FILE` leaves such a file.
            Ok(content) if content.trim().is_empty() => absent.push(format!("{name} is empty")),
            Ok(content) => {
                let is_silent = joined.add(&name, file.parent().unwrap_or(Path::new("")), &content);
                absent.extend(is_silent.then(|| format!("{name} has no definitions")));
            }
            Err(reason) => joined.problems.push(format!("cannot read {name}: {reason}")),
        }
    }
    absent.iter().for_each(|input| note(&format!("warning: {input}")));
    let skipped = |file: &PathBuf| Skipped { name: file.display().to_string(), content: content(file).ok() };
    let skipped = yaml.iter().filter(|_| prunes).map(skipped).collect();
    Ok(Input { wanted: joined.finish()?, skipped, absent })
}

/// The files below the paths of a command.
#[derive(Default)]
struct Found {
    files: Vec<PathBuf>,
    yaml: Vec<PathBuf>,
    /// A sentence for each place whose definitions may be missing, such as a submodule of git that was not fetched.
    absent: Vec<String>,
}

impl Found {
    /// Adds a file, or the `.toml` and `.json` files below a directory.
    fn add(&mut self, path: &Path, depth: usize) -> io::Result<()> {
        if path == Path::new(INPUT) || !path.is_dir() {
            let extension = path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
            if depth == 0 || matches!(extension.as_str(), "toml" | "json") {
                self.files.push(path.to_owned());
            } else if let Err(error) = path.metadata() {
                // It may be a link to a directory.
                self.absent.push(format!("{} leads nowhere ({error})", path.display()));
            } else if matches!(extension.as_str(), "yaml" | "yml") {
                note(&format!("warning: {} is not read: definitions are TOML or JSON", path.display()));
                self.yaml.push(path.to_owned());
            }
            return Ok(());
        }
        if depth == DEFINITIONS_DEPTH_MAX {
            return Err(io::Error::other(format!("it has more than {depth} levels of directories")));
        }
        let mut names =
            path.read_dir()?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
        // Git and editors hide their files. A volume of Kubernetes has each file a second time in a hidden directory.
        names.retain(|name| !name.as_encoded_bytes().starts_with(b"."));
        names.sort();
        let before = self.files.len();
        names.iter().try_for_each(|name| self.add(&path.join(name), depth + 1))?;
        // A subdirectory with other files has another purpose, such as secrets.
        if self.files.len() == before && (depth == 0 || names.is_empty()) {
            self.absent.push(format!("directory {} has no .toml or .json file", path.display()));
        }
        Ok(())
    }
}

fn content(file: &Path) -> Result<String, String> {
    let reader: Box<dyn Read> = match file == Path::new(INPUT) {
        true => Box::new(io::stdin()),
        false => Box::new(std::fs::File::open(file).map_err(|error| error.to_string())?),
    };
    credentials::text::read_from(reader, DEFINITIONS_BYTES_MAX).map_err(|error| error.to_string())
}

/// The definitions of the files that were read so far.
#[derive(Default)]
pub struct Joined {
    definitions: Definitions,
    /// The file of each definition, such as `topic orders`.
    origins: BTreeMap<String, String>,
    has_section: bool,
    problems: Vec<String>,
}

impl Joined {
    /// Adds the content of a file in `directory`. Returns true if the file is valid, but has no section.
    pub fn add(&mut self, file: &str, directory: &Path, content: &str) -> bool {
        let format::File { topics, groups, users } = match format::parse(content) {
            Ok(parsed) => parsed,
            Err(error) => {
                self.problems.push(format!("{file}: {error}"));
                return false;
            }
        };
        let has_section = topics.is_some() || groups.is_some() || users.is_some();
        self.has_section |= has_section;
        for (name, entry) in topics.into_iter().flat_map(|Named(entries)| entries) {
            let topic = entry.topic();
            self.register(file, format!("topic {name}"), check::topic(&name, &topic));
            self.definitions.topics.insert(name, topic);
        }
        for (name, entry) in groups.into_iter().flat_map(|Named(entries)| entries) {
            let subscriptions = entry.subscriptions.iter().map(|topic| (name.clone(), topic.clone()));
            self.definitions.subscriptions.extend(subscriptions);
            let group = entry.group();
            self.register(file, format!("consumer group {name}"), check::group(&name, &group));
            self.definitions.groups.insert(name, group);
        }
        for (name, entry) in users.into_iter().flat_map(|Named(entries)| entries) {
            match entry.user(&name, directory) {
                Ok(user) => {
                    self.register(file, format!("user {name}"), check::user(&name, &user));
                    self.definitions.users.insert(name, user);
                }
                Err(problem) => self.problems.push(format!("{file}: {problem}")),
            }
        }
        !has_section
    }

    fn register(&mut self, file: &str, what: String, problems: Vec<String>) {
        let placed = |problem: String| match problem.starts_with(&what) {
            true => format!("{file}: {problem}"),
            false => format!("{file}: {what}: {problem}"),
        };
        self.problems.extend(problems.into_iter().map(placed));
        if let Some(first) = self.origins.insert(what.clone(), file.to_owned()) {
            // In a large file, the two may be parts of one definition: see `pieces.rs`.
            let how = if first == file { ", with all its lines together" } else { "" };
            self.problems
                .push(format!("{file}: {what} is also defined in {first}: keep one definition{how}"));
        }
    }

    pub fn finish(self) -> Result<Definitions, Failure> {
        if !self.problems.is_empty() {
            return Err(report::refusal(&self.problems));
        }
        // An empty pipe or a wrong directory must not pass for a cluster that should have nothing.
        match self.has_section {
            true => Ok(self.definitions),
            false => Err(Failure::Usage("the input has no definitions".to_owned())
                .advise("name TOML or JSON files like the output of `ledgermq definitions export`")),
        }
    }
}
