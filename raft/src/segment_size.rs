//! Chooses a size of log segments that fits the disk.
//!
//! A log takes its space a segment at a time. If that step is larger than the distance between the thresholds of a full disk, the
//! node refuses messages without a warning, and has no room to free space.

use store::limits::SEGMENT_BYTES_MIN;

use crate::options::NodeOptions;
use crate::platform;

/// One more segment for each broker group takes at most this part of the disk. That fits between the default thresholds of the
/// warning and of the cleaning, and above that of the refusal.
const STEPS_OF_DISK: u64 = 16;

impl NodeOptions {
    /// Lowers the size of segments on a small disk, and warns of one that is too small even then. The data directory must exist.
    pub fn fit_segments_to_disk(&mut self) {
        let of_disk = platform::disk().space(&self.data).map_or(0, |space| space.total);
        // 0 is no quota, or a file system that does not know its size.
        let sizes = [of_disk, self.tuning.disk.quota_bytes];
        let Some(disk_bytes) = sizes.into_iter().filter(|bytes| *bytes > 0).min() else { return };
        let groups = u64::from(self.broker_groups.max(1));
        let share = (disk_bytes / STEPS_OF_DISK / groups).max(SEGMENT_BYTES_MIN);
        if share < self.tuning.segment_bytes {
            // A power of two, so that disks of about the same size get the same segments.
            let segment_bytes = 1 << share.ilog2();
            self.tuning.segment_bytes = segment_bytes;
            tracing::info!(
                segment_bytes,
                disk_bytes,
                "small disk: segments are smaller than log.segment_bytes"
            );
        }
        // Each broker group needs its open segment, the next one, a full one, and one for the messages that it relocates. `meta`
        // needs two, and a quarter of the disk stays free. The doctor counts in the same way.
        let needed_bytes = (4 * groups + 2) * self.tuning.segment_bytes.min(SEGMENT_BYTES_MIN) * 4 / 3;
        if disk_bytes < needed_bytes {
            tracing::warn!(disk_bytes, needed_bytes, "disk too small: the node may soon refuse messages");
        }
    }
}
