//! Parses and compares Avro, Protobuf and JSON schemas, and converts their values to and from JSON.
//!
//! Every input is untrusted: parsing, comparing and converting are bounded by [`limits`], and
//! nothing is read from a file or the network. The crate has no state and does no I/O.

#[cfg(feature = "formats")]
mod avro;
#[doc(hidden)]
pub mod confluent;
#[cfg(feature = "formats")]
mod decimal;
mod encoder;
mod error;
#[cfg(feature = "formats")]
mod excerpt;
#[cfg(feature = "formats")]
mod formats;
#[cfg(not(feature = "formats"))]
#[path = "no_formats.rs"]
mod formats;
#[cfg(feature = "formats")]
mod input;
#[cfg(feature = "formats")]
mod json;
#[cfg(feature = "formats")]
mod json_schema;
pub mod limits;
#[doc(hidden)]
pub mod matching;
#[doc(hidden)]
pub mod metadata;
#[cfg(feature = "formats")]
mod protobuf;
#[doc(hidden)]
pub mod selector;
mod subject;
#[doc(hidden)]
pub mod versions;

use std::fmt;
use std::str::FromStr;

pub use encoder::Encoder;
pub use error::{DecodeError, EncodeError, Incompatibility, SchemaError};
pub use subject::subject_problem;

use crate::formats::Parsed;

/// The language of a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaType {
    /// Apache Avro.
    Avro,
    /// Protocol Buffers.
    Protobuf,
    /// JSON Schema.
    Json,
}

impl fmt::Display for SchemaType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Avro => "Avro",
            Self::Protobuf => "Protobuf",
            Self::Json => "JSON Schema",
        })
    }
}

/// How decoded JSON shows the value of an Avro union.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unions {
    /// As the value alone.
    #[default]
    Plain,
    /// As `{"BRANCH": VALUE}`, if the union has several branches besides null. Null stays plain.
    Named,
}

impl FromStr for Unions {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "plain" => Ok(Self::Plain),
            "named" => Ok(Self::Named),
            _ => Err("must be plain or named"),
        }
    }
}

/// A schema that another one refers to, directly or indirectly.
#[derive(Clone, Copy, Debug)]
pub struct Import<'a> {
    /// An Avro type's full name, a Protobuf import path, or the URL in a JSON Schema `$ref`.
    pub name: &'a str,
    /// The schema's text.
    pub text: &'a str,
}

/// A valid schema, with everything that it refers to.
#[derive(Debug)]
pub struct Schema(Parsed);

impl Schema {
    /// Parses and validates a schema. Each of `imports` must follow the ones that it refers to.
    ///
    /// A byte order mark and CRLF line endings make no difference. Protobuf is source text or a
    /// base64 `FileDescriptorProto`.
    pub fn parse(
        schema_type: SchemaType,
        text: &str,
        imports: &[Import<'_>],
    ) -> Result<Self, SchemaError> {
        limits::check_size(text, imports)?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        Parsed::parse(schema_type, text, imports).map(Self)
    }

    /// Parses a schema that a registry has stored. Unlike [`parse`](Self::parse), it tolerates the
    /// defects that do not prevent decoding, such as a default of the wrong type.
    pub fn parse_lenient(
        schema_type: SchemaType,
        text: &str,
        imports: &[Import<'_>],
    ) -> Result<Self, SchemaError> {
        limits::check_size(text, imports)?;
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        Parsed::parse_lenient(schema_type, text, imports).map(Self)
    }

    /// Names the syntax in this schema that not every parser accepts, if it has any.
    #[doc(hidden)]
    pub fn new_syntax(&self) -> Option<&'static str> {
        self.0.new_syntax()
    }

    /// Returns the schema's language.
    pub fn schema_type(&self) -> SchemaType {
        self.0.schema_type()
    }

    /// Prints the schema without its imports. Two schemas are the same if these texts are equal,
    /// and parsing the text and printing it again does not change it.
    pub fn text(&self) -> String {
        self.0.text()
    }

    /// Prints the schema like [`text`](Self::text), with the elements sorted whose order has no
    /// meaning.
    pub fn normalized_text(&self) -> String {
        self.0.normalized_text()
    }

    /// Prints an Avro schema with the definitions of its imported types, and others like
    /// [`text`](Self::text). Fails if the result exceeds the limits of one schema.
    pub fn resolved_text(&self) -> Result<String, SchemaError> {
        self.0.resolved_text()
    }

    /// Prints a Protobuf edition as proto2, for parsers that know no editions. Returns `None` for
    /// other schemas, and if that text would be too large.
    pub fn proto2_text(&self) -> Option<String> {
        self.0.proto2_text()
    }

    /// Returns a Protobuf schema as a base64 `FileDescriptorProto`, and `None` for other languages
    /// and for a legacy file that does not compile.
    pub fn serialized(&self) -> Option<String> {
        self.0.serialized()
    }

    /// Returns why this schema cannot read all data that was written with `writer`: nothing if it
    /// can, and at most [`limits::INCOMPATIBILITIES_MAX`] reasons.
    pub fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        self.0.incompatibilities(&writer.0)
    }

    /// Converts a value that was written with this schema to compact JSON.
    ///
    /// `payload` follows the schema's identifier: for Protobuf, it begins with the message indexes.
    pub fn decode(&self, payload: &[u8]) -> Result<String, DecodeError> {
        self.decode_with(payload, Unions::Plain)
    }

    /// Like [`decode`](Self::decode), with a choice of how unions appear.
    pub fn decode_with(&self, payload: &[u8], unions: Unions) -> Result<String, DecodeError> {
        self.0.decode(payload, unions)
    }

    /// Returns the names from which serializers with a record-name strategy derive a subject: an
    /// Avro type's full name, those of a Protobuf file's messages, or a JSON Schema's title.
    pub fn record_names(&self) -> Vec<String> {
        self.0.record_names()
    }

    /// Returns the full names of a Protobuf schema's own messages, and none for other languages.
    pub fn message_names(&self) -> Vec<&str> {
        self.0.message_names()
    }

    /// Returns the full name of the Protobuf message that a payload's indexes identify.
    pub fn message_of(&self, payload: &[u8]) -> Option<&str> {
        self.0.message_of(payload)
    }
}
