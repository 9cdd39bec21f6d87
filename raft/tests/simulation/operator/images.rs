//! Images of data directories: each is a disk at one moment, also while its node runs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use raft::simulation;

use super::Operator;
use super::ledger::Installation;

#[derive(Clone, Debug)]
pub struct Image {
    /// The machine that it is from.
    pub machine: usize,
    pub installation: Installation,
    /// Its number among all images.
    number: usize,
    dir: PathBuf,
}

/// How an image gets onto a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// File by file, as with `cp`. The files are new ones, which a node can notice.
    Files,
    /// Block by block, as from the snapshot of a volume. Nothing on the disk shows it.
    Blocks,
}

impl Operator {
    pub(super) fn take_image(&mut self, at: usize) -> Image {
        let (dir, machine, number) = (self.site.new_path(), &self.site.machines[at], self.images.len());
        simulation::note(format_args!("image {number} of {}", machine.name));
        copy(&machine.data, &dir);
        let image = Image { machine: at, installation: machine.installation, number, dir };
        self.images.push(image.clone());
        image
    }

    pub(super) fn any_medium(&mut self) -> Medium {
        *self.dice.pick(&[Medium::Files, Medium::Blocks])
    }

    /// Stops a machine, and replaces its disk by an image.
    pub(super) fn put_image(&mut self, at: usize, image: &Image, medium: Medium) {
        self.site.empty_disk(at);
        let machine = &mut self.site.machines[at];
        simulation::note(format_args!("{} gets image {} as {medium:?}", machine.name, image.number));
        copy(&image.dir, &machine.data);
        set_birth(&machine.data, medium);
        (machine.installation, machine.is_suspect) = (image.installation, true);
    }
}

/// A node knows a copy by `run.json`, which contains its own time of creation. An image of the blocks keeps that time. A copy
/// of the files does not, even if the clock of this machine has not moved since.
fn set_birth(data: &Path, medium: Medium) {
    let path = data.join("run.json");
    let text = fs::read(&path).expect("a node that has run has the file");
    let mut run: serde_json::Value = serde_json::from_slice(&text).expect("a whole file");
    let created = fs::metadata(&path).and_then(|file| file.created()).ok();
    let birth = created.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default();
    run["birth"] = (birth.as_nanos() as u64 + u64::from(medium == Medium::Files)).into();
    fs::write(&path, run.to_string()).expect("a file can be written");
    // All stamps are copies. If this one kept its time by chance, the replicas would seem to be copied alone.
    let path = data.join("stamp.json");
    if let Ok(text) = fs::read(&path) {
        let mut stamp: serde_json::Value = serde_json::from_slice(&text).expect("a whole file");
        stamp["birth"] = 1.into();
        fs::write(&path, stamp.to_string()).expect("a file can be written");
    }
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).into_iter().flatten().map(|entry| entry.expect("a directory can be read").path())
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for path in entries(from) {
        let target = to.join(path.file_name().expect("an entry has a name"));
        match path.is_dir() {
            true => copy(&path, &target),
            false => _ = fs::copy(&path, &target).expect("a file can be copied"),
        }
    }
}

/// The ids of all messages in the files below a directory.
pub fn message_ids(dir: &Path) -> BTreeSet<String> {
    let mut ids = BTreeSet::new();
    for path in entries(dir) {
        if path.is_dir() {
            ids.append(&mut message_ids(&path));
            continue;
        }
        let bytes = fs::read(&path).expect("a file can be read");
        for rest in bytes.split(|byte| *byte == b'<').filter(|rest| rest.starts_with(b"m")) {
            let id = rest.split_inclusive(|byte| *byte == b'>').next().unwrap_or_default();
            ids.insert(format!("<{}", String::from_utf8_lossy(id)));
        }
    }
    ids
}
