//! Bodies that a producer has compressed with LZ4. Integers are little endian.
//!
//! | bytes | field |
//! |---|---|
//! | 4, 1, 1 | `184D2204`, flags, largest block |
//! | 0 or 8, 1 | length of the content, checksum |
//! | for each block: 4 and more, 0 or 4 | the block after its length, checksum. The highest bit of the length: not compressed |
//! | 4, 0 or 4 | 0, checksum |
//!
//! The library unpacks only the blocks. Its reader of frames fills 4 MiB for each body of a Java client, and takes an empty block or
//! a missing end for the end of the content.

use lz4_flex::block::decompress_into_with_dict;

const MAGIC: u32 = u32::from_le_bytes(wire::flags::Compression::Lz4.magic());

/// Bits of the flags.
const HAS_DICTIONARY: u8 = 1;
const HAS_LENGTH: u8 = 1 << 3;
const HAS_BLOCK_CHECKSUMS: u8 = 1 << 4;

/// Bit of a block's length: it is not compressed.
const IS_PLAIN: u32 = 1 << 31;
/// One byte of a block stands for at most this many of the content.
const GROWTH_MAX: usize = 255;

/// The content. `None` if it is damaged, or has more than `max` bytes.
pub fn unpack(packed: &[u8], max: usize) -> Option<Vec<u8>> {
    let mut rest = packed;
    let magic = u32::from_le_bytes(*take(&mut rest)?);
    let [flags, _] = *take(&mut rest)?;
    if magic != MAGIC || flags >> 6 != 1 || flags & HAS_DICTIONARY != 0 {
        return None;
    }
    if flags & HAS_LENGTH != 0 {
        take::<8>(&mut rest)?;
    }
    take::<1>(&mut rest)?;
    let mut content = Vec::new();
    loop {
        let length = u32::from_le_bytes(*take(&mut rest)?);
        if length == 0 {
            return Some(content);
        }
        let (block, after) = rest.split_at_checked((length & !IS_PLAIN) as usize)?;
        rest = after;
        match length & IS_PLAIN {
            0 => unpack_block(block, &mut content, max)?,
            _ => append(&mut content, block, max)?,
        }
        if flags & HAS_BLOCK_CHECKSUMS != 0 {
            take::<4>(&mut rest)?;
        }
    }
}

/// A block can repeat what earlier blocks have.
fn unpack_block(block: &[u8], content: &mut Vec<u8>, max: usize) -> Option<()> {
    let mut unpacked = vec![0; block.len().saturating_mul(GROWTH_MAX).min(max - content.len())];
    let length = decompress_into_with_dict(block, &mut unpacked, content).ok()?;
    append(content, &unpacked[..length], max)
}

fn append(content: &mut Vec<u8>, bytes: &[u8], max: usize) -> Option<()> {
    (content.len() + bytes.len() <= max).then(|| content.extend_from_slice(bytes))
}

fn take<'a, const N: usize>(rest: &mut &'a [u8]) -> Option<&'a [u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(first)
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
    const CONTENT: &str = "hello hello hello hello hello and goodbye";

    #[test]
    fn the_content_comes_back() {
        assert_eq!(unpack(&PACKED, CONTENT.len()).as_deref(), Some(CONTENT.as_bytes()));
        let plain = [&PACKED[..7], &[2, 0, 0, 0x80, b'h', b'i', 0, 0, 0, 0]].concat();
        assert_eq!(unpack(&plain, 2).as_deref(), Some(&b"hi"[..]));
    }

    #[test]
    fn empty_blocks_do_not_end_the_content_and_a_block_can_repeat_an_earlier_one() {
        let blocks: [&[u8]; 5] = [
            &[2, 0, 0, 0x80, b'h', b'i'],
            &[0, 0, 0, 0x80],
            &[1, 0, 0, 0, 0],
            &[4, 0, 0, 0, 0, 2, 0, 0],
            &[0; 4],
        ];
        assert_eq!(unpack(&[&PACKED[..7], &blocks.concat()].concat(), 6).as_deref(), Some(&b"hihihi"[..]));
    }

    #[test]
    fn a_damaged_or_huge_body_has_no_content() {
        assert_eq!(unpack(&PACKED, CONTENT.len() - 1), None);
        for end in 0..PACKED.len() - 4 {
            assert_eq!(unpack(&PACKED[..end], 100), None, "{end} bytes");
        }
        for at in 0..PACKED.len() {
            let mut damaged = PACKED;
            damaged[at] ^= 0xff;
            // It may have other content, but never more.
            assert!(unpack(&damaged, 100).is_none_or(|content| content.len() <= 100));
        }
        // The letter is repeated 15 + 2 * 255 + 4 times.
        let long = [&PACKED[..7], &[8, 0, 0, 0, 0x1f, b'a', 1, 0, 255, 255, 0, 0, 0, 0, 0, 0]].concat();
        assert_eq!(unpack(&long, 530), Some(vec![b'a'; 530]));
        assert_eq!(unpack(&long, 529), None);
    }
}
