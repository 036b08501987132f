//! Dispatches to the module of a schema's language.

use crate::avro::AvroSchema;
use crate::json_schema::JsonSchema;
use crate::protobuf::ProtobufSchema;
use crate::{DecodeError, Import, Incompatibility, SchemaError, SchemaType};

#[derive(Debug)]
pub(crate) enum Parsed {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json(JsonSchema),
}

impl Parsed {
    pub(crate) fn parse(
        schema_type: SchemaType,
        text: &str,
        imports: &[Import<'_>],
    ) -> Result<Self, SchemaError> {
        match schema_type {
            SchemaType::Avro => AvroSchema::parse(text, imports).map(Self::Avro),
            SchemaType::Protobuf => ProtobufSchema::parse(text, imports).map(Self::Protobuf),
            SchemaType::Json => JsonSchema::parse(text, imports).map(Self::Json),
        }
    }

    pub(crate) fn schema_type(&self) -> SchemaType {
        match self {
            Self::Avro(_) => SchemaType::Avro,
            Self::Protobuf(_) => SchemaType::Protobuf,
            Self::Json(_) => SchemaType::Json,
        }
    }

    pub(crate) fn text(&self) -> String {
        match self {
            Self::Avro(schema) => schema.text(),
            Self::Protobuf(schema) => schema.text(),
            Self::Json(schema) => schema.text(),
        }
    }

    pub(crate) fn normalized_text(&self) -> String {
        match self {
            Self::Avro(schema) => schema.normalized_text(),
            Self::Protobuf(schema) => schema.normalized_text(),
            Self::Json(schema) => schema.normalized_text(),
        }
    }

    pub(crate) fn serialized(&self) -> Option<String> {
        match self {
            Self::Protobuf(schema) => Some(schema.serialized()),
            Self::Avro(_) | Self::Json(_) => None,
        }
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.incompatibilities(writer),
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.incompatibilities(writer),
            (Self::Json(reader), Self::Json(writer)) => reader.incompatibilities(writer),
            _ => vec![Incompatibility {
                rule: "SCHEMA_TYPE_CHANGED",
                path: "schemaType".to_owned(),
                message: format!(
                    "the reader is {} and the writer is {}; use another subject",
                    self.schema_type(),
                    writer.schema_type()
                ),
            }],
        }
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, DecodeError> {
        match self {
            Self::Avro(schema) => schema.decode(payload),
            Self::Protobuf(schema) => schema.decode(payload),
            Self::Json(schema) => schema.decode(payload),
        }
    }
}
