//! The permissions of an account, as rules.
//!
//! A permission for a topic or a consumer group replaces the account's default permission for all of them. So it is a rule that
//! allows some actions, and one that denies the others.

use std::collections::BTreeSet;

use proto::admin::AccessRule;

use crate::commands::Refusal;

const PUBLISH: &str = "publish";
const SUBSCRIBE: &str = "subscribe";
const CREATE: &str = "create";
/// The resource of rules for everything.
const EVERYTHING: &str = "*";

/// A permission.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Permission {
    publishes: bool,
    subscribes: bool,
}

impl Permission {
    /// Reads a permission, such as `PUB|SUB`.
    pub(super) fn read(text: &str) -> Result<Permission, Refusal> {
        let (publishes, subscribes) = match text.trim() {
            "DENY" => (false, false),
            "PUB" => (true, false),
            "SUB" => (false, true),
            "PUB|SUB" | "SUB|PUB" => (true, true),
            other => {
                let why = format!("{other:?} is not a permission: use DENY, PUB, SUB or PUB|SUB");
                return Err(Refusal::parameter(why));
            }
        };
        Ok(Permission { publishes, subscribes })
    }

    pub(super) fn text(self) -> &'static str {
        match (self.publishes, self.subscribes) {
            (false, false) => "DENY",
            (true, false) => "PUB",
            (false, true) => "SUB",
            (true, true) => "PUB|SUB",
        }
    }

    /// The permission that rules give for a resource. `None` if they do not mention it.
    pub(super) fn of(rules: &[AccessRule], resource: &str) -> Option<Permission> {
        let has = |deny: bool, action: &str| {
            let is_it = |rule: &&AccessRule| rule.resource == resource && rule.deny == deny;
            rules.iter().filter(is_it).any(|rule| rule.actions.iter().any(|name| name == action))
        };
        let may = |action: &str| has(false, action) && !has(true, action);
        let is_named = [PUBLISH, SUBSCRIBE].iter().any(|action| has(false, action) || has(true, action));
        is_named.then(|| Permission { publishes: may(PUBLISH), subscribes: may(SUBSCRIBE) })
    }
}

/// The resources of a list of permissions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Topic,
    Group,
}

impl Kind {
    /// The start of the resources in rules.
    fn prefix(self) -> &'static str {
        match self {
            Kind::Topic => "topic:",
            Kind::Group => "group:",
        }
    }

    /// All resources of this kind: that of the default permission.
    pub(super) fn all(self) -> String {
        format!("{}*", self.prefix())
    }

    /// The default permission.
    pub(super) fn default_of(self, rules: &[AccessRule]) -> Permission {
        let own = Permission::of(rules, &self.all());
        own.or_else(|| Permission::of(rules, EVERYTHING)).unwrap_or_default()
    }

    /// The actions that a permission allows. As in RocketMQ, the first use may create a topic or a consumer group.
    fn allowed(self, permission: Permission) -> Vec<&'static str> {
        let Permission { publishes, subscribes } = permission;
        let creates = match self {
            Kind::Topic => publishes,
            Kind::Group => subscribes,
        };
        let all =
            [(PUBLISH, publishes && matches!(self, Kind::Topic)), (SUBSCRIBE, subscribes), (CREATE, creates)];
        all.into_iter().filter(|(_, may)| *may).map(|(action, _)| action).collect()
    }

    /// The actions that a permission denies, whatever the default permission is.
    fn denied(self, permission: Permission) -> Vec<&'static str> {
        let all = [
            (PUBLISH, permission.publishes || matches!(self, Kind::Group)),
            (SUBSCRIBE, permission.subscribes),
        ];
        all.into_iter().filter(|(_, may)| !*may).map(|(action, _)| action).collect()
    }

    /// The resources with permissions of their own.
    fn named(self, rules: &[AccessRule]) -> BTreeSet<&str> {
        let all = self.all();
        let resources = rules.iter().map(|rule| rule.resource.as_str());
        let resources = resources.filter(|it| it.starts_with(self.prefix()) && *it != all);
        resources.filter(|it| Permission::of(rules, it).is_some()).collect()
    }

    /// The permissions as tools list them, such as `orders=PUB`.
    pub(super) fn listed(self, rules: &[AccessRule]) -> Vec<String> {
        let entry = |resource: &str| {
            let permission = Permission::of(rules, resource).unwrap_or_default();
            format!("{}={}", &resource[self.prefix().len()..], permission.text())
        };
        self.named(rules).into_iter().map(entry).collect()
    }

    /// Reads such a list, separated by commas.
    pub(super) fn read(self, text: &str) -> Result<Vec<(String, Permission)>, Refusal> {
        let entries = text.split(',').filter(|entry| !entry.trim().is_empty());
        let read = |entry: &str| {
            let (name, permission) = entry.split_once('=').ok_or_else(|| {
                Refusal::parameter(format!("{entry:?} is not a permission such as orders=PUB"))
            })?;
            Ok::<_, Refusal>((format!("{}{}", self.prefix(), name.trim()), Permission::read(permission)?))
        };
        entries.map(read).collect()
    }
}

