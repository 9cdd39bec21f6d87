//! Spans of client calls: one for each call, and one for each of its messages that belongs to another trace.
//!
//! The attributes have OpenTelemetry's names for messaging. Without tracing, each function here costs one branch.

use std::sync::Arc;
use std::time::{Duration, Instant};

use machine::features::FeatureLevel;
use machine::request::Delivered;
use proto::v2::{
    AckMessageRequest, ChangeInvisibleDurationRequest, Code, EndTransactionRequest,
    ForwardMessageToDeadLetterQueueRequest, Message, RecallMessageRequest, ReceiveMessageRequest, Resource,
    Status,
};
use raft::clock;
use raft::node::Node;
use raft::spans::{Span, SpanContext, SpanKind, TraceScope};

use super::{Decision, Traces};
use crate::caller::Caller;
use crate::convert::name::full_name;
use crate::convert::receipt::Handle;
use crate::limits::TRACED_MESSAGES_MAX;

/// A call, if it is traced. Dropping it also ends its spans.
pub struct Call(Option<Box<Open>>);

struct Open {
    span: Span,
    /// Spans of messages that belong to other traces.
    others: Vec<Span>,
}

/// The attributes of a call.
struct About<'a> {
    /// The first word of the span names.
    operation: &'static str,
    /// The type of operation, as defined by OpenTelemetry.
    kind: &'static str,
    topic: Option<&'a Resource>,
    group: Option<&'a Resource>,
    /// The kind of its messages' spans.
    messages: SpanKind,
    /// The number of messages, and the id of the first.
    count: usize,
    id: &'a str,
}

impl Call {
    /// The scope that connects the work for this call to its span.
    pub fn trace_scope(&self) -> Option<TraceScope> {
        self.0.as_ref().map(|open| open.span.trace_scope())
    }

    /// Ends the spans with the status of the response; `None` means success.
    pub fn ended(self, status: Option<&Status>) {
        let Some(mut open) = self.0 else { return };
        let Open { span, others } = &mut *open;
        for span in std::iter::once(span).chain(others) {
            answered(span, status);
        }
    }
}

fn answered(span: &mut Span, status: Option<&Status>) {
    let Some(status) = status else { return };
    match status.code() {
        Code::Ok => {}
        // No message was there, or each message has its own result.
        code @ (Code::MessageNotFound | Code::MultipleResults) => {
            span.set("ledgermq.code", code.as_str_name());
        }
        code => {
            span.set("error.type", code.as_str_name());
            span.fail(status.message.clone());
        }
    }
}

/// Starts the spans of a call. `brought`: the trace contexts of its messages, with the message ids.
fn open<'a>(
    traces: Option<&Arc<Traces>>,
    caller: &Caller,
    about: &About<'_>,
    brought: impl Iterator<Item = (SpanContext, &'a str)>,
) -> Call {
    let Some(traces) = traces else { return Call(None) };
    let header = caller.traceparent();
    let brought: Vec<_> = brought.take(TRACED_MESSAGES_MAX).collect();
    let parents = brought.iter().map(|(context, _)| *context).chain(header);
    let parent = match traces.decide(parents) {
        Decision::Not => return Call(None),
        Decision::AsFirst => None,
        Decision::Under(parent) => Some(parent),
    };
    let mut span = begin(traces, caller, about, (parent, SpanKind::Server));
    if about.count == 1 && !about.id.is_empty() {
        span.set("messaging.message.id", about.id);
    }
    if about.count > 1 {
        span.set("messaging.batch.message_count", about.count);
    }
    if let Some(header) = header.filter(|header| header.sampled && Some(*header) != parent) {
        span.link(header);
    }
    let mut seen: Vec<SpanContext> = parent.into_iter().collect();
    let mut others = Vec::new();
    for (context, id) in brought.into_iter().filter(|(context, _)| context.sampled) {
        if seen.contains(&context) {
            continue;
        }
        seen.push(context);
        let mut other = begin(traces, caller, about, (Some(context), about.messages));
        other.set("messaging.message.id", id);
        other.link(span.context());
        others.push(other);
    }
    Call(Some(Box::new(Open { span, others })))
}

