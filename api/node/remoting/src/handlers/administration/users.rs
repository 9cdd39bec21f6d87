//! Users and their rules, in the terms of RocketMQ's ACL 2.0: a user is a subject, and each of its rules an entry of its policy.
//!
//! The tools send each change to every node. So it may be done already.

use std::collections::{HashMap, HashSet};

use machine::access::Role;
use proto::admin::admin_server::Admin;
use proto::admin::{
    AccessRule, CreateUserRequest, DeleteRulesRequest, DeleteUserRequest, ListUsersRequest, SetRuleRequest,
    UpdateUserRequest, User,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout_at;
use tonic::Code;

use super::permissions::same;
use super::replace::{Step, steps};
use super::{Call, fastjson};
use crate::commands::{Refusal, Reply, consumers};

const SUBJECT: &str = "User:";
const SUPER: &str = "Super";
const ENABLED: &str = "enable";
const ALLOW: &str = "Allow";
const DENY: &str = "Deny";
/// Names of actions that differ from ours.
const ACTIONS: [(&str, &str); 2] = [("publish", "Pub"), ("subscribe", "Sub")];
/// These stand for all actions.
const ALL_ACTIONS: [&str; 2] = ["All", "Any"];

/// A user. An answer has no password.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct UserInfo {
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<String>,
    user_status: Option<String>,
    user_type: Option<String>,
    username: String,
}

impl UserInfo {
    fn of(user: &User) -> UserInfo {
        UserInfo {
            password: None,
            user_status: Some(if user.enabled { ENABLED } else { "disable" }.to_owned()),
            user_type: Some(if user.admin { SUPER } else { "Normal" }.to_owned()),
            username: user.name.clone(),
        }
    }

    fn is_admin(&self) -> Option<bool> {
        self.user_type.as_ref().map(|kind| kind.eq_ignore_ascii_case(SUPER))
    }

    fn is_enabled(&self) -> Option<bool> {
        self.user_status.as_ref().map(|status| status.eq_ignore_ascii_case(ENABLED))
    }
}

/// The rules of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct AclInfo {
    policies: Vec<Policy>,
    subject: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Policy {
    entries: Vec<Entry>,
    policy_type: Option<String>,
}

/// A rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Entry {
    actions: Vec<String>,
    decision: String,
    resource: String,
    source_ips: Option<Vec<String>>,
}

impl AclInfo {
    /// The rules of a user whose resources contain a text. `None` if there are none.
    fn of(user: &User, resource: &str) -> Option<AclInfo> {
        let entries = user.rules.iter().map(Entry::of).filter(|entry| entry.resource.contains(resource));
        let entries: Vec<Entry> = entries.collect();
        let policy_type = Some("Custom".to_owned());
        let subject = format!("{SUBJECT}{}", user.name);
        (!entries.is_empty()).then(|| AclInfo { policies: vec![Policy { entries, policy_type }], subject })
    }

    /// The resources whose old rules are removed. In RocketMQ, an entry of the policy `Default` never replaces an ordinary one.
    fn replaced(&self) -> HashSet<String> {
        let is_default = |kind: &str| kind.eq_ignore_ascii_case("Default");
        let custom =
            self.policies.iter().filter(|policy| !policy.policy_type.as_deref().is_some_and(is_default));
        custom.flat_map(|policy| &policy.entries).map(|entry| resource(&entry.resource)).collect()
    }

    /// The rules to store. Refuses a list that would allow what its author may have meant to deny.
    fn rules(self) -> Result<Vec<AccessRule>, Refusal> {
        let mut rules: Vec<AccessRule> = Vec::new();
        let mut denials: HashMap<String, usize> = HashMap::new();
        for entry in self.policies.into_iter().flat_map(|policy| policy.entries) {
            if !["", ALLOW, DENY].iter().any(|known| entry.decision.eq_ignore_ascii_case(known)) {
                return Err(Refusal::parameter("the decision of a rule must be Allow or Deny"));
            }
            let rule = entry.rule();
            // The later denial would replace the earlier one.
            if rule.deny
                && let Some(earlier) = denials.insert(rule.resource.clone(), rules.len())
                && !same(&rules[earlier], &rule)
            {
                return Err(Refusal::parameter("two rules deny the same resource: join them into one rule"));
            }
            rules.push(rule);
        }
        Ok(rules)
    }
}

