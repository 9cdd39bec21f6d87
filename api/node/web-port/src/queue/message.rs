//! A message that a producer sends, from JSON or from a query.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use broker::message::new::NewMessage;
use bytes::Bytes;
use serde::Deserialize;
use store::record::MessageRecord;
use wire::message_id::MessageIds;
use wire::moment::parse_future_unix_ms;
use wire::properties::TIMER_KEY;
use wire::values::parse_duration;

use super::duration::WithUnit;
use crate::meaning::json;

/// The fields of a message. The broker checks their values. All errors here are texts for people.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MessageFields {
    body: Option<String>,
    body_base64: Option<String>,
    message_id: Option<String>,
    tag: Option<String>,
    keys: Vec<String>,
    message_group: Option<String>,
    #[serde(deserialize_with = "json::texts")]
    properties: BTreeMap<String, String>,
    delay: Option<WithUnit>,
    at: Option<String>,
    timer_key: Option<String>,
    priority: Option<u32>,
    lite_topic: Option<String>,
}

/// The facts that all messages of a request share.
pub struct Origin {
    /// For messages without an id.
    pub ids: &'static MessageIds,
    pub host: String,
    /// Delays count from this time, in milliseconds since 1970.
    pub born_ms: u64,
    pub trace_context: Option<String>,
}

impl MessageFields {
    /// Sets a field from a query parameter.
    pub fn put(&mut self, name: &str, value: String) -> Result<(), String> {
        let was_set = match name {
            "message_id" => self.message_id.replace(value).is_some(),
            "tag" => self.tag.replace(value).is_some(),
            "message_group" => self.message_group.replace(value).is_some(),
            "at" => self.at.replace(value).is_some(),
            "timer_key" => self.timer_key.replace(value).is_some(),
            "lite_topic" => self.lite_topic.replace(value).is_some(),
            "delay" => {
                let delay = parse_duration(&value).map_err(|error| format!("delay: {error}"))?;
                self.delay.replace(WithUnit(delay)).is_some()
            }
            "priority" => {
                let wrong = |_| format!("priority cannot be {value:?}: write a number from 0");
                self.priority.replace(value.parse().map_err(wrong)?).is_some()
            }
            "key" => {
                self.keys.push(value);
                false
            }
            "property" => {
                let (name, value) = value.split_once('=').ok_or("write a property as property=NAME=VALUE")?;
                return self.add_property(name, value.to_owned());
            }
            _ => return Err(format!("unknown parameter {name}: see /api/v1/openapi.json")),
        };
        if was_set { Err(format!("the parameter {name} is given twice")) } else { Ok(()) }
    }

    /// Adds a property that the message does not have yet.
    pub fn add_property(&mut self, name: &str, value: String) -> Result<(), String> {
        match self.properties.insert(name.to_owned(), value) {
            None => Ok(()),
            Some(_) => Err(format!("the property {name} is given twice")),
        }
    }

    /// Names a guess about the meaning of a field, for the answer.
    pub fn warning(&self) -> Option<String> {
        self.at.as_deref().and_then(wire::moment::guess)
    }

    /// Takes the body out of its JSON field.
    pub fn take_body(&mut self) -> Result<Bytes, String> {
        match (self.body.take(), self.body_base64.take()) {
            (Some(text), None) => Ok(text.into()),
            (None, Some(encoded)) => {
                let decoded = BASE64_STANDARD.decode(encoded);
                decoded.map(Bytes::from).map_err(|error| format!("body_base64 is not base64: {error}"))
            }
            _ => Err("a message needs either body, with text, or body_base64".to_owned()),
        }
    }

    /// The message with this body.
    pub fn into_message(mut self, body: Bytes, origin: &Origin) -> Result<NewMessage, String> {
        let due_ms = self.due_ms(origin.born_ms)?;
        let delay = self.delay();
        if let Some(key) = self.timer_key.take() {
            due_ms.ok_or("only a delayed message can have a timer_key: add delay or at")?;
            self.add_property(TIMER_KEY, key)?;
        }
        let record = MessageRecord {
            message_id: self.message_id.unwrap_or_else(|| origin.ids.next()),
            tag: self.tag,
            keys: self.keys,
            message_group: self.message_group,
            properties: self.properties.into_iter().collect(),
            trace_context: origin.trace_context.clone(),
            due_ms,
            priority: self.priority,
            lite_topic: self.lite_topic,
            born_host: origin.host.clone(),
            born_ms: origin.born_ms,
            body,
            ..MessageRecord::default()
        };
        Ok(NewMessage { delay, ..record.into() })
    }

    /// `at` can be a duration, too.
    fn delay(&self) -> Option<Duration> {
        let ahead =
            || self.at.as_deref().filter(|at| at.trim() != "0").and_then(|at| parse_duration(at).ok());
        self.delay.map(|WithUnit(delay)| delay).or_else(ahead)
    }

    fn due_ms(&self, born_ms: u64) -> Result<Option<u64>, String> {
        match (self.delay(), &self.at) {
            (_, Some(_)) if self.delay.is_some() => Err("give either delay or at, not both".to_owned()),
            (None, None) => Ok(None),
            (Some(delay), _) => Ok(Some(born_ms.saturating_add(delay.as_millis() as u64))),
            (None, Some(at)) => Ok(Some(u64::try_from(parse_future_unix_ms(at)?).unwrap_or(0))),
        }
    }
}
