//! Avro schemas. `scripts/kafka/avro-oracle` compares many more with the Java library.

mod compatibility;
mod decoding;
mod encoding;
mod legacy;
mod parsing;
mod seeded;

use highwater_schemas::{Import, Schema, SchemaType};

fn parse_with(text: &str, imports: &[&str]) -> Result<Schema, String> {
    let imports: Vec<_> = imports.iter().map(|text| Import { name: "common", text }).collect();
    Schema::parse(SchemaType::Avro, text, &imports).map_err(|error| error.to_string())
}

#[track_caller]
fn schema(text: &str) -> Schema {
    parse_with(text, &[]).expect("the schema is valid")
}

/// Returns a record with fields that are already JSON.
fn record(name: &str, fields: &str) -> String {
    format!(r#"{{"type":"record","name":"{name}","fields":[{fields}]}}"#)
}

fn field(name: &str, type_json: &str) -> String {
    format!(r#"{{"name":"{name}","type":{type_json}}}"#)
}

/// Returns a union that defines `T0` with a field of type `leaf`, and `length` more records that
/// each have two fields of the type before.
fn chain(leaf: &str, length: usize) -> String {
    let mut types = vec![record("T0", &field("leaf", leaf))];
    for index in 1..=length {
        let previous = format!(r#""T{}""#, index - 1);
        let fields = [field("a", &previous), field("b", &previous)];
        types.push(record(&format!("T{index}"), &fields.join(",")));
    }
    format!("[{}]", types.join(","))
}

/// Encodes an int or a long.
fn long(value: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    prost::encoding::encode_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), &mut bytes);
    bytes
}

/// Encodes bytes or a string.
fn sized(bytes: &[u8]) -> Vec<u8> {
    [&long(bytes.len().try_into().expect("a short value")), bytes].concat()
}
