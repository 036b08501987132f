//! The zig-zag varints used in records, and a cursor that reads them from a slice.
//!
//! Reading never panics or goes out of bounds. Errors are phrases for `BatchError::InvalidRecord`.

/// A description of why a record is malformed.
pub(super) type Problem = &'static str;

const ENDS_EARLY: Problem = "it ends early";
const BAD_VARINT: Problem = "a variable-length integer is too long";

/// A forward-only reader.
#[derive(Clone, Copy)]
pub(super) struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the unread bytes.
    pub(super) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    pub(super) fn byte(&mut self) -> Result<u8, Problem> {
        let (&first, rest) = self.rest.split_first().ok_or(ENDS_EARLY)?;
        self.rest = rest;
        Ok(first)
    }

    #[inline]
    pub(super) fn take(&mut self, bytes: usize) -> Result<&'a [u8], Problem> {
        let (taken, rest) = self.rest.split_at_checked(bytes).ok_or(ENDS_EARLY)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads a signed 32-bit varint of at most five bytes.
    #[inline(always)]
    pub(super) fn varint(&mut self) -> Result<i32, Problem> {
        let raw = u32::try_from(self.unsigned(5)?).map_err(|_| BAD_VARINT)?;
        Ok((raw >> 1).cast_signed() ^ -((raw & 1).cast_signed()))
    }

    /// Reads a signed 64-bit varint of at most ten bytes.
    #[inline(always)]
    pub(super) fn varlong(&mut self) -> Result<i64, Problem> {
        let raw = self.unsigned(10)?;
        Ok((raw >> 1).cast_signed() ^ -((raw & 1).cast_signed()))
    }

    #[inline(always)]
    fn unsigned(&mut self, bytes_max: u32) -> Result<u64, Problem> {
        // Nearly all varints in small records have one or two bytes.
        let (value, rest) = match self.rest {
            [low @ 0..=0x7f, rest @ ..] => (u64::from(*low), rest),
            [low, high @ 0..=0x7f, rest @ ..] => {
                (u64::from(low & 0x7f) | (u64::from(*high) << 7), rest)
            }
            _ => self.long_unsigned(bytes_max)?,
        };
        self.rest = rest;
        Ok(value)
    }

    /// Returns a varint of any length, and the bytes after it.
    fn long_unsigned(mut self, bytes_max: u32) -> Result<(u64, &'a [u8]), Problem> {
        let mut value = 0;
        for position in 0..bytes_max {
            let byte = self.byte()?;
            let part = u64::from(byte & 0x7f);
            let shift = 7 * position;
            // The tenth byte has room for one bit only.
            if (part << shift) >> shift != part {
                return Err(BAD_VARINT);
            }
            value |= part << shift;
            if byte < 0x80 {
                return Ok((value, self.rest));
            }
        }
        Err(BAD_VARINT)
    }
}

/// Maps small magnitudes of either sign to small unsigned numbers.
#[inline]
fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// Returns the encoded size of `value`. Varint and varlong encode an `i32` identically, so this
/// serves both.
#[inline]
pub(super) fn encoded_len(value: i64) -> usize {
    let bits = (zigzag(value) | 1).bit_width();
    bits.div_ceil(7) as usize
}

/// Appends `value` byte by byte, which for so few bytes is faster than a call of `memcpy`.
#[inline(always)]
pub(super) fn push(value: i64, out: &mut Vec<u8>) {
    let mut rest = zigzag(value);
    while rest >= 0x80 {
        out.push((rest & 0x7f) as u8 | 0x80);
        rest >>= 7;
    }
    out.push((rest & 0x7f) as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_of_every_width_round_trip() {
        let mut values =
            vec![0, 1, -1, i64::MAX, i64::MIN, i64::from(i32::MAX), i64::from(i32::MIN)];
        for shift in 0..63 {
            values.extend([1_i64 << shift, -(1_i64 << shift), (1_i64 << shift) - 1]);
        }
        for value in values {
            let mut buffer = Vec::new();
            push(value, &mut buffer);
            let written = buffer.len();
            assert_eq!(written, encoded_len(value), "{value}");
            let mut cursor = Cursor::new(&buffer[..written]);
            assert_eq!(cursor.varlong(), Ok(value));
            assert!(cursor.rest().is_empty());
            if let Ok(small) = i32::try_from(value) {
                assert_eq!(Cursor::new(&buffer[..written]).varint(), Ok(small));
            } else {
                assert!(Cursor::new(&buffer[..written]).varint().is_err(), "{value}");
            }
            for cut in 0..written {
                assert_eq!(Cursor::new(&buffer[..cut]).varlong(), Err(ENDS_EARLY));
            }
        }
    }

    #[test]
    fn unterminated_and_overflowing_varints_are_errors() {
        assert_eq!(Cursor::new(&[0xff; 64]).varint(), Err(BAD_VARINT));
        assert_eq!(Cursor::new(&[0xff; 64]).varlong(), Err(BAD_VARINT));
        // The fifth byte of a varint has room for four bits, the tenth of a varlong for one.
        assert_eq!(Cursor::new(&[0x80, 0x80, 0x80, 0x80, 0x10]).varint(), Err(BAD_VARINT));
        let mut long = [0x80; 10];
        long[9] = 2;
        assert_eq!(Cursor::new(&long).varlong(), Err(BAD_VARINT));
    }
}
