//! Counts what clients use of the gateway. One address may use all of a limit, because most gateways have no other. Further
//! addresses then still get their shares.

use std::net::IpAddr;
use std::sync::Arc;

use shares::{Addresses, Count, Pool};

use crate::limits::{CONNECTIONS_MAX, OVERDRAFT_TIMES, PASSING_BYTES_MAX, SHARE_PERCENT, STORED_BYTES_MAX};
use crate::throttle::Throttle;

/// A limited resource.
#[derive(Clone, Copy, Debug)]
pub enum Resource {
    /// Connections of clients.
    Connections,
    /// Bytes of requests that are stored to be repeated.
    Stored,
    /// Bytes of large frames on their way to a node.
    Requests,
    /// The same on their way to a client. Apart from the requests: a node may read no further request until its answers are read.
    Answers,
}

impl Resource {
    /// The warning when the limit is reached. The listener reports a refused connection together with its other refusals.
    fn warning(self) -> Option<&'static str> {
        match self {
            Resource::Connections => None,
            Resource::Stored => Some(
                "too many bytes of unanswered requests: further requests cannot be repeated if their node fails",
            ),
            Resource::Requests => Some("too many bytes of large requests: further large requests wait"),
            Resource::Answers => Some("too many bytes of large answers: further large answers wait"),
        }
    }
}

/// The limit of each [`Resource`].
const BOUNDS: [usize; 4] = [CONNECTIONS_MAX, STORED_BYTES_MAX, PASSING_BYTES_MAX, PASSING_BYTES_MAX];

/// The resources of all addresses.
pub struct Rooms {
    pools: Arc<[Pool; BOUNDS.len()]>,
    warnings: Arc<[Throttle; BOUNDS.len()]>,
    addresses: Addresses<[Count; BOUNDS.len()]>,
}

impl Default for Rooms {
    fn default() -> Rooms {
        Rooms::new(BOUNDS)
    }
}

impl Rooms {
    fn new(bounds: [usize; BOUNDS.len()]) -> Rooms {
        Rooms {
            pools: Arc::new(bounds.map(|bound| Pool::new(bound, SHARE_PERCENT).lent(OVERDRAFT_TIMES))),
            warnings: Arc::default(),
            addresses: Addresses::new(CONNECTIONS_MAX, |_| false),
        }
    }

    /// The room of an address.
    pub fn of(&self, address: IpAddr) -> Room {
        Room {
            pools: self.pools.clone(),
            warnings: self.warnings.clone(),
            counts: self.addresses.of(address),
        }
    }
}

/// The resources of one address.
#[derive(Clone, Debug)]
pub struct Room {
    pools: Arc<[Pool; BOUNDS.len()]>,
    warnings: Arc<[Throttle; BOUNDS.len()]>,
    counts: Arc<[Count; BOUNDS.len()]>,
}

impl Room {
    /// The only address of a gateway whose limits are all `bound`.
    #[cfg(test)]
    pub fn of_size(bound: usize) -> Room {
        Rooms::new([bound; BOUNDS.len()]).of([127, 0, 0, 1].into())
    }

    /// Counts an amount, if it has room. Otherwise the log says which limit is reached.
    pub fn take(&self, what: Resource, amount: usize) -> Option<Counted> {
        let is_taken = self.pools[what as usize].take(&self.counts[what as usize], amount);
        if !is_taken
            && let Some(warning) = what.warning()
            && self.warnings[what as usize].admits()
        {
            tracing::warn!("{warning}. Spread the clients over more gateways");
        }
        is_taken.then(|| Counted { room: self.clone(), what, amount })
    }

    /// Counts an amount, once it has room.
    pub async fn until_taken(&self, what: Resource, amount: usize) -> Counted {
        if let Some(counted) = self.take(what, amount) {
            return counted;
        }
        self.pools[what as usize].until_taken(&self.counts[what as usize], amount).await;
        Counted { room: self.clone(), what, amount }
    }
}

/// A used amount. It is released when this is dropped.
#[derive(Debug)]
pub struct Counted {
    room: Room,
    what: Resource,
    amount: usize,
}

impl Drop for Counted {
    fn drop(&mut self) {
        let at = self.what as usize;
        self.room.pools[at].give_back(&self.room.counts[at], self.amount);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_may_use_all_of_each_limit_and_others_still_get_their_shares() {
        let rooms = Rooms::default();
        for what in [Resource::Connections, Resource::Stored, Resource::Requests, Resource::Answers] {
            let bound = BOUNDS[what as usize];
            let take = |last: u8, amount| rooms.of([10, 0, 0, last].into()).take(what, amount);
            let mut held = Vec::new();
            for (last, amount) in [(1, bound), (2, bound / 2), (3, bound / 2)] {
                held.push(take(last, amount).unwrap());
                assert!(take(last, 1).is_none(), "{what:?}");
            }
            assert!(take(4, 1).is_none(), "{what:?}");
            drop(held);
            assert!(take(4, bound).is_some(), "{what:?}");
        }
    }

    #[test]
    fn each_limit_of_bytes_warns_when_it_is_reached() {
        let room = Room::of_size(1);
        for what in [Resource::Stored, Resource::Requests, Resource::Answers] {
            let _held = room.take(what, 1).unwrap();
            assert!(!room.warnings[what as usize].has_admitted(), "{what:?}");
            match what {
                Resource::Stored => assert!(room.take(what, 1).is_none()),
                _ => assert!(futures::FutureExt::now_or_never(room.until_taken(what, 1)).is_none()),
            }
            assert!(room.warnings[what as usize].has_admitted(), "{what:?}");
        }
    }
}
