//! The OpenAPI 3.1 document of the HTTP API, generated from the calls and from `admin.proto` with its comments.

mod generators;
mod queue;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost_reflect::{
    Cardinality, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor,
};
use prost_types::FieldOptions;
use serde_json::{Map, Value, json};
use web_port::ROOT;

use super::calls::{CALLS, Call};
use super::transcode::method;

static DOCUMENT: LazyLock<Value> = LazyLock::new(made);

/// The OpenAPI document.
pub fn document() -> &'static Value {
    &DOCUMENT
}

fn made() -> Value {
    let mut paths: BTreeMap<String, Map<String, Value>> = BTreeMap::new();
    let mut schemas = Schemas::default();
    for call in CALLS {
        let operation = operation(call, &mut schemas);
        paths.entry(call.path.to_owned()).or_default().insert(call.verb.name().to_owned(), operation);
    }
    for (path, verb, operation) in by_hand() {
        paths.entry(path.to_owned()).or_default().insert(verb.to_owned(), operation);
    }
    for (path, operation) in queue::operations() {
        paths.entry(path.to_owned()).or_default().insert("post".to_owned(), operation);
    }
    let mut described = schemas.0;
    described.extend(schemas_by_hand());
    let mut document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "LedgerMQ",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The admin service as JSON, and routes that send and receive messages. Every node answers for the whole cluster.",
            "license": { "name": "Apache-2.0", "identifier": "Apache-2.0" },
        },
        "servers": [{ "url": ROOT }],
        "security": [{}, { "session": [] }, { "basic": [] }],
        "paths": paths,
        "components": {
            "schemas": described,
            "securitySchemes": {
                "session": { "type": "apiKey", "in": "cookie", "name": "ledgermq_session" },
                "basic": { "type": "http", "scheme": "basic", "description": "A user and its secret." },
            },
            "responses": {
                "error": {
                    "description": "The call failed. With status 504 its outcome is unknown.",
                    "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Error" } } },
                },
            },
        },
    });
    generators::complete(&mut document);
    document
}

fn operation(call: &Call, schemas: &mut Schemas) -> Value {
    let method = method(call.method);
    let input = method.input();
    let in_path = |field: &FieldDescriptor| call.path.contains(&format!("{{{}}}", field.name()));
    let mut parameters = Vec::new();
    for field in input.fields() {
        if in_path(&field) {
            parameters.push(parameter(&field, field.name(), "path", schemas));
        } else if !call.verb.has_body() {
            query_parameters(&field, schemas, &mut parameters);
        }
    }
    let mut operation = json!({
        "operationId": call.method,
        "summary": summary(&method),
        "tags": [call.path.split('/').nth(1).unwrap_or_default()],
        "parameters": parameters,
        "responses": answers(&schemas.reference(&method.output())),
    });
    if call.verb.has_body() {
        let schema = schemas.reference(&input);
        operation["requestBody"] = json!({ "content": { "application/json": { "schema": schema } } });
    }
    operation
}

/// The responses of an operation whose answer has this schema.
fn answers(schema: &Value) -> Value {
    let error = json!({ "$ref": "#/components/responses/error" });
    json!({
        "200": { "description": "Done.", "content": { "application/json": { "schema": schema } } },
        "default": error,
    })
}

fn parameter(field: &FieldDescriptor, name: &str, place: &str, schemas: &mut Schemas) -> Value {
    json!({
        "name": name,
        "in": place,
        "required": place == "path",
        "description": comment(field.parent_message(), field),
        "schema": schemas.field(field),
    })
}

/// Adds the query parameters of a field. Fields of a nested message become parameters too, but only one level deep.
fn query_parameters(field: &FieldDescriptor, schemas: &mut Schemas, parameters: &mut Vec<Value>) {
    match field.kind() {
        Kind::Message(inner) if !field.is_list() && !field.is_map() => {
            for deeper in inner.fields().filter(|deeper| !matches!(deeper.kind(), Kind::Message(_))) {
                let name = format!("{}.{}", field.name(), deeper.name());
                parameters.push(parameter(&deeper, &name, "query", schemas));
            }
        }
        Kind::Message(_) => {}
        _ => parameters.push(parameter(field, field.name(), "query", schemas)),
    }
}

