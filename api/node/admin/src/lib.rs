//! The admin services of a node: LedgerMQ's own, and RocketMQ's.

mod acts;
mod clients;
mod cluster;
mod convert;
mod copy;
mod digest;
mod doctor;
mod give_up;
mod group;
mod history;
mod jobs;
mod lags;
pub mod limits;
mod log_time;
mod lookups;
pub mod mirrors;
mod offsets;
mod reset_effect;
pub mod rocketmq;
mod salvaged;
mod salvaged_keys;
mod service;
mod settings;
mod stuck;
mod subscriptions;
mod test_messages;
mod tier;
mod topic;
mod traffic;
mod usage;
mod users;

use std::sync::Arc;

use broker::Broker;
use grpc::limits::OUTBOUND_MESSAGE_BYTES_MAX;
use grpc::server::{MakeServices, MoreServices};
use proto::admin::admin_server::AdminServer;
use proto::v2;
use raft::node::Node;
use tonic::server::NamedService;
use tonic::service::Routes;
use wire::limits::INBOUND_MESSAGE_BYTES_MAX;

use crate::rocketmq::{ChangeLevel, RocketmqAdmin};

pub use service::AdminService;

/// The node, for the admin services alone. A protocol gets this in place of the node, so each of its admin calls is checked.
#[derive(Clone)]
pub struct AdminNode(Node);

impl AdminNode {
    /// Wraps this node.
    pub fn new(node: Node) -> AdminNode {
        AdminNode(node)
    }

    /// LedgerMQ's admin service, with the broker of this node.
    pub fn service(&self, broker: Arc<Broker>) -> AdminService {
        AdminService::new(broker, self.0.clone())
    }

    /// The two admin services of the client port: LedgerMQ's own and RocketMQ's.
    pub fn services(self, change_level: ChangeLevel) -> MakeServices {
        Box::new(move |broker| {
            let ours = AdminServer::new(self.service(broker.clone()))
                .max_decoding_message_size(INBOUND_MESSAGE_BYTES_MAX);
            let public = v2::admin_server::AdminServer::new(RocketmqAdmin::new(broker, self.0, change_level))
                .max_decoding_message_size(INBOUND_MESSAGE_BYTES_MAX)
                .max_encoding_message_size(OUTBOUND_MESSAGE_BYTES_MAX);
            let names = vec![name_of(&ours), name_of(&public)];
            MoreServices { routes: Routes::new(ours).add_service(public), names }
        })
    }
}

fn name_of<S: NamedService>(_service: &S) -> &'static str {
    S::NAME
}
