#![doc = include_str!("../README.md")]

// The library.
mod builder;
mod error;
mod handle;
mod job;
mod joining;
mod leasing;
mod message;
mod packed;
mod reader;
mod reads;
mod received;
mod transaction;
mod worker;

// The layer below it, which LedgerMQ's own programs also use. It can change in any version.
#[doc(hidden)]
pub mod access;
mod admin_calls;
mod cluster;
#[doc(hidden)]
pub mod consumer;
#[doc(hidden)]
pub mod credentials;
#[doc(hidden)]
pub mod dial;
#[doc(hidden)]
pub mod encoded;
#[doc(hidden)]
pub mod endpoints;
mod limits;
#[doc(hidden)]
pub mod probe;
#[doc(hidden)]
pub mod producer;
#[doc(hidden)]
pub mod puller;
#[doc(hidden)]
pub mod router;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod settings;
#[doc(hidden)]
pub mod signals;
#[doc(hidden)]
pub mod source_address;
#[doc(hidden)]
pub mod tls;
#[doc(hidden)]
pub mod watch;
#[doc(hidden)]
pub mod work_queues;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use bytes::Bytes;

pub use self::builder::Builder;
pub use self::error::{Error, ErrorKind};
pub use self::handle::Client;
pub use self::job::{Failure, Job, Outcome};
pub use self::joining::Sending;
pub use self::leasing::Consumer;
pub use self::message::{Message, Sent};
pub use self::reader::{Reader, ReaderBuilder, Start};
pub use self::received::Received;
#[doc(inline)]
pub use self::signals::shutdown_signal;
pub use self::transaction::{Resolution, Transaction};
pub use self::worker::{Results, Summary, Worker};

/// Largest answer that the client reads: a full batch of the largest messages.
#[doc(hidden)]
pub const ANSWER_BYTES_MAX: usize = 256 << 20;

/// No code of the user runs under these locks, and none is held across an await.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
