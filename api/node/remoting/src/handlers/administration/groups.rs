//! Consumer groups: their settings.

use std::collections::BTreeMap;

use machine::access::{Action, Target};
use machine::catalog::ConsumerGroup;
use proto::admin::admin_server::Admin;
use proto::admin::{CreateGroupRequest, DeleteGroupRequest, UpdateGroupRequest};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::topics::data_version;
use super::{Call, check_listed, fastjson};
use crate::commands::{Code, Refusal, Reply, consumers};
use crate::retry_policy::Policy;

/// The settings of a consumer group. Those that it lacks in a request keep the values that the tools assume.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GroupConfig {
    attributes: BTreeMap<String, String>,
    broker_id: u64,
    consume_broadcast_enable: bool,
    /// Whether the consumer group gets messages.
    consume_enable: bool,
    consume_from_min_enable: bool,
    /// Whether clients of the newer protocol get the messages in order.
    consume_message_orderly: bool,
    consume_timeout_minute: u32,
    group_name: String,
    /// For clients of the newer protocol.
    group_retry_policy: Policy,
    group_sys_flag: u32,
    notify_consumer_ids_changed_enable: bool,
    /// Attempts before a message becomes a dead letter.
    retry_max_times: i64,
    retry_queue_nums: u32,
    which_broker_when_consume_slowly: u64,
}

impl Default for GroupConfig {
    fn default() -> GroupConfig {
        GroupConfig {
            attributes: BTreeMap::new(),
            broker_id: 0,
            consume_broadcast_enable: true,
            consume_enable: true,
            consume_from_min_enable: true,
            consume_message_orderly: false,
            consume_timeout_minute: 15,
            group_name: String::new(),
            group_retry_policy: Policy::default(),
            group_sys_flag: 0,
            notify_consumer_ids_changed_enable: true,
            retry_max_times: 16,
            retry_queue_nums: 1,
            which_broker_when_consume_slowly: 1,
        }
    }
}

impl GroupConfig {
    fn of(group: &ConsumerGroup) -> GroupConfig {
        GroupConfig {
            consume_enable: !group.settings.paused,
            consume_message_orderly: group.fifo,
            group_name: group.name.clone(),
            group_retry_policy: Policy::of(&group.settings.retry),
            retry_max_times: group.max_attempts.into(),
            ..GroupConfig::default()
        }
    }

    /// Refuses the settings that would have no effect. Not among them are `consumeBroadcastEnable` and `consumeFromMinEnable`:
    /// `mqadmin` sends both as false without being asked.
    fn check(&self) -> Result<(), Refusal> {
        let usual = GroupConfig::default();
        let without_effect = [
            ("brokerId", self.broker_id != usual.broker_id),
            ("consumeTimeoutMinute", self.consume_timeout_minute != usual.consume_timeout_minute),
            ("groupSysFlag", self.group_sys_flag != usual.group_sys_flag),
            ("notifyConsumerIdsChangedEnable", !self.notify_consumer_ids_changed_enable),
            ("retryQueueNums", self.retry_queue_nums != usual.retry_queue_nums),
            // Earlier versions have reported 0, and tools send it back.
            ("whichBrokerWhenConsumeSlowly", self.which_broker_when_consume_slowly > 1),
        ];
        let set = without_effect.into_iter().filter_map(|(name, is_set)| is_set.then_some(name));
        let attributes = self.attributes.keys().map(String::as_str).filter(|name| !name.starts_with('-'));
        match set.chain(attributes).next() {
            None => Ok(()),
            Some(name) => Err(Refusal::parameter(format!(
                "{name} of a consumer group has no effect in LedgerMQ: leave it out, and see `ledgermq group update --help`"
            ))),
        }
    }
}

/// Answers with the settings of all consumer groups.
pub fn all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let access = &call.broker().access;
    let catalog = call.broker().facts.catalog();
    let may = |group: &&ConsumerGroup| access.may(call.caller, Action::List, Target::group(&group.name));
    let groups = catalog.consumers.values().filter(may);
    let table: BTreeMap<&str, GroupConfig> =
        groups.map(|group| (group.name.as_str(), GroupConfig::of(group))).collect();
    let body = json!({ "dataVersion": data_version(&catalog), "subscriptionGroupTable": table });
    Ok(Reply::body(fastjson::json(&body).into_bytes()))
}

/// Answers with the settings of a consumer group.
pub fn one(call: &Call<'_>) -> Result<Reply, Refusal> {
    let name = call.text("group")?;
    let catalog = call.broker().facts.catalog();
    let group = catalog.consumers.get(name).ok_or_else(|| missing(name))?;
    Ok(Reply::body(fastjson::json(&GroupConfig::of(group)).into_bytes()))
}

