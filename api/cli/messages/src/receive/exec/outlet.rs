//! Passes on the output of jobs, and finds out whether it has arrived, by the rules of a plain receive.
//!
//! Concurrent jobs can keep a pipe from ever being empty, so a job waits only for the bytes up to its own last one.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use rustix::fs::tell;
use terminal::exit::Failure;
use terminal::output::note;
use terminal::whole::{take_back, write_whole};
use tokio::task::spawn_blocking;

use super::stopping::Halt;
use crate::receive::handover::{PATIENCE_MAX, PAUSE_MAX, PAUSE_MIN, is_pipe, is_read, sync_if_regular};

const SLOW_READER: &str = "warning: the reader of the pipe is slow, so jobs are acknowledged before it has read their output. \
    The output is lost if the reader ends early. To prevent that, write to a file, or use --send-to";

/// A standard stream of the worker.
#[derive(Clone, Copy, Debug)]
pub enum Stream {
    Output,
    Error,
}

/// The stream that gets the output of all jobs.
#[derive(Debug)]
pub struct Outlet {
    stream: Stream,
    file: File,
    /// It is noted at the start: a terminal that was closed no longer says that it is one.
    is_terminal: bool,
    /// The bytes of all finished writes. Other bytes in a pipe can only make a wait longer.
    written: AtomicU64,
    /// The end of the last output that the reader did not take in time, or 0.
    overdue: AtomicU64,
    /// The error of a sync. Linux reports it once, but it can concern the output of every running job.
    sync_error: Mutex<Option<io::ErrorKind>>,
}

/// The output of one job so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Passed {
    bytes: u64,
    /// The position of its first byte, if that is known to have been the end of a file.
    start: Option<u64>,
    /// The bytes that all jobs had written after its last write.
    end: u64,
}

impl Outlet {
    pub fn open(stream: Stream) -> Result<Arc<Outlet>, Failure> {
        let copy = match stream {
            Stream::Output => io::stdout().as_fd().try_clone_to_owned(),
            Stream::Error => io::stderr().as_fd().try_clone_to_owned(),
        };
        let file = File::from(copy.map_err(|error| Failure::io("open the output", &error))?);
        let is_terminal = file.is_terminal();
        Ok(Arc::new(Outlet {
            stream,
            file,
            is_terminal,
            written: AtomicU64::new(0),
            overdue: AtomicU64::new(0),
            sync_error: Mutex::new(None),
        }))
    }

    pub fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// The end of the worker for an error of this outlet.
    pub fn halt(&self, error: io::Error) -> Halt {
        match self.stream {
            Stream::Output => Halt::Output(error),
            Stream::Error => Halt::StandardError(error),
        }
    }

    /// Adds a chunk to the output of a job. Writes on another thread: a slow reader must not stop the tasks that extend leases.
    pub async fn pass_on(self: &Arc<Self>, chunk: Vec<u8>, passed: Passed) -> io::Result<Passed> {
        let outlet = self.clone();
        spawn_blocking(move || match outlet.stream {
            Stream::Output => outlet.write(io::stdout().lock(), &chunk, passed),
            Stream::Error => outlet.write(io::stderr().lock(), &chunk, passed),
        })
        .await?
    }

    /// The lock of the stream keeps the count in the order of the writes.
    fn write(&self, locked: impl AsFd, chunk: &[u8], passed: Passed) -> io::Result<Passed> {
        let length = (passed.bytes == 0).then(|| self.file.metadata().ok()).flatten().map(|file| file.len());
        if let Err(error) = write_whole(&locked, chunk) {
            // The job runs again, and its next output would be joined to this part. The caller needs the error of the write.
            if let Some(start) = passed.start {
                let _ = take_back(locked.as_fd(), start, passed.bytes);
            }
            return Err(error);
        }
        let bytes = chunk.len() as u64;
        let start = match passed.bytes {
            // Another writer can share the position, and move it. A later start would let a failure remove its bytes.
            0 => length.filter(|length| tell(&locked) == Ok(length + bytes)),
            _ => passed.start,
        };
        let end = self.written.fetch_add(bytes, Ordering::SeqCst) + bytes;
        Ok(Passed { bytes: passed.bytes + bytes, start, end })
    }

    /// Waits until the output of a job has arrived, so that the job may be acknowledged.
    pub async fn hand_over(self: &Arc<Self>, passed: Passed) -> io::Result<()> {
        if passed.bytes == 0 {
            return Ok(());
        }
        if is_pipe(&self.file) {
            return self.until_read(passed.end).await;
        }
        let outlet = self.clone();
        spawn_blocking(move || outlet.sync()).await?
    }

    fn sync(&self) -> io::Result<()> {
        let mut failed = self.sync_error.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(kind) = *failed {
            return Err(kind.into());
        }
        sync_if_regular(&self.file).inspect_err(|error| *failed = Some(error.kind()))
    }

    async fn until_read(&self, end: u64) -> io::Result<()> {
        // A reader that is behind already is not waited for again.
        let overdue = self.overdue.load(Ordering::SeqCst);
        if (1..end).contains(&overdue) && !self.is_read_to(overdue)? {
            return Ok(());
        }
        let deadline = Instant::now() + PATIENCE_MAX;
        let mut pause = PAUSE_MIN;
        while !self.is_read_to(end)? {
            if Instant::now() >= deadline {
                if self.overdue.fetch_max(end, Ordering::SeqCst) == 0 {
                    spawn_blocking(|| note(SLOW_READER)).await?;
                }
                break;
            }
            tokio::time::sleep(pause).await;
            pause = PAUSE_MAX.min(pause * 2);
        }
        Ok(())
    }

    fn is_read_to(&self, end: u64) -> io::Result<bool> {
        is_read(&self.file, self.written.load(Ordering::SeqCst) - end)
    }
}
