//! Reads a schema file, and infers its language.

use std::path::Path;

use highwater_client::schema::{Definition, SchemaType};
use serde_json::Value;

use crate::failure::Failure;
use crate::input;

/// The size limit of a file, in MiB: that of a schema, saved as UTF-16.
const FILE_MIB_MAX: u32 = 2;

/// Reads a file or, for `-`, standard input. `type_option` names the option that sets the type.
pub(crate) fn read(
    path: &Path,
    schema_type: Option<SchemaType>,
    type_option: &str,
) -> Result<Definition, Failure> {
    let invalid = |cause: String| Failure::usage(format!("{}: {cause}", path.display()));
    let text = input::read_text(path, FILE_MIB_MAX).map_err(|error| invalid(error.to_string()))?;
    let extension = path.extension().map(|it| it.to_string_lossy().to_ascii_lowercase());
    let schema_type = match (schema_type, extension.as_deref()) {
        (Some(schema_type), _) => schema_type,
        (None, Some("avsc")) => SchemaType::Avro,
        (None, Some("proto")) => SchemaType::Protobuf,
        (None, _) => infer(&text).map_err(|cause| {
            invalid(cause).hint(format!("set {type_option} to avro, protobuf or json"))
        })?,
    };
    Ok(Definition::new(schema_type, text))
}

/// Infers the language from the text alone.
pub(crate) fn infer(text: &str) -> Result<SchemaType, String> {
    const UNKNOWN: &str = "cannot infer the schema's type";
    let is_keyword = |word| matches!(word, "syntax" | "edition" | "message" | "enum");
    let text = &without_comments(text);
    match serde_json::from_str(text) {
        Ok(json) => infer_from_json(&json).ok_or_else(|| UNKNOWN.to_owned()),
        Err(_) if text.trim().is_empty() => Err("the schema is empty".to_owned()),
        Err(error) if text.trim_start().starts_with(['{', '[']) => {
            Err(format!("{UNKNOWN}, because it is not valid JSON: {error}"))
        }
        Err(_) if text.split([' ', '\t', '\n', '=']).any(is_keyword) => Ok(SchemaType::Protobuf),
        Err(_) => Err(UNKNOWN.to_owned()),
    }
}

/// Removes `//` and `/* */` comments, which all three languages allow. Line numbers stay the same.
fn without_comments(mut text: &str) -> String {
    let (mut kept, mut is_in_string, mut is_escaped) = (String::new(), false, false);
    while let Some(next) = text.chars().next() {
        let length = match text.get(..2).filter(|_| !is_in_string) {
            Some("//") => text.find('\n').unwrap_or(text.len()),
            Some("/*") => {
                let length = text[2..].find("*/").map_or(text.len(), |end| end + 4);
                kept.extend(text[..length].matches('\n').chain([" "]));
                length
            }
            _ => {
                is_in_string ^= next == '"' && !is_escaped;
                is_escaped = next == '\\' && !is_escaped;
                kept.push(next);
                next.len_utf8()
            }
        };
        text = &text[length..];
    }
    kept
}

/// Returns `None` for a text such as `{"type": "string"}`, which is valid in both languages.
fn infer_from_json(schema: &Value) -> Option<SchemaType> {
    const JSON_KEYWORDS: [&str; 12] = [
        "$schema",
        "$id",
        "$ref",
        "$defs",
        "definitions",
        "properties",
        "title",
        "allOf",
        "anyOf",
        "oneOf",
        "enum",
        "const",
    ];
    let members = match schema {
        Value::String(_) | Value::Array(_) => return Some(SchemaType::Avro),
        Value::Bool(_) => return Some(SchemaType::Json),
        _ => schema.as_object()?,
    };
    match members.get("type").and_then(Value::as_str) {
        Some("record" | "error" | "enum" | "fixed" | "map") => Some(SchemaType::Avro),
        Some("int" | "long" | "float" | "double" | "bytes") => Some(SchemaType::Avro),
        Some("object" | "integer" | "number") => Some(SchemaType::Json),
        _ if JSON_KEYWORDS.iter().any(|it| members.contains_key(*it)) => Some(SchemaType::Json),
        _ if members.contains_key("logicalType") => Some(SchemaType::Avro),
        Some("array") => infer_from_json(members.get("items")?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn type_is_inferred_unless_the_text_is_valid_in_two_languages() {
        for (text, expected) in [
            (r#"{"type":"record","name":"A","title":"x","fields":[]}"#, Some(SchemaType::Avro)),
            (r#"["null","string"]"#, Some(SchemaType::Avro)),
            (r#"{"type":"array","items":"string"}"#, Some(SchemaType::Avro)),
            (r#"{"type":"string","logicalType":"uuid"}"#, Some(SchemaType::Avro)),
            (r#"{"type":"object"}"#, Some(SchemaType::Json)),
            (r#"{"$schema":"x","type":"string"}"#, Some(SchemaType::Json)),
            (r#"{"type":"array","items":{"$ref":"a.json"}}"#, Some(SchemaType::Json)),
            ("// Orders\r\nsyntax=\"proto3\";", Some(SchemaType::Protobuf)),
            ("// An enum.\n{\"type\": /* é */ \"record\"}", Some(SchemaType::Avro)),
            (r#"{"title":"\"//","$id":"https://example.com/*"} // End"#, Some(SchemaType::Json)),
            (r#"{"type":"string"}"#, None),
            (r#"{"type": "record", message }"#, None),
            ("", None),
        ] {
            assert_eq!(infer(text).ok(), expected, "{text}");
        }
    }
}
