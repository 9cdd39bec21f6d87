//! Collects a node's configuration, logs and state in one file for troubleshooting, without secrets.
//!
//! Of the configuration, only values that are known to be harmless are included ([`redact`]). All other values are also
//! removed from the other files. No messages are collected.

mod redact;
mod web;

use std::io::{self, Write};
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;

pub use redact::Redacted;
pub use web::fetch;

/// Maximum bytes read from the end of a log file.
const LOG_BYTES_MAX: u64 = 64 << 20;

/// The collected files, by name.
#[derive(Debug, Default)]
pub struct Bundle {
    files: Vec<(String, String)>,
}

impl Bundle {
    /// Adds a file.
    pub fn add(&mut self, name: impl Into<String>, content: impl Into<String>) {
        self.files.push((name.into(), content.into()));
    }

    /// Adds a value as a JSON file.
    pub fn add_json(&mut self, name: impl Into<String>, value: &serde_json::Value) {
        let text = serde_json::to_string_pretty(value).expect("JSON values have string keys");
        self.add(name, text + "\n");
    }

    /// The names of the files.
    pub fn names(&self) -> Vec<&str> {
        self.files.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Writes [`Bundle::packed`] to a file that only its owner may read.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(&self, to: &Path, redacted: &Redacted, unix_s: u64) -> io::Result<u64> {
        use std::os::unix::fs::OpenOptionsExt;
        let mut file =
            std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(to)?;
        file.write_all(&self.packed(redacted, unix_s)?)?;
        file.sync_all()?;
        Ok(file.metadata()?.len())
    }

    /// A tar.gz with the directory `ledgermq-debug`, without secrets.
    ///
    /// # Errors
    /// The name of a file is not valid in an archive.
    pub fn packed(&self, redacted: &Redacted, unix_s: u64) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
        for (name, content) in &self.files {
            let content = redacted.clean(content);
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o644);
            header.set_mtime(unix_s);
            archive.append_data(&mut header, format!("ledgermq-debug/{name}"), content.as_bytes())?;
        }
        archive.into_inner()?.finish()
    }
}

/// The last lines of a text file.
///
/// # Errors
/// The file cannot be read.
pub fn last_lines(path: &Path, lines: usize) -> io::Result<String> {
    use std::io::{Read, Seek, SeekFrom};
    let mut file = std::fs::File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_BYTES_MAX)))?;
    let mut bytes = Vec::new();
    file.take(LOG_BYTES_MAX).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.lines().collect();
    let mut last = all[all.len().saturating_sub(lines)..].join("\n");
    last.push('\n');
    Ok(last)
}

/// Information about the operating system.
pub fn system() -> String {
    const FILES: [&str; 9] = [
        "/proc/version",
        "/etc/os-release",
        "/proc/meminfo",
        "/proc/loadavg",
        "/proc/uptime",
        "/proc/self/limits",
        "/proc/sys/vm/swappiness",
        "/sys/kernel/mm/transparent_hugepage/enabled",
        "/sys/fs/cgroup/memory.max",
    ];
    let mut text = String::new();
    let cores = std::thread::available_parallelism().map_or(0, |cores| cores.get());
    text.push_str(&format!("architecture {}\ncores {cores}\n", std::env::consts::ARCH));
    for path in FILES {
        let content = std::fs::read_to_string(path).unwrap_or_else(|error| format!("{error}\n"));
        text.push_str(&format!("\n== {path}\n{content}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Read;

    use config::Options;

    use super::*;

    const SECRET: &str = "PLANTED-hunter2";

    #[test]
    fn nothing_that_is_secret_is_inside() {
        let scratch = tempfile::tempdir().unwrap();
        let text = format!(
            "[node]\nname = \"blue\"\ndata = \"/srv/{SECRET}/data\"\n\n[grpc]\ntls_cert = \"/srv/{SECRET}/cert.pem\"\n\
             tls_key = \"/etc/keys/{SECRET}.pem\"\n"
        );
        let options = Options::parse(&text, "node.toml", []).unwrap();
        let redacted = Redacted::of(&options.to_toml());
        let log = scratch.path().join("log");
        std::fs::write(&log, format!("one\ncannot read /etc/keys/{SECRET}.pem\nthree\n")).unwrap();
        let mut bundle = Bundle::default();
        bundle.add("config.toml", redacted.config());
        bundle.add("logs/1", last_lines(&log, 2).unwrap());
        bundle.add_json("status.json", &serde_json::json!({ "data": format!("/srv/{SECRET}/data/groups") }));
        bundle.add("system.txt", system());
        let to = scratch.path().join("bundle.tar.gz");
        bundle.write(&to, &redacted, 0).unwrap();

        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(std::fs::File::open(&to).unwrap()));
        let mut found = BTreeMap::new();
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            let (name, mut content) = (entry.path().unwrap().display().to_string(), String::new());
            entry.read_to_string(&mut content).unwrap();
            assert!(!content.contains(SECRET), "{name} holds the secret: {content}");
            found.insert(name, content);
        }
        assert_eq!(found.len(), 4);
        assert!(found["ledgermq-debug/config.toml"].contains("name = \"blue\""), "{found:?}");
        assert_eq!(found["ledgermq-debug/logs/1"], "cannot read (redacted)\nthree\n");
        assert!(found["ledgermq-debug/status.json"].contains("(redacted)/groups"));
        assert!(found["ledgermq-debug/system.txt"].contains("/proc/version"));
    }
}
