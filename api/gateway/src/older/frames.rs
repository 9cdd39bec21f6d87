//! Splits a connection of RocketMQ 4 into frames, and reads the three numbers of a header that the gateway needs.
//!
//! A frame is its length (4 bytes), the form of its header (1), the header's length (3), the header, and a body.

use std::io;

use bytes::{Buf, BytesMut};
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::limits::{FRAME_BYTES_MAX, READ_BYTES};

const JSON: u8 = 0;
const COMPACT: u8 = 1;
const ANSWER: i32 = 1;
const ONE_WAY: i32 = 2;

/// The start of a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Head {
    /// The kind of a request.
    pub code: i32,
    /// Pairs a request with its answer.
    pub opaque: i32,
    flag: i32,
}

impl Head {
    /// Whether the frame answers a request.
    pub fn is_answer(self) -> bool {
        self.flag & ANSWER != 0
    }

    /// Whether the frame is a request that gets an answer.
    pub fn wants_answer(self) -> bool {
        self.flag & (ANSWER | ONE_WAY) == 0
    }

    fn of(frame: &[u8]) -> Option<Head> {
        let ([_, _, _, _, form, one, two, three], rest) = frame.split_first_chunk()?;
        let header = rest.get(..u32::from_be_bytes([0, *one, *two, *three]) as usize)?;
        match *form {
            JSON => serde_json::from_slice(header).ok(),
            // Code (2 bytes), language (1), version (2), opaque (4), flag (4).
            COMPACT => {
                let mut fields = header.get(..13)?;
                let code = fields.get_i16().into();
                fields.advance(3);
                Some(Head { code, opaque: fields.get_i32(), flag: fields.get_i32() })
            }
            _ => None,
        }
    }
}

/// The received bytes of the next frames.
#[derive(Debug, Default)]
pub struct Frames(BytesMut);

impl Frames {
    /// Reads more bytes. Returns whether the connection is still open. Nothing is lost if the future is dropped.
    ///
    /// # Errors
    /// Those of the connection.
    pub async fn read(&mut self, from: &mut (impl AsyncRead + Unpin)) -> io::Result<bool> {
        self.0.reserve(READ_BYTES);
        Ok(from.read_buf(&mut self.0).await? > 0)
    }

    /// The next frame with all its bytes, if it is complete.
    ///
    /// # Errors
    /// The bytes are not a frame.
    pub fn take(&mut self) -> io::Result<Option<(Head, BytesMut)>> {
        let invalid = || io::Error::new(io::ErrorKind::InvalidData, "not a frame of RocketMQ 4");
        let Some(length) = self.0.first_chunk() else { return Ok(None) };
        let whole = length.len() + u32::from_be_bytes(*length) as usize;
        if whole > length.len() + FRAME_BYTES_MAX {
            return Err(invalid());
        }
        if self.0.len() < whole {
            return Ok(None);
        }
        let frame = self.0.split_to(whole);
        if whole > 2 * READ_BYTES {
            // The connection must not keep the memory of a large frame.
            self.0 = BytesMut::from(&self.0[..]);
        }
        Ok(Some((Head::of(&frame).ok_or_else(invalid)?, frame)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(form: u8, header: &[u8]) -> Vec<u8> {
        let length = header.len() as u8;
        [&[0, 0, 0, 8 + length, form, 0, 0, length][..], header, b"body"].concat()
    }

    #[tokio::test]
    async fn both_forms_are_read_however_they_come() {
        let json = frame(JSON, br#"{"code":310,"extFields":{"opaque":"1"},"flag":2,"opaque":-5}"#);
        let compact = frame(COMPACT, &[1, 54, 0, 1, 145, 0, 0, 0, 9, 0, 0, 0, 1, 0, 0]);
        let bytes = [&json[..], &compact].concat();
        for size in 1..=bytes.len() {
            let (mut frames, mut taken) = (Frames::default(), Vec::new());
            for mut piece in bytes.chunks(size) {
                assert!(frames.read(&mut piece).await.unwrap());
                while let Some((head, frame)) = frames.take().unwrap() {
                    taken.push((head, frame.to_vec()));
                }
            }
            let heads = [Head { code: 310, opaque: -5, flag: 2 }, Head { code: 310, opaque: 9, flag: 1 }];
            assert_eq!(taken, [(heads[0], json.clone()), (heads[1], compact.clone())]);
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        let cut_header = vec![0, 0, 0, 4, JSON, 0, 0, 9];
        for bytes in [
            b"PRI *".to_vec(),
            vec![0; 4],
            cut_header,
            frame(JSON, b"{"),
            frame(COMPACT, b"x"),
            frame(2, b"{}"),
        ] {
            assert!(Frames(BytesMut::from(&bytes[..])).take().is_err(), "{bytes:?}");
        }
    }
}
