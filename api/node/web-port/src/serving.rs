//! Serves the connections of the HTTP port: the time and size of heads, the memory of answers, and the end of a connection. Every
//! route is behind this file.

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::HttpBody;
use axum::extract::ConnectInfo;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, Request};
use axum::response::Response;
use broker::connections::Peer;
use broker::connections::answers::AnswerKind;
use broker::connections::usage::ResourceUsage;
use bytes::Bytes;
use hyper::body::{Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use port::accept::Connection;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::connection::HttpConnection;
use crate::limits::{
    HTTP_BUFFER_BYTES_MAX, HTTP_HEAD_BYTES_MAX, HTTP_HEADER_WAIT_MAX, HTTP_IDLE_MAX, LINGER_MAX,
    LINGER_SILENCE_MAX,
};
use crate::{ROOT, RunningEdge, answers};

/// Bytes that are read at once to drop them.
const DROPPED_BYTES: usize = 16 << 10;

/// The parts that all connections share.
pub(crate) struct Port {
    pub routes: TowerToHyperService<Router>,
    /// Has the broker, whose limits count the answers of the API.
    pub edge: RunningEdge,
    /// The port's own limits. They count the other answers, so that the metrics can show that the broker's are used up.
    pub usage: Arc<ResourceUsage>,
}

/// One connection, as its requests share it.
struct Served {
    port: Arc<Port>,
    peer: Peer,
    connection: Arc<HttpConnection>,
    has_request: AtomicBool,
    /// Whether the client may still be sending the body of its last request.
    has_unread_body: AtomicBool,
}

/// Serves connections that have sent their first bytes. Dropping the future closes them all.
pub(crate) async fn serve_all(mut connections: mpsc::Receiver<io::Result<Connection>>, port: Arc<Port>) {
    let mut serving = JoinSet::new();
    loop {
        let connection = tokio::select! {
            connection = connections.recv() => connection,
            Some(_) = serving.join_next(), if !serving.is_empty() => continue,
        };
        let Some(connection) = connection else { break };
        if let Ok(connection) = connection {
            serving.spawn(serve_one(connection, port.clone()));
        }
    }
    while serving.join_next().await.is_some() {}
}

async fn serve_one(mut connection: Connection, port: Arc<Port>) {
    let peer = connection.peer();
    let served = Arc::new(Served {
        port,
        connection: Arc::new(HttpConnection::new(peer.clone(), connection.take_reservation())),
        peer,
        has_request: AtomicBool::new(false),
        has_unread_body: AtomicBool::new(false),
    });
    // A load balancer may finish its TLS handshake long before its first request.
    let mut io = BufReader::with_capacity(1, connection);
    if !timeout(HTTP_IDLE_MAX, io.fill_buf()).await.is_ok_and(|first| first.is_ok()) {
        return;
    }
    let Some(ended) = answer_all(&mut io, &served).await else { return };
    if let Err(error) = &ended {
        tracing::debug!(%error, "HTTP connection failed");
    }
    if ended.map_or_else(|error| error.is_parse(), |()| served.has_unread_body.load(Ordering::Relaxed)) {
        let _ = timeout(LINGER_MAX, linger(&mut io)).await;
    }
}

/// Answers requests until the connection ends. `None` if the first head is late.
async fn answer_all(io: &mut BufReader<Connection>, served: &Arc<Served>) -> Option<hyper::Result<()>> {
    let mut server = http1::Builder::new();
    // This time begins with the end of the previous answer.
    server.timer(TokioTimer::new()).header_read_timeout(HTTP_IDLE_MAX);
    // Without `writev` the server would copy the answers, and drop their reservations before it has written them.
    server.max_header_size(HTTP_HEAD_BYTES_MAX).max_buf_size(HTTP_BUFFER_BYTES_MAX).writev(true);
    let service = service_fn(|request| served.clone().answer(request));
    let mut answering = pin!(server.serve_connection(TokioIo::new(io), service));
    tokio::select! {
        biased;
        ended = &mut answering => return Some(ended),
        () = sleep(HTTP_HEADER_WAIT_MAX) => {}
    }
    match served.has_request.load(Ordering::Relaxed) {
        true => Some(answering.await),
        false => None,
    }
}

/// Reads and drops the rest of a refused request. To close with unread bytes would reset the connection, and the client would lose
/// the answer (RFC 9112, section 9.6).
async fn linger(io: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
    let _ = io.shutdown().await;
    let mut dropped = vec![0; DROPPED_BYTES];
    while let Ok(Ok(1..)) = timeout(LINGER_SILENCE_MAX, io.read(&mut dropped)).await {}
}

impl Served {
    async fn answer(self: Arc<Self>, mut request: Request<Incoming>) -> Result<Response, Infallible> {
        self.has_request.store(true, Ordering::Relaxed);
        self.has_unread_body.store(!request.body().is_end_stream(), Ordering::Relaxed);
        // Not as a layer, which would copy every route for each connection. With curl each call has a connection of its own.
        request.extensions_mut().insert(ConnectInfo(self.peer.clone()));
        request.extensions_mut().insert(self.connection.clone());
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        let kind = if is_read { AnswerKind::Read } else { AnswerKind::Change };
        // Anyone may ask for the description of the API, and must not take room from consumers with it.
        let is_call = request.uri().path().strip_prefix(ROOT).is_some_and(|call| call != "/openapi.json");
        let request = request.map(|body| RequestBody { body, served: self.clone() });
        let response = self.port.routes.call(request).await?;
        let mut response = match self.port.edge.get().filter(|_| is_call) {
            Some(broker) => answers::counted(response, &broker.usage, self.connection.holder(&broker), kind),
            None => answers::counted(response, &self.port.usage, &self.peer.holder, kind),
        };
        if self.has_unread_body.load(Ordering::Relaxed) {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok(response)
    }
}

/// The body of a request, which notes its end.
struct RequestBody {
    body: Incoming,
    served: Arc<Served>,
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if frame.is_none() || self.body.is_end_stream() {
            self.served.has_unread_body.store(false, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
