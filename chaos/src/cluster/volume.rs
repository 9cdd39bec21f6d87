//! A file system for each node: ext4 on an image, mounted with a loop device.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::state::{Lock, NodeState, StateFile};
use crate::error::ChaosError;
use crate::limits::{IMAGE_BYTES_MAX, IMAGE_BYTES_MIN, POLL};
use crate::tool;

/// How long to wait for other programs that still use a file system, such as a test that reads a file.
const BUSY_WITHIN: Duration = Duration::from_secs(5);

/// The image of a node and its mount point. The node's directory is a subdirectory, so that a full disk can be simulated next
/// to it.
#[derive(Clone, Debug)]
pub(crate) struct Volume {
    pub image: PathBuf,
    pub mount: PathBuf,
}

/// A mounted file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mounted {
    /// `7:0`
    pub device: String,
}

impl Volume {
    pub fn of(file: &StateFile, index: usize) -> Volume {
        let root = file.root();
        Volume {
            image: root.join(format!("volume-{index}.img")),
            mount: root.join(format!("volume-{index}")),
        }
    }

    /// The node's directory, if the image is mounted.
    pub fn directory(&self) -> PathBuf {
        self.mount.join("data")
    }

    /// Creates the image and mounts it.
    pub fn make(&self, lock: &Lock, node: &NodeState, image_bytes: u64) -> Result<(), ChaosError> {
        if !(IMAGE_BYTES_MIN..=IMAGE_BYTES_MAX).contains(&image_bytes) {
            return Err(ChaosError::Usage(format!(
                "an image must have {IMAGE_BYTES_MIN} to {IMAGE_BYTES_MAX} bytes, not {image_bytes}"
            )));
        }
        let what = || ChaosError::io(format!("create {}", self.image.display()));
        std::fs::File::create(&self.image).and_then(|file| file.set_len(image_bytes)).map_err(what())?;
        std::fs::create_dir_all(&self.mount).map_err(what())?;
        // No blocks are reserved for root, so that a full disk is full for root too.
        lock.run("mkfs.ext4", &["-q", "-F", "-b", "4096", "-m", "0", &text(&self.image)])?;
        self.mount(lock)?;
        std::fs::create_dir_all(&node.directory).map_err(what())?;
        // The directory itself must survive the first power failure.
        let synced = std::fs::File::open(&self.mount).and_then(|directory| directory.sync_all());
        synced.map_err(ChaosError::io(format!("sync {}", self.mount.display())))
    }

    /// Mounts the image with a new loop device. `mount -o loop` could reuse the image's old loop device, if another program has
    /// just listed the loop devices. That one is about to be removed, and then all access to it fails.
    pub fn mount(&self, lock: &Lock) -> Result<(), ChaosError> {
        let device = lock.run("losetup", &["--find", "--show", &text(&self.image)])?;
        let device = device.trim();
        let mounted = lock.run("mount", &["-t", "ext4", device, &text(&self.mount)]);
        // From now on the device is removed together with the mount; at once, if the mount failed.
        lock.run("losetup", &["--detach", device])?;
        mounted.map(|_| ())
    }

    /// Unmounts it. Waits for programs that still use it.
    pub fn unmount(&self) -> Result<(), ChaosError> {
        let deadline = Instant::now() + BUSY_WITHIN;
        loop {
            match tool::run("umount", &[&text(&self.mount)]) {
                Ok(_) => return Ok(()),
                Err(error) if Instant::now() >= deadline => return Err(error),
                Err(_) => std::thread::sleep(POLL * 5),
            }
        }
    }

    /// Unmounts it in all other mount namespaces, too, by replacing the mount point. Call it after [`Volume::unmount`]. Each namespace
    /// that any program has created meanwhile has a copy of the mount. A copy keeps the old loop device, which would later write its
    /// cached blocks into the image, and so damage the file system of the next mount.
    pub fn unmount_copies(&self) -> Result<(), ChaosError> {
        let what = || ChaosError::io(format!("replace {}", self.mount.display()));
        if self.mount.exists() {
            std::fs::remove_dir(&self.mount).map_err(what())?;
        }
        std::fs::create_dir(&self.mount).map_err(what())
    }

    /// Whether it is mounted and was not shut down.
    pub fn takes_files(&self) -> bool {
        let trial = self.mount.join("trial");
        // Even a full disk has room for an empty file.
        self.mounted().is_some()
            && std::fs::write(&trial, "").and_then(|()| std::fs::remove_file(&trial)).is_ok()
    }

    /// Returns the mounted file system, if there is one.
    pub fn mounted(&self) -> Option<Mounted> {
        let table = std::fs::read_to_string("/proc/self/mountinfo").ok()?;
        mounted_at(&table, &self.mount)
    }

    /// Unmounts the volume, even a frozen one, and deletes its image. Returns the names of both.
    pub fn remove(&self) -> Result<Vec<String>, ChaosError> {
        let mut removed = Vec::new();
        while self.mounted().is_some() {
            self.unmount().or_else(|_| tool::run("umount", &["--lazy", &text(&self.mount)]).map(|_| ()))?;
            removed.push(format!("mount {}", self.mount.display()));
        }
        if self.image.exists() {
            // These remain if `mount` was killed.
            for device in tool::run("losetup", &["-n", "-O", "NAME", "-j", &text(&self.image)])?.lines() {
                // A device that is removed automatically may already be gone.
                if tool::run("losetup", &["-d", device.trim()]).is_ok() {
                    removed.push(format!("loop device {}", device.trim()));
                }
            }
            std::fs::remove_file(&self.image)
                .map_err(ChaosError::io(format!("remove {}", self.image.display())))?;
            removed.push(format!("image {}", self.image.display()));
        }
        if self.mount.exists() {
            std::fs::remove_dir(&self.mount)
                .map_err(ChaosError::io(format!("remove {}", self.mount.display())))?;
        }
        Ok(removed)
    }
}

fn text(path: &Path) -> String {
    path.display().to_string()
}

/// Finds a mount point in a mount table in the format of `mountinfo` (proc(5)).
fn mounted_at(table: &str, mount: &Path) -> Option<Mounted> {
    let escaped = text(mount).replace('\\', "\\134").replace(' ', "\\040").replace('\t', "\\011");
    let of = |line: &str| {
        let fields: Vec<&str> = line.split(' ').collect();
        (fields.get(4) == Some(&escaped.as_str())).then(|| Mounted { device: fields[2].to_owned() })
    };
    // The last mount covers the earlier ones.
    table.lines().rev().find_map(of)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounts_are_found_by_their_place() {
        let table = "\
            21 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
            30 21 7:3 / /tmp/a\\040b/volume-1 rw,relatime - ext4 /dev/loop3 rw\n";
        assert_eq!(mounted_at(table, Path::new("/tmp/a b/volume-1")), Some(Mounted { device: "7:3".into() }));
        assert_eq!(mounted_at(table, Path::new("/tmp/a b")), None);
    }
}
