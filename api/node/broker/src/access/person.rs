//! A person who signed in to the console at an identity provider, and so is not in the catalog.

use machine::access::{Effect, Role, User};
use machine::catalog::Catalog;

/// A person that the HTTP port has authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    /// The name in errors, client ids and the audit log. No user can have it.
    pub name: String,
    /// The users whose rules the person has.
    pub users: Vec<String>,
    /// Whether the person may have had other users at the sign-in.
    pub is_remapped: bool,
}

impl Person {
    /// The person as one user with the current rules of all their users. `None` if none of these exists.
    ///
    /// A disabled user allows nothing, but still denies: to disable a user must not give a person more rights.
    pub fn as_user(&self, catalog: &Catalog) -> Option<User> {
        let users = || self.users.iter().filter_map(|name| catalog.users.get(name));
        let rules = users().filter(|user| user.role == Role::Normal).flat_map(|user| {
            user.rules.iter().filter(|rule| user.enabled || rule.effect == Effect::Deny).cloned()
        });
        users().next().map(|_| User {
            name: self.name.clone(),
            secret: Vec::new(),
            role: if users().any(User::is_acting_admin) { Role::Admin } else { Role::Normal },
            enabled: users().any(|user| user.enabled),
            created_ms: 0,
            revision: 0,
            rules: rules.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use machine::access::{Action, Asked, Rule, Target};

    use super::*;

    fn user(name: &str, role: Role, enabled: bool, rules: &[(Effect, &str)]) -> (String, User) {
        let rule = |(effect, resource): &(Effect, &str)| Rule {
            resource: resource.parse().unwrap(),
            actions: [Action::Publish].into(),
            sources: Default::default(),
            effect: *effect,
        };
        let (secret, rules) = (Vec::new(), rules.iter().map(rule).collect());
        (name.into(), User { name: name.into(), secret, role, enabled, created_ms: 0, revision: 0, rules })
    }

    /// The topics that a person with these users may publish to.
    fn topics_of(names: &[&str]) -> Option<Vec<&'static str>> {
        use Effect::{Allow, Deny};
        let users = [
            user("shop", Role::Normal, true, &[(Allow, "topic:orders"), (Allow, "topic:prices")]),
            user("mail", Role::Normal, true, &[(Allow, "topic:mails"), (Deny, "topic:prices")]),
            user("off", Role::Normal, false, &[(Allow, "topic:mails"), (Deny, "topic:orders")]),
            user("admin", Role::Admin, true, &[]),
            user("former", Role::Admin, false, &[]),
        ];
        let catalog = Catalog { users: Arc::new(users.into()), ..Catalog::default() };
        let users = names.iter().map(|&it| it.into()).collect();
        let person = Person { name: "oidc:eve".into(), users, is_remapped: false };
        let user = person.as_user(&catalog)?;
        let may = |topic: &&str| {
            let source = [127, 0, 0, 1].into();
            user.may(Asked { action: Action::Publish, target: Target::topic(topic), source }).is_allowed()
        };
        Some(["orders", "prices", "mails"].into_iter().filter(may).collect())
    }

    #[test]
    fn a_person_has_the_rules_of_all_their_users() {
        assert_eq!(topics_of(&["shop", "deleted"]).unwrap(), ["orders", "prices"]);
        assert_eq!(topics_of(&["shop", "mail"]).unwrap(), ["orders", "mails"]);
        assert_eq!(topics_of(&["mail", "admin"]).unwrap(), ["orders", "prices", "mails"]);
        assert_eq!(topics_of(&["deleted"]), None);
    }

    #[test]
    fn a_disabled_user_allows_nothing_and_still_denies() {
        assert_eq!(topics_of(&["shop", "off", "former"]).unwrap(), ["prices"]);
        assert!(topics_of(&["off", "former"]).unwrap().is_empty());
    }
}
