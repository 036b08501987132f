//! Reads and writes Kafka's wire types, in the classic and the flexible encoding.
//!
//! Lengths in messages are untrusted. Records are never copied: readers return slices of the
//! message, and writers hold slices of the log.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use uuid::Uuid;

/// A placeholder in a response: the connection sets the real value.
pub(super) const THROTTLE_TIME_MS: i32 = 0;

/// A protocol error. It closes the connection, because the following bytes cannot be trusted.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct ProtocolError(pub(super) &'static str);

const TRUNCATED: ProtocolError = ProtocolError("the message is truncated");

/// Reads a message. Flexible versions encode lengths as varints, and have tagged fields after each
/// structure.
#[derive(Debug)]
pub(super) struct Reader {
    rest: Bytes,
    is_flexible: bool,
    /// The memory that the items of further lists may take.
    list_bytes_left: usize,
}

macro_rules! number {
    ($name:ident, $type:ty, $get:ident) => {
        pub(super) fn $name(&mut self) -> Result<$type, ProtocolError> {
            self.rest.$get().map_err(|_| TRUNCATED)
        }
    };
}

impl Reader {
    pub(super) fn new(rest: Bytes, is_flexible: bool) -> Self {
        Self { rest, is_flexible, list_bytes_left: usize::MAX }
    }

    /// Limits the memory of all lists together. An item can be far larger than its encoding.
    pub(super) fn with_list_bytes_max(self, list_bytes_left: usize) -> Self {
        Self { list_bytes_left, ..self }
    }

    pub(super) fn remaining(&self) -> usize {
        self.rest.len()
    }

    /// Switches the encoding for the rest of the request.
    pub(super) fn with_encoding(self, is_flexible: bool) -> Self {
        Self { is_flexible, ..self }
    }

    number!(i8, i8, try_get_i8);
    number!(i16, i16, try_get_i16);
    number!(i32, i32, try_get_i32);
    number!(i64, i64, try_get_i64);
    number!(f64, f64, try_get_f64);

    pub(super) fn boolean(&mut self) -> Result<bool, ProtocolError> {
        Ok(self.i8()? != 0)
    }

    pub(super) fn uuid(&mut self) -> Result<Uuid, ProtocolError> {
        let (high, low) = (self.i64()?, self.i64()?);
        Ok(Uuid::from_u64_pair(high.cast_unsigned(), low.cast_unsigned()))
    }

    pub(super) fn take(&mut self, length: usize) -> Result<Bytes, ProtocolError> {
        if length > self.rest.len() {
            return Err(TRUNCATED);
        }
        Ok(self.rest.split_to(length))
    }

    fn varint(&mut self) -> Result<u32, ProtocolError> {
        let mut value = 0_u32;
        for shift in (0..35).step_by(7) {
            let byte = self.rest.try_get_u8().map_err(|_| TRUNCATED)?;
            let bits = u32::from(byte & 0x7f);
            value |=
                bits.checked_shl(shift).filter(|it| it >> shift == bits).ok_or(VARINT_TOO_LONG)?;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(VARINT_TOO_LONG)
    }

    /// A length; `None` is null.
    pub(super) fn length(
        &mut self,
        fixed: impl Fn(&mut Self) -> Result<i32, ProtocolError>,
    ) -> Result<Option<usize>, ProtocolError> {
        if self.is_flexible {
            return Ok(self.varint()?.checked_sub(1).map(|length| length as usize));
        }
        match fixed(self)? {
            -1 => Ok(None),
            length => {
                usize::try_from(length).map(Some).map_err(|_| ProtocolError("a length is negative"))
            }
        }
    }

    fn string_bytes(&mut self) -> Result<Option<Bytes>, ProtocolError> {
        let length = self.length(|it| it.i16().map(i32::from))?;
        length.map(|length| self.take(length)).transpose()
    }

    pub(super) fn nullable_string(&mut self) -> Result<Option<String>, ProtocolError> {
        let text = self.string_bytes()?.map(|bytes| String::from_utf8(bytes.into()));
        text.transpose().map_err(|_| ProtocolError("text is not UTF-8"))
    }

    /// Reads free-form text, as opposed to a name, and replaces invalid UTF-8 as Kafka does. Null
    /// becomes an empty string.
    pub(super) fn lossy_string(&mut self) -> Result<String, ProtocolError> {
        Ok(String::from_utf8_lossy(&self.string_bytes()?.unwrap_or_default()).into_owned())
    }

    /// Reads a string, treating null as empty.
    pub(super) fn string(&mut self) -> Result<String, ProtocolError> {
        self.nullable_string().map(Option::unwrap_or_default)
    }

    pub(super) fn nullable_bytes(&mut self) -> Result<Option<Bytes>, ProtocolError> {
        let length = self.length(Self::i32)?;
        length.map(|length| self.take(length)).transpose()
    }

    pub(super) fn bytes(&mut self) -> Result<Bytes, ProtocolError> {
        self.nullable_bytes().map(Option::unwrap_or_default)
    }

    /// Reads a nullable array. Memory grows with the items read, not with the declared length.
    pub(super) fn nullable_list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T, ProtocolError>,
    ) -> Result<Option<Vec<T>>, ProtocolError> {
        let Some(length) = self.length(Self::i32)? else { return Ok(None) };
        if length > self.rest.len() {
            return Err(ProtocolError("an array's length exceeds the remaining bytes"));
        }
        let left = self.list_bytes_left.checked_sub(length.saturating_mul(size_of::<T>()));
        self.list_bytes_left = left.ok_or(ProtocolError("the message has too many items"))?;
        let mut items = Vec::new();
        for _ in 0..length {
            items.push(item(self)?);
        }
        Ok(Some(items))
    }

