//! Decompresses message bodies. Clients of RocketMQ 5 compress with gzip, and those of RocketMQ 4 with zlib. The protocol calls both
//! gzip.

use std::io::{ErrorKind, Read};

use flate2::bufread::{MultiGzDecoder, ZlibDecoder};

/// The first bytes of gzip.
pub const GZIP: [u8; 2] = [0x1f, 0x8b];
/// The first byte of zlib.
pub const ZLIB: u8 = 0x78;

/// Whether a body begins like gzip, or like zlib with any size of its window.
pub fn has_header(body: &[u8]) -> bool {
    let Some(&[first, second]) = body.first_chunk() else { return false };
    // The first byte of zlib names deflate and a window of up to 32 KiB. Both bytes together are a multiple of 31.
    let is_zlib = first & 0x8f == 8 && u16::from_be_bytes([first, second]).is_multiple_of(31);
    [first, second] == GZIP || is_zlib
}

/// The whole content of a body. `None` if it has more than `most` bytes, or as for [`start`].
pub fn whole(body: &[u8], most: usize) -> Option<Vec<u8>> {
    start(body, most).and_then(|(plain, is_whole)| is_whole.then_some(plain))
}

/// Decompresses a body, up to `most` bytes. The flag says whether these are all. `None` if it is not compressed, is damaged,
/// or has other bytes after its end. A gzip file can have several members.
pub fn start(body: &[u8], most: usize) -> Option<(Vec<u8>, bool)> {
    // One more than the limit, to see whether there are more.
    let limit = most as u64 + 1;
    let (mut plain, mut rest) = (Vec::new(), body);
    let read = if body.starts_with(&GZIP) {
        MultiGzDecoder::new(&mut rest).take(limit).read_to_end(&mut plain)
    } else if body.first() == Some(&ZLIB) {
        ZlibDecoder::new(&mut rest).take(limit).read_to_end(&mut plain)
    } else {
        return None;
    };
    let is_whole = match read {
        Ok(_) if plain.len() > most => false,
        Ok(_) if rest.is_empty() => true,
        Err(error) if error.kind() == ErrorKind::UnexpectedEof && !plain.is_empty() => false,
        Ok(_) | Err(_) => return None,
    };
    plain.truncate(most);
    Some((plain, is_whole))
}