/// A part of a user's rule for a resource: the actions that it allows or denies because of a permission.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) resource: String,
    pub(super) deny: bool,
    actions: Vec<&'static str>,
}

impl Part {
    /// The whole rule. Actions for which there are no permissions stay. `None` if the rule has no actions.
    pub(super) fn rule(&self, rules: &[AccessRule]) -> Option<AccessRule> {
        let old = rules.iter().find(|rule| rule.resource == self.resource && rule.deny == self.deny);
        let is_other = |name: &&String| match name.as_str() {
            PUBLISH | SUBSCRIBE => false,
            CREATE => self.deny,
            _ => true,
        };
        let others = old.into_iter().flat_map(|rule| &rule.actions).filter(is_other).cloned();
        let actions: Vec<String> = others.chain(self.actions.iter().map(|name| (*name).to_owned())).collect();
        // A permission that is denied is denied from every address.
        let is_everywhere = self.deny && !self.actions.is_empty();
        let sources = old.filter(|_| !is_everywhere).map(|rule| rule.sources.clone()).unwrap_or_default();
        let rule = AccessRule { resource: self.resource.clone(), actions, sources, deny: self.deny };
        (!rule.actions.is_empty()).then_some(rule)
    }
}

/// The changes of an account's rules. The default permission stays if it is not given; a list replaces all permissions of its kind.
pub(super) fn parts(
    kind: Kind,
    rules: &[AccessRule],
    default: Option<Permission>,
    listed: Option<Vec<(String, Permission)>>,
) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut put = |resource: &str, allowed, denied| {
        for (deny, actions) in [(true, denied), (false, allowed)] {
            parts.push(Part { resource: resource.to_owned(), deny, actions });
        }
    };
    for (resource, permission) in listed.iter().flatten() {
        put(resource, kind.allowed(*permission), kind.denied(*permission));
    }
    if let Some(permission) = default {
        // Without a rule, everything is denied. A rule for everything needs one that denies the rest.
        let is_open = Permission::of(rules, EVERYTHING).is_some();
        let denied = if is_open { kind.denied(permission) } else { Vec::new() };
        put(&kind.all(), kind.allowed(permission), denied);
    }
    if let Some(listed) = &listed {
        for gone in kind.named(rules).into_iter().filter(|it| !listed.iter().any(|(name, _)| name == it)) {
            put(gone, Vec::new(), Vec::new());
        }
    }
    // Each part is compared with the old rules, so only the last permission of a resource may remain.
    let mut seen = BTreeSet::new();
    parts.reverse();
    parts.retain(|part| seen.insert((part.resource.clone(), part.deny)));
    parts.reverse();
    parts
}

