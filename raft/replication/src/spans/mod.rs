//! Spans: the durations of the parts of a traced request, on all nodes.
//!
//! The client edge decides which requests are traced, and a [`SpanSink`] receives the spans. This module measures
//! them. The code that serves a traced request finds the [`TraceScope`] in its task ([`within`], [`current`]).
//! Without a trace scope, nothing is allocated and no clock is read. The state machine never sees any of this (rule
//! R4).

mod context;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use futures::future::Either;
use tokio::task::futures::TaskLocalFuture;

pub use context::SpanContext;

use crate::platform;

/// The role of a node in a span.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpanKind {
    /// Work within a node.
    Internal,
    /// A call that the node answers.
    Server,
    /// A call that the node makes.
    Client,
    /// A message that the node receives.
    Producer,
    /// A message that the node delivers, or its acknowledgement.
    Consumer,
}

/// The value of a span's attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// Text.
    Text(String),
    /// A number.
    Number(i64),
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value::Text(text)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::Text(text.to_owned())
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Value {
        Value::Number(i64::try_from(number).unwrap_or(i64::MAX))
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Value {
        Value::from(number as u64)
    }
}

/// A span that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndedSpan {
    /// Its id.
    pub context: SpanContext,
    /// The id of its parent in the same trace; 0 if it has none.
    pub parent: u64,
    /// The name of the operation.
    pub name: String,
    /// The role of the node.
    pub kind: SpanKind,
    /// When it started, in nanoseconds since 1970 by the wall clock.
    pub begun_ns: u64,
    /// When it ended, in the same unit.
    pub ended_ns: u64,
    /// Its attributes.
    pub attributes: Vec<(&'static str, Value)>,
    /// Related spans of other traces.
    pub links: Vec<SpanContext>,
    /// The error, if it failed.
    pub error: Option<String>,
}

/// Receives ended spans. It must not block.
pub trait SpanSink: Send + Sync + 'static {
    /// Receives an ended span.
    fn ended(&self, span: EndedSpan);
}

/// A running span. It ends when it is dropped, so a cancelled request has a span, too.
pub struct Span(Box<Begun>);

struct Begun {
    sink: Arc<dyn SpanSink>,
    clock: WallClock,
    begun: Instant,
    /// The span without its end.
    span: EndedSpan,
}

impl Span {
    /// Starts a span below `parent`, or the first span of a new trace.
    pub fn begin(
        sink: Arc<dyn SpanSink>,
        parent: Option<SpanContext>,
        name: impl Into<String>,
        kind: SpanKind,
    ) -> Span {
        Span::begin_by(WallClock::read(), sink, parent, name.into(), kind)
    }

    fn begin_by(
        clock: WallClock,
        sink: Arc<dyn SpanSink>,
        parent: Option<SpanContext>,
        name: String,
        kind: SpanKind,
    ) -> Span {
        let context = SpanContext {
            trace: parent.map_or_else(|| platform::random().max(1), |parent| parent.trace),
            span: (platform::random() as u64).max(1),
            sampled: true,
        };
        let span = EndedSpan {
            context,
            parent: parent.map_or(0, |parent| parent.span),
            name,
            kind,
            begun_ns: 0,
            ended_ns: 0,
            attributes: Vec::new(),
            links: Vec::new(),
            error: None,
        };
        Span(Box::new(Begun { sink, clock, begun: Instant::now(), span }))
    }

    /// Its id.
    pub fn context(&self) -> SpanContext {
        self.0.span.context
    }

    /// The trace scope for its children.
    pub fn trace_scope(&self) -> TraceScope {
        TraceScope(Arc::new(Under { sink: self.0.sink.clone(), clock: self.0.clock, span: self.context() }))
    }

    /// Sets its start.
    pub fn since(&mut self, begun: Instant) {
        self.0.begun = begun;
    }

    /// Adds an attribute.
    pub fn set(&mut self, key: &'static str, value: impl Into<Value>) {
        self.0.span.attributes.push((key, value.into()));
    }

    /// Links a related span of another trace.
    pub fn link(&mut self, to: SpanContext) {
        self.0.span.links.push(to);
    }

    /// Marks the span as failed.
    pub fn fail(&mut self, reason: impl Into<String>) {
        self.0.span.error = Some(reason.into());
    }

    fn end(mut self, ended: Instant) {
        self.0.span.ended_ns = self.0.clock.unix_ns(ended);
    }
}

impl Drop for Span {
    fn drop(&mut self) {
        let Begun { sink, clock, begun, span } = &mut *self.0;
        if span.ended_ns == 0 {
            span.ended_ns = clock.unix_ns(Instant::now());
        }
        span.begun_ns = clock.unix_ns(*begun).min(span.ended_ns);
        let empty = EndedSpan {
            name: String::new(),
            attributes: Vec::new(),
            links: Vec::new(),
            error: None,
            ..*span
        };
        sink.ended(std::mem::replace(span, empty));
    }
}

/// One reading of the wall clock, which a span shares with its children. A thread can be paused between the readings of two
/// clocks. With a reading for each time, that pause would change durations, and move a child outside of its parent.
#[derive(Clone, Copy)]
struct WallClock {
    read_at: Instant,
    since_1970: Duration,
}

impl WallClock {
    fn read() -> WallClock {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        WallClock { read_at: Instant::now(), since_1970 }
    }

