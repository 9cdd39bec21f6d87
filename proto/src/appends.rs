//! Appends between replicas, whose frames are not copied.
//!
//! The bytes are those of an [`AppendRequest`]. But the body of a large frame is a DATA frame of HTTP/2 of its own. So it is
//! sent from the buffer of the sender's log, and the buffer in which it arrives goes to the receiver's log.
//!
//! Small appends are copied. All Raft groups share a connection, so they arrive in one buffer with those of others. The log of a
//! quiet Raft group has its newest frames in memory for hours. Each of them would keep a whole buffer there.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body::{Body as HttpBody, Frame};
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_key, encode_varint, encoded_len_varint,
    key_len,
};
use prost::{DecodeError, Message};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::Status;
use tonic::body::Body;

use crate::framing::{HEADER_BYTES, put_header, read_header};
use crate::peer::AppendRequest;

/// The number of the field `frames`.
const FRAMES: u32 = 5;
/// Smaller parts are copied. That costs less than another DATA frame.
const APART_BYTES_MIN: usize = 16 * 1024;
/// Small appends that are ready at the same time are sent together up to this size.
const TOGETHER_BYTES: usize = 32 * 1024;
/// Capacity of the buffer for small parts. It is shared by several appends.
const BUFFER_BYTES: usize = 4 * 1024;
/// A received append up to this size gets memory of its own. HTTP/2 reads into buffers of 8 KiB or more, so a longer one fills
/// at least half of such a buffer, or arrives in one that was made for it.
const OWN_BYTES_MAX: usize = 4 * 1024;

/// An append, with its frames apart from the other fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Append {
    /// All fields except the frames.
    pub fields: AppendRequest,
    /// The frames. Each is in two parts, one after the other. The second one can be empty.
    pub frames: Vec<(Bytes, Bytes)>,
}

impl From<AppendRequest> for Append {
    fn from(mut fields: AppendRequest) -> Append {
        let frames = std::mem::take(&mut fields.frames);
        Append { fields, frames: frames.into_iter().map(|frame| (frame, Bytes::new())).collect() }
    }
}

impl Append {
    fn encoded_len(&self) -> usize {
        let frames = self.frames.iter().map(|(first, second)| {
            let len = first.len() + second.len();
            key_len(FRAMES) + encoded_len_varint(len as u64) + len
        });
        self.fields.encoded_len() + frames.sum::<usize>()
    }

    /// Decodes all of `from`, without a copy of its frames.
    ///
    /// # Errors
    /// The bytes are not an append.
    pub fn decode(from: &mut impl Buf) -> Result<Append, Status> {
        let malformed = |error: DecodeError| Status::internal(error.to_string());
        let mut append = Append::default();
        while from.has_remaining() {
            let (tag, wire_type) = decode_key(from).map_err(malformed)?;
            if (tag, wire_type) != (FRAMES, WireType::LengthDelimited) {
                let merged = append.fields.merge_field(tag, wire_type, from, DecodeContext::default());
                merged.map_err(malformed)?;
                continue;
            }
            let len = decode_varint(from).map_err(malformed)?;
            if len > from.remaining() as u64 {
                return Err(Status::internal("a frame is longer than its append"));
            }
            let (len, at_hand) = (len as usize, from.chunk().len());
            let first = from.copy_to_bytes(len.min(at_hand));
            let second = from.copy_to_bytes(len - first.len());
            append.frames.push((first, second));
        }
        Ok(append)
    }
}

/// The body of a call that sends appends. It ends with the channel.
pub fn sent(appends: mpsc::Receiver<Append>) -> Body {
    Body::new(Sent { appends, encoded: Encoded::default() })
}

struct Sent {
    appends: mpsc::Receiver<Append>,
    encoded: Encoded,
}

/// Messages with their headers, in pieces that are ready to be sent.
#[derive(Default)]
pub struct Encoded {
    /// To be sent first.
    pieces: VecDeque<Bytes>,
    /// The small parts after them.
    joined: BytesMut,
}

impl Encoded {
    /// Adds any message. All of it is copied.
    pub fn add_message(&mut self, message: &impl Message) {
        let len = message.encoded_len();
        self.make_room(HEADER_BYTES + len);
        put_header(len, &mut self.joined);
        message.encode_raw(&mut self.joined);
    }

    /// Takes all pieces out.
    pub fn take(&mut self) -> Vec<Bytes> {
        self.end_joined();
        self.pieces.drain(..).collect()
    }

    fn make_room(&mut self, bytes: usize) {
        if self.joined.capacity() - self.joined.len() < bytes {
            self.joined.reserve(bytes.max(BUFFER_BYTES));
        }
    }

