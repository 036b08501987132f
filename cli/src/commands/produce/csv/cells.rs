//! Converts CSV cells to JSON. A column's type comes from the user or from a schema, and is never
//! guessed from its cells: `01234` may be a postal code.

use std::borrow::Cow;

use highwater_schemas::{Encoder, SchemaType};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::numbers;
use crate::args::{ColumnType, DecimalSeparator};
use crate::commands::produce::encoding::Encoding;

/// How the cells of one column become JSON.
#[derive(Clone, Copy)]
pub(super) struct CellFormat {
    pub(super) column_type: ColumnType,
    /// Also set for a string from which the schema's encoder reads a number.
    pub(super) has_numbers: bool,
    empty: EmptyCell,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EmptyCell {
    String,
    Null,
    /// The schema supplies a default, or reports the field as missing.
    Omitted,
}

impl CellFormat {
    pub(super) const TEXT: Self =
        Self { column_type: ColumnType::String, has_numbers: false, empty: EmptyCell::String };

    pub(super) fn set_type(&mut self, column_type: ColumnType) {
        (self.column_type, self.has_numbers) = (column_type, column_type == ColumnType::Number);
        if column_type != ColumnType::String && self.empty == EmptyCell::String {
            self.empty = EmptyCell::Null;
        }
    }

    /// Returns a cell's JSON, or `None` to omit it. The error is what was expected.
    pub(super) fn to_json(
        self,
        cell: &str,
        decimal_separator: Option<DecimalSeparator>,
    ) -> Result<Option<Cow<'_, str>>, &'static str> {
        let text = if self.column_type == ColumnType::String { cell } else { cell.trim() };
        if text.is_empty() {
            return Ok(match self.empty {
                EmptyCell::String => Some("\"\"".into()),
                EmptyCell::Null => Some("null".into()),
                EmptyCell::Omitted => None,
            });
        }
        let is_json = || serde_json::from_str::<IgnoredAny>(text).is_ok();
        let number = || numbers::to_json(text.trim(), decimal_separator);
        Ok(Some(match self.column_type {
            ColumnType::String => match self.has_numbers.then(number) {
                Some(Ok(number)) => Value::from(number).to_string().into(),
                Some(Err(numbers::AMBIGUOUS)) => return Err(numbers::AMBIGUOUS),
                // The encoder knows further forms, such as `NaN`.
                Some(Err(_)) | None => Value::from(text).to_string().into(),
            },
            ColumnType::Number => number()?.into(),
            ColumnType::Boolean => match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "yes" | "1" => "true".into(),
                "false" | "f" | "no" | "0" => "false".into(),
                _ => return Err("true or false"),
            },
            ColumnType::Json if is_json() => text.into(),
            ColumnType::Json => return Err("valid JSON"),
        }))
    }
}

/// The top-level fields of a schema. Avro's and Protobuf's encoders accept numbers as strings.
pub(super) enum SchemaFields<'a> {
    Avro(Value),
    Json(Value),
    Protobuf(&'a Encoder),
}

impl<'a> SchemaFields<'a> {
    pub(super) fn new(encoding: &'a Encoding) -> Self {
        let document =
            || serde_json::from_str::<Value>(&encoding.schema.text()).unwrap_or_default();
        match encoding.schema.schema_type() {
            SchemaType::Avro => Self::Avro(document()),
            SchemaType::Json => Self::Json(document()),
            SchemaType::Protobuf => Self::Protobuf(&encoding.encoder),
        }
    }

    /// Returns the format for a field. One whose type is not found is text, which the encoder checks.
    pub(super) fn format_of(&self, name: &str) -> CellFormat {
        let types = self.types_of(name);
        let has = |wanted: &[&str]| types.iter().any(|found| wanted.contains(found));
        let is_text = types.is_empty() || has(&["string"]);
        let column_type = if is_text {
            ColumnType::String
        } else if has(&["boolean"]) {
            ColumnType::Boolean
        } else if has(&["integer", "number"]) {
            ColumnType::Number
        } else if has(&["array", "map", "object", "record"]) {
            ColumnType::Json
        } else {
            ColumnType::String
        };
        let empty = if has(&["null"]) {
            EmptyCell::Null
        } else if is_text {
            EmptyCell::String
        } else {
            EmptyCell::Omitted
        };
        let has_numbers = column_type == ColumnType::Number
            || (!is_text && has(&["int", "long", "float", "double", "decimal", "scalar"]));
        CellFormat { column_type, has_numbers, empty }
    }

    fn types_of(&self, name: &str) -> Vec<&str> {
        match self {
            Self::Avro(record) => {
                let fields = record["fields"].as_array().into_iter().flatten();
                fields.filter(|field| field["name"] == name).flat_map(type_names).collect()
            }
            Self::Json(object) => type_names(&object["properties"][name]),
            // A message may have just one field, so the encoder shows what that field accepts.
            Self::Protobuf(encoder) => {
                let accepts = |sample: &Value| {
                    encoder.encode(json!({ name: sample }).to_string().as_bytes()).is_ok()
                };
                let samples = [
                    ("string", json!("")),
                    ("boolean", json!(true)),
                    ("array", json!([])),
                    ("object", json!({})),
                    ("scalar", json!("1")),
                ];
                let accepted = samples.into_iter().find(|(_, sample)| accepts(sample));
                vec![accepted.map_or("enum", |(type_name, _)| type_name)]
            }
        }
    }
}

/// Returns the types that a declaration in Avro or JSON Schema allows.
fn type_names(declaration: &Value) -> Vec<&str> {
    match declaration {
        Value::String(name) => vec![name.as_str()],
        Value::Array(alternatives) => alternatives.iter().flat_map(type_names).collect(),
        Value::Object(_) => ["type", "logicalType", "anyOf", "oneOf"]
            .into_iter()
            .flat_map(|key| type_names(&declaration[key]))
            .collect(),
        _ => Vec::new(),
    }
}
