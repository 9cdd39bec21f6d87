//! Message ids and addresses, which a record of version 2 stores as bytes instead of text. A text is packed only if it comes
//! back unchanged.

use std::net::SocketAddrV4;

/// The bytes of a packed message id.
pub(super) const ID_BYTES: usize = 16;
/// The bytes of a packed address: IPv4, then the port, big endian.
pub(super) const ADDRESS_BYTES: usize = 6;
/// The ids of RocketMQ 5 begin with their version.
const ID_VERSION: &str = "01";
/// 2021-01-01 in milliseconds since 1970. These ids count their seconds from this time.
const ID_EPOCH_MS: u64 = 1_609_459_200_000;
/// The longest unpacked text: an id with its version.
const TEXT_BYTES_MAX: usize = ID_VERSION.len() + 2 * ID_BYTES;
const DIGITS: &[u8; 16] = b"0123456789ABCDEF";

/// A text of a record.
#[derive(Clone, Copy, Debug)]
pub enum Text<'a> {
    /// Stored as it is.
    Plain(&'a str),
    /// Stored packed: ASCII characters, and their number.
    Unpacked([u8; TEXT_BYTES_MAX], usize),
}

impl Text<'_> {
    /// Its bytes, in UTF-8.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Text::Plain(text) => text.as_bytes(),
            Text::Unpacked(bytes, length) => &bytes[..*length],
        }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        match self {
            Text::Plain(text) => text,
            Text::Unpacked(..) => str::from_utf8(self.as_bytes()).expect("digits, dots and colons"),
        }
    }
}

/// A host of a record. Many readers never need its text.
#[derive(Clone, Copy, Debug)]
pub enum Host<'a> {
    /// Stored as it is.
    Plain(&'a str),
    /// An IPv4 address, then the port, big endian.
    Address([u8; ADDRESS_BYTES]),
}

impl<'a> Host<'a> {
    /// The text that was stored.
    #[inline]
    pub fn text(self) -> Text<'a> {
        match self {
            Host::Plain(text) => Text::Plain(text),
            Host::Address(address) => unpack_address(address),
        }
    }
}

/// A message id of 32 uppercase hexadecimal digits.
#[derive(Clone, Copy)]
pub(super) struct PackedId {
    pub bytes: [u8; ID_BYTES],
    /// Whether [`ID_VERSION`] stands before the digits.
    pub has_version: bool,
}

impl PackedId {
    /// `None` for an id of any other form.
    pub(super) fn of(id: &str) -> Option<PackedId> {
        let has_version = id.len() == TEXT_BYTES_MAX;
        let digits = if has_version { id.strip_prefix(ID_VERSION)? } else { id }.as_bytes();
        if digits.len() != 2 * ID_BYTES {
            return None;
        }
        let value = |digit: u8| match digit {
            b'0'..=b'9' => Some(digit - b'0'),
            b'A'..=b'F' => Some(digit - b'A' + 10),
            _ => None,
        };
        let mut bytes = [0; ID_BYTES];
        for (byte, pair) in bytes.iter_mut().zip(digits.as_chunks::<2>().0) {
            *byte = value(pair[0])? << 4 | value(pair[1])?;
        }
        Some(PackedId { bytes, has_version })
    }

    #[inline]
    pub(super) fn text(&self) -> Text<'static> {
        let mut text = [0; TEXT_BYTES_MAX];
        let start = if self.has_version { ID_VERSION.len() } else { 0 };
        text[..ID_VERSION.len()].copy_from_slice(ID_VERSION.as_bytes());
        let number = u128::from_be_bytes(self.bytes);
        let digits = [96, 64, 32, 0].map(|shift| hex_digits((number >> shift) as u32));
        text[start..][..2 * ID_BYTES].copy_from_slice(digits.as_flattened());
        Text::Unpacked(text, start + 2 * ID_BYTES)
    }

    /// The second in which the id was made, in milliseconds since 1970. 0 for an id without a version, which does not tell it.
    pub(super) fn made_ms(&self) -> u64 {
        let seconds = (u128::from_be_bytes(self.bytes) >> 32) as u32;
        if self.has_version { ID_EPOCH_MS + u64::from(seconds) * 1_000 } else { 0 }
    }
}

/// The uppercase hexadecimal digits of a number. All eight are computed at once, each in one byte of a word.
#[inline]
fn hex_digits(number: u32) -> [u8; 8] {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    let mut values = u64::from(number);
    values = (values | values << 16) & 0x0000_ffff_0000_ffff;
    values = (values | values << 8) & 0x00ff_00ff_00ff_00ff;
    values = (values | values << 4) & 0x0f0f_0f0f_0f0f_0f0f;
    // Adding 6 carries into the fifth bit from 10 on. Seven characters lie between `9` and `A`.
    let letters = ((values + 6 * EACH_BYTE) >> 4) & EACH_BYTE;
    (values + u64::from(b'0') * EACH_BYTE + 7 * letters).to_be_bytes()
}

/// `None` unless the text is an IPv4 address with a port, in its shortest form.
pub(super) fn pack_address(text: &str) -> Option<[u8; ADDRESS_BYTES]> {
    let address: SocketAddrV4 = text.parse().ok()?;
    let ([a, b, c, d], [high, low]) = (address.ip().octets(), address.port().to_be_bytes());
    Some([a, b, c, d, high, low]).filter(|packed| unpack_address(*packed).as_bytes() == text.as_bytes())
}

fn unpack_address([a, b, c, d, high, low]: [u8; ADDRESS_BYTES]) -> Text<'static> {
    let (mut text, mut length) = ([0; TEXT_BYTES_MAX], 0);
    let numbers = [a.into(), b.into(), c.into(), d.into(), u16::from_be_bytes([high, low])];
    for (mut number, separator) in numbers.into_iter().zip(b"...: ") {
        let digits = number.max(1).ilog10() as usize + 1;
        for digit in text[length..length + digits].iter_mut().rev() {
            *digit = DIGITS[usize::from(number % 10)];
            number /= 10;
        }
        text[length + digits] = *separator;
        length += digits + 1;
    }
    Text::Unpacked(text, length - 1)
}
