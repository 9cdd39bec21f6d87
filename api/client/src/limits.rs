//! Bounds and times of connections.

use std::time::Duration;

/// Timeout for opening a connection.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum addresses of one cluster.
pub const ADDRESSES_MAX: usize = 32;
/// Time that an address has to answer before the next one is tried, too. Completion in a shell waits only for 250 ms.
pub const HEAD_START: Duration = Duration::from_millis(100);
/// With several addresses, a broker that sends nothing for this long gets a ping, and has as long to answer it.
pub const SILENCE_MAX: Duration = Duration::from_secs(5);
/// With several addresses, a node has this long to say that it is not ready.
pub const READY_TIMEOUT: Duration = Duration::from_secs(1);
