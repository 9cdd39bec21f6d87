//! The operations of clients, one function for each.
//!
//! An operation is a method of a *permit*: [`Client`], [`Producer`], [`Consumer`] or [`offsets::Queue`]. Only the broker makes a
//! permit, after it has checked the caller's permissions, and the permit is for the names that were checked. So a protocol cannot
//! forget a check: without one it has nothing to call. Requests that name a message only by a number are in [`by_number`].
//! The requests of tools get an [`Inspector`](crate::Inspector), or are in [`tools`]. Only the admin services get an
//! [`Administrator`](crate::Administrator).

mod acknowledging;
pub(crate) mod administrator;
pub mod by_number;
pub mod group_member;
pub(crate) mod inspector;
pub mod leases;
pub mod letter_copies;
mod letter_marks;
mod light_queues;
pub mod offsets;
mod own_jobs;
pub mod pull;
pub mod receive;
pub mod received;
mod repair;
pub mod send;
mod sessions;
mod timer_keys;
pub mod tools;
mod waiting;

use std::borrow::Cow;

use machine::access::Action;
use machine::catalog::Topic;

use crate::access::permission::{self, RequiredPermission};
use crate::{Broker, Caller, Fault, resolve};

/// A known caller. It may act on its own session.
pub struct Client<'a> {
    broker: &'a Broker,
    caller: &'a Caller,
    /// With access control it has the user's name.
    id: Cow<'a, str>,
}

/// A caller that may send to a topic.
pub struct Producer<'a> {
    client: Client<'a>,
    topic: Cow<'a, str>,
}

/// A caller that may read a topic for a consumer group.
pub struct Consumer<'a> {
    client: Client<'a>,
    topic: Cow<'a, str>,
    group: Cow<'a, str>,
}

/// Makes permits. Names are those of the catalog. The errors are [`Fault::Unauthorized`] and [`Fault::Forbidden`].
impl Broker {
    /// The permit for a session. `group`: the consumer group that the request names, or nothing.
    pub fn client<'a>(&'a self, caller: &'a Caller, group: &str) -> Result<Client<'a>, Fault> {
        let needs = (!group.is_empty()).then(|| permission::group(group, &[Action::Subscribe]));
        self.admit(caller, needs.as_slice())
    }

    /// The permit to send to a topic.
    pub fn producer<'a>(&'a self, caller: &'a Caller, topic: Cow<'a, str>) -> Result<Producer<'a>, Fault> {
        let client = self.admit(caller, &[permission::topic(&*topic, &[Action::Publish])])?;
        Ok(Producer { client, topic })
    }

    /// As [`Broker::producer`], for a protocol whose consumers send their retries and dead letters themselves.
    pub fn producer_with_retries<'a>(
        &'a self,
        caller: &'a Caller,
        topic: Cow<'a, str>,
    ) -> Result<Producer<'a>, Fault> {
        let client = self.admit(caller, &[permission::topic(&*topic, permission::sending(&topic))])?;
        Ok(Producer { client, topic })
    }

    /// The permit to read a topic for a consumer group.
    pub fn consumer<'a>(
        &'a self,
        caller: &'a Caller,
        topic: Cow<'a, str>,
        group: Cow<'a, str>,
    ) -> Result<Consumer<'a>, Fault> {
        let client = self.admit(caller, &permission::reading(&topic, &group))?;
        Ok(Consumer { client, topic, group })
    }

    /// As [`Broker::consumer`], for a read by offset. A caller that only looks need not name a consumer group.
    pub fn reader<'a>(
        &'a self,
        caller: &'a Caller,
        topic: Cow<'a, str>,
        group: Cow<'a, str>,
    ) -> Result<Consumer<'a>, Fault> {
        let client = self.admit(caller, &reading_by_offset(caller, &topic, &group))?;
        Ok(Consumer { client, topic, group })
    }

    /// A topic for its route. A topic that its first message may create already has one: see [`resolve::topic_or_plan`].
    pub async fn route(&self, caller: &Caller, topic: &str) -> Result<Topic, Fault> {
        self.access.admit(caller, &[permission::route(topic)])?;
        resolve::topic_or_plan(self, caller, topic, caller.deadline()).await
    }

    fn admit<'a>(
        &'a self,
        caller: &'a Caller,
        needs: &[RequiredPermission<'_>],
    ) -> Result<Client<'a>, Fault> {
        Ok(Client { broker: self, caller, id: self.access.admit_client(caller, needs)? })
    }
}

/// A look without a consumer group changes nothing, and shows the same messages as a search. So it needs only the topic.
fn reading_by_offset<'a>(caller: &Caller, topic: &'a str, group: &'a str) -> Vec<RequiredPermission<'a>> {
    match caller.only_looks && group.is_empty() {
        true => vec![permission::topic(topic, &[Action::Subscribe])],
        false => permission::reading(topic, group).into(),
    }
}

impl<'a> Consumer<'a> {
    /// The permit for its session.
    pub fn client(&self) -> &Client<'a> {
        &self.client
    }

    /// Lets `stuck` and the metrics report an error, if it is a refusal.
    fn note_refused(&self, fault: &Fault) {
        self.client.broker.note_refused_read(&self.topic, &self.group, fault);
    }

    /// Runs a long poll. It ends as soon as the caller loses a permission.
    async fn while_admitted<T, E: Into<Fault>>(
        &self,
        poll: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Fault> {
        let Client { broker, caller, .. } = self.client;
        broker.access.while_admitted(caller, &reading_by_offset(caller, &self.topic, &self.group), poll).await
    }
}
