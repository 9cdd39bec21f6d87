//! Converts between the JSON of the HTTP API and the messages of the admin service.
//!
//! The mapping is that of proto3 (<https://protobuf.dev/programming-guides/json/>), with three differences: fields have the
//! names of the `.proto` files, 64-bit integers are numbers, and fields with their default value are not omitted.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor,
    MethodDescriptor, SerializeOptions, ServiceDescriptor,
};
use serde_json::{Map, Value, json};
use web_port::Exact;

use super::calls::Verb;

/// The descriptor of the admin service.
static ADMIN: LazyLock<ServiceDescriptor> = LazyLock::new(|| {
    let pool = DescriptorPool::decode(proto::ADMIN_DESCRIPTOR_SET).expect("our own descriptors");
    pool.get_service_by_name("ledgermq.admin.v1.Admin").expect("the admin service")
});

/// The descriptor of a method of the admin service.
pub fn method(name: &str) -> MethodDescriptor {
    let found = ADMIN.methods().find(|method| method.name() == name);
    found.unwrap_or_else(|| panic!("the admin service has a method {name}"))
}

/// A request as JSON. Its fields come from the body, the query and the path. No field may get two different values.
#[derive(Debug)]
pub struct RequestFields {
    of: MessageDescriptor,
    fields: Map<String, Value>,
    /// The texts that a read has left empty.
    empty: Vec<FieldDescriptor>,
}

impl RequestFields {
    /// Parses the body. An empty one means `{}`.
    ///
    /// # Errors
    /// A message for people.
    pub fn of_body(of: MessageDescriptor, body: &[u8]) -> Result<RequestFields, String> {
        let mut fields = match body.trim_ascii() {
            [] | b"null" => Map::new(),
            body => match serde_json::from_slice(body) {
                Ok(Exact(Value::Object(fields))) => fields,
                Ok(_) => return Err("the body is not a JSON object".to_owned()),
                Err(error) if error.is_data() => return Err(format!("invalid request body: {error}")),
                Err(error) => return Err(format!("the body is not a JSON object: {error}")),
            },
        };
        use_proto_names(&of, &mut fields)?;
        Ok(RequestFields { of, fields, empty: Vec::new() })
    }

    /// Sets a field from the path or the query. A dot separates the names of nested fields: `time.from_unix_ms`.
    ///
    /// # Errors
    /// A message for people, if the field does not exist, has another value already, or the text is invalid for it.
    pub fn put(&mut self, verb: Verb, name: &str, text: &str) -> Result<(), String> {
        if verb == Verb::Get && text.is_empty() {
            self.empty.extend(self.of.get_field_by_name(name).filter(|field| field.kind() == Kind::String));
            return Ok(());
        }
        let unknown = || format!("unknown parameter {name}");
        let (mut kind, mut is_list) = (Kind::Message(self.of.clone()), false);
        for step in name.split('.') {
            let Kind::Message(of) = kind else { return Err(unknown()) };
            let field = of.get_field_by_name(step).ok_or_else(unknown)?;
            (kind, is_list) = (field.kind(), field.is_list());
        }
        // Mostly a shell variable that is not set. It must not turn a preview into a change. An empty text is a value: without
        // it, a list of one id would select everything.
        if text.is_empty() && !matches!(kind, Kind::String | Kind::Bytes) {
            return Err(format!("the parameter {name} is empty"));
        }
        let value = value_of(&kind, text).ok_or_else(|| format!("{name} cannot be {text:?}"))?;
        let (mut steps, mut fields) = (name.split('.'), &mut self.fields);
        let last = steps.next_back().unwrap_or(name);
        for step in steps {
            let entry = fields.entry(step).or_insert_with(|| Value::Object(Map::new()));
            fields = entry.as_object_mut().ok_or_else(unknown)?;
        }
        if is_list {
            let list = fields.entry(last).or_insert_with(|| Value::Array(Vec::new()));
            list.as_array_mut().ok_or_else(unknown)?.push(value);
        } else if fields.insert(last.to_owned(), value).is_some_and(|given| contradicts(&given, text)) {
            return Err(format!("{name} is given twice, with different values"));
        }
        Ok(())
    }

