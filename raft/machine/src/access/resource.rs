//! Resources of rules: `topic:orders`, `topic:orders*`, `group:*`, `namespace:shop`, `cluster:*`, or `*` for
//! everything.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use errors::ErrorText;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::catalog::{DEAD_LETTERS_PREFIX, RETRIES_PREFIX};

/// Separates a namespace from the name of a topic or consumer group, as in the protocol.
const NAMESPACE_SEPARATOR: char = '%';

/// The kinds of resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// The cluster: its nodes, its broker groups and cluster-wide operations.
    Cluster,
    /// All topics and consumer groups of a namespace.
    Namespace,
    /// Topics.
    Topic,
    /// Consumer groups.
    Group,
}

impl Kind {
    const ALL: [Kind; 4] = [Kind::Cluster, Kind::Namespace, Kind::Topic, Kind::Group];

    fn name(self) -> &'static str {
        match self {
            Kind::Cluster => "cluster",
            Kind::Namespace => "namespace",
            Kind::Topic => "topic",
            Kind::Group => "group",
        }
    }
}

/// A pattern for names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pattern {
    /// All names.
    Any,
    /// Names with this prefix.
    Prefixed(String),
    /// This name.
    Literal(String),
}

impl Pattern {
    fn matches(&self, name: &str) -> bool {
        match self {
            Pattern::Any => true,
            Pattern::Prefixed(prefix) => name.starts_with(prefix.as_str()),
            Pattern::Literal(literal) => name == literal,
        }
    }

    /// Whether some name matches both patterns.
    fn overlaps(&self, other: &Pattern) -> bool {
        let shortest = |pattern: &Pattern| match pattern {
            Pattern::Any => String::new(),
            Pattern::Prefixed(name) | Pattern::Literal(name) => name.clone(),
        };
        self.matches(&shortest(other)) || other.matches(&shortest(self))
    }

    /// The namespaces of the names that match. `None` if those names have no namespace.
    fn namespaces(&self) -> Option<Pattern> {
        let (Pattern::Prefixed(name) | Pattern::Literal(name)) = self else { return Some(Pattern::Any) };
        match name.split_once(NAMESPACE_SEPARATOR) {
            Some((space, _)) => Some(Pattern::Literal(space.to_owned())),
            None => matches!(self, Pattern::Prefixed(_)).then(|| self.clone()),
        }
    }

    /// Higher for a more specific pattern.
    fn rank(&self) -> (u8, usize) {
        match self {
            Pattern::Any => (0, 0),
            Pattern::Prefixed(prefix) => (1, prefix.len()),
            Pattern::Literal(_) => (2, 0),
        }
    }
}

/// The resources that a rule covers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    /// All resources.
    Everything,
    /// The resources of a kind whose names match.
    Named(Kind, Pattern),
}

/// The target of a request: one resource, by its full name with the namespace, if it has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Target<'a> {
    /// Its kind; never a namespace.
    pub kind: Kind,
    /// Its full name.
    pub name: &'a str,
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.kind.name(), self.name)
    }
}

