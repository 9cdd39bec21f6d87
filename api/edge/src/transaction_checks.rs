//! Sends transaction checks to producers. A check has the whole message, so only a user that may publish to its topic gets it.

use bytes::Bytes;
use machine::access::{Action, Target};
use machine::request::Transaction;
use proto::v2::telemetry_command::Command;
use proto::v2::{RecoverOrphanedTransactionCommand, TelemetryCommand};
use raft::node::Clients;

use crate::access::known_user::may;
use crate::convert::delivered::half;
use crate::convert::status::ok;
use crate::convert::waiting::transaction_id;
use crate::session::clients::ConnectedClients;

impl Clients for ConnectedClients {
    fn check_transaction(&self, topic: &str, transaction: &Transaction, record: &Bytes) -> bool {
        if let Some(asked) = self.remoting.check_transaction(transaction, record) {
            return asked;
        }
        let (mut producers, catalog) = (self.sessions.producers_of(topic), self.node.catalog());
        producers.retain(|(_, _, user)| may(user.as_ref(), &catalog, Action::Publish, Target::topic(topic)));
        // Start with a random producer each time, so that one that does not answer cannot block the checks.
        let turn = rand::random_range(0..producers.len().max(1));
        let (late, early) = producers.split_at(turn);
        early.iter().chain(late).any(|(way, namespace, _)| {
            let message = match half(record, namespace) {
                Ok(message) => message,
                Err(error) => {
                    tracing::error!(?transaction, %error, "cannot read a half message: skipping its transaction check");
                    return false;
                }
            };
            let question = RecoverOrphanedTransactionCommand {
                message: Some(message),
                transaction_id: transaction_id(transaction),
            };
            let command = Command::RecoverOrphanedTransactionCommand(question);
            let command = TelemetryCommand { status: Some(ok()), command: Some(command) };
            // A full stream means that the client does not read it: try another one.
            way.try_send(Ok(command)).is_ok()
        })
    }
}
