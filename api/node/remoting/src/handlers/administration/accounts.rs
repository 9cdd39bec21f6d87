//! Users and their rules, in the terms of RocketMQ's ACL 1.0: a user is an account with [permissions](super::permissions).

use std::collections::{HashSet, VecDeque};

use errors::ErrorText;
use machine::access::Resource;
use machine::limits::RULES_PER_USER_MAX;
use proto::admin::admin_server::Admin;
use proto::admin::{AccessRule, UpdateUserRequest, User};
use serde::Serialize;
use serde_json::json;
use tonic::Status;

use super::permissions::{Kind, Part, Permission, parts, same};
use super::replace::{Step, steps};
use super::topics::data_version;
use super::users::{add, execute, list, list_confirmed, optional, remove};
use super::{Call, fastjson};
use crate::commands::{Refusal, Reply};

/// An account. An answer has no secret.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Account<'a> {
    access_key: &'a str,
    admin: bool,
    default_group_perm: &'static str,
    default_topic_perm: &'static str,
    group_perms: Vec<String>,
    topic_perms: Vec<String>,
}

impl<'a> Account<'a> {
    fn of(user: &'a User) -> Account<'a> {
        Account {
            access_key: &user.name,
            admin: user.admin,
            default_group_perm: Kind::Group.default_of(&user.rules).text(),
            default_topic_perm: Kind::Topic.default_of(&user.rules).text(),
            group_perms: Kind::Group.listed(&user.rules),
            topic_perms: Kind::Topic.listed(&user.rules),
        }
    }
}

/// Answers with all accounts.
pub async fn all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let users = list(call, "").await?;
    let accounts: Vec<Account<'_>> = users.iter().map(Account::of).collect();
    let body = json!({ "globalWhiteAddrs": [], "plainAccessConfigs": accounts });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// Answers with the version of the accounts. It is that of the whole catalog.
pub fn version(call: &Call<'_>) -> Result<Reply, Refusal> {
    let broker = call.broker();
    let version = data_version(&broker.facts.catalog());
    Ok(Reply::with([
        ("allAclFileVersion", json!({ "users": version }).to_string()),
        ("brokerAddr", call.handler.address.clone()),
        ("brokerName", broker.options.cluster.clone()),
        ("clusterName", broker.options.cluster.clone()),
        ("version", version.to_string()),
    ]))
}

/// Creates an account, or changes it.
pub async fn update(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("accessKey")?;
    let default = |field: &str| match optional(call, field) {
        "" => Ok(None),
        text => Permission::read(text).map(Some),
    };
    let listed = |kind: Kind, field: &str| call.fields.get(field).map(|text| kind.read(text)).transpose();
    let wanted = [
        (Kind::Topic, default("defaultTopicPerm")?, listed(Kind::Topic, "topicPerms")?),
        (Kind::Group, default("defaultGroupPerm")?, listed(Kind::Group, "groupPerms")?),
    ];
    check_addresses(optional(call, "whiteRemoteAddress"))?;

    let users = list_confirmed(call, "").await?;
    let rules =
        users.iter().find(|user| user.name == name).map(|user| user.rules.clone()).unwrap_or_default();
    let changes: Vec<Part> =
        wanted.into_iter().flat_map(|(kind, default, listed)| parts(kind, &rules, default, listed)).collect();
    // Each change is a command of its own, and none is undone. So all checks come before the first change.
    let planned = check_user(call, name, &users)
        .and_then(|()| plan(name, &rules, &changes))
        .map_err(|why| Status::invalid_argument(why.to_string()))?;

    // A new secret ends the rights of a request that the old secret has signed. So the caller's own user changes last.
    let is_own = call.broker().access.authorizer.name_of(call.caller) == Some(name);
    if !is_own {
        set_user(call, name).await?;
    }
    execute(call, name, planned).await?;
    if is_own {
        set_user(call, name).await?;
    }
    Ok(Reply::done())
}

/// Checks the secret and the role that [`set_user`] would set.
fn check_user(call: &Call<'_>, name: &str, users: &[User]) -> Result<(), ErrorText> {
    let secret = optional(call, "secretKey");
    if !secret.is_empty() {
        credentials::secret::check(secret)?;
    }
    let admins = users.iter().filter(|user| user.admin && user.enabled).map(|user| user.name.as_str());
    match optional(call, "admin") != "true" && admins.eq([name]) {
        true => Err(errors::last_administrator(name)),
        false => Ok(()),
    }
}

/// The steps of the changes. Checks the resource of each new rule, and the number of rules after each step.
fn plan(name: &str, rules: &[AccessRule], changes: &[Part]) -> Result<Vec<Step>, ErrorText> {
    let asked: Vec<AccessRule> = changes.iter().filter_map(|part| part.rule(rules)).collect();
    let replaced: HashSet<String> = changes.iter().map(|part| part.resource.clone()).collect();
    let mut waiting = VecDeque::from(steps(rules, &asked, &replaced));
    let mut held: HashSet<(String, bool)> =
        rules.iter().map(|rule| (rule.resource.clone(), rule.deny)).collect();
    let mut planned = Vec::new();
    while let Some(step) = waiting.pop_front() {
        match &step {
            Step::Remove(rule) => {
                held.remove(&(rule.resource.clone(), rule.deny));
            }
            Step::Set(rule) if rules.iter().any(|known| same(known, rule)) => continue,
            Step::Set(rule) => {
                rule.resource.parse::<Resource>()?;
                if held.insert((rule.resource.clone(), rule.deny)) && held.len() > RULES_PER_USER_MAX {
                    // There is no room for both the old and the new rules, so an old one is removed early.
                    let at = waiting.iter().position(|later| matches!(later, Step::Remove(_)));
                    let Some(Step::Remove(old)) = at.and_then(|at| waiting.remove(at)) else {
                        return Err(errors::rules_many(name, RULES_PER_USER_MAX));
                    };
                    held.remove(&(old.resource.clone(), old.deny));
                    planned.push(Step::Remove(old));
                }
            }
        }
        planned.push(step);
    }
    Ok(planned)
}

/// Creates the user of an account, or changes its secret and role.
async fn set_user(call: &Call<'_>, name: &str) -> Result<(), Refusal> {
    let secret = optional(call, "secretKey");
    let admin = optional(call, "admin") == "true";
    if call.broker().facts.catalog().users.contains_key(name) {
        let (name, secret) = (name.to_owned(), secret.to_owned());
        let change = UpdateUserRequest { name, secret, admin: Some(admin), ..Default::default() };
        call.service().update_user(call.request(change)).await?;
    } else if secret.is_empty() {
        return Err(Refusal::parameter(format!("the new account {name} needs a secretKey")));
    } else {
        add(call, name, secret, admin).await?;
    }
    Ok(())
}

/// Deletes an account.
pub async fn delete(call: &Call<'_>) -> Result<Reply, Refusal> {
    remove(call, call.text("accessKey")?).await
}

/// Refuses addresses whose requests need no signature.
pub fn set_addresses(call: &Call<'_>) -> Result<Reply, Refusal> {
    check_addresses(optional(call, "globalWhiteAddrs"))?;
    Ok(Reply::done())
}

fn check_addresses(addresses: &str) -> Result<(), Refusal> {
    match addresses.trim().is_empty() {
        true => Ok(()),
        false => Err(Refusal::parameter(format!(
            "requests from {addresses} need a signature, too: LedgerMQ has no list of trusted addresses"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_rule(name: &str, deny: bool) -> AccessRule {
        let actions = vec!["publish".to_owned()];
        AccessRule { resource: format!("topic:{name}"), actions, sources: Vec::new(), deny }
    }

    /// The steps to a list of permissions for topics. `None` if it is refused.
    fn told(rules: &[AccessRule], listed: &str) -> Option<Vec<String>> {
        let changes = parts(Kind::Topic, rules, None, Some(Kind::Topic.read(listed).unwrap()));
        let tell = |step: Step| {
            let (verb, rule) = match step {
                Step::Set(rule) => ("set", rule),
                Step::Remove(rule) => ("remove", rule),
            };
            format!("{verb} {} {}", if rule.deny { "deny" } else { "allow" }, rule.resource)
        };
        Some(plan("shop", rules, &changes).ok()?.into_iter().map(tell).collect())
    }

    #[test]
    fn the_denials_of_an_account_begin_first_and_end_last() {
        assert_eq!(told(&[], "p*=PUB|SUB,pay=DENY").unwrap(), ["set deny topic:pay", "set allow topic:p*"]);
        let held = [topic_rule("shop%pay", true), topic_rule("shop*", false)];
        assert_eq!(told(&held, "").unwrap(), ["remove allow topic:shop*", "remove deny topic:shop%pay"]);
    }

    #[test]
    fn the_exception_to_a_denial_comes_before_it() {
        assert_eq!(told(&[], "p*=DENY,pay=PUB|SUB").unwrap(), ["set allow topic:pay", "set deny topic:p*"]);
    }

    #[test]
    fn a_full_account_can_exchange_a_rule() {
        let other = |n: usize| AccessRule { resource: format!("group:g{n}"), ..topic_rule("", false) };
        let mut held: Vec<AccessRule> = (1..RULES_PER_USER_MAX).map(other).collect();
        held.push(topic_rule("pay", true));
        assert_eq!(told(&held, "pay=PUB|SUB").unwrap(), ["remove deny topic:pay", "set allow topic:pay"]);
        assert_eq!(told(&held, "pay=PUB"), None);
    }

    #[test]
    fn an_account_has_this_form() {
        let rule = |resource: &str, action: &str| AccessRule {
            resource: resource.to_owned(),
            actions: vec![action.to_owned()],
            ..AccessRule::default()
        };
        let rules =
            vec![rule("topic:*", "subscribe"), rule("topic:orders", "publish"), rule("group:g", "subscribe")];
        let user = User { name: "shop".to_owned(), rules, ..User::default() };
        let text = r#"{"accessKey":"shop","admin":false,"defaultGroupPerm":"DENY","defaultTopicPerm":"SUB","groupPerms":["g=SUB"],"topicPerms":["orders=PUB"]}"#;
        assert_eq!(fastjson::json(&Account::of(&user)), text);
    }
}