impl<'a> Target<'a> {
    /// A topic. A topic of dead letters or retries belongs to its consumer group.
    pub fn topic(name: &'a str) -> Target<'a> {
        let of_group =
            [DEAD_LETTERS_PREFIX, RETRIES_PREFIX].iter().find_map(|prefix| name.strip_prefix(prefix));
        match of_group {
            Some(group) => Target::group(group),
            None => Target { kind: Kind::Topic, name },
        }
    }

    /// A consumer group.
    pub fn group(name: &'a str) -> Target<'a> {
        Target { kind: Kind::Group, name }
    }

    /// The cluster, by its name.
    pub fn cluster(name: &'a str) -> Target<'a> {
        Target { kind: Kind::Cluster, name }
    }

    /// The namespace of the target.
    fn namespace(&self) -> Option<&'a str> {
        match self.kind {
            Kind::Topic | Kind::Group => self.name.split_once(NAMESPACE_SEPARATOR).map(|(space, _)| space),
            Kind::Cluster | Kind::Namespace => None,
        }
    }
}

impl Resource {
    /// The reason why the resource covers no target in the cluster with this name. `None` if it can cover one.
    pub fn why_never_matches(&self, cluster: &str) -> Option<String> {
        let Resource::Named(kind, pattern @ (Pattern::Literal(name) | Pattern::Prefixed(name))) = self else {
            return None;
        };
        match kind {
            Kind::Topic if Target::topic(name).kind == Kind::Group => Some(
                "dead letters and retries follow the rules of their consumer group, group:NAME".to_owned(),
            ),
            Kind::Cluster if !pattern.matches(cluster) => {
                Some(format!("the name of this cluster is {cluster}"))
            }
            Kind::Namespace if name.contains(NAMESPACE_SEPARATOR) => {
                Some(format!("the name of a namespace has no {NAMESPACE_SEPARATOR}"))
            }
            _ => None,
        }
    }

    /// False if the two resources certainly cover no common target.
    pub fn may_overlap(&self, other: &Resource) -> bool {
        let (Resource::Named(one, names), Resource::Named(two, others)) = (self, other) else { return true };
        match (one, two) {
            _ if one == two => names.overlaps(others),
            (Kind::Namespace, Kind::Topic | Kind::Group) => {
                others.namespaces().is_some_and(|it| it.overlaps(names))
            }
            (Kind::Topic | Kind::Group, Kind::Namespace) => other.may_overlap(self),
            _ => false,
        }
    }

    /// How specific the resource is. A rule for a target itself is more specific than one for its namespace, which is more
    /// specific than one for everything.
    pub fn rank(&self) -> Rank {
        match self {
            Resource::Everything => Rank(0, (0, 0)),
            Resource::Named(Kind::Namespace, pattern) => Rank(1, pattern.rank()),
            Resource::Named(_, pattern) => Rank(2, pattern.rank()),
        }
    }

    /// How specifically the resource covers a target; `None` if it does not.
    pub(super) fn covers(&self, target: Target<'_>) -> Option<Rank> {
        let covers = match self {
            Resource::Everything => true,
            Resource::Named(Kind::Namespace, pattern) => {
                target.namespace().is_some_and(|space| pattern.matches(space))
            }
            Resource::Named(kind, pattern) => *kind == target.kind && pattern.matches(target.name),
        };
        covers.then(|| self.rank())
    }
}

/// How specific a rule is. A higher rank is more specific.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rank(u8, (u8, usize));

impl Ord for Rank {
    fn cmp(&self, other: &Rank) -> Ordering {
        (self.0, self.1).cmp(&(other.0, other.1))
    }
}

impl PartialOrd for Rank {
    fn partial_cmp(&self, other: &Rank) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl FromStr for Resource {
    type Err = ErrorText;

    fn from_str(text: &str) -> Result<Resource, ErrorText> {
        if text == "*" {
            return Ok(Resource::Everything);
        }
        let wrong = || errors::resource_unknown(format_args!("{text:?}"));
        let (kind, name) = text.split_once(':').ok_or_else(wrong)?;
        let kind = Kind::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(kind)).ok_or_else(wrong)?;
        let pattern = match name.strip_suffix('*') {
            Some("") => Pattern::Any,
            Some(prefix) => Pattern::Prefixed(prefix.to_owned()),
            None => Pattern::Literal(name.to_owned()),
        };
        let is_odd = |name: &str| {
            name.is_empty() || name.chars().any(|it| it == '*' || it.is_whitespace() || it.is_control())
        };
        match &pattern {
            Pattern::Prefixed(name) | Pattern::Literal(name) if is_odd(name) => Err(wrong()),
            _ => Ok(Resource::Named(kind, pattern)),
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Resource::Everything => out.write_str("*"),
            Resource::Named(kind, Pattern::Any) => write!(out, "{}:*", kind.name()),
            Resource::Named(kind, Pattern::Prefixed(prefix)) => write!(out, "{}:{prefix}*", kind.name()),
            Resource::Named(kind, Pattern::Literal(name)) => write!(out, "{}:{name}", kind.name()),
        }
    }
}

impl Serialize for Resource {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Resource {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Resource, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_overlap_if_they_can_cover_one_target() {
        let cases = [
            ("topic:pay", "topic:pay", true),
            ("topic:pay", "topic:pa*", true),
            ("topic:pay*", "topic:pa*", true),
            ("topic:pay", "topic:*", true),
            ("topic:pay", "*", true),
            ("group:shop%a", "namespace:shop", true),
            ("topic:sh*", "namespace:shop", true),
            ("topic:shop%a*", "namespace:sh*", true),
            ("topic:*", "namespace:shop", true),
            ("topic:shop", "namespace:*", false),
            ("topic:shops%*", "namespace:shop", false),
            ("topic:shops*", "namespace:shop", false),
            ("cluster:*", "namespace:*", false),
            ("topic:pay", "topic:pays*", false),
            ("topic:pay", "topic:pa", false),
            ("topic:*", "group:*", false),
        ];
        for (one, two, expected) in cases {
            let [one, two] = [one, two].map(|text| text.parse::<Resource>().unwrap());
            assert_eq!([one.may_overlap(&two), two.may_overlap(&one)], [expected; 2], "{one} and {two}");
        }
    }

    #[test]
    fn resources_are_written_as_they_are_read() {
        for text in
            ["*", "topic:orders", "topic:orders*", "group:*", "namespace:shop", "cluster:*", "topic:shop%a"]
        {
            assert_eq!(text.parse::<Resource>().unwrap().to_string(), text);
        }
        assert_eq!("Topic:a".parse::<Resource>().unwrap().to_string(), "topic:a");
        for wrong in
            ["", "topic", "topic:", "queue:a", "topic:a*b", "topic:**", "topic:a b", "**", ":a", "topic:a\n"]
        {
            assert!(wrong.parse::<Resource>().is_err(), "{wrong:?} was accepted");
        }
    }

    #[test]
    fn what_is_nearer_to_the_thing_is_more_particular() {
        let order = [
            "*",
            "namespace:*",
            "namespace:s*",
            "namespace:shop",
            "topic:*",
            "topic:shop%*",
            "topic:shop%or*",
            "topic:shop%orders",
        ];
        let target = Target::topic("shop%orders");
        let ranks: Vec<Rank> =
            order.map(|text| text.parse::<Resource>().unwrap().covers(target).expect(text)).into();
        assert!(ranks.is_sorted_by(|one, next| one < next), "{ranks:?}");
    }

    #[test]
    fn what_does_not_fit_is_not_covered() {
        let covers = |resource: &str, target| resource.parse::<Resource>().unwrap().covers(target).is_some();
        assert!(!covers("group:*", Target::topic("a")));
        assert!(!covers("topic:a", Target::topic("ab")));
        assert!(!covers("namespace:*", Target::topic("a")), "it is in no namespace");
        assert!(!covers("namespace:*", Target::cluster("a%b")));
        assert!(covers("cluster:*", Target::cluster("prod")) && covers("*", Target::cluster("prod")));
    }

    #[test]
    fn a_resource_without_any_target_is_recognized() {
        let why = |text: &str| text.parse::<Resource>().unwrap().why_never_matches("main");
        for text in ["topic:%DLQ%workers", "topic:%RETRY%*", "cluster:prod", "cluster:p*", "namespace:shop%"]
        {
            assert!(why(text).is_some(), "{text}");
        }
        for text in
            ["*", "topic:*", "topic:shop%a", "group:workers", "cluster:main", "cluster:m*", "namespace:shop"]
        {
            assert_eq!(why(text), None, "{text}");
        }
    }

    #[test]
    fn dead_letters_belong_to_their_consumer_group() {
        for name in ["%DLQ%shop%workers", "%RETRY%shop%workers"] {
            assert_eq!(Target::topic(name), Target::group("shop%workers"));
            assert_eq!(Target::topic(name).namespace(), Some("shop"));
        }
    }
}
