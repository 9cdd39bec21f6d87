//! The broker of the HTTP port. The port listens before the edge has started, and while it stops.

use std::sync::{Arc, OnceLock, Weak};

use broker::Broker;

/// The edge of a node while it runs. All clones see the same edge.
#[derive(Clone, Default)]
pub struct RunningEdge(Arc<OnceLock<Weak<Broker>>>);

impl RunningEdge {
    /// Notes the edge. Only the first call has an effect.
    pub fn set(&self, edge: Weak<Broker>) {
        let _ = self.0.set(edge);
    }

    /// The edge, if it is running.
    pub fn get(&self) -> Option<Arc<Broker>> {
        self.0.get().and_then(Weak::upgrade)
    }
}