impl Entry {
    fn of(rule: &AccessRule) -> Entry {
        let action = |name: &String| {
            let renamed = ACTIONS.iter().find(|(ours, _)| ours == name);
            renamed.map_or_else(|| capitalized(name), |(_, theirs)| (*theirs).to_owned())
        };
        Entry {
            actions: rule.actions.iter().map(action).collect(),
            decision: if rule.deny { DENY } else { ALLOW }.to_owned(),
            resource: capitalized(&rule.resource),
            source_ips: Some(rule.sources.clone()),
        }
    }

    fn rule(self) -> AccessRule {
        let is_all =
            self.actions.iter().any(|name| ALL_ACTIONS.iter().any(|all| name.eq_ignore_ascii_case(all)));
        let all = || machine::access::Action::ALL.map(|action| action.name().to_owned()).to_vec();
        AccessRule {
            resource: resource(&self.resource),
            actions: if is_all { all() } else { self.actions },
            sources: self.source_ips.unwrap_or_default(),
            deny: self.decision.eq_ignore_ascii_case(DENY),
        }
    }
}

fn capitalized(text: &str) -> String {
    let mut text = text.to_owned();
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    text
}

/// A resource with our name of its kind: `Topic:orders` is `topic:orders`.
fn resource(text: &str) -> String {
    match text.split_once(':') {
        Some((kind, name)) => format!("{}:{name}", kind.to_ascii_lowercase()),
        None => text.to_owned(),
    }
}

/// The user that a subject names.
fn user_of(subject: &str) -> &str {
    subject.strip_prefix(SUBJECT).unwrap_or(subject)
}

/// All users, or the one with this name.
pub(super) async fn list(call: &Call<'_>, name: &str) -> Result<Vec<User>, Refusal> {
    let asked = ListUsersRequest { name: name.to_owned() };
    Ok(call.service().list_users(call.request(asked)).await?.into_inner().users)
}

/// As [`list`], for a change that depends on the result. A node that lags would skip a part of the change, and answer OK.
pub(super) async fn list_confirmed(call: &Call<'_>, name: &str) -> Result<Vec<User>, Refusal> {
    call.service().confirm_users(call.caller, call.deadline).await?;
    list(call, name).await
}

fn answer(value: &impl Serialize) -> Result<Reply, Refusal> {
    Ok(Reply::body(fastjson::json(value).into_bytes()))
}

/// A text that may be missing.
pub(super) fn optional<'a>(call: &'a Call<'_>, name: &str) -> &'a str {
    call.fields.get(name).unwrap_or_default()
}

/// Creates a user.
pub async fn create(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("username")?.to_owned();
    let asked: UserInfo = consumers::read(call.body)?;
    let (admin, is_enabled) = (asked.is_admin().unwrap_or(false), asked.is_enabled());
    let secret = asked.password.unwrap_or_default();
    if secret.is_empty() {
        return Err(Refusal::parameter("the user needs a password"));
    }
    add(call, &name, &secret, admin).await?;
    if is_enabled == Some(false) {
        let change = UpdateUserRequest { name, enabled: Some(false), ..Default::default() };
        call.service().update_user(call.request(change)).await?;
    }
    Ok(Reply::done())
}

