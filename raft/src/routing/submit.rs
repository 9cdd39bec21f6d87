//! Submits commands to one or several Raft groups, and changes of the catalog to `meta`.

use bytes::Bytes;
use machine::catalog::Catalog;
use machine::features::FeatureLevel;
use machine::names::RaftGroupId;
use machine::outcome::Outcome;
use machine::request::{Rejection, RequestError};
use machine::{MetaAction, MetaCommand, MirrorAction};
use tokio::time::Instant;

use crate::latest::Latest;
use crate::routing::Router;
use crate::routing::route::SubmitLimits;

/// Whether an action adds queues, and there are several broker groups for them.
fn has_choice(action: &MetaAction, catalog: &Catalog) -> bool {
    let queues_of = |name: &str| catalog.topics.get(name).map_or(0, |topic| topic.queues.len() as u32);
    let adds = match action {
        MetaAction::CreateTopic(new) => queues_of(&new.name) == 0,
        MetaAction::UpdateTopic { name, queues, .. } | MetaAction::ChangeType { name, queues, .. } => {
            queues.is_some_and(|queues| queues > queues_of(name))
        }
        MetaAction::Mirror(MirrorAction::Copy { original, .. }) => {
            original.queues > queues_of(&original.name)
        }
        _ => false,
    };
    adds && catalog.groups.len() > 1
}

impl Router {
    /// Executes a change of the catalog. Its request id identifies a repeat after an election.
    pub(crate) async fn change(
        &self,
        action: MetaAction,
        deadline: Instant,
    ) -> Result<Outcome, RequestError> {
        let removes = matches!(
            action,
            MetaAction::DeleteTopic { .. }
                | MetaAction::DeleteConsumer { .. }
                | MetaAction::DeleteConsumerAndTopics { .. }
        );
        let action = self.avoiding_leaderless(action, deadline).await;
        let command = MetaCommand { request: crate::platform::random(), action }.encode();
        let outcome = match self.submit(RaftGroupId::META, command, deadline).await? {
            // `Full` asks the client to try again, but no limit of the catalog passes by itself.
            Outcome::Rejected(Rejection::Full(why)) => Outcome::Rejected(Rejection::Invalid(why)),
            outcome => outcome,
        };
        self.until_seen(&outcome, removes, deadline).await;
        Ok(outcome)
    }

    /// The action, with the broker groups that its new queues must avoid. Sends to such a queue would fail, maybe for good.
    async fn avoiding_leaderless(&self, action: MetaAction, deadline: Instant) -> MetaAction {
        if !self.knows(FeatureLevel::LIFE_CYCLE) || !has_choice(&action, &self.catalog.latest()) {
            return action;
        }
        match self.leaderless_groups(deadline).await {
            groups if groups.is_empty() => action,
            groups => MetaAction::Avoiding { groups, action: Box::new(action) },
        }
    }

    /// Waits until this node's replica shows the change, so that the caller can use it on this node. Something
    /// created again under the same name meanwhile has a higher id.
    async fn until_seen(&self, outcome: &Outcome, removes: bool, deadline: Instant) {
        let seen = self.until_catalog(deadline, |catalog| {
            let (seen, changed) = match outcome {
                Outcome::Topic(topic) => {
                    let seen = catalog.topics.get(&topic.name);
                    (seen.map(|seen| (seen.id.0, seen.revision)), (topic.id.0, topic.revision))
                }
                Outcome::Consumer(group) => {
                    let seen = catalog.consumers.get(&group.name);
                    (seen.map(|seen| (seen.id.0, seen.revision)), (group.id.0, group.revision))
                }
                _ => return true,
            };
            match removes {
                true => seen.is_none_or(|seen| seen.0 != changed.0),
                false => seen.is_some_and(|seen| seen >= changed),
            }
        });
        // After the deadline the change is still made. This node will show it in a moment.
        seen.await;
    }

    /// Submits a command whose outcome is "done" to the log of `group`.
    pub(crate) async fn submit_done(
        &self,
        group: RaftGroupId,
        command: Bytes,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        done(self.submit(group, command, deadline).await?)
    }

    /// Submits the same command to each of these Raft groups.
    pub(crate) async fn submit_to_each(
        &self,
        groups: impl IntoIterator<Item = RaftGroupId>,
        command: Bytes,
        deadline: Instant,
    ) -> Result<(), RequestError> {
        let all = groups.into_iter().map(|group| self.submit_done(group, command.clone(), deadline));
        futures::future::join_all(all).await.into_iter().collect()
    }

    /// Submits commands to several Raft groups at the same time. Returns one result for each command, in order.
    pub(crate) async fn submit_by_group(
        &self,
        commands: Vec<(RaftGroupId, Bytes)>,
        deadline: Instant,
    ) -> Vec<Result<Outcome, RequestError>> {
        self.submit_by_group_within(commands, SubmitLimits::until(deadline)).await
    }

    /// As [`Router::submit_by_group`], for commands that may be repeated for a shorter time.
    pub(crate) async fn submit_by_group_within(
        &self,
        commands: Vec<(RaftGroupId, Bytes)>,
        limits: SubmitLimits,
    ) -> Vec<Result<Outcome, RequestError>> {
        let Some(first) = commands.first().map(|(group, _)| *group) else { return Vec::new() };
        if commands.iter().all(|(group, _)| *group == first) {
            if let Err(error) = self.must_exist(first) {
                return commands.iter().map(|_| Err(error.clone())).collect();
            }
            let commands = commands.into_iter().map(|(_, command)| command).collect();
            return self.submit_within(first, commands, limits).await;
        }
        let mut groups: std::collections::BTreeMap<RaftGroupId, (Vec<usize>, Vec<Bytes>)> =
            Default::default();
        let count = commands.len();
        for (at, (group, command)) in commands.into_iter().enumerate() {
            let part = groups.entry(group).or_default();
            part.0.push(at);
            part.1.push(command);
        }
        let parts = groups.into_iter().map(|(group, (places, commands))| async move {
            let results = match self.must_exist(group) {
                Ok(_) => self.submit_within(group, commands, limits).await,
                Err(error) => commands.iter().map(|_| Err(error.clone())).collect(),
            };
            (places, results)
        });
        let mut ordered: Vec<Option<Result<Outcome, RequestError>>> = (0..count).map(|_| None).collect();
        for (places, results) in futures::future::join_all(parts).await {
            assert_eq!(results.len(), places.len(), "results and commands of one Raft group");
            for (place, result) in places.into_iter().zip(results) {
                ordered[place] = Some(result);
            }
        }
        ordered.into_iter().map(|result| result.expect("every command has a result")).collect()
    }
}

/// The error for an unexpected outcome of a command: its rejection, or else [`RequestError::Unknown`].
pub(crate) fn unexpected(outcome: Outcome) -> RequestError {
    match outcome {
        Outcome::Rejected(rejection) => RequestError::Rejected(rejection),
        other => RequestError::Unknown { reason: format!("the state machine answered {other:?}") },
    }
}

/// Fails unless the outcome is "done".
pub(crate) fn done(outcome: Outcome) -> Result<(), RequestError> {
    match outcome {
        Outcome::Done => Ok(()),
        other => Err(unexpected(other)),
    }
}
