//! Users and their rules, in the terms of RocketMQ's ACL 1.0: a user is an account with [permissions](super::permissions).

use std::collections::BTreeSet;

use errors::ErrorText;
use machine::access::Resource;
use machine::limits::RULES_PER_USER_MAX;
use proto::admin::admin_server::Admin;
use proto::admin::{AccessRule, SetRuleRequest, UpdateUserRequest, User};
use serde::Serialize;
use serde_json::json;
use tonic::Status;

use super::permissions::{Kind, Part, Permission, parts, same};
use super::topics::data_version;
use super::users::{add, list, list_confirmed, optional, remove, remove_rules};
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
    let version = data_version(&broker.node.catalog());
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
    check_user(call, name, &users)
        .and_then(|()| check_rules(name, &rules, &changes))
        .map_err(|why| Status::invalid_argument(why.to_string()))?;

    // A new secret ends the rights of a request that the old secret has signed. So the caller's own user changes last.
    let is_own = call.broker().access.authorizer.name_of(call.caller) == Some(name);
    if !is_own {
        set_user(call, name).await?;
    }
    for part in changes {
        change(call, name, &rules, part).await?;
    }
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

/// Checks the resource of each new rule, and the number of rules after each change.
fn check_rules(name: &str, rules: &[AccessRule], changes: &[Part]) -> Result<(), ErrorText> {
    let mut held: BTreeSet<(&str, bool)> =
        rules.iter().map(|rule| (rule.resource.as_str(), rule.deny)).collect();
    for part in changes {
        let key = (part.resource.as_str(), part.deny);
        if part.rule(rules).is_none() {
            held.remove(&key);
            continue;
        }
        part.resource.parse::<Resource>()?;
        if held.insert(key) && held.len() > RULES_PER_USER_MAX {
            return Err(errors::rules_many(name, RULES_PER_USER_MAX));
        }
    }
    Ok(())
}

/// Creates the user of an account, or changes its secret and role.
async fn set_user(call: &Call<'_>, name: &str) -> Result<(), Refusal> {
    let secret = optional(call, "secretKey");
    let admin = optional(call, "admin") == "true";
    if call.broker().node.catalog().users.contains_key(name) {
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

async fn change(call: &Call<'_>, user: &str, rules: &[AccessRule], part: Part) -> Result<(), Refusal> {
    let Some(rule) = part.rule(rules) else {
        let exists = rules.iter().any(|rule| rule.resource == part.resource && rule.deny == part.deny);
        return match exists {
            true => remove_rules(call, user, part.resource, Some(part.deny)).await,
            false => Ok(()),
        };
    };
    if !rules.iter().any(|known| same(known, &rule)) {
        let asked = SetRuleRequest { user: user.to_owned(), rule: Some(rule), ..Default::default() };
        call.service().set_rule(call.request(asked)).await?;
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
