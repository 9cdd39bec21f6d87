//! The clients of RocketMQ's older protocol, as this crate needs them. The crate `remoting` serves them, if it is switched on.

use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;
use futures::future::BoxFuture;
use machine::request::Transaction;
use store::record::MessageRecord;

use crate::session::report::ClientReport;

/// The property of a half message with the producer group that ends its transaction. Only clients of the older protocol set it.
pub const PRODUCER_GROUP: &str = "PGROUP";

/// The clients of the older protocol that are connected to this node.
pub trait RemotingClients: Send + Sync + 'static {
    /// Whether they read messages for a consumer group. `group`: its name in the catalog.
    fn reads(&self, group: &str) -> bool;

    /// All that have sent a heartbeat, without their groups and topics.
    fn reports(&self) -> Vec<ClientReport>;

    /// Asks a producer of a producer group how a transaction ended. Returns whether one was connected.
    fn check_transaction(
        &self,
        producer_group: &str,
        transaction: &Transaction,
        record: &MessageRecord,
    ) -> bool;

    /// Answers a question that the crate `remoting` of another node asks.
    fn answer(self: Arc<Self>, question: String) -> BoxFuture<'static, String>;
}

/// The clients of the older protocol, once it is served.
#[derive(Default)]
pub struct Remoting(OnceLock<Weak<dyn RemotingClients>>);

impl Remoting {
    /// Sets the clients. Only the first call has an effect.
    pub fn set(&self, clients: Weak<dyn RemotingClients>) {
        let _ = self.0.set(clients);
    }

    /// The clients; `None` if the protocol is not served.
    pub fn clients(&self) -> Option<Arc<dyn RemotingClients>> {
        self.0.get().and_then(Weak::upgrade)
    }

    /// Whether clients of the older protocol read messages for a consumer group.
    pub fn reads(&self, group: &str) -> bool {
        self.clients().is_some_and(|clients| clients.reads(group))
    }

    /// Asks the producer of a half message how its transaction ended. Returns whether one was connected; `None` if a gRPC
    /// client sent the message.
    pub(crate) fn check_transaction(&self, transaction: &Transaction, record: &Bytes) -> Option<bool> {
        let record = MessageRecord::decode(record).ok()?;
        let (_, group) = record.properties.iter().find(|(name, _)| name == PRODUCER_GROUP)?;
        let clients = self.clients();
        Some(clients.is_some_and(|clients| clients.check_transaction(group, transaction, &record)))
    }
}
