//! Writes numbers, strings, bytes and enum values as JSON.

use std::fmt::{self, Write as _};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use prost_types::field_descriptor_proto::Type;

use super::{Decoder, Mismatch};
use crate::json;
use crate::protobuf::types::Field;
use crate::protobuf::wire::{Malformed, Reader, Value, zigzag};

/// How much of a string is escaped before the size is checked again.
const STRING_CHUNK_BYTES: usize = 64 << 10;

/// A wire type.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Encoding {
    Varint,
    Fixed64,
    Fixed32,
    Delimited,
    Group,
}

impl Encoding {
    pub(super) fn of_type(kind: Type) -> Self {
        match kind {
            Type::Double | Type::Fixed64 | Type::Sfixed64 => Self::Fixed64,
            Type::Float | Type::Fixed32 | Type::Sfixed32 => Self::Fixed32,
            Type::String | Type::Bytes | Type::Message => Self::Delimited,
            Type::Group => Self::Group,
            _ => Self::Varint,
        }
    }

    pub(super) fn of_value(value: &Value) -> Self {
        match value {
            Value::Varint(_) => Self::Varint,
            Value::Fixed64(_) => Self::Fixed64,
            Value::Fixed32(_) => Self::Fixed32,
            Value::Delimited(_) => Self::Delimited,
            Value::Group(_) => Self::Group,
        }
    }

    /// Reads one element of a packed list of numbers.
    pub(super) fn read_packed(self, reader: &mut Reader<'_>) -> Result<Value, Malformed> {
        match self {
            Self::Fixed64 => reader.fixed64().map(Value::Fixed64),
            Self::Fixed32 => reader.fixed32().map(Value::Fixed32),
            _ => reader.varint().map(Value::Varint),
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Varint => "a varint",
            Self::Fixed64 => "a 64-bit number",
            Self::Fixed32 => "a 32-bit number",
            Self::Delimited => "length-delimited bytes",
            Self::Group => "a group",
        })
    }
}

/// Returns the value of an integer, a bool or an enum. A narrower type keeps the low bits, as in
/// every Protobuf runtime.
pub(super) fn integer(kind: Type, bits: u64) -> i128 {
    match kind {
        Type::Bool => (bits != 0).into(),
        Type::Int32 | Type::Sfixed32 | Type::Enum => low(bits).cast_signed().into(),
        Type::Uint32 | Type::Fixed32 => low(bits).into(),
        Type::Sint32 => zigzag(low(bits).into()).into(),
        Type::Sint64 => zigzag(bits).into(),
        Type::Int64 | Type::Sfixed64 => bits.cast_signed().into(),
        _ => bits.into(),
    }
}

#[expect(clippy::cast_possible_truncation, reason = "the wire format specifies truncation")]
pub(super) fn low(bits: u64) -> u32 {
    bits as u32
}

impl<'a> Decoder<'a> {
    pub(super) fn write_scalar(&mut self, field: &Field, value: &Value) -> Result<(), Mismatch> {
        let bits = value.bits();
        match field.kind {
            Type::String => self.write_text(self.text(value)?)?,
            Type::Bytes => {
                let bytes = &self.payload[value.range()];
                self.check_room(bytes.len().div_ceil(3) * 4)?;
                self.out.push('"');
                BASE64_STANDARD.encode_string(bytes, &mut self.out);
                self.out.push('"');
            }
            Type::Bool => self.write(bits != 0),
            Type::Float => {
                let number = f32::from_bits(low(bits));
                self.write_float(number.into(), number);
            }
            Type::Double => self.write_float(f64::from_bits(bits), f64::from_bits(bits)),
            Type::Enum => {
                let (enumeration, number) =
                    (&self.types.enums[field.target], low(bits).cast_signed());
                match enumeration.values.get(&number) {
                    _ if enumeration.name == "google.protobuf.NullValue" => self.write("null"),
                    Some(name) => json::write_string(&mut self.out, name),
                    None => self.write(number),
                }
            }
            // JavaScript would round these as numbers.
            Type::Int64 | Type::Uint64 | Type::Sint64 | Type::Fixed64 | Type::Sfixed64 => {
                self.write(format_args!("\"{}\"", integer(field.kind, bits)));
            }
            kind => self.write(integer(kind, bits)),
        }
        Ok(())
    }

    /// `shortest` is `number` in its own precision, which decides how many digits it needs.
    fn write_float(&mut self, number: f64, shortest: impl fmt::Debug) {
        match number {
            f64::INFINITY => self.write("\"Infinity\""),
            f64::NEG_INFINITY => self.write("\"-Infinity\""),
            _ if number.is_nan() => self.write("\"NaN\""),
            _ => self.write(format_args!("{shortest:?}")),
        }
    }

    pub(super) fn text(&self, value: &Value) -> Result<&'a str, Mismatch> {
        str::from_utf8(&self.payload[value.range()]).map_err(|_| "the string is not UTF-8".into())
    }

    /// Writes a JSON string. Escapes can make it six times as long, so it is written in pieces.
    pub(super) fn write_text(&mut self, text: &str) -> Result<(), Mismatch> {
        let (first, mut rest) = text.split_at(text.floor_char_boundary(STRING_CHUNK_BYTES));
        json::write_string(&mut self.out, first);
        while !rest.is_empty() {
            self.check_room(rest.len())?;
            let chunk;
            (chunk, rest) = rest.split_at(rest.floor_char_boundary(STRING_CHUNK_BYTES));
            self.out.pop();
            let joint = self.out.len();
            json::write_string(&mut self.out, chunk);
            self.out.remove(joint);
        }
        Ok(())
    }

    pub(super) fn write(&mut self, value: impl fmt::Display) {
        // Writing to a `String` cannot fail.
        _ = write!(self.out, "{value}");
    }
}
