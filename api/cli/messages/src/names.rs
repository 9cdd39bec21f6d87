//! Names of the cluster, for the completion of commands in a shell.

use client::access::Broker;
use proto::admin;
use terminal::ask;
use terminal::exit::Failure;
use terminal::target::TargetArgs;

/// The kind of thing that has a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    Topic,
    ConsumerGroup,
    User,
    Node,
    RaftGroup,
    BrokerGroup,
    Profile,
}

impl NameKind {
    /// From the value name that the help shows for an argument, such as `<TOPIC>`. Arguments for new names have others.
    pub fn of_argument(value_name: &str) -> Option<NameKind> {
        match value_name {
            "TOPIC" => Some(NameKind::Topic),
            "GROUP" => Some(NameKind::ConsumerGroup),
            "USER" => Some(NameKind::User),
            "NODE" | "NODE,..." => Some(NameKind::Node),
            "RAFT_GROUP" => Some(NameKind::RaftGroup),
            "BROKER_GROUP" => Some(NameKind::BrokerGroup),
            "PROFILE" => Some(NameKind::Profile),
            _ => None,
        }
    }
}

/// The existing names that start with `prefix`, sorted.
///
/// # Errors
/// The broker cannot be reached, or denies access.
pub async fn names(kind: NameKind, target: &TargetArgs, prefix: &str) -> Result<Vec<String>, Failure> {
    let mut names = match kind {
        NameKind::Profile => terminal::profile::names()?,
        _ => in_cluster(kind, &target.connect().await?, prefix).await?,
    };
    // The Raft group `meta` stores no messages.
    names.retain(|name| name.starts_with(prefix) && (kind != NameKind::BrokerGroup || name != "meta"));
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

async fn in_cluster(kind: NameKind, broker: &Broker, prefix: &str) -> Result<Vec<String>, Failure> {
    Ok(match kind {
        NameKind::Profile => Vec::new(),
        NameKind::Topic => {
            // Topics of dead letters are many. Only they start with this character.
            let request = admin::ListTopicsRequest { all: prefix.starts_with('%'), confirmed: false };
            ask!(broker.list_topics(request))?.topics.into_iter().map(|topic| topic.name).collect()
        }
        NameKind::ConsumerGroup => {
            let groups = ask!(broker.list_groups(admin::ListGroupsRequest {}))?.groups;
            groups.into_iter().map(|group| group.name).collect()
        }
        NameKind::User => {
            let users = super::user::users(broker, "").await?;
            users.into_iter().map(|user| user.name).collect()
        }
        NameKind::Node | NameKind::RaftGroup | NameKind::BrokerGroup => {
            let status = ask!(broker.cluster_status(admin::ClusterStatusRequest {}))?;
            match kind {
                NameKind::Node => status.nodes.into_iter().map(|node| node.name).collect(),
                _ => status.groups.into_iter().map(|group| group.name).collect(),
            }
        }
    })
}
