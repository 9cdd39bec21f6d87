//! One checker for each property.

pub(crate) mod acknowledgement;
pub(crate) mod conservation;
pub(crate) mod delay;
pub(crate) mod durability;
pub(crate) mod fifo;
pub(crate) mod idempotence;
pub(crate) mod lateness;
pub(crate) mod linearizable_append;
pub(crate) mod liveness;
pub(crate) mod log_prefix;
pub(crate) mod membership;
pub(crate) mod no_phantom;
pub(crate) mod offset_agreement;
pub(crate) mod pipeline;
pub(crate) mod producer_order;
pub(crate) mod receive_linearizability;
pub(crate) mod redelivery;
pub(crate) mod registers;
pub(crate) mod state_digest;
pub(crate) mod timer_keys;
pub(crate) mod transactions;
