//! Reads the Protobuf wire format without a schema.
//!
//! See <https://protobuf.dev/programming-guides/encoding>.

use std::ops::Range;

const FIELD_NUMBER_MAX: u32 = (1 << 29) - 1;
const TRUNCATED: Malformed = "the data ends in the middle of a field";

/// Why bytes are not in the wire format.
pub(super) type Malformed = &'static str;

/// The value of one occurrence of a field. Ranges are positions in the reader's whole buffer.
#[derive(Clone, Debug)]
pub(super) enum Value {
    Varint(u64),
    Fixed64(u64),
    Fixed32(u32),
    Delimited(Range<usize>),
    Group(Range<usize>),
}

impl Value {
    /// Returns the bits of a number, and 0 for anything else.
    pub(super) fn bits(&self) -> u64 {
        match *self {
            Self::Varint(bits) | Self::Fixed64(bits) => bits,
            Self::Fixed32(bits) => bits.into(),
            Self::Delimited(_) | Self::Group(_) => 0,
        }
    }

    /// Returns where the contents are, and an empty range for a number.
    pub(super) fn range(&self) -> Range<usize> {
        match self {
            Self::Delimited(range) | Self::Group(range) => range.clone(),
            Self::Varint(_) | Self::Fixed64(_) | Self::Fixed32(_) => 0..0,
        }
    }
}

/// What follows a tag.
pub(super) enum Token {
    Value(Value),
    GroupStart,
    GroupEnd,
}

/// A cursor over part of a buffer.
pub(super) struct Reader<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8], range: Range<usize>) -> Self {
        Self { bytes: &bytes[..range.end], position: range.start }
    }

    pub(super) fn position(&self) -> usize {
        self.position
    }

    pub(super) fn is_empty(&self) -> bool {
        self.position == self.bytes.len()
    }

    /// Reads a field's number and value. A group is scanned to its end.
    pub(super) fn field(&mut self) -> Result<(u32, Value), Malformed> {
        let number = match self.token()? {
            (number, Token::Value(value)) => return Ok((number, value)),
            (number, Token::GroupStart) => number,
            (_, Token::GroupEnd) => return Err("a group ends that has not started"),
        };
        let start = self.position;
        let mut depth = 0_usize;
        loop {
            let end = self.position;
            match self.token()? {
                (_, Token::Value(_)) => {}
                (_, Token::GroupStart) => depth += 1,
                (_, Token::GroupEnd) if depth > 0 => depth -= 1,
                (ended, _) if ended == number => return Ok((number, Value::Group(start..end))),
                _ => return Err("a group ends with another field's number"),
            }
        }
    }

    /// Reads a tag and what belongs to it, without entering or skipping a group.
    pub(super) fn token(&mut self) -> Result<(u32, Token), Malformed> {
        let tag = self.varint()?;
        let Ok(number @ 1..=FIELD_NUMBER_MAX) = u32::try_from(tag >> 3) else {
            return Err("a field number is out of range");
        };
        let token = match tag & 7 {
            0 => Token::Value(Value::Varint(self.varint()?)),
            1 => Token::Value(Value::Fixed64(self.fixed64()?)),
            2 => {
                let length = usize::try_from(self.varint()?).map_err(|_| TRUNCATED)?;
                Token::Value(Value::Delimited(self.skip(length)?))
            }
            3 => Token::GroupStart,
            4 => Token::GroupEnd,
            5 => Token::Value(Value::Fixed32(self.fixed32()?)),
            _ => return Err("a field has an unknown wire type"),
        };
        Ok((number, token))
    }

    pub(super) fn varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err("a varint is longer than 10 bytes")
    }

    pub(super) fn fixed64(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_le_bytes)
    }

    pub(super) fn fixed32(&mut self) -> Result<u32, Malformed> {
        self.array().map(u32::from_le_bytes)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let array = *self.bytes[self.position..].first_chunk().ok_or(TRUNCATED)?;
        self.position += N;
        Ok(array)
    }

    fn skip(&mut self, length: usize) -> Result<Range<usize>, Malformed> {
        if length > self.bytes.len() - self.position {
            return Err(TRUNCATED);
        }
        self.position += length;
        Ok(self.position - length..self.position)
    }
}

/// Decodes a zigzag-encoded integer.
pub(super) fn zigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}
