//! Protocols that know their clients themselves, instead of giving each one a [session](crate::session).

use std::sync::{Arc, PoisonError, RwLock, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::request::Transaction;
use store::record::MessageRecord;

use crate::reports::stuck::Subscribed;
use crate::session::report::ClientReport;

/// The clients of one protocol that are connected to this node.
pub trait Protocol: Send + Sync + 'static {
    /// Its name in errors.
    fn name(&self) -> &'static str;

    /// Whether they read messages for a consumer group without leases. `group`: its name in the catalog.
    fn reads(&self, group: &str) -> bool;

    /// All that have sent a heartbeat, without their groups and topics.
    fn reports(&self) -> Vec<ClientReport>;

    /// The subscriptions of clients that share out queues. For each consumer group: those of one client, and of one that differs.
    fn subscribed(&self) -> Vec<Subscribed>;

    /// Asks a producer of a producer group how a transaction ended. Returns whether one was connected.
    fn check_transaction(&self, group: &str, transaction: &Transaction, record: &MessageRecord) -> bool;

    /// Answers [`crate::remote::ask_protocol`] of another node. `None` if the question is not one of this protocol.
    fn answer(self: Arc<Self>, question: &str) -> Option<BoxFuture<'static, String>>;
}

/// The protocols that this node serves. Each adds itself at its start.
#[derive(Default)]
pub struct Protocols(RwLock<Vec<Weak<dyn Protocol>>>);

impl Protocols {
    /// Adds a protocol.
    pub fn add(&self, protocol: Weak<dyn Protocol>) {
        self.0.write().unwrap_or_else(PoisonError::into_inner).push(protocol);
    }

    /// The protocols that still run.
    pub fn all(&self) -> Vec<Arc<dyn Protocol>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).iter().filter_map(Weak::upgrade).collect()
    }

    /// Asks the producer group of a half message how its transaction ended. Returns whether a producer was connected; `None` if
    /// the message names no producer group.
    pub(crate) fn check_transaction(&self, transaction: &Transaction, record: &Bytes) -> Option<bool> {
        let record = MessageRecord::decode(record).ok()?;
        let group = record.producer_group()?;
        Some(self.all().iter().any(|protocol| protocol.check_transaction(group, transaction, &record)))
    }
}
