//! The file with a user's profiles. It names the files of secrets and keys, and never contains them.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use client::endpoints::Endpoints;
use serde::{Deserialize, Serialize};

use crate::exit::Failure;
use crate::identity::CredentialArgs;
use crate::limits::PROFILE_NAME_BYTES_MAX;
use crate::output::note;

/// The variable with the name of another file.
const FILE_VARIABLE: &str = "LEDGERMQ_PROFILES_FILE";
const HEAD: &str = "# Profiles of the ledgermq command line. `ledgermq profile` rewrites this file, without your comments.\n\n";

/// The profiles, and where they are stored.
#[derive(Debug)]
pub(crate) struct ProfileFile {
    pub path: PathBuf,
    pub content: Content,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Content {
    /// The profile of commands that name no cluster.
    pub default: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub profiles: BTreeMap<String, Profile>,
}

/// The saved options for one cluster, by the names of their flags.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profile {
    pub endpoint: String,
    pub access_key: Option<String>,
    pub secret_key_file: Option<PathBuf>,
    #[serde(default)]
    pub tls: bool,
    pub tls_ca: Option<PathBuf>,
    pub tls_server_name: Option<String>,
    pub tls_cert: Option<PathBuf>,
    pub tls_key: Option<PathBuf>,
}

impl Profile {
    /// Refuses settings that would have no effect: the connection would be less protected than its user thinks.
    pub fn check(&self) -> Result<Endpoints, String> {
        let (has_user, has_tls) = (self.access_key.is_some(), self.tls || self.tls_ca.is_some());
        let rules = [
            (self.access_key.as_deref() == Some(""), "access_key is empty"),
            (self.secret_key_file.is_some() && !has_user, "secret_key_file needs access_key"),
            (self.tls_cert.is_some() && !has_user, "tls_cert needs access_key"),
            (self.tls_cert.is_some() != self.tls_key.is_some(), "tls_cert and tls_key need each other"),
            (self.tls_cert.is_some() && !has_tls, "tls_cert needs tls or tls_ca"),
            (self.tls_server_name.is_some() && !has_tls, "tls_server_name needs tls or tls_ca"),
        ];
        match rules.into_iter().find(|(is_broken, _)| *is_broken) {
            Some((_, rule)) => Err(rule.to_owned()),
            None => self.endpoint.parse().map_err(|reason| format!("endpoint: {reason}")),
        }
    }

    /// Relative names of files start at `directory`.
    pub fn credentials(&self, directory: &Path) -> CredentialArgs {
        let located = |file: &Option<PathBuf>| {
            let file = file.as_deref()?;
            Some(match (file.strip_prefix("~"), home()) {
                (Ok(rest), Some(home)) => home.join(rest),
                _ => directory.join(file),
            })
        };
        CredentialArgs {
            access_key: self.access_key.clone(),
            secret_key_file: located(&self.secret_key_file),
            tls: self.tls,
            tls_ca: located(&self.tls_ca),
            tls_server_name: self.tls_server_name.clone(),
            tls_cert: located(&self.tls_cert),
            tls_key: located(&self.tls_key),
            ignores_secret_variable: false,
        }
    }
}

/// Checks the name of a profile. Printed commands contain it without quotes.
pub(crate) fn name(text: &str) -> Result<String, String> {
    let is_valid = text.len() <= PROFILE_NAME_BYTES_MAX
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter));
    is_valid.then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "a name has up to {PROFILE_NAME_BYTES_MAX} ASCII letters, digits, `-`, `_` and `.`, and starts with a letter or a digit"
        )
    })
}

