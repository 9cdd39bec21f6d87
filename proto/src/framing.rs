//! How gRPC separates the messages of a body: each one follows a flag for compression and its length.

use bytes::{Buf, BufMut};
use prost::Message;
use tonic::Status;

/// The flag for compression, and the length.
pub const HEADER_BYTES: usize = 5;

/// Writes the header of a message that is not compressed.
pub fn put_header(message_len: usize, to: &mut impl BufMut) {
    to.put_u8(0);
    to.put_u32(message_len as u32);
}

/// Reads a header. Returns the length of its message.
pub(crate) fn read_header(from: &mut impl Buf, bytes_max: usize) -> Result<usize, Status> {
    if from.get_u8() != 0 {
        // gRPC demands this code if the headers do not name the compression.
        return Err(Status::internal("the message is compressed"));
    }
    let len = from.get_u32() as usize;
    if len > bytes_max {
        let error = format!("the message has {len} bytes; at most {bytes_max} are allowed");
        return Err(Status::out_of_range(error));
    }
    Ok(len)
}

/// A message with its header.
pub fn encoded(message: &impl Message) -> Vec<u8> {
    let len = message.encoded_len();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + len);
    put_header(len, &mut bytes);
    message.encode_raw(&mut bytes);
    bytes
}
