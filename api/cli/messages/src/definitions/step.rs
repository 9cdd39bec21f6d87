//! One change of a cluster, and the calls that make it.

use client::access::Broker;
use machine::access::{Effect, Rule};
use machine::convert_topic_settings;
use machine::settings::TopicSettings;
use proto::admin;
use serde_json::{Value, json};
use terminal::ask;
use terminal::exit::Failure;

use super::model::{Difference, Group, Topic, User, Values, differences, wire_rule};
use crate::{acl, full_backlog};

/// One change. It has no `Debug`, because it can contain a secret.
pub struct Step {
    /// The topic, consumer group or user. For a rule: its user. For a subscription: its consumer group.
    pub name: String,
    pub work: Work,
    /// Changes of the same user's rules that run before `work`. Later steps replace them, so the output omits them.
    pub interim: Vec<Work>,
    pub differences: Vec<Difference>,
    /// The data that the step deletes, or can delete.
    pub losses: Vec<String>,
    /// Why the step is impossible.
    pub obstacles: Vec<String>,
}

/// What a step does.
pub enum Work {
    CreateTopic(Box<Topic>),
    UpdateTopic {
        before: Box<Topic>,
        after: Box<Topic>,
    },
    DeleteTopic,
    CreateGroup(Group),
    UpdateGroup {
        before: Group,
        after: Group,
    },
    DeleteGroup,
    /// Subscribes the consumer group to this topic.
    Subscribe(String),
    /// Without a secret the broker makes one.
    CreateUser {
        user: User,
        secret: Option<String>,
    },
    UpdateUser(User),
    SetSecret(String),
    DeleteUser,
    CreateRule(Rule),
    UpdateRule(Rule),
    DeleteRule(Rule),
}

/// The kinds of steps, as the output names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verb {
    Create,
    Update,
    Delete,
}

impl Work {
    /// What is done, and to which kind of thing.
    pub fn names(&self) -> (Verb, &'static str) {
        match self {
            Work::CreateTopic(_) => (Verb::Create, "topic"),
            Work::UpdateTopic { .. } => (Verb::Update, "topic"),
            Work::DeleteTopic => (Verb::Delete, "topic"),
            Work::CreateGroup(_) => (Verb::Create, "group"),
            Work::UpdateGroup { .. } => (Verb::Update, "group"),
            Work::DeleteGroup => (Verb::Delete, "group"),
            Work::Subscribe(_) => (Verb::Create, "subscription"),
            Work::CreateUser { .. } => (Verb::Create, "user"),
            Work::UpdateUser(_) | Work::SetSecret(_) => (Verb::Update, "user"),
            Work::DeleteUser => (Verb::Delete, "user"),
            Work::CreateRule(_) => (Verb::Create, "rule"),
            Work::UpdateRule(_) => (Verb::Update, "rule"),
            Work::DeleteRule(_) => (Verb::Delete, "rule"),
        }
    }

    pub fn rule(&self) -> Option<&Rule> {
        match self {
            Work::CreateRule(rule) | Work::UpdateRule(rule) | Work::DeleteRule(rule) => Some(rule),
            _ => None,
        }
    }

    /// Whether an existing topic gets `keep`.
    pub fn sets_keep(&self) -> bool {
        matches!(self, Work::UpdateTopic { before, after }
            if !before.settings.keeps_unacknowledged() && after.settings.keeps_unacknowledged())
    }

    /// The settings of a topic that the request has: only those that change, because an older cluster refuses even the
    /// default of a newer setting.
    pub fn topic_change(&self) -> TopicSettings {
        let (before, after) = match self {
            Work::CreateTopic(topic) => return topic.stored(),
            Work::UpdateTopic { before, after } => (before, after),
            _ => return TopicSettings::default(),
        };
        let fields = |topic: &Topic| json!(topic.stored()).as_object().cloned().unwrap_or_default();
        let unsetting = |old: Option<Value>| match old {
            Some(Value::Bool(_)) => json!(false),
            Some(Value::String(_)) => json!(""),
            _ => json!(0),
        };
        let changed = differences(&fields(before), &fields(after)).into_iter();
        let change = changed.map(|it| (it.setting, it.to.unwrap_or_else(|| unsetting(it.from))));
        serde_json::from_value(Value::Object(change.collect())).expect("the fields of the same type")
    }
}

impl Step {
    /// The thing that changes, for people.
    pub fn title(&self) -> String {
        let name = &self.name;
        match (self.work.rule(), self.work.names().1) {
            (Some(rule), _) => {
                let verb = if rule.effect == Effect::Deny { "denies" } else { "allows" };
                format!("rule of user {name} that {verb} {}", rule.resource)
            }
            (None, "group") => format!("consumer group {name}"),
            (None, "subscription") => format!("subscription of consumer group {name}"),
            (None, kind) => format!("{kind} {name}"),
        }
    }

    pub async fn run(&self, broker: &Broker) -> Result<(), Failure> {
        for work in &self.interim {
            self.perform(work, broker).await?;
        }
        self.perform(&self.work, broker).await
    }

