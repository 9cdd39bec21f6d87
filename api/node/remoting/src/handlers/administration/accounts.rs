//! Users and their rules, in the terms of RocketMQ's ACL 1.0: a user is an account with [permissions](super::permissions).

use proto::admin::admin_server::Admin;
use proto::admin::{AccessRule, SetRuleRequest, UpdateUserRequest, User};
use serde::Serialize;
use serde_json::json;

use super::permissions::{Kind, Part, Permission, parts, same};
use super::topics::data_version;
use super::users::{add, list, optional, remove, remove_rules};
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

    // A new secret ends the rights of a request that the old secret has signed. So the caller's own user changes last.
    let is_own = call.broker().access.authorizer.name_of(call.caller) == Some(name);
    if !is_own {
        set_user(call, name).await?;
    }
    let rules = list(call, name).await?.into_iter().flat_map(|user| user.rules).collect::<Vec<_>>();
    for (kind, default, listed) in wanted {
        for part in parts(kind, &rules, default, listed) {
            change(call, name, &rules, part).await?;
        }
    }
    if is_own {
        set_user(call, name).await?;
    }
    Ok(Reply::done())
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
