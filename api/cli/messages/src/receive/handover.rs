//! Finds out whether the output of `receive` has arrived, before its messages are acknowledged.
//!
//! A write to a pipe succeeds while the pipe's buffer has room, even if the reader is about to end. So the next message is written
//! only when the reader has taken the last one: `| head -1` then takes one message, and not all that fit into the buffer.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionread};

/// Maximum wait for the reader, for all messages of one receive or for one job. Some programs read only after the command has ended.
pub const PATIENCE_MAX: Duration = Duration::from_secs(5);
/// No event says that a pipe is empty. These are the shortest and the longest pause between two looks.
pub const PAUSE_MIN: Duration = Duration::from_micros(20);
pub const PAUSE_MAX: Duration = Duration::from_millis(5);

/// How a wait for the reader of a pipe ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// The reader has taken the message, or there was no wait.
    InTime,
    /// The message is still in the pipe.
    Late,
}

/// An output, while the messages of one receive are written.
pub struct Handover {
    output: Option<File>,
    /// The end of the wait for the reader of a pipe. `None` if there is no wait.
    deadline: Option<Instant>,
}

impl Handover {
    /// `lease`: the time in which the messages must be acknowledged. `was_late`: whether an earlier wait for the reader timed out.
    pub fn begin(output: impl AsFd, lease: Duration, was_late: bool) -> Handover {
        let output = output.as_fd().try_clone_to_owned().map(File::from).ok();
        // A reader that is behind already is not waited for again. Unread bytes alone do not show that: another program may
        // have just written them, such as a header.
        let is_behind = |pipe: &File| was_late && ioctl_fionread(pipe) != Ok(0);
        let waits = output.as_ref().is_some_and(|file| is_pipe(file) && !is_behind(file));
        Handover { output, deadline: waits.then(|| Instant::now() + PATIENCE_MAX.min(lease / 3)) }
    }

    /// Waits until the reader of a pipe has taken all that was written, or until the deadline. Fails if the reader ends first.
    pub fn until_read(&self) -> io::Result<Reader> {
        let (Some(pipe), Some(deadline)) = (&self.output, self.deadline) else { return Ok(Reader::InTime) };
        let mut pause = PAUSE_MIN;
        while !is_read(pipe, 0)? {
            if Instant::now() >= deadline {
                return Ok(Reader::Late);
            }
            std::thread::sleep(pause);
            pause = PAUSE_MAX.min(pause * 2);
        }
        Ok(Reader::InTime)
    }

    /// Makes the output durable if it is a file.
    pub fn sync(&self) -> io::Result<()> {
        self.output.as_ref().map_or(Ok(()), sync_if_regular)
    }
}

/// A socket does not count: only an `unsafe` call tells how many bytes its reader has not taken.
pub fn is_pipe(file: &File) -> bool {
    file.metadata().is_ok_and(|it| it.file_type().is_fifo())
}

/// Whether the reader of a pipe has taken all bytes before the last `later` ones. Fails if it has ended without them.
pub fn is_read(pipe: &File, later: u64) -> io::Result<bool> {
    // Without requested events, only the end of the reader is reported. It is asked first: a reader can read and end in between.
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    let has_ended = match poll(&mut [PollFd::new(pipe, PollFlags::empty())], Some(&at_once)) {
        Ok(0) | Err(Errno::INTR) => false,
        Ok(_) => true,
        Err(error) => return Err(error.into()),
    };
    match ioctl_fionread(pipe)? <= later {
        false if has_ended => Err(ErrorKind::BrokenPipe.into()),
        is_taken => Ok(is_taken),
    }
}

/// Whether standard output is a regular file. Any other output can stall at any time.
pub fn output_is_file() -> bool {
    let output = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    output.and_then(|file| file.metadata()).is_ok_and(|it| it.is_file())
}

/// Makes a regular file durable. Some file systems report a full disk only then.
pub fn sync_if_regular(file: &File) -> io::Result<()> {
    if file.metadata()?.is_file() { file.sync_data() } else { Ok(()) }
}
