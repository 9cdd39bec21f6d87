//! The files of sealed segments that stay open between reads.
//!
//! A deleted file keeps its space while it is open, so no file of a removed segment may stay here.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::limits::OPEN_SEGMENT_FILES_MAX;
use crate::position::LogPosition;

/// The open files of one generation of the log. The least recently used file is closed first.
#[derive(Debug, Default)]
pub(crate) struct OpenFiles {
    generation: u64,
    files: VecDeque<(LogPosition, Arc<dyn DiskFile>)>,
}

impl OpenFiles {
    /// Closes the files of earlier generations. Their segments may be removed, and their names may belong to other files.
    pub(crate) fn advance_to(&mut self, generation: u64) {
        if generation > self.generation {
            *self = OpenFiles { generation, files: VecDeque::new() };
        }
    }

    /// The file of the segment at `base`, for a reader that found the segment in `generation`.
    pub(crate) fn get_or_open(
        &mut self,
        base: LogPosition,
        generation: u64,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        if generation < self.generation {
            // The writer may be about to delete this file, and would not close it again.
            return open();
        }
        self.advance_to(generation);
        let held = self.files.iter().position(|(held, _)| *held == base);
        let file = match held.and_then(|at| self.files.remove(at)) {
            Some((_, file)) => file,
            None => open()?,
        };
        self.files.push_back((base, file.clone()));
        if self.files.len() > OPEN_SEGMENT_FILES_MAX {
            self.files.pop_front();
        }
        Ok(file)
    }
}