impl ProfileFile {
    /// The user's file. It is read once, so that a command stays with its cluster when another terminal changes the default.
    pub fn of_user() -> Result<&'static ProfileFile, Failure> {
        static FILE: OnceLock<Result<ProfileFile, Failure>> = OnceLock::new();
        let read = || match (variable(FILE_VARIABLE), usual_path()) {
            (Some(path), _) => {
                // With a mistyped name the command would reach this machine's broker instead of the default profile's cluster.
                if path.try_exists().is_ok_and(|exists| !exists) {
                    note(&format!("warning: {FILE_VARIABLE} names {}, which does not exist", path.display()));
                }
                ProfileFile::read(path)
            }
            // After `sudo -u`, HOME can be the directory of another user.
            (None, Some(path)) if path.symlink_metadata().is_ok() => ProfileFile::read(path),
            (None, path) => {
                let path = path.unwrap_or_else(|| PathBuf::from("~/.config/ledgermq/profiles.toml"));
                Ok(ProfileFile { path, content: Content::default() })
            }
        };
        FILE.get_or_init(read).as_ref().map_err(Failure::clone)
    }

    /// Changes the user's file. Other processes wait meanwhile, and readers see the old file or the new one.
    pub fn change<T>(edit: impl FnOnce(&mut ProfileFile) -> Result<T, Failure>) -> Result<T, Failure> {
        let path = variable(FILE_VARIABLE).or_else(usual_path).ok_or_else(|| {
            Failure::Usage("there is no directory for profiles".to_owned())
                .advise(format!("set HOME, or name a file with {FILE_VARIABLE}"))
        })?;
        let failed = |error: io::Error| Failure::io(format!("write {}", path.display()), &error);
        // A symbolic link stays a link.
        let real = path.canonicalize().or_else(|_| std::path::absolute(&path)).map_err(failed)?;
        let is_other = real.symlink_metadata().is_ok_and(|found| !found.is_file());
        let Some(parent) = real.parent().filter(|_| !is_other) else {
            return Err(Failure::Usage(format!("{} is not a regular file", path.display()))
                .advise(format!("name another one with {FILE_VARIABLE}")));
        };
        DirBuilder::new().recursive(true).mode(0o700).create(parent).map_err(failed)?;
        // The file itself is replaced, so the lock is on its directory.
        let directory = File::open(parent).map_err(failed)?;
        directory.lock().map_err(failed)?;
        let mut file = ProfileFile::read(path.clone())?;
        let result = edit(&mut file)?;
        let text = toml::to_string(&file.content)
            .map_err(|error| Failure::Usage(format!("cannot save the profile: {error}")))?;
        replace(&real, &format!("{HEAD}{text}")).and_then(|()| directory.sync_all()).map_err(failed)?;
        Ok(result)
    }

    fn read(path: PathBuf) -> Result<ProfileFile, Failure> {
        match credentials::text::read(&path) {
            Ok(text) => ProfileFile::parse(path, &text),
            Err(error) if error.kind() == ErrorKind::NotFound => ProfileFile::parse(path, ""),
            Err(error) => Err(unusable(&path, &error.to_string())),
        }
    }

    pub fn parse(path: PathBuf, text: &str) -> Result<ProfileFile, Failure> {
        // The parser's own text quotes the line, in which somebody may have written a secret.
        let content: Content = toml::from_str(text).map_err(|error: toml::de::Error| {
            let start = error.span().map_or(0, |span| span.start);
            let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
            unusable(&path, &format!("line {line}: {}", error.message().trim_end()))
        })?;
        for key in content.profiles.keys() {
            name(key).map_err(|rule| unusable(&path, &format!("profile {key:?}: {rule}")))?;
        }
        Ok(ProfileFile { path, content })
    }

    pub fn default_name(&self) -> Option<&str> {
        self.content.default.as_deref()
    }

    /// The profile with this name.
    pub fn get(&self, name: &str) -> Result<&Profile, Failure> {
        self.content.profiles.get(name).ok_or_else(|| {
            let names: Vec<&str> = self.content.profiles.keys().map(String::as_str).collect();
            let next = match names.is_empty() {
                true => "create it with `ledgermq profile create`".to_owned(),
                false => format!("choose one of {}", names.join(", ")),
            };
            Failure::Usage(format!("{} has no profile {name}", self.path.display())).advise(next)
        })
    }

    /// The addresses and credentials of a profile. A mistake in one profile does not affect the others.
    pub fn connection(&self, name: &str) -> Result<(Endpoints, CredentialArgs), Failure> {
        let profile = self.get(name)?;
        let endpoints =
            profile.check().map_err(|rule| unusable(&self.path, &format!("profile {name}: {rule}")))?;
        Ok((endpoints, profile.credentials(self.path.parent().unwrap_or(Path::new("")))))
    }
}

fn unusable(path: &Path, reason: &str) -> Failure {
    Failure::Usage(format!("cannot use {}: {reason}", path.display()))
        .advise("correct the file, or name a cluster with --endpoint alone")
}

fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn home() -> Option<PathBuf> {
    variable("HOME").filter(|home| home.is_absolute())
}

/// As in the XDG Base Directory Specification.
fn usual_path() -> Option<PathBuf> {
    let directory = variable("XDG_CONFIG_HOME").filter(|directory| directory.is_absolute());
    Some(directory.or_else(|| Some(home()?.join(".config")))?.join("ledgermq/profiles.toml"))
}

/// Replaces a file by a durable one that only its owner can read.
fn replace(path: &Path, text: &str) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".{}.tmp", std::process::id()));
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.and_then(|()| std::fs::rename(&temporary, path)).inspect_err(|_| {
        let _ = std::fs::remove_file(&temporary);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(profile: &str) -> String {
        let file = ProfileFile::parse(PathBuf::from("p.toml"), &format!("[profiles.a]\n{profile}"));
        file.and_then(|file| file.connection("a")).unwrap_err().to_string()
    }

    #[test]
    fn a_mistake_is_named_without_the_text_of_its_line() {
        let refused = refusal("endpoint = 'a:1'\nsecret_key = 'sixteen-letters.'");
        assert!(refused.starts_with("cannot use p.toml: line 3: unknown field `secret_key`"), "{refused}");
        assert!(refused.contains("secret_key_file") && !refused.contains("sixteen"), "{refused}");
    }

    #[test]
    fn a_setting_without_effect_is_refused() {
        for (profile, rule) in [
            ("tls = true", "missing field `endpoint`"),
            ("endpoint = 'a'", "endpoint: `a` is not HOST:PORT"),
            ("endpoint = 'a:1'\nsecret_key_file = 's'", "secret_key_file needs access_key"),
            ("endpoint = 'a:1'\ntls_server_name = 'a'", "tls_server_name needs tls or tls_ca"),
            ("endpoint = 'a:1'\ntls = true\naccess_key = 'u'\ntls_cert = 'c'", "need each other"),
            ("endpoint = 'a:1'\n[profiles.'a; b']\nendpoint = 'a:1'", "a name has"),
        ] {
            assert!(refusal(profile).contains(rule), "{profile}: {}", refusal(profile));
        }
    }
}