/// Starts a span with the attributes that all spans of a call have.
fn begin(
    traces: &Traces,
    caller: &Caller,
    about: &About<'_>,
    (parent, kind): (Option<SpanContext>, SpanKind),
) -> Span {
    let named = |resource: &Resource| full_name(resource, caller.namespace()).into_owned();
    let topic = about.topic.map(named).filter(|name| !name.is_empty());
    let name = match &topic {
        Some(topic) => format!("{} {topic}", about.operation),
        None => about.operation.to_owned(),
    };
    let mut span = Span::begin(traces.sink(), parent, name, kind);
    span.set("messaging.system", "rocketmq");
    span.set("messaging.operation.name", about.operation);
    span.set("messaging.operation.type", about.kind);
    if let Some(topic) = topic {
        span.set("messaging.destination.name", topic);
    }
    if let Some(group) = about.group {
        span.set("messaging.consumer.group.name", named(group));
    }
    if let Ok(client) = caller.client_id() {
        span.set("messaging.client.id", client);
    }
    span
}

/// A send of any protocol: a child of its message's context; for a batch, of the first message that has one.
pub fn send(traces: Option<&Arc<Traces>>, caller: &Caller, messages: &[Message]) -> Call {
    let first = messages.first();
    let about = About {
        operation: "send",
        kind: "send",
        topic: first.and_then(|message| message.topic.as_ref()),
        group: None,
        messages: SpanKind::Producer,
        count: messages.len(),
        id: first.map_or("", message_id),
    };
    let brought = messages.iter().filter_map(|message| Some((context(message)?, message_id(message))));
    open(traces, caller, &about, brought)
}

/// `ReceiveMessage`: its messages are not known yet. See [`Deliveries`].
pub fn receive(traces: Option<&Arc<Traces>>, caller: &Caller, request: &ReceiveMessageRequest) -> Call {
    let about = About {
        operation: "receive",
        kind: "receive",
        topic: request.message_queue.as_ref().and_then(|queue| queue.topic.as_ref()),
        group: request.group.as_ref(),
        messages: SpanKind::Consumer,
        count: 0,
        id: "",
    };
    open(traces, caller, &about, std::iter::empty())
}

/// `AckMessage`: a child of the deliveries, from the receipt handles.
pub fn acknowledge(traces: Option<&Arc<Traces>>, caller: &Caller, request: &AckMessageRequest) -> Call {
    let about = About {
        count: request.entries.len(),
        id: request.entries.first().map_or("", |entry| &entry.message_id),
        ..settling("ack", request.topic.as_ref(), request.group.as_ref(), "")
    };
    let entries = request.entries.iter();
    let brought = entries.filter_map(|entry| Some((of_handle(&entry.receipt_handle)?, &*entry.message_id)));
    open(traces, caller, &about, brought)
}

/// `ChangeInvisibleDuration`: a child of the delivery.
pub fn change(
    traces: Option<&Arc<Traces>>,
    caller: &Caller,
    request: &ChangeInvisibleDurationRequest,
) -> Call {
    let about = settling("change_lease", request.topic.as_ref(), request.group.as_ref(), &request.message_id);
    let brought = std::iter::once_with(|| of_handle(&request.receipt_handle)).flatten();
    open(traces, caller, &about, brought.map(|context| (context, &*request.message_id)))
}

/// `ForwardMessageToDeadLetterQueue`: a child of the delivery.
pub fn give_up(
    traces: Option<&Arc<Traces>>,
    caller: &Caller,
    request: &ForwardMessageToDeadLetterQueueRequest,
) -> Call {
    let about = settling("dead_letter", request.topic.as_ref(), request.group.as_ref(), &request.message_id);
    let brought = std::iter::once_with(|| of_handle(&request.receipt_handle)).flatten();
    open(traces, caller, &about, brought.map(|context| (context, &*request.message_id)))
}

/// `EndTransaction`: a child of the context in the request, which is the half message's.
pub fn end_transaction(
    traces: Option<&Arc<Traces>>,
    caller: &Caller,
    request: &EndTransactionRequest,
) -> Call {
    let about = About {
        messages: SpanKind::Producer,
        ..settling("end_transaction", request.topic.as_ref(), None, &request.message_id)
    };
    let brought = std::iter::once_with(|| SpanContext::parse(&request.trace_context)).flatten();
    open(traces, caller, &about, brought.map(|context| (context, &*request.message_id)))
}

