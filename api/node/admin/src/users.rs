//! Creates, changes, deletes and tests users and their rules.

use std::net::IpAddr;

use broker::access::permission::RequiredPermission;
use broker::{Administrator, Broker, Caller, Fault, check, resolve};
use credentials::secret;
use credentials::secrets_key::SecretsKey;
use grpc::convert::status::ToStatus;
use machine::AccessAction;
use machine::access::{Action, Asked, Decision, Effect, Kind, Pattern, Resource, Role, Rule, Target, User};
use machine::limits::RULES_PER_USER_MAX;
use machine::request::{Rejection, RequestError};
use proto::admin::{
    self, AccessRule, CreateUserRequest, DeleteRulesRequest, DeleteRulesResponse, DeleteUserRequest,
    DeleteUserResponse, ListUsersRequest, ListUsersResponse, SetRuleRequest, SetRuleResponse,
    TestAccessRequest, TestAccessResponse, UpdateUserRequest, UserResponse,
};
use tokio::time::Instant;

use crate::AdminService;

/// The client address of an access test that specifies none.
const HERE: &str = "127.0.0.1";

pub(super) async fn create(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: CreateUserRequest,
    deadline: Instant,
) -> Result<UserResponse, Fault> {
    confirm_admin(broker, caller, deadline).await?;
    let name = request.name;
    check::name::user(&name)?;
    let (secret, made) = match request.secret.is_empty() {
        true => (secret::new(), true),
        false => (checked(request.secret)?, false),
    };
    let sealed = seal(key(broker)?, &name, &secret)?;
    let role = role(request.admin);
    let action = AccessAction::CreateUser { name: name.clone(), secret: sealed, role, first: false };
    broker.node.topics().change_access(action, deadline).await?;
    audit(broker, caller, format!("created user {name}, {}", role_name(role)));
    Ok(UserResponse { user: Some(wire_user(&known(broker, &name)?)), secret: shown(secret, made) })
}

pub(super) async fn update(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: UpdateUserRequest,
    deadline: Instant,
) -> Result<UserResponse, Fault> {
    confirm_admin(broker, caller, deadline).await?;
    let name = request.name;
    known(broker, &name)?;
    let (secret, made) = match (request.secret.is_empty(), request.new_secret) {
        (false, true) => return Err(Fault::BadRequest("set either secret or new_secret, not both".into())),
        (true, true) => (secret::new(), true),
        (true, false) => (String::new(), false),
        (false, false) => (checked(request.secret)?, false),
    };
    let sealed = match secret.is_empty() {
        true => Vec::new(),
        false => seal(key(broker)?, &name, &secret)?,
    };
    let changed: Vec<String> = [
        (!secret.is_empty()).then(|| "its secret".to_owned()),
        request.admin.map(|admin| format!("its role to {}", role_name(role(admin)))),
        request.enabled.map(|enabled| (if enabled { "to enabled" } else { "to disabled" }).to_owned()),
    ]
    .into_iter()
    .flatten()
    .collect();
    if changed.is_empty() {
        return Err(Fault::BadRequest(errors::text!("specify what to change of user {name}")));
    }
    let (role, enabled) = (request.admin.map(role), request.enabled);
    let action = AccessAction::UpdateUser { name: name.clone(), secret: sealed, role, enabled };
    broker.node.topics().change_access(action, deadline).await?;
    audit(broker, caller, format!("changed user {name}: {}", changed.join(", ")));
    Ok(UserResponse { user: Some(wire_user(&known(broker, &name)?)), secret: shown(secret, made) })
}

pub(super) async fn delete(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: DeleteUserRequest,
    deadline: Instant,
) -> Result<DeleteUserResponse, Fault> {
    confirm_admin(broker, caller, deadline).await?;
    let action = AccessAction::DeleteUser { name: request.name.clone() };
    delete_at_leader(broker, &request.name, action, deadline).await?;
    audit(broker, caller, format!("deleted user {}", request.name));
    Ok(DeleteUserResponse {})
}

pub(super) fn list(
    broker: &Administrator<'_>,
    request: &ListUsersRequest,
) -> Result<ListUsersResponse, Fault> {
    let users = match request.name.as_str() {
        "" => broker.node.catalog().users.values().map(wire_user).collect(),
        name => vec![wire_user(&known(broker, name)?)],
    };
    Ok(ListUsersResponse { users })
}

impl AdminService {
    /// Waits until this node knows all earlier changes of users. A change that depends on the present rules must do that first.
    ///
    /// # Errors
    /// If no quorum confirms the catalog, or the caller is no longer an administrator.
    pub async fn confirm_users(&self, caller: &Caller, deadline: Instant) -> Result<(), tonic::Status> {
        let broker = self.permit(caller, &[RequiredPermission::Admin])?;
        confirm_admin(&broker, caller, deadline).await.map_err(|fault| fault.grpc())
    }