    /// In a read an empty value counts as not given, unless nothing else takes its place. Then `key=` searches for the empty key,
    /// and a list of one empty id selects nothing instead of everything.
    fn fill_in_empty(&mut self) {
        for field in &self.empty {
            let is_given = |field: &FieldDescriptor| self.fields.contains_key(field.name());
            let has_rival = field.containing_oneof().is_some_and(|all| all.fields().any(|it| is_given(&it)));
            if !is_given(field) && !has_rival {
                let value = if field.is_list() { json!([""]) } else { json!("") };
                self.fields.insert(field.name().to_owned(), value);
            }
        }
    }

    /// Encodes the request.
    ///
    /// # Errors
    /// A message for people that names the problem.
    pub fn encoded(mut self) -> Result<Vec<u8>, String> {
        self.fill_in_empty();
        let options = DeserializeOptions::new().deny_unknown_fields(true);
        let fields = Value::Object(self.fields);
        let message = DynamicMessage::deserialize_with_options(self.of, fields, &options);
        message.map(|message| message.encode_to_vec()).map_err(|error| error.to_string())
    }
}

/// Renames fields such as `maxAttempts`, which the mapping accepts beside `max_attempts`. Of both it would drop one.
fn use_proto_names(of: &MessageDescriptor, fields: &mut Map<String, Value>) -> Result<(), String> {
    for field in of.fields() {
        if let Some(value) = fields.remove(field.json_name())
            && fields.insert(field.name().to_owned(), value).is_some()
        {
            return Err(format!("{} is given twice, also as {}", field.name(), field.json_name()));
        }
        if let (Kind::Message(inner), false) = (field.kind(), field.is_map()) {
            let values = match fields.get_mut(field.name()) {
                Some(Value::Array(values)) => values.as_mut_slice(),
                Some(value) => std::slice::from_mut(value),
                None => continue,
            };
            values
                .iter_mut()
                .filter_map(Value::as_object_mut)
                .try_for_each(|it| use_proto_names(&inner, it))?;
        }
    }
    Ok(())
}

/// Whether a value says something else than `text`. Generated clients leave a field of the path empty in the body.
fn contradicts(given: &Value, text: &str) -> bool {
    match given {
        Value::Null => false,
        Value::String(given) => !given.is_empty() && given != text,
        given => text.parse::<Value>().ok().as_ref() != Some(given),
    }
}

/// Text as a JSON value for a field. The mapping accepts numbers as text, but not booleans.
fn value_of(kind: &Kind, text: &str) -> Option<Value> {
    match kind {
        Kind::Bool => text.parse().ok().map(Value::Bool),
        Kind::Message(_) => None,
        _ => Some(Value::String(text.to_owned())),
    }
}

/// Converts an encoded answer to JSON.
///
/// # Errors
/// If it is not a message of this type, which is a bug.
pub fn json_of(of: MessageDescriptor, encoded: &[u8]) -> anyhow::Result<Vec<u8>> {
    let message = DynamicMessage::decode(of, encoded)?;
    let options = SerializeOptions::new()
        .stringify_64_bit_integers(false)
        .use_proto_field_name(true)
        .skip_default_fields(false);
    let mut json = Vec::new();
    message.serialize_with_options(&mut serde_json::Serializer::new(&mut json), &options)?;
    Ok(json)
}

#[cfg(test)]
mod tests {
    use proto::admin::{ListDeadLettersRequest, QueryMessagesRequest, TopicResponse, UpdateTopicRequest};

    use super::*;

    fn fields(name: &str, body: &str) -> RequestFields {
        RequestFields::of_body(method(name).input(), body.as_bytes()).unwrap()
    }

