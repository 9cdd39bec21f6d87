//! A short way for the calls that peers make most: appends, and forwarded commands. tonic answers the others.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::future::BoxFuture;
use proto::appends::Received;
use proto::codec::SizedCodec;
use proto::peer::peer_server::{Peer, PeerServer};
use proto::peer::{AppendRequest, AppendResponse};
use proto::unary;
use tonic::body::Body;
use tonic::codec::{Codec, EncodeBody};
use tonic::codegen::http::{Request, Response, header};
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataMap};
use tonic::server::NamedService;

use super::server::PeerService;
use crate::limits::PEER_MESSAGE_BYTES_MAX;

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
        let method = request.uri().path().rsplit('/').next().filter(|_| unary::is_plain(&request));
        let service = self.service.clone();
        match method {
            Some("Append") => Box::pin(async move { Ok(append(&service, request)) }),
            Some("Forward") => Box::pin(async move {
                Ok(unary::call(request, PEER_MESSAGE_BYTES_MAX, |request| service.forward(request)).await)
            }),
            _ => self.others.call(request),
        }
    }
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