/// The consumer group does not exist.
pub(super) fn missing(name: &str) -> Refusal {
    Refusal::Error(Code::GroupNotExist, errors::group_missing(name).to_string())
}

/// The consumer group that the body of a request creates or changes.
///
/// # Errors
/// If the body is invalid.
pub fn name_in(body: &[u8]) -> Result<String, Refusal> {
    Ok(consumers::read::<GroupConfig>(body)?.group_name)
}

/// Creates a consumer group, or changes its settings.
pub async fn update(call: &Call<'_>) -> Result<Reply, Refusal> {
    apply(call, consumers::read(call.body)?).await?;
    Ok(Reply::done())
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct GroupList {
    group_config_list: Vec<GroupConfig>,
}

/// As [`name_in`], for a list.
///
/// # Errors
/// If the body is invalid.
pub fn names_in(body: &[u8]) -> Result<Vec<String>, Refusal> {
    Ok(consumers::read::<GroupList>(body)?.group_config_list.into_iter().map(|it| it.group_name).collect())
}

/// As [`update`], for one consumer group after the other until one fails.
pub async fn update_all(call: &Call<'_>) -> Result<Reply, Refusal> {
    let all = consumers::read::<GroupList>(call.body)?.group_config_list;
    check_listed(all.len())?;
    for asked in all {
        apply(call, asked).await?;
    }
    Ok(Reply::done())
}

async fn apply(call: &Call<'_>, asked: GroupConfig) -> Result<(), Refusal> {
    asked.check()?;
    // Without retries there is one attempt.
    let attempts = u32::try_from(asked.retry_max_times)
        .map_err(|_| Refusal::parameter(format!("retryMaxTimes is {}", asked.retry_max_times)))?
        .max(1);
    let (service, name, retry) = (call.service(), asked.group_name, asked.group_retry_policy.asked()?);
    let is_fifo = call.broker().facts.catalog().consumers.get(&name).map(|group| group.fifo);
    match is_fifo {
        // The tools send `false` if the user said nothing, so only `true` asks for a change.
        Some(false) if asked.consume_message_orderly => {
            return Err(Refusal::parameter(format!(
                "consumer group {name} is not a FIFO group, and cannot become one: leave consumeMessageOrderly \
                 (updateSubGroup -o) out, or create another consumer group"
            )));
        }
        Some(_) => {}
        None => {
            let new = CreateGroupRequest {
                name: name.clone(),
                fifo: asked.consume_message_orderly,
                max_attempts: attempts,
                retry: retry.clone(),
                if_not_exists: true,
                ..CreateGroupRequest::default()
            };
            service.create_group(call.request(new)).await?;
        }
    }
    if is_fifo.is_some() || !asked.consume_enable {
        let paused = Some(!asked.consume_enable);
        let change = UpdateGroupRequest {
            name,
            max_attempts: Some(attempts),
            retry,
            paused,
            in_flight_max: None,
            max_per_s: None,
            max_rate: None,
            isolate_retries: None,
        };
        service.update_group(call.request(change)).await?;
    }
    Ok(())
}

/// Deletes a consumer group. The tools ask for it several times, so it may be gone.
pub async fn delete(call: &Call<'_>) -> Result<Reply, Refusal> {
    let request = DeleteGroupRequest { name: call.text("groupName")?.to_owned() };
    if !call.broker().facts.catalog().consumers.contains_key(&request.name) {
        return Ok(Reply::done());
    }
    call.service().delete_group(call.request(request)).await?;
    Ok(Reply::done())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_a_consumer_group_have_this_form() {
        let config = GroupConfig { group_name: "g".to_owned(), retry_max_times: 3, ..GroupConfig::default() };
        let text = concat!(
            r#"{"attributes":{},"brokerId":0,"consumeBroadcastEnable":true,"consumeEnable":true,"consumeFromMinEnable":true,"#,
            r#""consumeMessageOrderly":false,"consumeTimeoutMinute":15,"groupName":"g","groupRetryPolicy":{"type":""},"groupSysFlag":0,"#,
            r#""notifyConsumerIdsChangedEnable":true,"retryMaxTimes":3,"retryQueueNums":1,"whichBrokerWhenConsumeSlowly":1}"#
        );
        assert_eq!(fastjson::json(&config), text);
        let older = br#"{"consumeEnable":true,"groupName":"g","retryMaxTimes":3,"retryQueueNums":1}"#;
        assert_eq!(consumers::read(older), Ok(config));
    }
}