    #[test]
    fn fields_come_from_the_body_the_query_and_the_path() {
        let body = r#"{"queues": 8, "settings": {"ttl_ms": 1000, "retention_bytes": "5"}, "type": "TOPIC_TYPE_FIFO"}"#;
        let mut request = fields("UpdateTopic", body);
        request.put(Verb::Get, "name", "orders").unwrap();
        let request = UpdateTopicRequest::decode(request.encoded().unwrap().as_slice()).unwrap();
        assert_eq!((request.name.as_str(), request.queues, request.r#type), ("orders", Some(8), Some(2)));
        let settings = request.settings.unwrap();
        assert_eq!((settings.ttl_ms, settings.retention_bytes), (Some(1000), Some(5)));

        let mut request = fields("QueryMessages", "");
        for (name, text) in [
            ("topic", "orders"),
            ("time.from_unix_ms", "5"),
            ("time.to_unix_ms", "9"),
            ("from_replica", "true"),
        ] {
            request.put(Verb::Get, name, text).unwrap();
        }
        let request = QueryMessagesRequest::decode(request.encoded().unwrap().as_slice()).unwrap();
        assert!(request.from_replica);
        let time = proto::admin::query_messages_request::Time { from_unix_ms: 5, to_unix_ms: 9 };
        assert_eq!(request.by, Some(proto::admin::query_messages_request::By::Time(time)));

        let mut request = fields("ListDeadLetters", "");
        ["a", "b"].iter().for_each(|id| request.put(Verb::Get, "message_ids", id).unwrap());
        let request = ListDeadLettersRequest::decode(request.encoded().unwrap().as_slice()).unwrap();
        assert_eq!(request.message_ids, ["a", "b"]);
    }

    #[test]
    fn an_empty_id_does_not_drop_the_filter() {
        let mut request = fields("ListDeadLetters", "");
        request.put(Verb::Get, "message_ids", "").unwrap();
        let request = ListDeadLettersRequest::decode(request.encoded().unwrap().as_slice()).unwrap();
        assert_eq!(request.message_ids, [""]);
    }

    #[test]
    fn an_empty_value_of_a_read_yields_to_any_other() {
        use proto::admin::query_messages_request::By;
        for (query, by) in [
            ("key=k&id=", By::Key("k".into())),
            ("key=&id=i", By::Id("i".into())),
            ("key=k&key=&unknown=&time.to_unix_ms=", By::Key("k".into())),
            ("key=", By::Key(String::new())),
        ] {
            let mut request = fields("QueryMessages", "");
            for (name, text) in query.split('&').filter_map(|pair| pair.split_once('=')) {
                request.put(Verb::Get, name, text).unwrap();
            }
            let request = QueryMessagesRequest::decode(request.encoded().unwrap().as_slice()).unwrap();
            assert_eq!(request.by, Some(by), "{query}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_refused() {
        assert!(RequestFields::of_body(method("ListTopics").input(), b"[1]").is_err());
        assert!(RequestFields::of_body(method("ListTopics").input(), b"{").is_err());
        for (name, text) in [("all", "yes"), ("none", "1"), ("all.x", "1")] {
            assert!(fields("ListTopics", "").put(Verb::Get, name, text).is_err(), "{name}");
        }
        for body in
            [r#"{"queues": -1}"#, r#"{"queues": "many"}"#, r#"{"nothing": 1}"#, r#"{"type": "ROUND"}"#]
        {
            assert!(fields("CreateTopic", body).encoded().is_err(), "{body}");
        }
    }

    #[test]
    fn answers_have_all_their_fields() {
        let topic =
            proto::admin::Topic { name: "orders".into(), created_unix_ms: 1 << 40, ..Default::default() };
        let encoded = TopicResponse { topic: Some(topic) }.encode_to_vec();
        let json: Value =
            serde_json::from_slice(&json_of(method("CreateTopic").output(), &encoded).unwrap()).unwrap();
        assert_eq!(json["topic"]["name"], "orders");
        assert_eq!(json["topic"]["created_unix_ms"], 1_u64 << 40);
        assert_eq!(json["topic"]["queues"], 0);
        assert_eq!(json["topic"]["type"], "TOPIC_TYPE_UNSPECIFIED");
    }
}