/// The comment of the method, or else its name in words.
fn summary(method: &MethodDescriptor) -> String {
    let file = method.parent_file();
    match above(file.file_descriptor_proto().source_code_info.as_ref(), method.path()) {
        text if !text.is_empty() => text,
        _ => in_words(method.name()),
    }
}

/// `ListTopics` as `List topics`.
fn in_words(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        match letter.is_uppercase() && !words.is_empty() {
            true => words.extend([' ', letter.to_ascii_lowercase()]),
            false => words.push(letter),
        }
    }
    words
}

fn comment(of: &MessageDescriptor, field: &FieldDescriptor) -> String {
    above(of.parent_file().file_descriptor_proto().source_code_info.as_ref(), field.path())
}

fn above(info: Option<&prost_types::SourceCodeInfo>, path: &[i32]) -> String {
    let location = info.and_then(|info| info.location.iter().find(|location| location.path == path));
    let text = location.map(|location| location.leading_comments()).unwrap_or_default();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The schemas of requests and answers, by message name.
#[derive(Default)]
struct Schemas(BTreeMap<String, Value>);

impl Schemas {
    /// A reference to the schema of a message. Adds the schema if it is missing.
    fn reference(&mut self, message: &MessageDescriptor) -> Value {
        let name = name_of(message.full_name());
        if !self.0.contains_key(&name) {
            // Reserve the name first, because a message can contain itself.
            self.0.insert(name.clone(), Value::Null);
            let described = self.message(message);
            self.0.insert(name.clone(), described);
        }
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }

    fn message(&mut self, message: &MessageDescriptor) -> Value {
        let mut properties = Map::new();
        for field in message.fields() {
            let mut schema = self.field(&field);
            let said = comment(message, &field);
            if !said.is_empty() {
                schema["description"] = Value::String(said);
            }
            if field.field_descriptor_proto().options.as_ref().is_some_and(FieldOptions::deprecated) {
                schema["deprecated"] = Value::Bool(true);
            }
            properties.insert(field.name().to_owned(), schema);
        }
        json!({ "type": "object", "properties": properties, "additionalProperties": false })
    }

    fn field(&mut self, field: &FieldDescriptor) -> Value {
        if field.is_map() {
            return json!({ "type": "object", "additionalProperties": { "type": "string" } });
        }
        let one = self.kind(&field.kind());
        match field.cardinality() {
            Cardinality::Repeated => json!({ "type": "array", "items": one }),
            _ => one,
        }
    }

    fn kind(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX }),
            Kind::Uint64 => json!({ "type": "integer", "minimum": 0, "maximum": u64::MAX }),
            // A checksum uses all 64 bits.
            Kind::Fixed64 => {
                json!({ "type": "integer", "format": "uint64", "minimum": 0, "maximum": u64::MAX })
            }
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                json!({ "type": "integer", "minimum": i32::MIN, "maximum": i32::MAX })
            }
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({ "type": "integer", "minimum": i64::MIN, "maximum": i64::MAX })
            }
            Kind::Float | Kind::Double => json!({ "type": "number" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "contentEncoding": "base64" }),
            Kind::Message(message) => self.reference(message),
            Kind::Enum(names) => names_of(names),
        }
    }
}

fn names_of(names: &EnumDescriptor) -> Value {
    let names: Vec<String> = names.values().map(|value| value.name().to_owned()).collect();
    json!({ "type": "string", "enum": names })
}

/// The name without the package, such as `QueryMessagesRequest.Time`.
fn name_of(full_name: &str) -> String {
    full_name.trim_start_matches("ledgermq.admin.v1.").to_owned()
}

