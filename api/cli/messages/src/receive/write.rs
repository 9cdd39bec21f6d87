//! Writes received messages to standard output, and their bodies to the file of `--out`.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use proto::v2;
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use terminal::exit::Failure;
use terminal::output::{self, Format, OutputArgs, note};
use terminal::whole::write_whole;

use super::handover::{Handover, Reader, is_pipe, sync_if_regular};
use super::interrupt::Interrupt;
use super::{ReceiveArgs, ReceiveFormat, Stop};
use crate::body;
use crate::limits::INTERRUPTED_PRINT_WAIT;
use crate::received::{is_compressed, text, value};

/// Standard output or standard error, if that stream writes to the same regular file.
fn stream_into(file: &File) -> Option<File> {
    let identity =
        |file: &File| file.metadata().ok().filter(|it| it.is_file()).map(|it| (it.dev(), it.ino()));
    let wanted = identity(file)?;
    let output = io::stdout().as_fd().try_clone_to_owned();
    let errors = io::stderr().as_fd().try_clone_to_owned();
    [output, errors].into_iter().flatten().map(File::from).find(|stream| identity(stream) == Some(wanted))
}

/// Locks a regular file until it is closed, and returns whether another command has the lock: the two commands would overwrite
/// each other's acknowledged messages. Some network file systems have no locks. This kind of lock does not conflict with that of
/// `flock FILE ledgermq receive --out FILE`. It ends when the process closes any descriptor of the file, so never clone the file.
fn is_in_use(file: &File) -> bool {
    file.metadata().is_ok_and(|it| it.is_file())
        && fcntl_lock(file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::AGAIN)
}

impl ReceiveArgs {
    /// Opens the file of `--out`. Call it once, before the first message.
    pub(super) fn open_for_bodies(&self, path: &Path) -> io::Result<()> {
        let is_descriptor = path.starts_with("/dev/fd") || path.starts_with("/proc/self/fd");
        // The file may be the only copy of messages that an earlier command acknowledged. It stays until a message arrives.
        let opened =
            File::options().write(true).append(is_descriptor).create(true).truncate(false).open(path)?;
        // Two positions in one file would overwrite each other's bytes.
        let stream = stream_into(&opened);
        if is_descriptor || stream.is_some() {
            // The shell has already emptied such a file, or appends to it.
            self.replaced.set(()).expect("no body is written yet");
        } else if is_in_use(&opened) {
            return Err(io::Error::other("another command is using it: name another file with --out"));
        }
        self.written.set(stream.unwrap_or(opened)).expect("set once, here");
        Ok(())
    }

    /// Prints messages. Returns how many of the first ones have arrived, and so may be acknowledged.
    pub(super) fn hand_over(&self, messages: &[v2::Message]) -> (usize, Result<(), Stop>) {
        let was_late = self.warned.get().is_some();
        let (handover, mut written) = (Handover::begin(io::stdout(), self.invisible, was_late), 0);
        // A handover clones its output, which would end the lock of a regular file.
        let pipe = self.written.get().filter(|file| is_pipe(file));
        let bodies = pipe.map(|pipe| Handover::begin(pipe, self.invisible, was_late));
        let printed = messages.iter().try_for_each(|message| {
            self.print(message)?;
            let of_output = handover.until_read().map_err(Stop::Output)?;
            let of_bodies = bodies.as_ref().map_or(Ok(Reader::InTime), Handover::until_read);
            let of_bodies = of_bodies.map_err(|error| self.body_failure(&error))?;
            if [of_output, of_bodies].contains(&Reader::Late) && self.warned.set(()).is_ok() {
                note(
                    "warning: the reader of the pipe is slow, so messages are acknowledged before it has read them. They \
                     are lost if the reader ends early. To prevent that, write to a file, or use --receipts",
                );
            }
            written += 1;
            Ok(())
        });
        let synced = || -> Result<(), Stop> {
            self.written.get().map_or(Ok(()), sync_if_regular).map_err(|error| self.body_failure(&error))?;
            handover.sync().map_err(Stop::Output)
        };
        match (written > 0).then(synced) {
            Some(Err(stop)) => (0, Err(stop)),
            _ => (written, printed),
        }
    }

    /// Prints messages until a signal. Another thread writes them, so that a blocked output cannot hide the signal.
    pub(super) async fn print_until_signal(
        self: &Arc<Self>,
        messages: &[v2::Message],
        interrupt: &Interrupt,
    ) -> Result<(), Stop> {
        for message in messages {
            let (args, message) = (self.clone(), message.clone());
            let printing = tokio::task::spawn_blocking(move || args.print(&message));
            let Some(printed) = interrupt.allow(INTERRUPTED_PRINT_WAIT, printing).await else {
                return Err(Stop::Output(io::Error::other("its reader has stalled")));
            };
            printed.expect("a panic ends the process")?;
            if interrupt.has_come() {
                break;
            }
        }
        Ok(())
    }

    fn body_failure(&self, error: &io::Error) -> Stop {
        let path = self.out.clone().unwrap_or_default();
        Stop::Body(Failure::io(format!("write a body to {}", path.display()), error))
    }

    fn warn_of_compression(&self, consequence: &str) {
        if self.left_compressed.set(()).is_ok() {
            note(&format!("warning: the producer's client has compressed a body: {consequence}"));
        }
    }

    /// Prints a message. Its body is written to the file before the message is acknowledged.
    pub(super) fn print(&self, message: &v2::Message) -> Result<(), Stop> {
        if self.out.is_some() && is_compressed(message) {
            self.warn_of_compression("--out writes it as it is stored, and -o raw decompresses it");
        }
        if self.prints_bodies {
            let printed = match io::stdout().is_terminal() {
                true => output::try_raw_line(&message.body),
                false => output::try_bytes(&message.body),
            };
            return printed.map_err(Stop::Output);
        }
        if let Some(file) = self.written.get() {
            if self.replaced.set(()).is_ok() && file.metadata().is_ok_and(|it| it.is_file()) {
                file.set_len(0).map_err(|error| self.body_failure(&error))?;
            }
            write_whole(file, &message.body).map_err(|error| self.body_failure(&error))?;
        }
        let system = message.system_properties.as_ref();
        let output = match self.output {
            ReceiveFormat::Text => OutputArgs { output: Format::Text },
            ReceiveFormat::Json => OutputArgs { output: Format::Json },
            ReceiveFormat::Raw => {
                let exact = body::exact(&message.body, is_compressed(message));
                if exact.is_none() {
                    self.warn_of_compression("it is damaged or too large, and is printed as it is stored");
                }
                return output::try_raw_line(exact.as_deref().unwrap_or(&message.body)).map_err(Stop::Output);
            }
        };
        let receipt = system.filter(|_| self.receipts).and_then(|system| system.receipt_handle.as_deref());
        let mut value = value(message);
        if let Some(receipt) = receipt {
            value["receipt"] = receipt.into();
        }
        let last_line = receipt.map_or(String::new(), |receipt| format!("\n  receipt {receipt}"));
        output.try_print(&value, || text(message) + &last_line).map_err(Stop::Output)
    }
}
