//! The flags of a message of RocketMQ 4 that an export keeps. A record has them in the property [`PROPERTY`].

use std::fmt;

/// The reserved property with a message's `flag` and bits of its `sysFlag`, as two numbers.
pub const PROPERTY: &str = "MQ2_FLAG";

/// Bit of `sysFlag`: the body is compressed.
pub const COMPRESSED: i32 = 1;
/// Bits of `sysFlag`: the compression. 0 and 3 are zlib, which the newer protocol calls gzip.
pub const COMPRESSION: i32 = 7 << 8;
/// One value of the compression.
pub const LZ4: i32 = 1 << 8;
/// Another one.
pub const ZSTD: i32 = 2 << 8;

/// A compression that only clients of RocketMQ 4 can undo.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// The frame format of LZ4.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// The compression of a body with this `sysFlag`. `None` for a plain body, and for zlib.
    pub fn of(sys_flag: i32) -> Option<Compression> {
        let bits = sys_flag & (COMPRESSED | COMPRESSION);
        [Compression::Lz4, Compression::Zstd].into_iter().find(|it| it.bits() == bits)
    }

    /// The compression with this [`name`](Compression::name).
    pub fn named(name: &str) -> Option<Compression> {
        [Compression::Lz4, Compression::Zstd].into_iter().find(|it| it.name().eq_ignore_ascii_case(name))
    }

    /// Its name in a file.
    pub fn name(self) -> &'static str {
        match self {
            Compression::Lz4 => "lz4",
            Compression::Zstd => "zstd",
        }
    }

    /// The first bytes of each of its frames.
    pub const fn magic(self) -> [u8; 4] {
        match self {
            Compression::Lz4 => [0x04, 0x22, 0x4d, 0x18],
            Compression::Zstd => [0x28, 0xb5, 0x2f, 0xfd],
        }
    }

    fn bits(self) -> i32 {
        match self {
            Compression::Lz4 => COMPRESSED | LZ4,
            Compression::Zstd => COMPRESSED | ZSTD,
        }
    }
}

/// The flags that a producer has chosen. They are displayed as the value of [`PROPERTY`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Flags {
    /// A number of the application.
    pub flag: i32,
    /// The compression of the stored body.
    pub compression: Option<Compression>,
}

impl Flags {
    /// Reads the value of [`PROPERTY`], and drops all other bits. `None` if the value is malformed, or if nothing remains.
    pub fn parse(value: &str) -> Option<Flags> {
        let (flag, sys_flag) = value.split_once(' ')?;
        let flags = Flags { flag: flag.parse().ok()?, compression: Compression::of(sys_flag.parse().ok()?) };
        (flags != Flags::default()).then_some(flags)
    }

    /// The flags among the properties of a message.
    pub fn among(properties: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Option<Flags> {
        let (_, value) = properties.into_iter().find(|(name, _)| name.as_ref() == PROPERTY)?;
        Flags::parse(value.as_ref())
    }

    /// Drops a compression that the body does not have, as after an edit of an exported row. A client of RocketMQ 4 that cannot
    /// decompress a body skips the later messages of that pull, too. `None` if nothing remains.
    pub fn for_body(self, body: &[u8]) -> Option<Flags> {
        let flags =
            Flags { compression: self.compression.filter(|it| body.starts_with(&it.magic())), ..self };
        (flags != Flags::default()).then_some(flags)
    }

    /// The flags in the two fields of a message of the admin API.
    pub fn of_fields(flag: Option<i32>, compression: Option<&str>) -> Flags {
        Flags { flag: flag.unwrap_or(0), compression: compression.and_then(Compression::named) }
    }

    /// The field `rocketmq_flag`. `None` for 0, which a message without a flag has.
    pub fn flag_field(self) -> Option<i32> {
        (self.flag != 0).then_some(self.flag)
    }

    /// The field `rocketmq_compression`.
    pub fn compression_field(self) -> Option<String> {
        self.compression.map(|it| it.name().to_owned())
    }

    /// The name and the value of their property.
    pub fn property(self) -> (String, String) {
        (PROPERTY.to_owned(), self.to_string())
    }
}

impl fmt::Display for Flags {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.flag, self.compression.map_or(0, Compression::bits))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flag_and_a_compression_that_a_record_cannot_name_are_kept() {
        let kept = |value| Flags::parse(value).map(|flags| flags.to_string());
        for (value, expected) in [("-7 0", "-7 0"), ("0 257", "0 257"), ("7 523", "7 513"), ("7 769", "7 0")]
        {
            assert_eq!(kept(value).as_deref(), Some(expected));
        }
        for value in ["", "7", "0 0", "0 256", "0 768", "0 8", "7 0\u{2}TAGS\u{1}x", "10.0.0.1:8081"] {
            assert_eq!(kept(value), None, "{value:?}");
        }
    }

    #[test]
    fn a_compression_needs_a_body_that_begins_with_its_frame() {
        let kept = |value, body| Flags::parse(value)?.for_body(body).map(|flags| flags.to_string());
        let zstd: &[u8] = b"\x28\xb5\x2f\xfd...";
        assert_eq!(kept("7 513", zstd).as_deref(), Some("7 513"));
        assert_eq!(kept("7 257", zstd).as_deref(), Some("7 0"));
        assert_eq!(kept("0 513", b"redacted"), None);
    }
}