    /// Reads an array, treating null as empty.
    pub(super) fn list<T>(
        &mut self,
        item: impl FnMut(&mut Self) -> Result<T, ProtocolError>,
    ) -> Result<Vec<T>, ProtocolError> {
        self.nullable_list(item).map(Option::unwrap_or_default)
    }

    /// Skips the tagged fields at the end of a structure.
    pub(super) fn tags(&mut self) -> Result<(), ProtocolError> {
        if self.is_flexible {
            for _ in 0..self.varint()? {
                self.varint()?;
                let length = self.varint()?;
                self.take(length as usize)?;
            }
        }
        Ok(())
    }

    /// Reads the tagged fields at the end of a structure, and returns the one with `tag`.
    pub(super) fn tagged(&mut self, tag: u32) -> Result<Option<Bytes>, ProtocolError> {
        let mut found = None;
        let fields = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..fields {
            let (field_tag, length) = (self.varint()?, self.varint()?);
            let value = self.take(length as usize)?;
            if field_tag == tag {
                found = Some(value);
            }
        }
        Ok(found)
    }
}

const VARINT_TOO_LONG: ProtocolError = ProtocolError("a varint is too long");

/// Writes a message.
#[derive(Debug)]
pub(super) struct Writer {
    /// The finished parts: encoded fields, with slices of the log between them.
    parts: Vec<Bytes>,
    buffer: BytesMut,
    is_flexible: bool,
}

/// A tag, and the function that writes its field.
pub(super) type TaggedField<'a> = (u32, &'a dyn Fn(&mut Writer));

macro_rules! put_number {
    ($name:ident, $type:ty, $put:ident) => {
        pub(super) fn $name(&mut self, value: $type) {
            self.buffer.$put(value);
        }
    };
}

impl Writer {
    pub(super) fn new(is_flexible: bool) -> Self {
        Self { parts: Vec::new(), buffer: BytesMut::with_capacity(256), is_flexible }
    }

