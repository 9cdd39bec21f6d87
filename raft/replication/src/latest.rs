//! Reads watch channels without holding their locks.
//!
//! `borrow` returns a lock guard, and a guard that is a temporary lives to the end of the statement. If that statement takes
//! another lock, or reads the channel again while a sender waits, the whole node freezes. So `clippy.toml` forbids `borrow`, and
//! these methods release the lock before they return.

#![expect(clippy::disallowed_methods, reason = "no guard leaves this file")]

use tokio::sync::watch;

/// Either end of a watch channel.
pub trait Latest<T> {
    /// Looks at the value. `look` runs under the channel's lock, so it must take no lock itself.
    fn peek<R>(&self, look: impl FnOnce(&T) -> R) -> R;

    /// A copy of the value.
    fn latest(&self) -> T
    where
        T: Clone,
    {
        self.peek(T::clone)
    }
}

impl<T> Latest<T> for watch::Receiver<T> {
    fn peek<R>(&self, look: impl FnOnce(&T) -> R) -> R {
        look(&self.borrow())
    }
}

impl<T> Latest<T> for watch::Sender<T> {
    fn peek<R>(&self, look: impl FnOnce(&T) -> R) -> R {
        look(&self.borrow())
    }
}

/// The receiving end of a watch channel.
pub trait TakeLatest<T> {
    /// A copy of the value. `changed` then waits for a newer one.
    fn take_latest(&mut self) -> T;
}

impl<T: Clone> TakeLatest<T> for watch::Receiver<T> {
    fn take_latest(&mut self) -> T {
        self.borrow_and_update().clone()
    }
}