/// The calls that are not methods of the admin service.
fn by_hand() -> [(&'static str, &'static str, Value); 9] {
    let session = json!({ "$ref": "#/components/schemas/Session" });
    let call = |id: &str, summary: &str, schema: Value| {
        json!({
            "operationId": id,
            "summary": summary,
            "tags": [if id.ends_with("Session") { "session" } else { "about" }],
            "responses": answers(&schema),
        })
    };
    let mut log_in = call("BeginSession", "Logs in: sets a cookie.", session.clone());
    log_in["requestBody"] = json!({
        "required": true,
        "content": { "application/json": { "schema": { "$ref": "#/components/schemas/Login" } } },
    });
    let texts = |names: &[&str]| {
        let properties: Map<_, _> =
            names.iter().map(|&name| (name.into(), json!({ "type": "string" }))).collect();
        json!({ "type": "object", "properties": properties })
    };
    let with_body = |mut call: Value, names: &[&str]| {
        call["requestBody"] =
            json!({ "required": true, "content": { "application/json": { "schema": texts(names) } } });
        call
    };
    let mut provider = texts(&["provider"]);
    provider["properties"]["enabled"] = json!({ "type": "boolean" });
    let provider =
        call("DescribeOidcSession", "Whether people can sign in at an identity provider.", provider);
    let start = call(
        "StartOidcSession",
        "Starts a sign-in: sets a cookie, and returns the provider's page.",
        texts(&["url"]),
    );
    let mut signed_in = texts(&["to"]);
    signed_in["properties"]["session"] = session.clone();
    let finish = call(
        "FinishOidcSession",
        "Finishes a sign-in with the provider's code: sets the session's cookie.",
        signed_in,
    );
    let mut events = call("Events", "Live updates.", Value::Null);
    events["responses"]["200"] = json!({
        "description": "Server-sent events: cluster, traffic, lags and doctor, each with the answer of its call; alive, after 3 s without another; over, when the session ends.",
        "content": { "text/event-stream": { "schema": { "type": "string" } } },
    });
    let mut body =
        call("MessageBody", "The body of a message, exactly as the producer sent it.", Value::Null);
    body["tags"] = json!(["messages"]);
    let parameter = |name: &str, place: &str, description: &str| {
        json!({
            "name": name,
            "in": place,
            "required": place == "path",
            "description": description,
            "schema": { "type": "string" },
        })
    };
    body["parameters"] = json!([
        parameter("id", "path", "The id of the message."),
        parameter("topic", "query", "Empty: searches all topics."),
        parameter("place.queue", "query", "Selects one of several messages with this id. Needs `topic`."),
        parameter("place.offset", "query", "The offset in `place.queue`."),
    ]);
    body["responses"]["200"] = json!({
        "description": "The bytes. With application/gzip and application/zlib the producer compressed them.",
        "content": { "application/octet-stream": {}, "application/gzip": {}, "application/zlib": {} },
    });
    [
        ("/messages/{id}/body", "get", body),
        ("/session", "get", call("DescribeSession", "Describes the session and the node.", session)),
        ("/session", "post", log_in),
        (
            "/session",
            "delete",
            call(
                "EndSession",
                "Logs out. `everywhere` is false if only this node knows that: below feature level 12.",
                json!({ "type": "object", "properties": { "everywhere": { "type": "boolean" } } }),
            ),
        ),
        ("/session/oidc", "get", provider),
        ("/session/oidc/start", "post", with_body(start, &["origin", "to"])),
        ("/session/oidc/finish", "post", with_body(finish, &["state", "code", "error"])),
        ("/events", "get", events),
        ("/openapi.json", "get", call("OpenApi", "This document.", json!({ "type": "object" }))),
    ]
}