/// `RecallMessage`.
pub fn recall(traces: Option<&Arc<Traces>>, caller: &Caller, request: &RecallMessageRequest) -> Call {
    let about = About { count: 0, ..settling("recall", request.topic.as_ref(), None, "") };
    open(traces, caller, &about, std::iter::empty())
}

fn settling<'a>(
    operation: &'static str,
    topic: Option<&'a Resource>,
    group: Option<&'a Resource>,
    id: &'a str,
) -> About<'a> {
    About { operation, kind: "settle", topic, group, messages: SpanKind::Consumer, count: 1, id }
}

fn message_id(message: &Message) -> &str {
    message.system_properties.as_ref().map_or("", |system| &system.message_id)
}

/// The trace context that a producer set in its message.
fn context(message: &Message) -> Option<SpanContext> {
    SpanContext::parse(message.system_properties.as_ref()?.trace_context.as_deref()?)
}

fn of_handle(text: &str) -> Option<SpanContext> {
    Handle::decode(text).ok()?.trace
}

/// The spans of the messages that a receive delivers. Each is a child of its message's context, so one trace covers a message
/// from its send to its acknowledgement.
pub struct Deliveries {
    traces: Arc<Traces>,
    /// The span of the receive, if it is traced.
    call: Option<SpanContext>,
    asked: Instant,
    topic: String,
    group: String,
    /// Whether all nodes can read the receipt handle of a traced delivery.
    marks_handles: bool,
}

impl Deliveries {
    /// Starts for a new receive; `None` if nothing is traced.
    pub fn begin(
        traces: Option<&Arc<Traces>>,
        node: &Node,
        caller: &Caller,
        request: &ReceiveMessageRequest,
        call: &Call,
    ) -> Option<Deliveries> {
        let traces = traces?;
        let named = |resource: Option<&Resource>| {
            resource.map(|resource| full_name(resource, caller.namespace()).into_owned()).unwrap_or_default()
        };
        Some(Deliveries {
            traces: traces.clone(),
            call: call.0.as_ref().map(|open| open.span.context()),
            asked: Instant::now(),
            topic: named(request.message_queue.as_ref().and_then(|queue| queue.topic.as_ref())),
            group: named(request.group.as_ref()),
            marks_handles: node.catalog().feature_level >= FeatureLevel::TRACED_RECEIPTS,
        })
    }

    /// Traces the delivery of a message. Also writes the trace into the receipt handle, so that the acknowledgement belongs to
    /// the same trace, unless an older node in the cluster could not read such a handle.
    pub fn deliver(&self, message: &mut Message, delivered: &Delivered) {
        let own = context(message).filter(|context| context.sampled);
        let trace = match own {
            Some(own) => Some(self.span(own, message, delivered).context()),
            None => self.call,
        };
        let trace = trace.filter(|_| self.marks_handles);
        if let (Some(trace), Some(system)) = (trace, &mut message.system_properties) {
            let handle =
                Handle { receipt: delivered.receipt, attempt: delivered.attempt, trace: Some(trace) };
            system.receipt_handle = Some(handle.encode());
        }
    }

    /// Creates the span. It starts when the message was stored or when it was requested, whichever is later.
    fn span(&self, own: SpanContext, message: &Message, delivered: &Delivered) -> Span {
        let name = format!("deliver {}", self.topic);
        let mut span = Span::begin(self.traces.sink(), Some(own), name, SpanKind::Consumer);
        let age = Duration::from_millis(clock::now_ms().saturating_sub(delivered.stored_ms));
        span.since(Instant::now().checked_sub(age).map_or(self.asked, |stored| stored.max(self.asked)));
        span.set("messaging.system", "rocketmq");
        span.set("messaging.operation.name", "deliver");
        span.set("messaging.operation.type", "receive");
        span.set("messaging.destination.name", self.topic.as_str());
        span.set("messaging.consumer.group.name", self.group.as_str());
        span.set("messaging.message.id", message_id(message));
        span.set("messaging.message.body.size", message.body.len());
        span.set("ledgermq.delivery_attempt", u64::from(delivered.attempt.max(1)));
        if let Some(call) = self.call {
            span.link(call);
        }
        span
    }
}
