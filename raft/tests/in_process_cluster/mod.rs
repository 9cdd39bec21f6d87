//! Tests a cluster of nodes in one process, with real sockets and real disks.

mod founding;
mod joining;
mod leaders;
mod lost_seeds;
mod messages;
mod placements;
mod polls;
mod reads;
mod riding;
mod rules;
mod sql;
mod tls;
mod traffic;
mod type_change;
mod undelivered;
mod upgrade;
mod voters;
