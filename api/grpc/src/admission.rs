//! Admission: limits the requests on the client port before they reach a service.
//!
//! A request counts until its response ends. Its own bytes count while they arrive: for a call with one message until the
//! message is complete, for a stream until each of its messages is complete. A request that is not complete in time is
//! cancelled.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use broker::connections::Peer;
use broker::connections::usage::{LimitedResource, Reservation, ResourceUsage};
use bytes::Bytes;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Body as HttpBody;
use tonic::codegen::http::{Request, Response};
use tower::{Layer, Service};

use crate::framing::Framing;
use crate::limits::REQUEST_BODY_WAIT_MAX;

/// Methods that receive an endless stream of messages, by the end of their paths.
const STREAMS_IN: [&str; 3] = ["/Telemetry", "/CopyReplica", "/ServerReflectionInfo"];

/// Adds admission to a service.
#[derive(Clone, Debug)]
pub(crate) struct AdmissionLayer(pub Arc<ResourceUsage>);

impl<S> Layer<S> for AdmissionLayer {
    type Service = Admission<S>;

    fn layer(&self, inner: S) -> Admission<S> {
        Admission { usage: self.0.clone(), inner }
    }
}

/// Passes on requests within the limits.
#[derive(Clone, Debug)]
pub(crate) struct Admission<S> {
    usage: Arc<ResourceUsage>,
    inner: S,
}

impl<S, B> Service<Request<Body>> for Admission<S>
where
    S: Service<Request<Incoming>, Response = Response<B>>,
    S::Future: Unpin,
    B: Default,
{
    type Response = Response<Answer<B>>;
    type Error = S::Error;
    type Future = Admitted<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some(holder) = request.extensions().get::<Peer>().map(|peer| peer.holder.clone()) else {
            // Only requests over a `Connection` have a peer.
            let answer = self.inner.call(request.map(|body| Incoming { body, counted: None }));
            return Admitted::Answered(answer, None);
        };
        let Some(taken) = self.usage.take(&holder, LimitedResource::Requests, 1) else {
            return Admitted::Refused;
        };
        let bytes = self.usage.keep(&holder, LimitedResource::RequestBytes, 0);
        let streams = STREAMS_IN.iter().any(|path| request.uri().path().ends_with(path));
        let counted = Some(Counted::new(bytes, streams));
        Admitted::Answered(self.inner.call(request.map(|body| Incoming { body, counted })), Some(taken))
    }
}

/// The future response to a request.
pub(crate) enum Admitted<F> {
    /// The service answers. The request counts until its response ends.
    Answered(F, Option<Reservation>),
    /// There are too many requests.
    Refused,
}

impl<F, B, E> Future for Admitted<F>
where
    F: Future<Output = Result<Response<B>, E>> + Unpin,
    B: Default,
{
    type Output = Result<Response<Answer<B>>, E>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (response, taken) = match &mut *self {
            Admitted::Answered(answer, taken) => (ready!(Pin::new(answer).poll(context))?, taken.take()),
            Admitted::Refused => (no_room(LimitedResource::Requests).into_http(), None),
        };
        Poll::Ready(Ok(response.map(|body| Answer { body, _taken: taken })))
    }
}

fn no_room(what: LimitedResource) -> Status {
    Status::resource_exhausted(what.exhausted().to_string())
}

/// A request body whose bytes are counted.
pub(crate) struct Incoming {
    body: Body,
    counted: Option<Counted>,
}

/// The received bytes of a request.
struct Counted {
    taken: Reservation,
    /// For a stream: finds the ends of its messages.
    framing: Option<Framing>,
    patience: Option<Pin<Box<Sleep>>>,
}

impl Counted {
    fn new(taken: Reservation, streams: bool) -> Counted {
        Counted { taken, framing: streams.then(Framing::default), patience: None }
    }

    fn received(&mut self, bytes: &Bytes) -> Result<(), Status> {
        if !self.taken.grow(bytes.len()) {
            return Err(no_room(LimitedResource::RequestBytes));
        }
        if let Some(framing) = &mut self.framing {
            let done = framing
                .received(bytes)
                .map_err(|too_long| Status::resource_exhausted(too_long.to_string()))?;
            self.taken.shrink(done);
        }
        Ok(())
    }

    fn is_given_up(&mut self, context: &mut Context<'_>) -> bool {
        if self.framing.is_some() {
            return false;
        }
        let patience = self.patience.get_or_insert_with(|| Box::pin(sleep(REQUEST_BODY_WAIT_MAX)));
        patience.as_mut().poll(context).is_ready()
    }
}

impl HttpBody for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Status>>> {
        let Incoming { body, counted } = &mut *self;
        let polled = Pin::new(body).poll_frame(context);
        let Some(counted) = counted else { return polled };
        match polled {
            Poll::Ready(Some(Ok(frame))) => {
                let within = frame.data_ref().map_or(Ok(()), |bytes| counted.received(bytes));
                Poll::Ready(Some(within.map(|()| frame)))
            }
            Poll::Pending if counted.is_given_up(context) => {
                let late =
                    format!("the request was not complete after {} s", REQUEST_BODY_WAIT_MAX.as_secs());
                Poll::Ready(Some(Err(Status::deadline_exceeded(late))))
            }
            other => other,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}

/// The body of a response. Its request counts until it ends.
pub(crate) struct Answer<B> {
    body: B,
    _taken: Option<Reservation>,
}

impl<B: HttpBody<Data = Bytes, Error = Status> + Unpin> HttpBody for Answer<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> http_body::SizeHint {
        self.body.size_hint()
    }
}
