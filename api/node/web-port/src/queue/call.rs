//! Admits a request of a producer or consumer, and reads its body. The limits are those of the broker, which gRPC has too.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use broker::caller::ClientLanguage;
use broker::connections::Peer;
use broker::connections::usage::{AddressUsage, LimitedResource, Reservation};
use broker::{Broker, Caller, Fault};
use bytes::Bytes;
use errors::ErrorText;
use machine::request::RequestError;
use serde::de::DeserializeOwned;
use wire::limits::INBOUND_MESSAGE_BYTES_MAX;

use super::Route;
use crate::Admission;
use crate::asking::{self, caller, known};
use crate::connection::HttpConnection;
use crate::error::ApiError;
use crate::limits::{CLIENT_ID_BYTES_MAX, QUEUE_CALL_TIMEOUT};
use crate::meaning::CLIENT_ID;
use crate::request_room::RequestRoom;

/// An admitted request of a known user. Its permissions are not checked yet.
pub struct Call {
    /// Whether the request has no client id, and so has the one of its address.
    pub shares_id: bool,
    pub broker: Arc<Broker>,
    pub caller: Caller,
    /// The usage of its address.
    pub holder: Arc<AddressUsage>,
    /// Counts its bytes.
    pub room: RequestRoom,
    _request: Reservation,
}

/// The error for bad input.
pub fn invalid(why: impl Into<ErrorText>) -> ApiError {
    Fault::BadRequest(why.into()).into()
}

impl Call {
    /// Checks the credentials first: only a known user gets one of the broker's connections.
    pub(super) fn admit(
        admission: &Admission,
        connection: &HttpConnection,
        peer: &Peer,
        headers: &HeaderMap,
        route: Route,
    ) -> Result<Call, ApiError> {
        let broker = admission.edge()?;
        // The polls of a stopping node end at once. A worker that got empty answers would spin, and stay with this node.
        if broker.closing.is_cancelled() {
            return Err(Fault::from(RequestError::Stopping).into());
        }
        let asking = asking::asked(admission, &broker, headers, peer).asking;
        known(&broker, &asking)?;
        let peer = connection.join(&broker)?;
        let _request = broker.usage.reserve(Some(&peer), LimitedResource::Requests, 1)?;
        let room = RequestRoom::new(&broker, &peer.holder, headers)?;
        let Caller { trace, is_own, .. } = grpc::caller::of_headers(headers, None);
        let client_id = headers.get(CLIENT_ID).and_then(|id| str::from_utf8(id.as_bytes()).ok());
        let client_id = client_id.unwrap_or_default().to_owned();
        let shares_id = client_id.is_empty();
        let client_id = match client_id.len() {
            0 => format!("http@{}", peer.address.ip().to_canonical()),
            1..=CLIENT_ID_BYTES_MAX => client_id,
            _ => return Err(invalid(format!("x-mq-client-id can have at most {CLIENT_ID_BYTES_MAX} bytes"))),
        };
        // The time limit of a receive follows from its wait.
        let timeout = (route != Route::Receive).then_some(QUEUE_CALL_TIMEOUT);
        let holder = peer.holder.clone();
        let language = if is_own { ClientLanguage::Own } else { ClientLanguage::Http };
        let caller =
            Caller { client_id, language, is_own, trace, timeout, peer: Some(peer), ..caller(&asking) };
        Ok(Call { broker, caller, shares_id, holder, room, _request })
    }

    /// Reads a request whose body is a JSON object.
    pub async fn json<T: DeserializeOwned>(&self, request: Request) -> Result<T, ApiError> {
        // To ignore `?acknowledge=` would store results without their acknowledgement.
        if request.uri().query().is_some_and(|query| !query.is_empty()) {
            return Err(invalid("this call has no query parameters: put its fields into the JSON body"));
        }
        let body = self.body(request.into_body()).await?;
        // Serde would also read the fields from a list, by their order.
        if !body.trim_ascii_start().starts_with(b"{") {
            return Err(invalid("the body is not a JSON object: see /api/v1/openapi.json"));
        }
        self.room.measure_json(&body)?;
        serde_json::from_slice(&body).map_err(|error| invalid(format!("invalid request body: {error}")))
    }

    /// Reads a request body.
    pub async fn body(&self, body: Body) -> Result<Bytes, ApiError> {
        self.room.read(body, INBOUND_MESSAGE_BYTES_MAX).await
    }
}
