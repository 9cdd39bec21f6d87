//! The methods of the ports for gRPC clients and for peers, from the descriptors of their services.

use std::sync::LazyLock;

use bytes::{Buf, BufMut};
use credentials::signature::{DATE_TIME, sign};
use prost::encoding::{DecodeContext, WireType, encode_key, encode_varint, skip_field};
use prost::{DecodeError, Message};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use proto::codec::SizedCodec;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status, Streaming};

use super::SECRET;

const PEERS: &str = "ledgermq.peer.v1";

static DESCRIPTORS: LazyLock<FileDescriptorSet> =
    LazyLock::new(|| FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).expect("descriptors"));

#[derive(Debug)]
pub struct Route {
    port: u16,
    path: String,
    input: String,
    pub streams_in: bool,
}

pub struct Answer {
    pub code: Code,
    /// Of its messages, and of its error.
    pub bytes: usize,
}

/// Any request, encoded already. As an answer it keeps only its size.
#[derive(Debug, Default)]
pub struct Raw {
    encoded: Vec<u8>,
    decoded_bytes: usize,
}

impl Message for Raw {
    fn encode_raw(&self, to: &mut impl BufMut) {
        to.put_slice(&self.encoded);
    }

    fn merge_field(
        &mut self,
        number: u32,
        wire_type: WireType,
        from: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.decoded_bytes = self.decoded_bytes.max(from.remaining());
        skip_field(wire_type, number, from, context)
    }

    fn encoded_len(&self) -> usize {
        self.encoded.len()
    }

    fn clear(&mut self) {
        *self = Raw::default();
    }
}

/// The methods for clients, at this port.
pub fn of_clients(port: u16) -> Vec<Route> {
    routes(port, |package| package != PEERS)
}

/// The methods that nodes call.
pub fn of_peers(port: u16) -> Vec<Route> {
    routes(port, |package| package == PEERS)
}

fn routes(port: u16, is_served: impl Fn(&str) -> bool) -> Vec<Route> {
    let mut routes = Vec::new();
    for file in DESCRIPTORS.file.iter().filter(|file| is_served(file.package())) {
        for service in &file.service {
            routes.extend(service.method.iter().map(|method| Route {
                port,
                path: format!("/{}.{}/{}", file.package(), service.name(), method.name()),
                input: method.input_type().to_owned(),
                streams_in: method.client_streaming(),
            }));
        }
    }
    routes
}

impl Route {
    /// Whether the protocol has it return one text of its request even after an error: the receipt handle, or the message id.
    pub fn returns_a_text(&self) -> bool {
        ["/ChangeInvisibleDuration", "/AdminSendMessage"].iter().any(|method| self.path.ends_with(method))
    }

    /// A request with this text in every field that takes one. `None` if there is no such field.
    pub fn with_texts(&self, text: &str) -> Option<Vec<u8>> {
        Some(texts(&self.input, text)).filter(|request| !request.is_empty())
    }

    /// A request with this text in one field.
    pub fn with_first_text(&self, text: &str) -> Option<Vec<u8>> {
        first(&self.input, &|field| {
            (field.r#type() == Type::String).then(|| delimited(field, text.as_bytes()))
        })
    }

    /// A request with this many empty items in one list.
    pub fn with_items(&self, count: usize) -> Option<Vec<u8>> {
        first(&self.input, &|field| {
            let is_list = field.label() == Label::Repeated
                && [Type::String, Type::Bytes, Type::Message].contains(&field.r#type());
            is_list.then(|| delimited(field, &[]).repeat(count))
        })
    }

    pub async fn call(&self, user: &str, request: Vec<u8>) -> Answer {
        let mut bytes = 0;
        let read = async {
            let mut answers = begin(self.port, &self.path, user, request).await?;
            while let Some(answer) = answers.message().await? {
                bytes += answer.decoded_bytes;
            }
            Ok::<_, Status>(())
        };
        match read.await {
            Ok(()) => Answer { code: Code::Ok, bytes },
            Err(status) => {
                let is_of_client = std::error::Error::source(&status).is_some();
                assert!(!is_of_client, "{}: the answer did not arrive: {status:?}", self.path);
                Answer { code: status.code(), bytes: bytes + status.message().len() }
            }
        }
    }
}

/// Sends a request on a new connection. That answers pings, but takes only 64 KiB of an answer that is not read.
pub async fn begin(port: u16, path: &str, user: &str, encoded: Vec<u8>) -> Result<Streaming<Raw>, Status> {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{port}")).expect("an endpoint");
    let channel = endpoint.initial_stream_window_size(65_535).connect().await.expect("a connection");
    let mut request = Request::new(Raw { encoded, decoded_bytes: 0 });
    let signature = sign(user, SECRET.as_bytes(), b"today");
    for (name, value) in [("authorization", &*signature), (DATE_TIME, "today"), ("x-mq-client-id", "walker")]
    {
        request.metadata_mut().insert(name, value.parse().expect("text"));
    }
    let mut client = Grpc::new(channel);
    client.ready().await.expect("a connection");
    let answer = client.server_streaming(request, path.parse().expect("a path"), SizedCodec::default()).await;
    Ok(answer?.into_inner())
}

/// The fields of a type, by its full name.
fn fields(name: &str) -> &'static [FieldDescriptorProto] {
    let found = DESCRIPTORS.file.iter().find_map(|file| {
        let steps = name.strip_prefix(&format!(".{}.", file.package()))?.split('.');
        let mut found: Option<&DescriptorProto> = None;
        for step in steps {
            let inside = found.map_or(&file.message_type, |outer| &outer.nested_type);
            found = Some(inside.iter().find(|message| message.name() == step)?);
        }
        found
    });
    &found.unwrap_or_else(|| panic!("no type {name}")).field
}

fn delimited(field: &FieldDescriptorProto, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_key(field.number().unsigned_abs(), WireType::LengthDelimited, &mut encoded);
    encode_varint(content.len() as u64, &mut encoded);
    encoded.extend_from_slice(content);
    encoded
}

fn texts(name: &str, text: &str) -> Vec<u8> {
    let filled = fields(name).iter().filter_map(|field| {
        let content = match field.r#type() {
            Type::String => text.as_bytes().to_vec(),
            Type::Message => texts(field.type_name(), text),
            _ => return None,
        };
        (!content.is_empty()).then(|| delimited(field, &content))
    });
    filled.collect::<Vec<_>>().concat()
}

/// A message with the first field, at any depth, that `fill` encodes.
fn first(name: &str, fill: &dyn Fn(&FieldDescriptorProto) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    fields(name).iter().find_map(|field| {
        fill(field).or_else(|| match field.r#type() {
            Type::Message => Some(delimited(field, &first(field.type_name(), fill)?)),
            _ => None,
        })
    })
}
