//! Reads the body of a known user's request. Its bytes count as they arrive, and with their parsed size, until it is answered.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::{Body, HttpBody};
use axum::http::{HeaderMap, StatusCode};
use broker::connections::parsed::{ParsedSize, count_beside};
use broker::connections::usage::{AddressUsage, LimitedResource, Reservation};
use broker::{Broker, Fault};
use bytes::Bytes;
use futures::StreamExt;
use machine::request::RequestError;
use tokio::time::timeout;

use crate::error::ApiError;
use crate::limits::{BODY_FIRST_BYTES_MAX, BODY_UNCOUNTED_BYTES_MAX, BODY_WAIT_MAX};

/// The memory of one request, in the broker's limit.
// A mutex, because the parts of a call share it. They run one after another.
pub struct RequestRoom(Mutex<Reservation>);

impl RequestRoom {
    /// Counts a request with these headers.
    pub fn new(
        broker: &Broker,
        holder: &Arc<AddressUsage>,
        headers: &HeaderMap,
    ) -> Result<RequestRoom, ApiError> {
        let mut room = broker.usage.keep(holder, LimitedResource::RequestBytes, 0);
        count_beside(&mut room, grpc::caller::header_bytes(headers))?;
        Ok(RequestRoom(Mutex::new(room)))
    }

    /// Reads a body. A client that only announces a large one uses no room.
    pub async fn read(&self, body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
        let late = |_| ApiError::with(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body");
        timeout(BODY_WAIT_MAX, self.collect(body, bytes_max)).await.map_err(late)?
    }

    /// Counts the parsed size of JSON. Call it before the parser.
    pub fn measure_json(&self, json: &[u8]) -> Result<(), ApiError> {
        let size = ParsedSize::of_json(json);
        let size = size.map_err(|why| ApiError::with(StatusCode::PAYLOAD_TOO_LARGE, why.to_string()))?;
        Ok(size.count_in(&mut self.room())?)
    }

    /// Releases bytes that another limit counts from now on.
    pub(crate) fn hand_over(&self, bytes: usize) {
        self.room().shrink(bytes);
    }

    async fn collect(&self, body: Body, bytes_max: usize) -> Result<Bytes, ApiError> {
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        check_size(announced, bytes_max)?;
        let mut whole = Vec::with_capacity(announced.min(BODY_FIRST_BYTES_MAX));
        let mut counted = 0;
        let mut parts = body.into_data_stream();
        while let Some(part) = parts.next().await {
            let unreadable =
                |error| Fault::BadRequest(errors::text!("cannot read the request body: {error}"));
            let part = part.map_err(unreadable)?;
            let bytes = whole.len() + part.len();
            check_size(bytes, bytes_max)?;
            if bytes > BODY_UNCOUNTED_BYTES_MAX {
                self.grow(bytes - std::mem::replace(&mut counted, bytes))?;
            }
            whole.extend_from_slice(&part);
        }
        Ok(whole.into())
    }

    fn grow(&self, bytes: usize) -> Result<(), Fault> {
        match self.room().grow(bytes) {
            true => Ok(()),
            false => Err(RequestError::Overloaded(LimitedResource::RequestBytes.exhausted()).into()),
        }
    }

    fn room(&self) -> MutexGuard<'_, Reservation> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), ApiError> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let why = format!("the request body is too large: at most {} MiB are allowed", bytes_max >> 20);
    Err(ApiError::with(StatusCode::PAYLOAD_TOO_LARGE, why))
}