    /// Checks rules that a request sets one by one. No change is undone, so a refusal must come before the first change.
    ///
    /// # Errors
    /// If the caller is no longer an administrator, the user is missing, a rule is invalid, or the user has no room for all rules.
    pub async fn check_rules(
        &self,
        caller: &Caller,
        user: &str,
        rules: &[AccessRule],
        deadline: Instant,
    ) -> Result<(), tonic::Status> {
        let broker = self.permit(caller, &[RequiredPermission::Admin])?;
        let confirmed = confirm_admin(&broker, caller, deadline).await;
        confirmed.and_then(|()| rules_fit(&broker, user, rules)).map_err(|fault| fault.grpc())
    }
}

/// Checks that the user exists, and has room for these rules, and that each rule is valid.
fn rules_fit(broker: &Administrator<'_>, user: &str, rules: &[AccessRule]) -> Result<(), Fault> {
    let mut held = known(broker, user)?.rules;
    for wire in rules {
        let new = rule(wire)?;
        held.retain(|it| it.resource != new.resource || it.effect != new.effect);
        held.push(new);
        if held.len() > RULES_PER_USER_MAX {
            return Err(Fault::BadRequest(errors::rules_many(user, RULES_PER_USER_MAX)));
        }
    }
    Ok(())
}

pub(super) async fn set_rule(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: SetRuleRequest,
    deadline: Instant,
) -> Result<SetRuleResponse, Fault> {
    confirm_admin(broker, caller, deadline).await?;
    let user = known(broker, &request.user)?;
    let rule = rule(&request.rule.unwrap_or_default())?;
    let is_it = |it: &Rule| it.resource == rule.resource && it.effect == rule.effect;
    let exists = user.rules.iter().any(is_it);
    if request.must_exist && !exists {
        return Err(Fault::NotFound(errors::text!(
            "user {} has no rule that {} something on {}",
            user.name,
            says(rule.effect),
            rule.resource
        )));
    }
    if request.must_not_exist && exists {
        return Err(Fault::BadRequest(errors::text!(
            "user {} has a rule already that {} something on {}: change that one with `ledgermq acl update`",
            user.name,
            says(rule.effect),
            rule.resource
        )));
    }
    let why = rule.resource.why_never_matches(&broker.options.cluster);
    let warning =
        why.map(|why| format!("the rule of user {} for {} has no effect: {why}", user.name, rule.resource));
    let told = format!("gave user {} the rule: {}", user.name, told(&rule));
    broker.node.topics().change_access(AccessAction::SetRule { user: user.name, rule }, deadline).await?;
    audit(broker, caller, told);
    Ok(SetRuleResponse { warning })
}

pub(super) async fn delete_rules(
    broker: &Administrator<'_>,
    caller: &Caller,
    request: DeleteRulesRequest,
    deadline: Instant,
) -> Result<DeleteRulesResponse, Fault> {
    confirm_admin(broker, caller, deadline).await?;
    let resource = resource(&request.resource)?;
    let effect = request.deny.map(effect);
    let goes = |rule: &&Rule| rule.resource == resource && effect.is_none_or(|effect| effect == rule.effect);
    let deleted =
        known(broker, &request.user).map_or(0, |user| user.rules.iter().filter(goes).count() as u32);
    let action = AccessAction::DeleteRules { user: request.user.clone(), resource: resource.clone(), effect };
    delete_at_leader(broker, &request.user, action, deadline).await?;
    audit(broker, caller, format!("took {deleted} rules on {resource} from user {}", request.user));
    if deleted == 0 {
        return Err(Fault::NotFound(errors::rule_missing(&request.user, resource)));
    }
    Ok(DeleteRulesResponse { deleted })
}

pub(super) fn test(
    broker: &Administrator<'_>,
    request: &TestAccessRequest,
) -> Result<TestAccessResponse, Fault> {
    let user = known(broker, &request.user)?;
    let action = action(&request.action)?;
    let source = if request.source.is_empty() { HERE } else { &request.source };
    let source: IpAddr =
        source.parse().map_err(|_| Fault::BadRequest(errors::address_unknown(format_args!("{source:?}"))))?;
    let resource = resource(&request.resource)?;
    let Resource::Named(kind, Pattern::Literal(name)) = &resource else {
        return Err(Fault::BadRequest(errors::resource_several(resource)));
    };
    let target = match kind {
        Kind::Topic => Target::topic(name),
        Kind::Group => Target::group(name),
        Kind::Cluster => Target::cluster(name),
        Kind::Namespace => {
            return Err(Fault::BadRequest("specify a topic, a consumer group or the cluster".into()));
        }
    };
    let decision = user.may(Asked { action, target, source });
    let why = match decision {
        Decision::Admin => format!("user {} is an administrator", user.name),
        Decision::Disabled => format!("user {} is disabled", user.name),
        Decision::NoRule => "no rule matches".to_owned(),
        Decision::ByRule(rule) => format!("the rule: {}", told(rule)),
    };
    let rule = match decision {
        Decision::ByRule(rule) => Some(wire_rule(rule)),
        _ => None,
    };
    Ok(TestAccessResponse { allowed: decision.is_allowed(), why, rule })
}

