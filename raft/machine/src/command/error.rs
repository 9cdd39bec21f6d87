//! The errors of encoding and decoding commands.

use thiserror::Error;

/// The error if bytes are not a command.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The length exceeds the remaining bytes.
    #[error("a command of {length} bytes begins at byte {at}, but only {rest} bytes follow")]
    Length {
        /// Where the command starts.
        at: usize,
        /// The length in its header.
        length: usize,
        /// The number of bytes that follow.
        rest: usize,
    },
    /// A newer version wrote it.
    #[error("command kind {kind} is unknown to this build")]
    UnknownKind {
        /// The byte found.
        kind: u8,
    },
    /// A newer version wrote it.
    #[error("the action {action} of `meta` is unknown to this build")]
    UnknownAction {
        /// Its name.
        action: String,
    },
    /// The payload does not match the kind.
    #[error("the payload of a command of kind {kind} is malformed")]
    Malformed {
        /// The command's kind.
        kind: u8,
    },
    /// The frame is full.
    #[error("a command of {bytes} bytes does not fit into a frame")]
    TooLarge {
        /// The command's length.
        bytes: usize,
    },
}
