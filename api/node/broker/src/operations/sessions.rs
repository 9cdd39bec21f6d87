//! The session of a client: its signs of life, its role, and the commands that it gets.

use machine::access::Action::{Publish, Subscribe};
use machine::catalog::{StartFrom, TopicType};
use tokio::time::Instant;

use super::{Client, Consumer};
use crate::access::permission::{self, RequiredPermission};
use crate::delivery::filter::{self, Expression};
use crate::limits::RELEASE_TIMEOUT;
use crate::session::command::Done;
use crate::session::lite::Change;
use crate::session::registry::{ClientRole, CommandSender};
use crate::session::report::ClientType;
use crate::{Fault, check, remote, resolve};

impl Client<'_> {
    /// Records that the client is alive: this keeps its session, and its leases where its user may read.
    pub fn seen(&self) {
        self.broker.clients.seen(&self.id, self.caller, self.broker.access.user_of(self.caller));
    }

    /// The type in its role.
    pub fn kind(&self) -> ClientType {
        self.broker.clients.sessions.kind(&self.id).unwrap_or_default()
    }

    /// Sets its role.
    ///
    /// # Errors
    /// If it may not send to or read all of these topics, a name or a filter is invalid, or they have no room.
    pub fn set_role(&self, role: ClientRole) -> Result<(), Fault> {
        self.broker.access.admit(self.caller, &permissions(&role))?;
        let mut filters = Vec::new();
        for (topic, expression) in &role.filters {
            filters.push((topic.as_str(), filter::parse(expression)?));
        }
        role.topics.iter().try_for_each(|topic| check::name::topic(topic))?;
        self.broker.clients.waiting_filters.subscribed(&role.group, &filters);
        let user = self.broker.access.user_of(self.caller);
        self.broker.clients.sessions.set_role(&self.id, ClientRole { user, ..role })
    }

    /// Waits until its user has lost a permission for this role, or the catalog is outdated.
    pub async fn until_refused(&self, role: &ClientRole) -> Fault {
        self.broker.access.until_refused(self.caller, &permissions(role)).await
    }

    /// Sends the client's commands to `commands` while `stream` runs. A stopping node does not wait for a client that does not read.
    pub async fn connect(&self, commands: CommandSender, stream: impl Future<Output = ()>) {
        self.seen();
        self.broker.clients.sessions.stream_opened(&self.id, commands.clone());
        self.broker.stopping.run_until_cancelled(stream).await;
        self.broker.clients.sessions.stream_closed(&self.id, &commands);
    }

    /// Passes on its answer to a command.
    pub fn answered(&self, nonce: &str, done: Done) {
        self.broker.clients.pending.answered(&self.id, nonce, done);
    }

    /// Removes the client, and returns when its leases are released: a client that reconnects at once with the same id must not
    /// lose its new leases.
    pub async fn leave(&self) {
        let clients = &self.broker.clients;
        clients.sessions.remove(&self.id);
        clients.lite.remove(&self.id);
        clients.waiting_filters.left(&self.id);
        clients.release(&self.id, self.caller.deadline().min(Instant::now() + RELEASE_TIMEOUT)).await;
    }
}

fn permissions(role: &ClientRole) -> Vec<RequiredPermission<'_>> {
    let group = (!role.group.is_empty()).then(|| permission::group(&role.group, &[Subscribe]));
    let actions = if group.is_some() { &[Subscribe] } else { &[Publish] };
    group.into_iter().chain(role.topics.iter().map(|topic| permission::topic(topic, actions))).collect()
}

impl Consumer<'_> {
    /// Lists a worker as a client of the consumer group, if it receives with this `filter`. Other requests keep it listed.
    pub(super) fn note_worker(&self, filter: Option<&Expression>) {
        let Client { broker, caller, id } = &self.client;
        if caller.is_worker() {
            broker.clients.sessions.reads(
                (&**id, caller.language),
                (&self.group, &self.topic),
                filter,
                Instant::now(),
            );
        }
    }

    /// Changes the lite topics that the client reads, on all nodes. `start` applies to those that its group has not read yet.
    ///
    /// # Errors
    /// If the topic has no lite topics, a name is invalid, or there are too many.
    pub async fn subscribe_lite(&self, change: Change, start: StartFrom) -> Result<(), Fault> {
        let (Client { broker, id, .. }, deadline) = (&self.client, self.client.caller.deadline());
        let topic = resolve::known_topic(&broker.node, &self.topic, deadline).await?;
        if topic.kind != TopicType::Lite {
            return Err(Fault::IllegalTopic(errors::text!("topic {} has no lite topics", topic.name)));
        }
        let group = self.group(false, deadline).await?;
        let (Change::Add(names) | Change::Remove(names) | Change::Replace(names)) = &change;
        names.iter().try_for_each(|name| check::message::lite_topic(name))?;
        self.client.seen();
        let client = (&**id, self.client.caller.source());
        let subscription = broker.clients.lite.change(client, topic.id, group.id, change, start);
        let subscription =
            subscription.inspect_err(|fault| broker.note_refused_read(&topic.name, &group.name, fault))?;
        remote::share_lite(broker, id, (topic.id, group.id), subscription, deadline).await;
        Ok(())
    }
}
