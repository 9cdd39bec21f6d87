//! Access control: users and their rules, as stored by `meta`, and the decisions.
//!
//! The model is that of RocketMQ's ACL 2.0. A rule allows or denies a user some actions on a resource, from some
//! addresses. A request without a matching rule is denied. If several rules match, the most specific one decides; if
//! two are equally specific, the one that denies.

mod address;
mod decide;
mod resource;
pub mod sessions;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::by_name::ByName;

pub use address::Network;
pub use decide::{Asked, Decision};
pub use resource::{Kind, Pattern, Rank, Resource, Target};

/// An action on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Send messages to a topic.
    Publish,
    /// Receive and acknowledge messages of a topic, as a consumer group.
    Subscribe,
    /// Create the resource.
    Create,
    /// Change the resource.
    Update,
    /// Delete the resource.
    Delete,
    /// Read one resource.
    Get,
    /// List the resources.
    List,
}

impl Action {
    /// All of them.
    pub const ALL: [Action; 7] = [
        Action::Publish,
        Action::Subscribe,
        Action::Create,
        Action::Update,
        Action::Delete,
        Action::Get,
        Action::List,
    ];

    /// Its name in commands and rows.
    pub fn name(self) -> &'static str {
        match self {
            Action::Publish => "publish",
            Action::Subscribe => "subscribe",
            Action::Create => "create",
            Action::Update => "update",
            Action::Delete => "delete",
            Action::Get => "get",
            Action::List => "list",
        }
    }

    /// Parses a name. RocketMQ's names (`Pub`, `Sub`) are also accepted.
    pub fn of_name(name: &str) -> Option<Action> {
        let name = name.to_ascii_lowercase();
        match name.as_str() {
            "pub" => Some(Action::Publish),
            "sub" => Some(Action::Subscribe),
            name => Action::ALL.into_iter().find(|action| action.name() == name),
        }
    }
}

/// Whether a rule allows or denies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// The actions are allowed.
    Allow,
    /// The actions are denied.
    Deny,
}

/// A rule of a user. A user has one rule for each resource and effect; a new one replaces it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    /// The resource.
    pub resource: Resource,
    /// The actions; never empty.
    pub actions: BTreeSet<Action>,
    /// The source addresses that it applies to; empty for all.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub sources: BTreeSet<Network>,
    /// Whether the rule allows or denies the actions.
    pub effect: Effect,
}

/// The role of a user, which applies before its rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// May do everything. Rules are ignored.
    Admin,
    /// May do what its rules allow.
    Normal,
}

/// A user, as stored by `meta`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Its name: the access key of clients.
    pub name: String,
    /// Its secret, encrypted with the cluster's key. Only edges can decrypt it.
    #[serde(with = "hex")]
    pub secret: Vec<u8>,
    /// Its role.
    pub role: Role,
    /// Whether the user is enabled. A disabled user may do nothing.
    pub enabled: bool,
    /// Log time of its creation, in milliseconds since 1970.
    pub created_ms: u64,
    /// Number of changes.
    #[serde(default)]
    pub revision: u64,
    /// Its rules.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rules: Vec<Rule>,
}

impl User {
    /// Whether the user is an enabled administrator.
    pub fn is_acting_admin(&self) -> bool {
        self.enabled && self.role == Role::Admin
    }
}

/// All users by name. Shared, so that catalog changes without a change of users do not copy them.
pub type Users = Arc<ByName<User>>;

/// Serializes bytes as hex text, because rows of `meta` are JSON.
pub(crate) mod hex {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&format_args!("{}", Hex(bytes)))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(deserializer)?;
        let digits = text.as_bytes();
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok();
        let bytes: Option<Vec<u8>> = digits.chunks(2).map(byte).collect();
        bytes.filter(|_| digits.len() % 2 == 0).ok_or_else(|| D::Error::custom("not hex"))
    }

    struct Hex<'a>(&'a [u8]);

    impl std::fmt::Display for Hex<'_> {
        fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_survives_its_row() {
        let user = User {
            name: "shop".into(),
            secret: vec![0, 0xff, 7],
            role: Role::Normal,
            enabled: true,
            created_ms: 9,
            revision: 0,
            rules: vec![Rule {
                resource: "topic:orders*".parse().unwrap(),
                actions: [Action::Publish].into(),
                sources: ["10.0.0.0/8".parse().unwrap()].into(),
                effect: Effect::Allow,
            }],
        };
        let row = serde_json::to_string(&user).unwrap();
        assert_eq!(
            row,
            r#"{"name":"shop","secret":"00ff07","role":"normal","enabled":true,"created_ms":9,"revision":0,"rules":[{"resource":"topic:orders*","actions":["publish"],"sources":["10.0.0.0/8"],"effect":"allow"}]}"#
        );
        assert_eq!(serde_json::from_str::<User>(&row).unwrap(), user);
        assert!(serde_json::from_str::<User>(&row.replace("00ff07", "00ff0")).is_err());
    }

    #[test]
    fn actions_are_named_as_in_rocketmq_too() {
        for action in Action::ALL {
            assert_eq!(Action::of_name(action.name()), Some(action));
        }
        assert_eq!(Action::of_name("Pub"), Some(Action::Publish));
        assert_eq!(Action::of_name("SUB"), Some(Action::Subscribe));
        assert_eq!(Action::of_name("all"), None);
    }
}
