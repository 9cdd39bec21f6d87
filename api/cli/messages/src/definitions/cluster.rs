//! Reads the definitions that a cluster has.

use std::collections::BTreeMap;

use client::access::{Broker, ClientError};
use machine::rules::names;
use proto::admin;
use terminal::ask;
use terminal::exit::Failure;
use tonic::Code;

use super::model::{Definitions, Group, Topic, User};

/// `None` if the caller may not make the call, or if the node is older than the call.
pub fn if_permitted<T>(answer: Result<T, ClientError>) -> Result<Option<T>, Failure> {
    match answer {
        Err(error) if error.is_unknown_call() || has_code(&error, Code::PermissionDenied) => Ok(None),
        answer => Ok(Some(answer?)),
    }
}

pub fn has_code(error: &ClientError, code: Code) -> bool {
    matches!(error, ClientError::Status(status) if status.code() == code)
}

/// `apply --wait` also waits for a cluster that is still starting.
pub fn while_starting(error: ClientError) -> Failure {
    match error.is_passing() && !error.is_connection() {
        true => Failure::Unreachable(error.to_string()),
        false => error.into(),
    }
}

/// The state of a cluster, as far as the caller may list it.
#[derive(Default)]
pub struct Cluster {
    /// Without the topics and consumer groups that only the broker can create.
    pub has: Definitions,
    /// The mirrors that are not promoted. `None` if the caller may not list them.
    pub mirrors: Option<Vec<admin::Mirror>>,
    /// Whether there can be topics that the caller may not list.
    pub hides_topics: bool,
    /// The same for consumer groups.
    pub hides_groups: bool,
    /// The times of creation, by kind and name. They tell a thing from a later one with the same name.
    pub created: BTreeMap<(&'static str, String), i64>,
}

impl Cluster {
    /// Reads the cluster. `without_users` is the advice for a caller who may not list users, or `None` if they are not needed.
    pub async fn read(broker: &Broker, without_users: Option<&str>) -> Result<Cluster, Failure> {
        let mut has = Definitions::default();
        // This call comes first: after it the node has all changes, also those of consumer groups and users.
        let topics = ask!(broker.list_topics(admin::ListTopicsRequest { all: true, confirmed: true }));
        let topics = topics.map_err(while_starting)?;
        let groups = ask!(broker.list_groups(admin::ListGroupsRequest {}))?;
        let (hides_topics, hides_groups) = (topics.filtered, groups.filtered);
        let mut created = BTreeMap::new();
        created.extend(topics.topics.iter().map(|it| (("topic", it.name.clone()), it.created_unix_ms)));
        created.extend(groups.groups.iter().map(|it| (("group", it.name.clone()), it.created_unix_ms)));
        let topics = topics.topics.into_iter().filter(|topic| !names::is_reserved_topic(&topic.name));
        has.topics = topics.map(|topic| (topic.name.clone(), Topic::of(topic))).collect();
        let groups = groups.groups.into_iter().filter(|group| !names::is_reserved_group(&group.name));
        has.groups = groups.map(|group| (group.name.clone(), Group::of(group))).collect();
        if let Some(advice) = without_users {
            let users = ask!(broker.list_users(admin::ListUsersRequest::default())).map_err(|error| {
                let is_denied = has_code(&error, Code::PermissionDenied);
                if is_denied { Failure::from(error).advise(advice) } else { error.into() }
            })?;
            for user in users.users {
                let name = user.name.clone();
                created.insert(("user", name.clone()), user.created_unix_ms);
                let unreadable = |reason| {
                    Failure::Failed(format!("cannot read a rule of user {name}: {reason}"))
                        .advise("use the version of `ledgermq` that the nodes have")
                };
                let user = User::of(user).map_err(unreadable)?;
                has.users.insert(name, user);
            }
        }
        let mirrors = match ask!(broker.list_mirrors(admin::ListMirrorsRequest::default())) {
            Err(error) if error.is_unknown_call() => Some(Vec::new()),
            answer => if_permitted(answer)?.map(|answer| answer.mirrors),
        };
        let mirrors =
            mirrors.map(|all| all.into_iter().filter(|mirror| mirror.state != "promoted").collect());
        Ok(Cluster { has, mirrors, hides_topics, hides_groups, created })
    }

    /// The warning for a caller who cannot see all `topics` or all `groups`, although the command needs all.
    pub fn hidden(&self, topics: bool, groups: bool) -> Option<String> {
        let kinds = match (topics && self.hides_topics, groups && self.hides_groups) {
            (true, true) => "topics and consumer groups",
            (true, false) => "topics",
            (false, true) => "consumer groups",
            (false, false) => return None,
        };
        Some(format!(
            "this user may not list all {kinds}, so the command ignores the others: allow the action `list` on them"
        ))
    }

    /// Whether it is certain that the cluster has no such consumer group.
    pub fn lacks_group(&self, name: &str) -> bool {
        !self.hides_groups && !names::is_reserved_group(name) && !self.has.groups.contains_key(name)
    }

    /// The mirror that writes a topic.
    pub fn mirror_of(&self, topic: &str) -> Option<&str> {
        let is_it = |copy: &admin::MirroredTopic| {
            copy.topic == topic && matches!(copy.state.as_str(), "copying" | "promoting")
        };
        self.mirror(|mirror| mirror.copies.iter().any(is_it))
    }

    /// The first mirror for which `test` holds.
    pub fn mirror(&self, test: impl Fn(&admin::Mirror) -> bool) -> Option<&str> {
        self.mirrors.iter().flatten().find(|mirror| test(mirror)).map(|mirror| mirror.name.as_str())
    }
}

/// The retention of topics without their own. `None` if the node does not say: then every change of a retention may shorten it.
pub async fn default_retention_ms(broker: &Broker) -> Option<u64> {
    ask!(broker.describe_source(admin::DescribeSourceRequest::default())).ok()?.default_retention_ms
}
