//! A connection of the HTTP port, and the limit that it counts against.
//!
//! The port has room for a few hundred connections, and each long poll needs one. So a connection that sends or receives messages
//! moves to the limits of the broker, which gRPC has too. Workers then cannot crowd out the console and the health checks.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use broker::connections::Peer;
use broker::connections::usage::{AddressUsage, LimitedResource, Reservation};
use broker::{Broker, Fault};

/// The state of an open connection. Each of its requests has it as an extension.
pub struct HttpConnection {
    // A mutex, because requests get the connection by a shared reference. They come one after another.
    counted: Mutex<Counted>,
    address: IpAddr,
    of_broker: OnceLock<Arc<AddressUsage>>,
}

struct Counted {
    peer: Peer,
    _reservation: Option<Reservation>,
    by_broker: bool,
}

impl HttpConnection {
    /// A connection that counts against the limit of the port, with this reservation.
    pub fn new(peer: Peer, reservation: Option<Reservation>) -> HttpConnection {
        let address = peer.address.ip();
        let counted = Counted { peer, _reservation: reservation, by_broker: false };
        HttpConnection { counted: Mutex::new(counted), address, of_broker: OnceLock::new() }
    }

    /// The usage of its address in the limits of the broker.
    pub fn holder(&self, broker: &Broker) -> &Arc<AddressUsage> {
        self.of_broker.get_or_init(|| broker.usage.holder(self.address))
    }

    /// Counts the connection as one of the broker from now on. Returns its peer, with the broker's usage of its address.
    ///
    /// # Errors
    /// If the broker has no room for another connection of this address.
    pub fn join(&self, broker: &Broker) -> Result<Peer, Fault> {
        let mut counted = self.counted.lock().unwrap_or_else(PoisonError::into_inner);
        if !counted.by_broker {
            let peer = Peer { holder: self.holder(broker).clone(), ..counted.peer.clone() };
            let reservation = broker.usage.reserve(Some(&peer), LimitedResource::Connections, 1)?;
            *counted = Counted { peer, _reservation: Some(reservation), by_broker: true };
        }
        Ok(counted.peer.clone())
    }
}