/// Creates a user, if there is none with this name, secret and role.
pub(super) async fn add(call: &Call<'_>, name: &str, secret: &str, admin: bool) -> Result<(), Refusal> {
    let new = CreateUserRequest { name: name.to_owned(), secret: secret.to_owned(), admin };
    let created = call.service().create_user(call.request(new)).await;
    let exists = created.as_ref().is_err_and(|status| status.code() == Code::AlreadyExists);
    if !exists || !knows(call, name, true).await || !is_same(call, name, secret, admin) {
        created?;
    }
    Ok(())
}

/// Waits until this node knows that a user exists, or that it does not. Another node has changed that a moment ago.
async fn knows(call: &Call<'_>, name: &str, exists: bool) -> bool {
    let mut changes = call.broker().facts.catalog_changes();
    let changed = changes.wait_for(|catalog| catalog.users.contains_key(name) == exists);
    matches!(timeout_at(call.deadline, changed).await, Ok(Ok(_)))
}

/// Whether a user has this secret and role.
fn is_same(call: &Call<'_>, name: &str, secret: &str, admin: bool) -> bool {
    let catalog = call.broker().facts.catalog();
    let Some(user) = catalog.users.get(name) else { return false };
    let opened = call.broker().access.authorizer.key().and_then(|key| key.open(name, &user.secret).ok());
    admin == (user.role == Role::Admin) && opened.is_some_and(|opened| opened == secret.as_bytes())
}

/// Changes the password, the type or the status of a user.
pub async fn update(call: &Call<'_>) -> Result<Reply, Refusal> {
    let asked: UserInfo = consumers::read(call.body)?;
    let change = UpdateUserRequest {
        name: call.text("username")?.to_owned(),
        admin: asked.is_admin(),
        enabled: asked.is_enabled(),
        secret: asked.password.unwrap_or_default(),
        new_secret: false,
    };
    call.service().update_user(call.request(change)).await?;
    Ok(Reply::done())
}

/// Deletes a user.
pub async fn delete(call: &Call<'_>) -> Result<Reply, Refusal> {
    remove(call, call.text("username")?).await
}

/// Deletes a user, if there is one.
pub(super) async fn remove(call: &Call<'_>, name: &str) -> Result<Reply, Refusal> {
    let asked = DeleteUserRequest { name: name.to_owned() };
    if let Err(status) = call.service().delete_user(call.request(asked)).await {
        if status.message() != &*errors::user_missing(name) {
            return Err(status.into());
        }
        knows(call, name, false).await;
    }
    Ok(Reply::done())
}

/// Answers with one user.
pub async fn one(call: &Call<'_>) -> Result<Reply, Refusal> {
    match list(call, call.text("username")?).await?.first() {
        Some(user) => answer(&UserInfo::of(user)),
        None => Ok(Reply::done()),
    }
}

/// Answers with the users whose names contain a text.
pub async fn all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let part = optional(call, "filter");
    let users = list(call, "").await?;
    let users = users.iter().filter(|user| user.name.contains(part));
    answer(&users.map(UserInfo::of).collect::<Vec<_>>())
}

/// Adds rules to a user. As in RocketMQ, they replace the old rules for the same resources, whatever their decision.
pub async fn set_rules(call: &Call<'_>) -> Result<Reply, Refusal> {
    let user = user_of(call.text("subject")?);
    let asked: AclInfo = consumers::read(call.body)?;
    let replaced = asked.replaced();
    let rules = asked.rules()?;
    call.service().check_rules(call.caller, user, &rules, call.deadline).await?;
    // The check has confirmed the catalog.
    let held: Vec<AccessRule> = list(call, user).await?.into_iter().flat_map(|user| user.rules).collect();
    execute(call, user, steps(&held, &rules, &replaced)).await?;
    Ok(Reply::done())
}