/// Checks the caller again, by a confirmed catalog. A node that was paused or cut off can have missed a revocation, and a change of
/// users or rules could undo that revocation for good.
async fn confirm_admin(broker: &Administrator<'_>, caller: &Caller, deadline: Instant) -> Result<(), Fault> {
    resolve::confirm_catalog(broker.node, deadline).await?;
    broker.admit_request(caller, &[RequiredPermission::Admin]).map(drop)
}

/// Deletes a user or its rules. The leader is asked even if this node knows none: its catalog may be old, and a tool must not
/// report as deleted what still exists.
async fn delete_at_leader(
    broker: &Administrator<'_>,
    user: &str,
    action: AccessAction,
    deadline: Instant,
) -> Result<(), Fault> {
    let user = known(broker, user);
    match broker.node.topics().change_access(action, deadline).await {
        Err(RequestError::Rejected(Rejection::Invalid(_))) if user.is_err() => user.map(drop),
        changed => changed.map_err(Fault::from),
    }
}

fn known(broker: &Administrator<'_>, name: &str) -> Result<User, Fault> {
    let user = broker.node.catalog().users.get(name).cloned();
    user.ok_or_else(|| Fault::NotFound(errors::user_missing(name)))
}

pub(super) fn key(broker: &Broker) -> Result<&SecretsKey, Fault> {
    broker.access.authorizer.key().ok_or_else(|| Fault::BadRequest(errors::no_secrets_key()))
}

fn seal(key: &SecretsKey, user: &str, secret: &str) -> Result<Vec<u8>, Fault> {
    key.seal(user, secret.as_bytes()).map_err(|error| Fault::BadRequest(errors::text!("{error}")))
}

fn checked(secret: String) -> Result<String, Fault> {
    secret::check(&secret).map_err(Fault::BadRequest)?;
    Ok(secret)
}

fn shown(secret: String, made: bool) -> String {
    if made { secret } else { String::new() }
}

fn role(admin: bool) -> Role {
    if admin { Role::Admin } else { Role::Normal }
}

fn role_name(role: Role) -> &'static str {
    match role {
        Role::Admin => "an administrator",
        Role::Normal => "a user with rules",
    }
}

fn effect(deny: bool) -> Effect {
    if deny { Effect::Deny } else { Effect::Allow }
}

fn says(effect: Effect) -> &'static str {
    match effect {
        Effect::Allow => "allows",
        Effect::Deny => "denies",
    }
}

fn told(rule: &Rule) -> String {
    let actions: Vec<&str> = rule.actions.iter().map(|action| action.name()).collect();
    let sources: Vec<String> = rule.sources.iter().map(ToString::to_string).collect();
    let from = if sources.is_empty() { String::new() } else { format!(" from {}", sources.join(", ")) };
    format!("{} {} on {}{from}", says(rule.effect), actions.join(", "), rule.resource)
}

fn resource(text: &str) -> Result<Resource, Fault> {
    text.parse().map_err(Fault::BadRequest)
}

fn action(name: &str) -> Result<Action, Fault> {
    Action::of_name(name).ok_or_else(|| {
        let all: Vec<&str> = Action::ALL.iter().map(|action| action.name()).collect();
        Fault::BadRequest(errors::text!("{name:?} is not an action: use {}", all.join(", ")))
    })
}

fn rule(wire: &AccessRule) -> Result<Rule, Fault> {
    let network = |text: &String| text.parse().map_err(Fault::BadRequest);
    let rule = Rule {
        resource: resource(&wire.resource)?,
        actions: wire.actions.iter().map(|name| action(name)).collect::<Result<_, _>>()?,
        sources: wire.sources.iter().map(network).collect::<Result<_, _>>()?,
        effect: effect(wire.deny),
    };
    match rule.actions.is_empty() {
        true => Err(Fault::BadRequest(errors::rule_empty())),
        false => Ok(rule),
    }
}

fn wire_rule(rule: &Rule) -> AccessRule {
    AccessRule {
        resource: rule.resource.to_string(),
        actions: rule.actions.iter().map(|action| action.name().to_owned()).collect(),
        sources: rule.sources.iter().map(ToString::to_string).collect(),
        deny: rule.effect == Effect::Deny,
    }
}

fn wire_user(user: &User) -> admin::User {
    admin::User {
        name: user.name.clone(),
        admin: user.role == Role::Admin,
        enabled: user.enabled,
        created_unix_ms: user.created_ms as i64,
        rules: user.rules.iter().map(wire_rule).collect(),
    }
}

pub(super) fn audit(broker: &Administrator<'_>, caller: &Caller, what: String) {
    let source = caller.source().map(|source| source.to_string()).unwrap_or_default();
    let user = broker.access.authorizer.name_of(caller).unwrap_or_default();
    tracing::info!(target: "audit", user, source, what, "changed");
}
