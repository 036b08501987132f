//! How an event identifies its schema, in the wire format of Confluent's serializers.
//!
//! The identifier is a prefix of the key or value, or else the header [`KEY_SCHEMA_HEADER`] or
//! [`VALUE_SCHEMA_HEADER`]. It is a zero byte and a big-endian ID of four bytes, or a byte 1 and a
//! GUID of 16 bytes. For Protobuf, the message indexes follow it.

mod names;

use std::fmt;

/// The header that identifies the schema of an event's key.
pub const KEY_SCHEMA_HEADER: &str = "__key_schema_id";
/// The header that identifies the schema of an event's value.
pub const VALUE_SCHEMA_HEADER: &str = "__value_schema_id";
/// The version number that means a subject's latest version.
pub const LATEST_VERSION: i32 = -1;

/// The maximum number of permanently deleted schemas in one message of `SchemaIdService`.
pub const REMOVED_PER_MESSAGE_MAX: usize = 1_000;

/// The identifier of a registered schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaKey {
    /// The schema's ID.
    Id(i32),
    /// The schema's GUID.
    Guid(Guid),
}

impl SchemaKey {
    /// Splits a prefixed value, or a schema header's value, into the identifier and what follows.
    #[inline]
    pub fn split(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => {
                rest.split_first_chunk().map(|(id, rest)| (Self::Id(i32::from_be_bytes(*id)), rest))
            }
            (1, rest) => rest.split_first_chunk().map(|(id, rest)| (Self::Guid(Guid(*id)), rest)),
            _ => None,
        }
    }

    /// Appends the identifier in the form that [`split`](Self::split) reads.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Self::Id(id) => {
                out.push(0);
                out.extend(id.to_be_bytes());
            }
            Self::Guid(Guid(guid)) => {
                out.push(1);
                out.extend(guid);
            }
        }
    }
}

impl fmt::Display for SchemaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value that identifies its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    /// The schema.
    pub schema: SchemaKey,
    /// What follows the identifier in a header: Protobuf's message indexes. Empty with a prefix.
    pub header_suffix: &'a [u8],
    /// The data, without the prefix.
    pub data: &'a [u8],
}

impl<'a> Framed<'a> {
    /// Finds the schema of `data`. `header` is the value of the last schema header, and takes
    /// precedence. A prefix can only be an ID, because other data often begins with a byte 1.
    #[inline]
    pub fn parse(header: Option<&'a [u8]>, data: &'a [u8]) -> Option<Self> {
        if let Some(header) = header {
            let (schema, header_suffix) = SchemaKey::split(header)?;
            return Some(Self { schema, header_suffix, data });
        }
        match SchemaKey::split(data)? {
            (schema @ SchemaKey::Id(_), data) => Some(Self { schema, header_suffix: &[], data }),
            (SchemaKey::Guid(_), _) => None,
        }
    }

    /// Returns everything that follows the identifier, as if it had been a prefix.
    pub fn payload(&self) -> std::borrow::Cow<'a, [u8]> {
        match self.header_suffix {
            [] => self.data.into(),
            suffix => [suffix, self.data].concat().into(),
        }
    }
}

/// A schema's UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    /// Parses 32 hexadecimal digits, with or without hyphens.
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.replace('-', "");
        let is_valid = digits.len() == 32 && digits.bytes().all(|it| it.is_ascii_hexdigit());
        let number = u128::from_str_radix(&digits, 16).ok().filter(|_| is_valid)?;
        Some(Self(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            let hyphen = if matches!(index, 4 | 6 | 8 | 10) { "-" } else { "" };
            write!(f, "{hyphen}{byte:02x}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_is_a_zero_byte_and_a_big_endian_id() {
        let framed = Framed::parse(None, b"\0\0\0\x01\x02data").unwrap();
        assert_eq!((framed.schema, &*framed.payload()), (SchemaKey::Id(258), &b"data"[..]));
        for plain in [&b""[..], b"\0\0\0\0", b"{\"a\":1}", &[1; 20]] {
            assert_eq!(Framed::parse(None, plain), None);
        }
    }

    #[test]
    fn header_takes_precedence_and_carries_the_message_indexes() {
        let guid = Guid::parse("00010203-0405-0607-0809-0A0B0C0D0E0F").unwrap();
        assert_eq!(guid.to_string(), "00010203-0405-0607-0809-0a0b0c0d0e0f");
        let mut header = Vec::new();
        SchemaKey::Guid(guid).write(&mut header);
        header.push(0);
        let framed = Framed::parse(Some(&header), b"\0\0\0\0\x07").unwrap();
        assert_eq!(framed.schema, SchemaKey::Guid(guid));
        assert_eq!(&*framed.payload(), b"\0\0\0\0\0\x07");
        assert_eq!(Framed::parse(Some(&header[..16]), b"\0\0\0\0\x07"), None);
    }

    #[test]
    fn guid_needs_exactly_32_hexadecimal_digits() {
        for text in ["", "1", "+0010203040506070809000000000000", &"g".repeat(32), &"0".repeat(33)]
        {
            assert_eq!(Guid::parse(text), None, "{text}");
        }
    }
}
