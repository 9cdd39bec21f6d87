//! A short way for the calls that peers make most: appends, and forwarded commands. tonic answers the others.
//!
//! Only an admitted caller gets a large message parsed: its lists can take many times its size.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use proto::appends::Received;
use proto::codec::SizedCodec;
use proto::peer::peer_server::{Peer, PeerServer};
use proto::peer::{AppendRequest, AppendResponse};
use proto::unary;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody};
use tonic::codegen::Body as _;
use tonic::codegen::http::{Request, Response, header};
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataMap};
use tonic::server::NamedService;

use super::caller::Caller;
use super::server::PeerService;
use crate::limits::{PEER_GREETING_BYTES_MAX, PEER_MESSAGE_BYTES_MAX};

/// The peer service on the peer port.
#[derive(Clone)]
pub(super) struct DirectPeer {
    service: Arc<PeerService>,
    others: PeerServer<PeerService>,
}

impl DirectPeer {
    pub(super) fn new(service: Arc<PeerService>) -> DirectPeer {
        let others = PeerServer::from_arc(service.clone())
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
        DirectPeer { service, others }
    }
}

impl NamedService for DirectPeer {
    const NAME: &'static str = <PeerServer<PeerService> as NamedService>::NAME;
}

impl tower::Service<Request<Body>> for DirectPeer {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let method = request.uri().path().rsplit('/').next();
        match method {
            Some("Watch") => {
                return self.others.clone().max_decoding_message_size(PEER_GREETING_BYTES_MAX).call(request);
            }
            // These streams check their caller before they read.
            Some("Append" | "InstallSnapshot") => {}
            _ => {
                if let Err(refused) = self.service.admit(Caller::of_headers(request.headers())) {
                    return Box::pin(async move { Ok(refuse(request.into_body(), refused).await) });
                }
            }
        }
        let service = self.service.clone();
        match method.filter(|_| unary::is_plain(&request)) {
            Some("Append") => Box::pin(async move { Ok(append(&service, request)) }),
            Some("Forward") => Box::pin(async move {
                Ok(unary::call(request, PEER_MESSAGE_BYTES_MAX, |request| service.forward(request)).await)
            }),
            _ => self.others.call(request),
        }
    }
}

/// Drops a request as it arrives, and then answers. An earlier answer would reset the stream while its caller writes.
async fn refuse(mut body: Body, refused: Status) -> Response<Body> {
    while let Some(Ok(_)) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {}
    refused.into_http()
}

fn append(service: &PeerService, request: Request<Body>) -> Response<Body> {
    let (parts, body) = request.into_parts();
    let requests = Received::of(body, PEER_MESSAGE_BYTES_MAX);
    let headers = MetadataMap::from_headers(parts.headers);
    let request = tonic::Request::from_parts(headers, parts.extensions, requests);
    let answers = match service.append_from(request) {
        Ok(answers) => answers,
        Err(refused) => return refused.into_http(),
    };
    let encoder = SizedCodec::<AppendResponse, AppendRequest>::default().encoder();
    let body = EncodeBody::new_server(encoder, answers, None, Default::default(), None);
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(header::CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}