    /// Adds an append.
    pub fn add_append(&mut self, append: Append) {
        self.make_room(HEADER_BYTES + append.fields.encoded_len());
        put_header(append.encoded_len(), &mut self.joined);
        append.fields.encode_raw(&mut self.joined);
        for (first, second) in append.frames {
            encode_key(FRAMES, WireType::LengthDelimited, &mut self.joined);
            encode_varint((first.len() + second.len()) as u64, &mut self.joined);
            self.add_part(first);
            self.add_part(second);
        }
        if self.joined.len() >= TOGETHER_BYTES {
            self.end_joined();
        }
    }

    fn add_part(&mut self, part: Bytes) {
        if part.len() < APART_BYTES_MIN {
            self.joined.extend_from_slice(&part);
            return;
        }
        self.end_joined();
        self.pieces.push_back(part);
    }

    fn end_joined(&mut self) {
        if !self.joined.is_empty() {
            self.pieces.push_back(self.joined.split().freeze());
        }
    }
}

impl HttpBody for Sent {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(piece) = self.encoded.pieces.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            match self.appends.poll_recv(context) {
                Poll::Ready(Some(append)) => self.encoded.add_append(append),
                Poll::Pending if self.encoded.joined.is_empty() => return Poll::Pending,
                Poll::Ready(None) if self.encoded.joined.is_empty() => return Poll::Ready(None),
                Poll::Pending | Poll::Ready(None) => self.encoded.end_joined(),
            }
        }
    }
}

/// Received bytes, in the pieces in which they arrived. None of them is empty.
#[derive(Default)]
struct Pieces {
    pieces: VecDeque<Bytes>,
    len: usize,
}

impl Pieces {
    fn push(&mut self, piece: Bytes) {
        if !piece.is_empty() {
            self.len += piece.len();
            self.pieces.push_back(piece);
        }
    }

    /// Takes the next bytes out, in memory of their own.
    fn copied(&mut self, len: usize) -> Bytes {
        let mut own = BytesMut::with_capacity(len);
        own.put(self.take(len));
        own.freeze()
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.len
    }

    fn chunk(&self) -> &[u8] {
        match self.pieces.front() {
            Some(piece) => piece,
            None => &[],
        }
    }

    fn advance(&mut self, count: usize) {
        assert!(count <= self.len, "expected {count} bytes, got {}", self.len);
        self.len -= count;
        let mut left = count;
        while left > 0 {
            let Some(first) = self.pieces.front_mut() else { return };
            let some = left.min(first.len());
            first.advance(some);
            left -= some;
            if first.is_empty() {
                self.pieces.pop_front();
            }
        }
    }

    /// Copies only if the bytes are in several pieces.
    fn copy_to_bytes(&mut self, len: usize) -> Bytes {
        if self.chunk().len() >= len {
            let bytes = self.pieces.front().map(|piece| piece.slice(..len)).unwrap_or_default();
            self.advance(len);
            return bytes;
        }
        self.copied(len)
    }
}

/// The appends of a call, as they arrive. They must not be compressed.
pub struct Received {
    body: Body,
    pieces: Pieces,
    /// The length of the next append, once its header has arrived.
    next_len: Option<usize>,
    bytes_max: usize,
}

impl Received {
    /// Reads a body. Longer appends than `bytes_max` are an error.
    pub fn of(body: Body, bytes_max: usize) -> Received {
        Received { body, pieces: Pieces::default(), next_len: None, bytes_max }
    }

    /// The next append, if all of it has arrived.
    fn complete(&mut self) -> Result<Option<Append>, Status> {
        let len = match self.next_len {
            Some(len) => len,
            None if self.pieces.remaining() < HEADER_BYTES => return Ok(None),
            None => read_header(&mut self.pieces, self.bytes_max)?,
        };
        self.next_len = Some(len);
        if self.pieces.remaining() < len {
            return Ok(None);
        }
        self.next_len = None;
        if len <= OWN_BYTES_MAX {
            return Append::decode(&mut self.pieces.copied(len)).map(Some);
        }
        Append::decode(&mut (&mut self.pieces).take(len)).map(Some)
    }
}

