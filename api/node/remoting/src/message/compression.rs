//! Bodies that a producer has compressed. Clients of the newer protocol and old ones know only zlib, so other bodies are compressed
//! again before they are stored. Consumers of this protocol cannot read gzip, so such a body becomes zlib when they get it.

use std::io::{Read, Write};

use flate2::Compression;
use flate2::bufread::GzDecoder;
use flate2::write::ZlibEncoder;
use store::record::BodyEncoding;
use wire::packed::{GZIP, ZLIB};

use super::{bits, lz4, zstd};

/// The checksum and the length at the end of gzip.
const GZIP_TRAILER_BYTES: usize = 8;
/// A header of zlib that allows every deflate stream.
const ZLIB_HEADER: [u8; 2] = [ZLIB, 0x9c];
/// The modulus of both sums in Adler-32.
const ADLER_MODULUS: u32 = 65_521;

/// Whether a body is compressed, but not with zlib. `sys_flag`: see [`bits`].
pub fn needs_zlib(sys_flag: i32) -> bool {
    wire::flags::Compression::of(sys_flag).is_some()
}

/// The same content with zlib. `None` if it is damaged, compressed in another way, or one of both has more than `max` bytes.
pub fn to_zlib(sys_flag: i32, packed: &[u8], max: usize) -> Option<Vec<u8>> {
    let content = match sys_flag & bits::COMPRESSION {
        bits::LZ4 => lz4::unpack(packed, max)?,
        bits::ZSTD => zstd::unpack(packed, max)?,
        _ => return None,
    };
    let mut zlib = ZlibEncoder::new(Vec::with_capacity(packed.len()), Compression::fast());
    zlib.write_all(&content).ok()?;
    zlib.finish().ok().filter(|zlib| zlib.len() <= max)
}

/// Whether a stored body is gzip. The same encoding also stands for zlib.
pub fn is_gzip(encoding: BodyEncoding, body: &[u8]) -> bool {
    encoding == BodyEncoding::Gzip && body.starts_with(&GZIP)
}

/// The deflate stream of a body in gzip, wrapped as zlib. The result is shorter than the body, so it fits wherever the body does.
/// `None` if the body is damaged, has several members, or its content has more than `max` bytes.
pub fn gzip_as_zlib(gzip: &[u8], max: usize) -> Option<Vec<u8>> {
    // The decoder reads the header when it is created.
    let mut decoder = GzDecoder::new(gzip);
    let deflate = &gzip[gzip.len() - decoder.get_ref().len()..];
    let mut content = Vec::new();
    decoder.by_ref().take(max as u64 + 1).read_to_end(&mut content).ok()?;
    if content.len() > max || !decoder.get_ref().is_empty() {
        return None;
    }
    let deflate = &deflate[..deflate.len().checked_sub(GZIP_TRAILER_BYTES)?];
    Some([&ZLIB_HEADER[..], deflate, &adler32(&content).to_be_bytes()[..]].concat())
}

/// The checksum at the end of zlib.
fn adler32(content: &[u8]) -> u32 {
    let (mut low, mut high) = (1, 0);
    for byte in content {
        low = (low + u32::from(*byte)) % ADLER_MODULUS;
        high = (high + low) % ADLER_MODULUS;
    }
    (high << 16) | low
}

#[cfg(test)]
mod tests {
    use flate2::GzBuilder;
    use flate2::read::ZlibDecoder;

    use super::*;

    /// `hi`, from the programs `lz4` and `zstd`.
    const LZ4: &[u8] = &[4, 0x22, 0x4d, 0x18, 0x60, 0x40, 0x82, 2, 0, 0, 0x80, b'h', b'i', 0, 0, 0, 0];
    const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd, 0, 0x58, 0x11, 0, 0, b'h', b'i'];

    #[test]
    fn only_one_whole_member_of_gzip_becomes_zlib() {
        let content = b"hello".repeat(20_000);
        let mut encoder = GzBuilder::new().filename("name").write(Vec::new(), Compression::default());
        encoder.write_all(&content).unwrap();
        let gzip = encoder.finish().unwrap();
        let zlib = gzip_as_zlib(&gzip, content.len()).unwrap();
        assert_eq!(wire::packed::whole(&zlib, content.len()).as_ref(), Some(&content));
        assert!(zlib.starts_with(&ZLIB_HEADER) && zlib.len() < gzip.len());
        assert_eq!(gzip_as_zlib(&gzip, content.len() - 1), None);
        for other in [&gzip.repeat(2)[..], &gzip[..gzip.len() - 1], &GZIP[..]] {
            assert_eq!(gzip_as_zlib(other, content.len()), None);
        }
    }

    #[test]
    fn every_client_can_read_a_compressed_body() {
        for (compression, packed) in [(bits::LZ4, LZ4), (bits::ZSTD, ZSTD)] {
            assert!(needs_zlib(bits::COMPRESSED | compression) && !needs_zlib(compression));
            let zlib = to_zlib(compression, packed, 100).unwrap();
            let mut content = String::new();
            ZlibDecoder::new(&zlib[..]).read_to_string(&mut content).unwrap();
            assert_eq!(content, "hi");
            assert_eq!(to_zlib(compression, packed, 1), None);
        }
        assert!(!needs_zlib(bits::COMPRESSED) && !needs_zlib(bits::COMPRESSED | bits::ZLIB));
        assert_eq!(to_zlib(bits::LZ4, ZSTD, 100), None);
    }
}