/// Whether two rules have the same effect.
pub(super) fn same(one: &AccessRule, other: &AccessRule) -> bool {
    let sorted = |rule: &AccessRule| rule.actions.iter().cloned().collect::<BTreeSet<String>>();
    one.resource == other.resource
        && one.deny == other.deny
        && one.sources == other.sources
        && sorted(one) == sorted(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(resource: &str, deny: bool, actions: &[&str]) -> AccessRule {
        let actions = actions.iter().map(|name| (*name).to_owned()).collect();
        AccessRule { resource: resource.to_owned(), actions, sources: Vec::new(), deny }
    }

    /// The rules of an account after a change.
    fn changed(rules: &[AccessRule], kind: Kind, default: &str, listed: &str) -> Vec<AccessRule> {
        let default = Some(Permission::read(default).unwrap());
        let parts = parts(kind, rules, default, Some(kind.read(listed).unwrap()));
        parts.iter().filter_map(|part| part.rule(rules)).collect()
    }

    #[test]
    fn a_permission_is_a_rule_that_allows_and_one_that_denies() {
        let rules = changed(&[], Kind::Topic, "SUB", "orders=PUB,mails=DENY");
        let expected = [
            rule("topic:orders", true, &["subscribe"]),
            rule("topic:orders", false, &["publish", "create"]),
            rule("topic:mails", true, &["publish", "subscribe"]),
            rule("topic:*", false, &["subscribe"]),
        ];
        assert_eq!(rules, expected);
        let of_groups = changed(&[], Kind::Group, "DENY", "billing=SUB");
        assert_eq!(of_groups, [rule("group:billing", false, &["subscribe", "create"])]);
    }

    #[test]
    fn a_list_replaces_the_permissions_and_keeps_other_rules() {
        let before = [
            rule("topic:orders", false, &["publish", "create", "get"]),
            rule("topic:mails", false, &["subscribe"]),
            rule("topic:audit", false, &["get"]),
        ];
        let after = changed(&before, Kind::Topic, "DENY", "new=SUB|PUB");
        let expected = [
            rule("topic:new", false, &["publish", "subscribe", "create"]),
            rule("topic:orders", false, &["get"]),
        ];
        assert_eq!(after, expected);
        assert_eq!(Kind::Topic.listed(&before), ["mails=SUB", "orders=PUB"]);
    }

    #[test]
    fn only_the_last_permission_of_a_resource_counts() {
        let rules = changed(&[], Kind::Topic, "DENY", "pay=PUB,pay=DENY");
        assert_eq!(rules, [rule("topic:pay", true, &["publish", "subscribe"])]);
    }

    #[test]
    fn other_rules_do_not_allow_what_a_permission_denies() {
        let here =
            AccessRule { sources: vec!["10.0.0.0/8".to_owned()], ..rule("topic:orders", true, &["get"]) };
        let before = [rule("*", false, &["publish", "subscribe"]), here];
        assert_eq!(Kind::Topic.default_of(&before).text(), "PUB|SUB");
        let after = changed(&before, Kind::Topic, "SUB", "orders=DENY");
        let expected = [
            rule("topic:orders", true, &["get", "publish", "subscribe"]),
            rule("topic:*", true, &["publish"]),
            rule("topic:*", false, &["subscribe"]),
        ];
        assert_eq!(after, expected);
        assert_eq!(Kind::Topic.default_of(&after).text(), "SUB");
        assert!(!same(&before[1], &after[0]));
    }

    #[test]
    fn a_wrong_permission_is_named() {
        for (text, why) in [
            ("orders", r#""orders" is not a permission such as orders=PUB"#),
            ("orders=ALL", r#""ALL" is not a permission: use DENY, PUB, SUB or PUB|SUB"#),
        ] {
            assert_eq!(Kind::Topic.read(text), Err(Refusal::parameter(why)));
        }
        assert_eq!(Kind::Topic.read(""), Ok(Vec::new()));
    }
}
