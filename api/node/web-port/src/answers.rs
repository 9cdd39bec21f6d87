//! Counts the body of an answer until the server has written it. See [`broker::connections::answers`].

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::response::{IntoResponse, Response};
use broker::connections::answers::{AnswerKind, holding};
use broker::connections::usage::{AddressUsage, Reservation, ResourceUsage};
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};

use crate::error::ApiError;

/// An extension of an answer that is not counted here: its route counts it, or all answers share its memory.
#[derive(Clone, Copy)]
pub struct Uncounted;

/// The answer with a counted body, or the refusal if it has no room. A stream counts piece by piece.
pub(crate) fn counted(
    response: Response,
    usage: &Arc<ResourceUsage>,
    holder: &Arc<AddressUsage>,
    kind: AnswerKind,
) -> Response {
    if response.extensions().get::<Uncounted>().is_some() {
        return response;
    }
    let bytes = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    match usage.reserve_answer(holder, bytes, kind) {
        Ok(room) => response.map(|body| Body::new(Counted { body, room })),
        Err(fault) => ApiError::from(fault).into_response(),
    }
}

struct Counted {
    body: Body,
    /// For the bytes that the server has not taken yet.
    room: Reservation,
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        let held = |piece: Bytes| {
            let room = self.room.split_off(piece.len());
            holding(piece, room)
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(held))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