    /// Makes room for `bytes` of fields, so that those between batches share one allocation.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.buffer.reserve(bytes);
    }

    put_number!(i8, i8, put_i8);
    put_number!(i16, i16, put_i16);
    put_number!(i32, i32, put_i32);
    put_number!(i64, i64, put_i64);
    put_number!(f64, f64, put_f64);

    pub(super) fn boolean(&mut self, value: bool) {
        self.buffer.put_u8(value.into());
    }

    pub(super) fn uuid(&mut self, id: Uuid) {
        self.buffer.put_slice(id.as_bytes());
    }

    fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.buffer.put_u8(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.buffer.put_u8(value.to_le_bytes()[0]);
    }

    fn length(&mut self, length: Option<usize>) {
        // Responses are limited to far less than `i32::MAX` bytes.
        let length = length.map(|length| i32::try_from(length).unwrap_or(i32::MAX));
        match self.is_flexible {
            true => self.varint(length.map_or(0, |length| length.unsigned_abs() + 1)),
            false => self.buffer.put_i32(length.unwrap_or(-1)),
        }
    }

    pub(super) fn nullable_string(&mut self, text: Option<&str>) {
        // Truncate strings that exceed the length field. Only error messages can be that long.
        let text =
            text.map(|text| &text[..text.floor_char_boundary(i16::MAX.unsigned_abs().into())]);
        match self.is_flexible {
            true => self.length(text.map(str::len)),
            false => self
                .buffer
                .put_i16(text.map_or(-1, |text| i16::try_from(text.len()).unwrap_or(i16::MAX))),
        }
        self.buffer.put_slice(text.unwrap_or_default().as_bytes());
    }

    pub(super) fn string(&mut self, text: &str) {
        self.nullable_string(Some(text));
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.length(Some(bytes.len()));
        self.buffer.put_slice(bytes);
    }

    /// Writes stored batches without copying them.
    pub(super) fn records(&mut self, batches: Vec<Bytes>) {
        self.length(Some(batches.iter().map(Bytes::len).sum()));
        if !batches.is_empty() {
            self.parts.push(self.buffer.split().freeze());
            self.parts.extend(batches);
        }
    }

    pub(super) fn list<T>(
        &mut self,
        items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        mut write: impl FnMut(&mut Self, T),
    ) {
        let items = items.into_iter();
        self.length(Some(items.len()));
        items.for_each(|item| write(self, item));
    }

    pub(super) fn null_list(&mut self) {
        self.length(None);
    }

    /// Ends a structure without tagged fields.
    pub(super) fn tags(&mut self) {
        if self.is_flexible {
            self.buffer.put_u8(0);
        }
    }

    /// Ends a structure with one tagged field.
    pub(super) fn tagged(&mut self, tag: u32, write: impl Fn(&mut Self)) {
        self.tagged_fields(&[(tag, &write)]);
    }

    /// Ends a structure with tagged fields, in ascending order of their tags. Only flexible
    /// versions have tagged fields.
    pub(super) fn tagged_fields(&mut self, fields: &[TaggedField<'_>]) {
        if !self.is_flexible {
            return;
        }
        self.varint(u32::try_from(fields.len()).unwrap_or(u32::MAX));
        for (tag, write) in fields {
            let mut field = Self::new(true);
            write(&mut field);
            debug_assert!(field.parts.is_empty(), "a tagged field holds no records");
            self.varint(*tag);
            self.varint(u32::try_from(field.buffer.len()).unwrap_or(u32::MAX));
            self.buffer.put_slice(&field.buffer);
        }
    }

    /// Returns the fields of a message that has no records.
    pub(super) fn into_fields(self) -> Bytes {
        debug_assert!(self.parts.is_empty(), "the message holds no records");
        self.buffer.freeze()
    }

    /// Returns the frame, with its length prefix.
    pub(super) fn into_frame(mut self) -> Vec<Bytes> {
        self.parts.push(self.buffer.freeze());
        let length: usize = self.parts.iter().map(Bytes::len).sum();
        let length = i32::try_from(length).unwrap_or(i32::MAX);
        let mut frame = vec![Bytes::copy_from_slice(&length.to_be_bytes())];
        frame.extend(self.parts);
        frame
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(is_flexible: bool, write: impl FnOnce(&mut Writer)) -> Bytes {
        let mut writer = Writer::new(is_flexible);
        write(&mut writer);
        let mut whole = Bytes::from(writer.into_frame().concat());
        assert_eq!(whole.get_i32() as usize, whole.len());
        whole
    }

    #[test]
    fn values_round_trip_in_both_encodings() {
        for is_flexible in [false, true] {
            let bytes = written(is_flexible, |out| {
                out.string("orders");
                out.nullable_string(None);
                out.bytes(b"");
                out.list([1, 2, 300], |out, it| {
                    out.i32(it);
                    out.tags();
                });
                out.null_list();
                out.records(vec![Bytes::from_static(b"one"), Bytes::from_static(b"two")]);
                out.boolean(true);
                out.string(&"x".repeat(20_000));
                out.tags();
            });
            let mut read = Reader::new(bytes, is_flexible);
            assert_eq!(read.string().unwrap(), "orders");
            assert_eq!(read.nullable_string().unwrap(), None);
            assert_eq!(read.bytes().unwrap(), "");
            let item = |read: &mut Reader| {
                let it = read.i32()?;
                read.tags().map(|()| it)
            };
            assert_eq!(read.list(item).unwrap(), [1, 2, 300]);
            assert!(read.nullable_list(Reader::i8).unwrap().is_none());
            assert_eq!(read.bytes().unwrap(), "onetwo");
            assert!(read.boolean().unwrap());
            assert_eq!(read.string().unwrap().len(), 20_000);
            read.tags().unwrap();
            assert!(read.i8().is_err(), "no bytes remain");
        }
    }

    #[test]
    fn declared_array_length_allocates_nothing() {
        let claims = Bytes::from_static(&[0x7f, 0xff, 0xff, 0xff, 0, 0]);
        assert!(Reader::new(claims, false).list(Reader::i64).is_err());
        let claims = Bytes::from_static(&[0xff, 0xff, 0xff, 0xff, 0x0f, 0]);
        assert!(Reader::new(claims, true).list(Reader::i64).is_err());
    }

    #[test]
    fn unknown_tags_are_skipped_and_overlong_varints_rejected() {
        let mut read = Reader::new(Bytes::from_static(&[2, 7, 1, 9, 8, 0, 42]), true);
        read.tags().unwrap();
        assert_eq!(read.i8().unwrap(), 42);
        for overlong in [&[0xff; 9][..], &[0x80, 0x80, 0x80, 0x80, 0x10]] {
            assert!(Reader::new(Bytes::copy_from_slice(overlong), true).tags().is_err());
        }
    }
}