/// Deletes the rules of a user for one resource, or all of them.
pub async fn delete_rules(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (user, named) = (user_of(call.text("subject")?), optional(call, "resource"));
    if named.is_empty() {
        let users = list_confirmed(call, user).await?;
        let held: Vec<AccessRule> = users.into_iter().flat_map(|user| user.rules).collect();
        let all: HashSet<String> = held.iter().map(|rule| rule.resource.clone()).collect();
        execute(call, user, steps(&held, &[], &all)).await?;
    } else {
        remove_rules(call, user, resource(named), None).await?;
    }
    Ok(Reply::done())
}

/// Executes the steps in their order.
pub(super) async fn execute(call: &Call<'_>, user: &str, steps: Vec<Step>) -> Result<(), Refusal> {
    for step in steps {
        match step {
            Step::Set(rule) => {
                let rule = SetRuleRequest { user: user.to_owned(), rule: Some(rule), ..Default::default() };
                call.service().set_rule(call.request(rule)).await?;
            }
            Step::Remove(rule) => remove_rules(call, user, rule.resource, Some(rule.deny)).await?,
        }
    }
    Ok(())
}

/// Deletes the rules of a user for a resource, if there are any. `deny`: only those that deny, or only those that allow.
async fn remove_rules(
    call: &Call<'_>,
    user: &str,
    resource: String,
    deny: Option<bool>,
) -> Result<(), Refusal> {
    let asked = DeleteRulesRequest { user: user.to_owned(), resource, deny };
    match call.service().delete_rules(call.request(asked)).await {
        Err(status) if status.code() != Code::NotFound => Err(status.into()),
        _ => Ok(()),
    }
}

/// Answers with the rules of a user.
pub async fn rules_of_one(call: &Call<'_>) -> Result<Reply, Refusal> {
    let users = list(call, user_of(call.text("subject")?)).await?;
    match users.first().and_then(|user| AclInfo::of(user, "")) {
        Some(rules) => answer(&rules),
        None => Ok(Reply::done()),
    }
}

/// Answers with the rules of all users, or of those whose names or resources contain a text.
pub async fn rules(call: &Call<'_>) -> Result<Reply, Refusal> {
    let (subject, resource) = (optional(call, "subjectFilter"), optional(call, "resourceFilter"));
    let users = list(call, "").await?;
    let rules = users.iter().filter_map(|user| AclInfo::of(user, resource));
    answer(&rules.filter(|rules| rules.subject.contains(subject)).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_has_this_form() {
        let user = User { name: "shop".to_owned(), enabled: true, ..User::default() };
        let text = r#"{"userStatus":"enable","userType":"Normal","username":"shop"}"#;
        assert_eq!(fastjson::json(&UserInfo::of(&user)), text);
        let asked: UserInfo =
            consumers::read(br#"{"password":"p","userType":"super","username":"x"}"#).unwrap();
        assert_eq!((asked.is_admin(), asked.is_enabled()), (Some(true), None));
    }

    #[test]
    fn a_rule_is_an_entry_and_back() {
        let rule = AccessRule {
            resource: "topic:orders*".to_owned(),
            actions: vec!["publish".to_owned(), "get".to_owned()],
            sources: vec!["10.0.0.0/8".to_owned()],
            deny: false,
        };
        let user = User { name: "shop".to_owned(), rules: vec![rule], ..User::default() };
        let rules = AclInfo::of(&user, "orders").unwrap();
        let text = r#"{"policies":[{"entries":[{"actions":["Pub","Get"],"decision":"Allow","resource":"Topic:orders*","sourceIps":["10.0.0.0/8"]}],"policyType":"Custom"}],"subject":"User:shop"}"#;
        assert_eq!(fastjson::json(&rules), text);
        assert_eq!(AclInfo::of(&user, "other"), None);
        let back = rules.policies[0].entries[0].clone().rule();
        assert_eq!(
            (back.resource.as_str(), back.actions),
            ("topic:orders*", vec!["Pub".into(), "Get".into()])
        );
        let all = Entry { actions: vec!["all".to_owned()], ..Entry::default() }.rule();
        assert_eq!(all.actions.len(), 7);
    }
}
