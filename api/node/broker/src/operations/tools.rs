//! Operations of administrators' tools that read messages or change a consumer group. Each function checks the permissions itself,
//! for the topic and the consumer group on which it acts.

use futures::future::try_join_all;
use machine::access::Action::{Subscribe, Update};
use machine::catalog::{ConsumerGroup, Topic};
use machine::command::OffsetTarget;
use machine::rules::acts::{Act, SubscriptionChange};
use machine::settings::GroupChange;
use raft::node::{MessagePage, MessageQuery};
use tokio::time::Instant;

use crate::access::permission;
use crate::{Broker, Caller, Fault, ended};

/// New offsets for a consumer group.
pub struct Reset<'a> {
    /// The consumer group.
    pub consumer: &'a ConsumerGroup,
    /// The topic.
    pub topic: &'a Topic,
    /// The number of each queue that moves, and its new offset.
    pub offsets: &'a [(u32, u64)],
    /// The same as one act, which decides about kept messages.
    pub change: SubscriptionChange,
}

impl Broker {
    /// One page of a search.
    ///
    /// # Errors
    /// If the caller may not read the topic, or a broker group has no leader.
    pub async fn search(
        &self,
        caller: &Caller,
        query: MessageQuery,
        deadline: Instant,
    ) -> Result<MessagePage, Fault> {
        self.access.admit(caller, &[permission::topic(&query.topic.name, &[Subscribe])])?;
        Ok(self.node.search().messages(query, deadline).await?)
    }

    /// Moves a consumer group. `before` runs right before the moves, after the count of the messages that they end.
    ///
    /// # Errors
    /// If the caller may not read the topic or change the consumer group, or a broker group has no leader.
    pub async fn reset_offsets(
        &self,
        caller: &Caller,
        Reset { consumer, topic, offsets, change }: Reset<'_>,
        before: impl Future<Output = ()>,
        deadline: Instant,
    ) -> Result<(), Fault> {
        let needs =
            [permission::topic(&topic.name, &[Subscribe]), permission::group(&consumer.name, &[Update])];
        let permit = self.administrator(self.admit_request(caller, &needs)?, &self.node);
        let moves = async {
            before.await;
            let moves = offsets.iter().map(|(queue, to)| {
                self.node.offsets().move_to(consumer, topic, *queue, OffsetTarget::Offset(*to), deadline)
            });
            try_join_all(moves).await
        };
        let act = Act::Subscription { group: &consumer.name, topic: &topic.name, change };
        ended::logged(&permit, act, deadline, moves).await?;
        Ok(())
    }

    /// Decides whether the clients of a consumer group pop a topic, or pull it.
    ///
    /// # Errors
    /// If the caller may not change the consumer group, or `meta` refuses the change.
    pub async fn set_pops(
        &self,
        caller: &Caller,
        group: &str,
        (topic, pops): (String, bool),
        deadline: Instant,
    ) -> Result<(), Fault> {
        self.access.admit(caller, &[permission::group(group, &[Update])])?;
        let change = GroupChange { pop: Some((topic, pops)), ..GroupChange::default() };
        self.node.topics().update_group(group, change, deadline).await?;
        Ok(())
    }
}