    async fn perform(&self, work: &Work, broker: &Broker) -> Result<(), Failure> {
        let name = self.name.clone();
        let settings = Some(convert_topic_settings!(work.topic_change() => admin::TopicSettings));
        match work {
            Work::CreateTopic(topic) => {
                let (kind, queues) = (topic.kind as i32, topic.queues.unwrap_or(0));
                let request =
                    admin::CreateTopicRequest { name, r#type: kind, queues, if_not_exists: true, settings };
                confirm_topic(topic, ask!(broker.create_topic(request))?)?;
            }
            Work::UpdateTopic { before, after } => {
                let kind = (before.kind != after.kind).then_some(after.kind as i32);
                let queues = after.queues.filter(|_| before.queues != after.queues);
                let request = admin::UpdateTopicRequest { name, r#type: kind, queues, settings };
                let answer = ask!(broker.update_topic(request))?;
                full_backlog::warn(broker, answer.topic.as_ref().filter(|_| work.sets_keep())).await;
                confirm_topic(after, answer)?;
            }
            Work::DeleteTopic => _ = ask!(broker.delete_topic(admin::DeleteTopicRequest { name }))?,
            Work::CreateGroup(group) => create_group(broker, name, group).await?,
            Work::UpdateGroup { before, after } => update_group(broker, name, before, after).await?,
            Work::DeleteGroup => _ = ask!(broker.delete_group(admin::DeleteGroupRequest { name }))?,
            Work::Subscribe(topic) => {
                let request =
                    admin::SubscribeGroupRequest { group: name, topic: topic.clone(), ..Default::default() };
                ask!(broker.subscribe_group(request))?;
            }
            Work::CreateUser { user, secret } => {
                let secret = secret.clone().unwrap_or_default();
                // A user cannot be created disabled. Until the next call it has no rules and no role, and so no rights.
                let request =
                    admin::CreateUserRequest { name: name.clone(), secret, admin: user.is_acting_admin() };
                ask!(broker.create_user(request))?;
                if !user.is_enabled() {
                    update_user(broker, name, user).await?;
                }
            }
            Work::UpdateUser(user) => update_user(broker, name, user).await?,
            Work::SetSecret(secret) => {
                let request = admin::UpdateUserRequest { name, secret: secret.clone(), ..Default::default() };
                ask!(broker.update_user(request))?;
            }
            Work::DeleteUser => _ = ask!(broker.delete_user(admin::DeleteUserRequest { name }))?,
            Work::CreateRule(rule) | Work::UpdateRule(rule) => {
                let request =
                    admin::SetRuleRequest { user: name, rule: Some(wire_rule(rule)), ..Default::default() };
                acl::set_rule(broker, request).await?;
            }
            Work::DeleteRule(rule) => {
                let admin::AccessRule { resource, deny, .. } = wire_rule(rule);
                ask!(broker.delete_rules(admin::DeleteRulesRequest {
                    user: name,
                    resource,
                    deny: Some(deny)
                }))?;
            }
        }
        Ok(())
    }
}

async fn create_group(broker: &Broker, name: String, group: &Group) -> Result<(), Failure> {
    let (start_from, start_unix_ms) = group.from.wire();
    let request = admin::CreateGroupRequest {
        name: name.clone(),
        fifo: group.fifo,
        max_attempts: group.max_attempts,
        start_from,
        start_unix_ms,
        if_not_exists: true,
        retry: group.retry.clone(),
        in_flight_max: group.in_flight_max,
        max_per_s: group.max_per_second,
        max_rate: group.max_rate,
        isolate_retries: group.isolate_retries,
    };
    let created = Group::of(ask!(broker.create_group(request))?.group.unwrap_or_default());
    confirm(&created.values(), &Group { paused: created.paused, ..group.clone() }.values())?;
    // A consumer group cannot be created paused.
    match group.paused == Some(true) {
        true => update_group(broker, name, &created, group).await,
        false => Ok(()),
    }
}

async fn update_group(broker: &Broker, name: String, before: &Group, after: &Group) -> Result<(), Failure> {
    let changes_rate = (before.max_per_second, before.max_rate) != (after.max_per_second, after.max_rate);
    let request = admin::UpdateGroupRequest {
        name,
        max_attempts: Some(after.max_attempts),
        retry: after.retry.clone(),
        paused: after.paused.filter(|_| before.paused != after.paused),
        in_flight_max: Some(after.in_flight_max),
        max_per_s: changes_rate.then_some(after.max_per_second),
        max_rate: after.max_rate.filter(|_| changes_rate),
        isolate_retries: (before.isolate_retries != after.isolate_retries).then_some(after.isolate_retries),
    };
    let found = Group::of(ask!(broker.update_group(request))?.group.unwrap_or_default());
    confirm(&found.values(), &after.over(&found).values())
}

async fn update_user(broker: &Broker, name: String, user: &User) -> Result<(), Failure> {
    let (admin, enabled) = (Some(user.admin), user.enabled);
    let request = admin::UpdateUserRequest { name, admin, enabled, secret: String::new(), new_secret: false };
    ask!(broker.update_user(request))?;
    Ok(())
}

fn confirm_topic(wanted: &Topic, answer: admin::TopicResponse) -> Result<(), Failure> {
    let found = Topic::of(answer.topic.unwrap_or_default());
    confirm(&found.values(), &wanted.over(&found).values())
}

/// Fails unless the broker has stored the requested settings.
fn confirm(found: &Values, wanted: &Values) -> Result<(), Failure> {
    let keys: Vec<String> = differences(found, wanted).into_iter().map(|it| it.setting).collect();
    if keys.is_empty() {
        return Ok(());
    }
    Err(Failure::Failed(format!(
        "the broker has other values for {}: the user may not list it, another client changed it meanwhile, or the node is \
         too old for these settings",
        keys.join(", ")
    )))
}