impl Stream for Received {
    type Item = Result<Append, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Some(append) = self.complete()? {
                return Poll::Ready(Some(Ok(append)));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.pieces.push(frame.into_data().unwrap_or_default()),
                Some(Err(status)) => return Poll::Ready(Some(Err(status))),
                None if self.next_len.is_none() && !self.pieces.has_remaining() => return Poll::Ready(None),
                None => {
                    (self.next_len, self.pieces) = (None, Pieces::default());
                    return Poll::Ready(Some(Err(Status::internal("the message is incomplete"))));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio_stream::StreamExt;

    use super::*;
    use crate::messages::Messages;
    use crate::peer::{Ballot, LogId};

    /// A frame with a header of 64 bytes.
    fn frame(len: usize) -> (Bytes, Bytes) {
        (Bytes::from(vec![1; 64]), Bytes::from(vec![2; len]))
    }

    fn append(lens: &[usize]) -> Append {
        let fields = AppendRequest {
            group: 3,
            vote: Some(Ballot { term: 7, node: 2, committed: true }),
            leader_commit: Some(LogId { term: 7, leader: 2, index: 900 }),
            target: 1,
            ..AppendRequest::default()
        };
        Append { fields, frames: lens.iter().map(|len| frame(*len)).collect() }
    }

    fn appends() -> Vec<Append> {
        let large = APART_BYTES_MIN;
        let lens: [&[usize]; 5] = [&[], &[10], &[large], &[10, large, 0, large + 1, 20], &[]];
        lens.map(append).into()
    }

    /// The request as other code sees it.
    fn request(append: &Append) -> AppendRequest {
        let frames =
            append.frames.iter().map(|(first, second)| Bytes::from([&first[..], &second[..]].concat()));
        AppendRequest { frames: frames.collect(), ..append.fields.clone() }
    }

    async fn pieces(appends: Vec<Append>) -> Vec<Bytes> {
        let (sender, receiver) = mpsc::channel(appends.len());
        for append in appends {
            sender.send(append).await.unwrap();
        }
        drop(sender);
        let (mut body, mut pieces) = (sent(receiver), Vec::new());
        while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await
        {
            pieces.push(frame.unwrap().into_data().unwrap());
        }
        pieces
    }

    /// A body that arrives in these pieces.
    struct Arriving(VecDeque<Bytes>);

    impl HttpBody for Arriving {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _context: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
        }
    }

    fn arriving(pieces: Vec<Bytes>) -> Body {
        Body::new(Arriving(pieces.into()))
    }

    #[tokio::test]
    async fn nodes_that_copy_frames_understand_the_appends() {
        let expected: Vec<_> = appends().iter().map(request).collect();
        let read = Messages::<AppendRequest>::of(arriving(pieces(appends()).await), 1 << 20);
        assert_eq!(read.map(Result::unwrap).collect::<Vec<_>>().await, expected);
    }

    #[tokio::test]
    async fn appends_arrive_whole_however_they_were_cut() {
        let expected: Vec<_> = appends().iter().map(request).collect();
        let bytes = Bytes::from(pieces(appends()).await.concat());
        for size in [1, 7, 64, 1000, APART_BYTES_MIN, bytes.len()] {
            let cut = bytes.chunks(size).map(Bytes::copy_from_slice).collect();
            let read = Received::of(arriving(cut), 1 << 20);
            let read: Vec<_> = read.map(|append| request(&append.unwrap())).collect().await;
            assert_eq!(read, expected, "in pieces of {size} bytes");
        }
    }

    #[tokio::test]
    async fn a_large_frame_is_copied_by_neither_side() {
        let append = append(&[APART_BYTES_MIN, 2 * APART_BYTES_MIN]);
        let mut read = Received::of(arriving(pieces(vec![append.clone()]).await), 1 << 20);
        let read = read.next().await.unwrap().unwrap();
        assert_eq!(read, append);
        for (read, sent) in read.frames.iter().zip(&append.frames) {
            assert_eq!(read.1.as_ptr(), sent.1.as_ptr());
        }
    }

    #[tokio::test]
    async fn a_small_frame_in_memory_keeps_nothing_else_there() {
        let arrived = Bytes::from(pieces(vec![append(&[100]), append(&[200])]).await.concat());
        let mut received = Received::of(arriving(vec![arrived.clone()]), 1 << 20);
        let first = received.next().await.unwrap().unwrap();
        drop(received);
        assert!(arrived.is_unique(), "the frame keeps the buffer in which it arrived");
        assert_eq!(request(&first), request(&append(&[100])));
    }

    #[tokio::test]
    async fn small_appends_are_sent_together() {
        assert_eq!(pieces(vec![append(&[10]), append(&[]), append(&[20, 30])]).await.len(), 1);
    }

    #[tokio::test]
    async fn a_malformed_append_is_an_error() {
        let whole = Bytes::from(pieces(vec![append(&[10])]).await.concat());
        // The length of the frame is in the byte before its 74 bytes.
        let mut too_long = whole.to_vec();
        too_long[whole.len() - 75] += 1;
        for (bytes, error) in [
            (whole.slice(..whole.len() - 1), "incomplete"),
            (whole.slice(..3), "incomplete"),
            (Bytes::from([&[1], &whole[1..]].concat()), "compressed"),
            (Bytes::from_static(&[0, 1, 0, 0, 0]), "at most 1000"),
            (too_long.into(), "longer than its append"),
        ] {
            let read = Received::of(arriving(vec![bytes]), 1000).next().await;
            let status = read.unwrap().unwrap_err();
            assert!(status.message().contains(error), "{status}");
        }
    }
}