    /// The time at `then`, in nanoseconds since 1970.
    fn unix_ns(self, then: Instant) -> u64 {
        let later = then.saturating_duration_since(self.read_at);
        let earlier = self.read_at.saturating_duration_since(then);
        (self.since_1970 + later).saturating_sub(earlier).as_nanos() as u64
    }
}

/// The current span of a traced request. New spans become its children. Cheap to clone.
#[derive(Clone)]
pub struct TraceScope(Arc<Under>);

struct Under {
    sink: Arc<dyn SpanSink>,
    clock: WallClock,
    span: SpanContext,
}

impl TraceScope {
    /// A scope below a span, which may be on another node.
    pub fn new(sink: Arc<dyn SpanSink>, span: SpanContext) -> TraceScope {
        TraceScope(Arc::new(Under { sink, clock: WallClock::read(), span }))
    }

    /// The parent of new spans.
    pub fn context(&self) -> SpanContext {
        self.0.span
    }

    /// Starts a span.
    pub fn child(&self, name: impl Into<String>, kind: SpanKind) -> Span {
        Span::begin_by(self.0.clock, self.0.sink.clone(), Some(self.0.span), name.into(), kind)
    }

    /// Records a span that has already ended.
    pub(crate) fn was(
        &self,
        name: &'static str,
        (begun, ended): (Instant, Instant),
        attributes: &[(&'static str, Value)],
    ) {
        let mut span = self.child(name, SpanKind::Internal);
        span.since(begun);
        span.0.span.attributes.extend_from_slice(attributes);
        span.end(ended);
    }
}

tokio::task_local! {
    static TRAIL: TraceScope;
}

/// The future that serves a request, in the request's trace scope if it is traced.
pub type Within<F> = Either<F, Pin<Box<TaskLocalFuture<TraceScope, F>>>>;

/// Runs `future` in a trace scope. [`current`] returns it there, but not in tasks that `future` spawns.
pub fn within<F: Future>(trace_scope: Option<TraceScope>, future: F) -> Within<F> {
    match trace_scope {
        None => Either::Left(future),
        Some(trace_scope) => Either::Right(Box::pin(TRAIL.scope(trace_scope, future))),
    }
}

/// The trace scope of the request that this task serves, if the request is traced.
pub fn current() -> Option<TraceScope> {
    TRAIL.try_with(TraceScope::clone).ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Default)]
    struct Kept(Mutex<Vec<EndedSpan>>);

    impl SpanSink for Kept {
        fn ended(&self, span: EndedSpan) {
            self.0.lock().unwrap().push(span);
        }
    }

    #[tokio::test]
    async fn a_child_is_found_in_the_task_of_its_request_and_nowhere_else() {
        let kept = Arc::new(Kept::default());
        let request = Span::begin(kept.clone(), None, "request", SpanKind::Server);
        let parent = request.context();
        assert!(current().is_none());
        assert!(within(None, async { current() }).await.is_none());
        within(Some(request.trace_scope()), async {
            tokio::task::yield_now().await;
            let mut child = current().expect("a trace scope").child("child", SpanKind::Internal);
            child.set("count", 3_u64);
            assert!(tokio::spawn(async { current() }).await.unwrap().is_none());
        })
        .await;
        assert!(current().is_none());
        drop(request);
        let spans = kept.0.lock().unwrap();
        let [child, request] = &spans[..] else { panic!("{spans:?}") };
        assert_eq!((child.context.trace, child.parent), (parent.trace, parent.span));
        assert_eq!((&*child.name, request.parent), ("child", 0));
        assert_eq!(child.attributes, [("count", Value::Number(3))]);
        assert!(
            [request.begun_ns, child.begun_ns, child.ended_ns, request.ended_ns].is_sorted(),
            "{spans:?}"
        );
    }

    #[test]
    fn the_spans_of_a_request_agree_on_every_moment() {
        let kept = Arc::new(Kept::default());
        let ended = Instant::now();
        let begun = ended.checked_sub(Duration::from_millis(7)).unwrap();
        let request = Span::begin(kept.clone(), None, "request", SpanKind::Server);
        for _ in 0..100 {
            request.trace_scope().was("part", (begun, ended), &[]);
        }
        let spans = kept.0.lock().unwrap().clone();
        assert_eq!(spans.len(), 100);
        for span in &spans {
            assert_eq!((span.begun_ns, span.ended_ns), (spans[0].begun_ns, spans[0].begun_ns + 7_000_000));
        }
    }

    #[tokio::test]
    async fn a_request_that_is_given_up_leaves_its_span() {
        let kept = Arc::new(Kept::default());
        let trace_scope = TraceScope::new(kept.clone(), SpanContext { trace: 1, span: 2, sampled: true });
        let waiting = async {
            let _span = current().expect("a trace scope").child("wait", SpanKind::Client);
            std::future::pending::<()>().await;
        };
        let mut request = Box::pin(within(Some(trace_scope), waiting));
        assert!(futures::poll!(&mut request).is_pending());
        // The span runs now, so the whole wait is a part of it.
        let given_up = tokio::time::timeout(Duration::from_millis(10), request).await;
        assert!(given_up.is_err());
        let spans = kept.0.lock().unwrap();
        assert_eq!((spans.len(), spans[0].context.trace, spans[0].parent), (1, 1, 2));
        assert!(spans[0].ended_ns >= spans[0].begun_ns + 10_000_000, "{spans:?}");
    }
}
