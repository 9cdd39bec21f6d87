//! `Telemetry`: receives a client's settings, answers them at once, and sends the broker's commands to the client.

use std::sync::Arc;
use std::time::Duration;

use broker::handles::waiting::transaction_id;
use broker::operations::Client;
use broker::session::command::{ClientCommand, Done, ToClient};
use broker::session::registry::ClientRole;
use broker::session::report::ClientType;
use broker::{Broker, Caller, Fault, check, resolve};
use prost::Message as _;
use proto::v2::settings::PubSub;
use proto::v2::telemetry_command::Command;
use proto::v2::{self, Message, Settings, Status, TelemetryCommand};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{Frames, client};
use crate::convert::delivered::half;
use crate::convert::filter::expression;
use crate::convert::name::{full_name, named};
use crate::convert::status::{ToStatus, ok};
use crate::limits::TELEMETRY_QUEUE_MAX;
use crate::settings::{self, Terms};

/// Returns at once, so that the headers are sent (the Rust client waits for them), and serves the stream in a task.
pub fn telemetry(
    broker: Arc<Broker>,
    caller: Caller,
    mut inbound: Streaming<TelemetryCommand>,
) -> Frames<TelemetryCommand> {
    let (outbound, frames) = mpsc::channel(TELEMETRY_QUEUE_MAX);
    tokio::spawn(async move {
        let refusal = |fault: Fault| match fault {
            Fault::BadRequest(_) => Err(tonic::Status::invalid_argument(fault.to_string())),
            _ => Ok(TelemetryCommand { status: Some(fault.status(caller.language)), command: None }),
        };
        let client = match client(&broker, &caller, &None) {
            Ok(client) => client,
            Err(fault) => return drop(outbound.send(refusal(fault)).await),
        };
        let (sender, mut commands) = mpsc::channel(TELEMETRY_QUEUE_MAX);
        let mut role = ClientRole::default();
        let stream = async {
            loop {
                // The refusal comes first: commands pile up while a client does not read, also after its right has ended.
                let next = tokio::select! {
                    biased;
                    () = outbound.closed() => return,
                    fault = client.until_refused(&role) => Err(fault),
                    Some(command) = commands.recv() => Ok(encode(command, &caller)),
                    command = inbound.message() => match command {
                        Ok(Some(command)) => answer(&broker, &caller, &client, &mut role, command),
                        // The client closed its half of the stream, or the connection ended. Its settings stay.
                        _ => return,
                    },
                };
                // A send fails only if the client is gone, which ends the next turn.
                match next {
                    Ok(None) => {}
                    Ok(Some(command)) => drop(outbound.send(Ok(command)).await),
                    Err(fault) => return drop(outbound.send(refusal(fault)).await),
                }
            }
        };
        client.connect(sender, stream).await;
    });
    Box::pin(ReceiverStream::new(frames))
}

/// Handles a command of the client. Only settings get an answer; they replace `role`.
fn answer(
    broker: &Broker,
    caller: &Caller,
    client: &Client<'_>,
    role: &mut ClientRole,
    command: TelemetryCommand,
) -> Result<Option<TelemetryCommand>, Fault> {
    client.seen();
    match command.command {
        Some(Command::Settings(wanted)) => {
            settings::check(&wanted)?;
            *role = role_of(&wanted, caller)?;
            client.set_role(role.clone())?;
            let catalog = broker.facts.catalog();
            let terms = Terms {
                language: caller.language,
                body_bytes: broker.options.limits.body_bytes,
                long_poll: Duration::from_millis(broker.options.limits.long_poll_max_ms),
                consumer: catalog.consumers.get(&role.group),
                max_attempts: broker.options.default_max_attempts,
                reads_fifo_topic: resolve::reads_fifo_topic(broker, role),
            };
            let command = Some(Command::Settings(settings::fill(wanted, &terms)));
            return Ok(Some(TelemetryCommand { status: Some(ok()), command }));
        }
        Some(Command::ThreadStackTrace(it)) => {
            client.answered(&it.nonce, Done::StackTrace(it.thread_stack_trace.unwrap_or_default()));
        }
        Some(Command::VerifyMessageResult(it)) => {
            // A client that reports no failure has consumed the message.
            let Status { code, message } = command.status.unwrap_or_else(ok);
            client.answered(&it.nonce, Done::Verified { code, message });
        }
        _ => {}
    }
    Ok(None)
}

/// The role of the client, with the catalog's names.
fn role_of(settings: &Settings, caller: &Caller) -> Result<ClientRole, Fault> {
    // Each name gets a copy of the namespace, so a long one must be refused at the first name.
    let full = |resource| {
        let name = full_name(resource, &caller.namespace).into_owned();
        check::name::topic(&name).map(|()| name)
    };
    let kind = ClientType::numbered(settings.client_type() as i32);
    let mut role = ClientRole { kind, ..ClientRole::default() };
    match &settings.pub_sub {
        Some(PubSub::Publishing(publishing)) => {
            role.topics = publishing.topics.iter().map(full).collect::<Result<_, _>>()?;
        }
        Some(PubSub::Subscription(subscription)) => {
            role.group = named(&subscription.group, caller).into_owned();
            check::name::group(&role.group)?;
            for entry in &subscription.subscriptions {
                role.topics.extend(entry.topic.as_ref().map(full).transpose()?);
                role.filters
                    .insert(named(&entry.topic, caller).into_owned(), expression(entry.expression.clone()));
            }
        }
        None => {}
    }
    Ok(role)
}

/// Encodes a command of the broker. `None` if its message cannot be read.
fn encode(command: ToClient, caller: &Caller) -> Option<TelemetryCommand> {
    let status = matches!(command, ToClient::CheckTransaction(..)).then(ok);
    let command = match command {
        ToClient::Command(nonce, ClientCommand::StackTrace) => {
            Command::PrintThreadStackTraceCommand(v2::PrintThreadStackTraceCommand { nonce })
        }
        ToClient::Command(nonce, ClientCommand::Verify(message)) => {
            let message = Some(Message::decode(message.as_slice()).ok()?);
            Command::VerifyMessageCommand(v2::VerifyMessageCommand { nonce, message })
        }
        ToClient::CheckTransaction(transaction, record) => {
            let message = half(&record, &caller.namespace).inspect_err(|error| {
                tracing::error!(?transaction, %error, "cannot read a half message: skipping its transaction check");
            });
            Command::RecoverOrphanedTransactionCommand(v2::RecoverOrphanedTransactionCommand {
                message: Some(message.ok()?),
                transaction_id: transaction_id(&transaction),
            })
        }
    };
    Some(TelemetryCommand { status, command: Some(command) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_namespace_is_refused_before_each_topic_gets_a_copy() {
        let caller = Caller { namespace: "n".repeat(1_000), ..Caller::default() };
        let topic = v2::Resource { name: "orders".into(), ..Default::default() };
        let group = v2::Resource { name: "billing".into(), resource_namespace: "shop".into() };
        let entry = v2::SubscriptionEntry { topic: Some(topic.clone()), expression: None };
        let producer = v2::Publishing { topics: vec![topic], ..Default::default() };
        let consumer =
            v2::Subscription { group: Some(group), subscriptions: vec![entry], ..Default::default() };
        for pub_sub in [PubSub::Publishing(producer), PubSub::Subscription(consumer)] {
            let settings = Settings { pub_sub: Some(pub_sub), ..Settings::default() };
            assert!(matches!(role_of(&settings, &caller), Err(Fault::IllegalTopic(_))), "{settings:?}");
        }
    }
}