fn schemas_by_hand() -> Map<String, Value> {
    let text = json!({ "type": "string" });
    let sentence = json!({ "$ref": "#/components/schemas/Sentence" });
    let mut old_sentence = sentence.clone();
    old_sentence["deprecated"] = Value::Bool(true);
    let reason = json!({
        "type": "string",
        "description": "For the routes that send and receive: the code that a gRPC client gets, such as INVALID_RECEIPT_HANDLE.",
    });
    let described = json!({
        "Error": {
            "type": "object",
            "required": ["error"],
            "properties": { "error": { "$ref": "#/components/schemas/ErrorDetails" } },
        },
        "ErrorDetails": {
            "type": "object",
            "required": ["code", "message"],
            // `localized` has the message for translation, if it is a known one.
            "properties": { "code": text, "reason": reason, "message": text, "localized": sentence, "said": old_sentence },
        },
        "Login": {
            "type": "object",
            "required": ["user", "secret"],
            "properties": { "user": text, "secret": text },
            "additionalProperties": false,
        },
        "Session": {
            "type": "object",
            "required": ["access_control", "user", "role", "cluster", "node", "version"],
            "properties": {
                "access_control": { "type": "boolean" },
                "user": text,
                "person": {
                    "type": ["object", "null"],
                    "description": "After a sign-in at an identity provider: the person, and the users whose rules apply.",
                    "properties": { "name": text, "users": { "type": "array", "items": text } },
                },
                "role": { "type": "string", "enum": ["see", "operate", "administer"] },
                "expires_unix_ms": { "type": ["integer", "null"] },
                "cluster": text,
                "node": { "type": "object", "properties": { "id": { "type": "integer" }, "name": text } },
                "version": text,
                "limits": { "type": "object", "description": "The largest and smallest values that the node accepts." },
                "defaults": { "type": "object", "description": "The values of settings that are not set." },
            },
        },
    });
    match described {
        Value::Object(described) => described,
        _ => Map::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operations() -> Vec<(String, Value)> {
        let paths = document()["paths"].as_object().unwrap();
        let all = paths.iter().flat_map(|(path, verbs)| {
            verbs.as_object().unwrap().iter().map(move |(verb, it)| (format!("{verb} {path}"), it.clone()))
        });
        all.collect()
    }

    #[test]
    fn every_method_has_a_call_and_every_call_its_words() {
        let mut unary: Vec<String> = method("ListTopics")
            .parent_service()
            .methods()
            .filter(|method| !method.is_client_streaming())
            .map(|method| method.name().to_owned())
            .collect();
        // They drain the node that receives them. The HTTP API has leadership transfers instead, which work for any node.
        unary.retain(|name| !["DrainNode", "StepAside"].contains(&name.as_str()));
        // They are for the nodes of other clusters.
        unary.retain(|name| {
            !["DescribeSource", "ReadQueues", "ReadCursors", "ReadInventory", "ReadDelayed"]
                .contains(&name.as_str())
        });
        // It takes the records of a log, which only `ledgermq log salvage` has.
        unary.retain(|name| name != "StoreSalvaged");
        let mut called: Vec<String> = CALLS.iter().map(|call| call.method.to_owned()).collect();
        unary.sort();
        called.sort();
        assert_eq!(called, unary);
        for (name, operation) in operations() {
            assert!(operation["summary"].as_str().is_some_and(|summary| summary.len() > 5), "{name}");
        }
    }

    #[test]
    fn operations_have_different_ids_and_fields_have_their_comments() {
        let all = operations();
        let ids: std::collections::BTreeSet<_> =
            all.iter().map(|(_, it)| it["operationId"].to_string()).collect();
        assert_eq!(ids.len(), all.len());
        let keep = &document()["components"]["schemas"]["TopicSettings"]["properties"]["keep_unacknowledged"];
        assert_eq!(keep["type"], "boolean");
        assert!(keep["description"].as_str().unwrap().contains("acknowledged"), "{keep}");
    }

    #[test]
    fn a_partial_failure_has_the_results_of_a_success() {
        for path in ["/topics/{name}/send-batch", "/groups/{group}/acknowledge"] {
            let entry = |status: &str| {
                let response = &document()["paths"][path]["post"]["responses"][status];
                let reference = response["content"]["application/json"]["schema"]["$ref"].as_str().unwrap();
                document().pointer(&format!("{}/properties/results/items", &reference[1..])).unwrap()
            };
            assert_eq!(entry("default"), entry("200"), "{path}");
        }
    }

    #[test]
    fn what_is_in_a_path_is_a_parameter_and_references_lead_somewhere() {
        for (name, operation) in operations() {
            let parameters = operation["parameters"].as_array().cloned().unwrap_or_default();
            let in_path = parameters.iter().filter(|it| it["in"] == "path").count();
            assert_eq!(in_path, name.matches('{').count(), "{name}");
        }
        let text = document().to_string();
        for reference in text.split("\"#/components/schemas/").skip(1) {
            let name = reference.split('"').next().unwrap();
            assert!(document()["components"]["schemas"][name].is_object(), "{name}");
        }
        let by_time = &document()["paths"]["/messages"]["get"]["parameters"];
        assert!(by_time.as_array().unwrap().iter().any(|it| it["name"] == "time.from_unix_ms"));
    }
}
