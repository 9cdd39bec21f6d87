//! Bodies that a producer has compressed with LZ4.

use std::io::{self, Read};

use lz4_flex::frame::FrameDecoder;

/// The content. `None` if it is damaged, or has more than `max` bytes.
pub fn unpack(packed: &[u8], max: usize) -> Option<Vec<u8>> {
    let mut content = Vec::new();
    FrameDecoder::new(packed.chain(CutOff)).take(max as u64 + 1).read_to_end(&mut content).ok()?;
    (content.len() <= max).then_some(content)
}

/// Follows a body. The decoder would take an early end of its input for the end of the content.
struct CutOff;

impl Read for CutOff {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::InvalidData.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The output of the program `lz4`.
    const PACKED: [u8; 41] = [
        0x04, 0x22, 0x4d, 0x18, 0x64, 0x40, 0xa7, 0x16, 0x00, 0x00, 0x00, 0x6f, 0x68, 0x65, 0x6c, 0x6c, 0x6f,
        0x20, 0x06, 0x00, 0x05, 0xb0, 0x61, 0x6e, 0x64, 0x20, 0x67, 0x6f, 0x6f, 0x64, 0x62, 0x79, 0x65, 0x00,
        0x00, 0x00, 0x00, 0x00, 0xea, 0x9a, 0x2e,
    ];
    /// The start of a frame whose content has no checksum.
    const NO_CHECKSUM: [u8; 7] = [0x04, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82];
    const CONTENT: &str = "hello hello hello hello hello and goodbye";

    #[test]
    fn the_content_comes_back() {
        assert_eq!(unpack(&PACKED, CONTENT.len()).as_deref(), Some(CONTENT.as_bytes()));
        let plain = [&NO_CHECKSUM[..], &[2, 0, 0, 0x80, b'h', b'i', 0, 0, 0, 0]].concat();
        assert_eq!(unpack(&plain, 2).as_deref(), Some(&b"hi"[..]));
    }

    #[test]
    fn a_damaged_or_huge_body_has_no_content() {
        assert_eq!(unpack(&PACKED, CONTENT.len() - 1), None);
        for end in 0..PACKED.len() {
            assert_eq!(unpack(&PACKED[..end], 100), None, "{end} bytes");
        }
        for at in 0..PACKED.len() {
            let mut damaged = PACKED;
            damaged[at] ^= 0xff;
            assert_eq!(unpack(&damaged, 100), None, "byte {at}");
        }
        // The letter is repeated 15 + 2 * 255 + 4 times.
        let long = [&NO_CHECKSUM[..], &[8, 0, 0, 0, 0x1f, b'a', 1, 0, 255, 255, 0, 0, 0, 0, 0, 0]].concat();
        assert_eq!(unpack(&long, 530), Some(vec![b'a'; 530]));
        assert_eq!(unpack(&long, 529), None);
    }
}
