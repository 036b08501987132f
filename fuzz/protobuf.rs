//! The body of the Protobuf fuzz target: parses, prints, compares and decodes arbitrary input.

use highwater_schemas::limits::{DECODED_BYTES_MAX, INCOMPATIBILITIES_MAX};
use highwater_schemas::{Schema, SchemaType};

/// Checks a schema, a second schema and a value, which zero bytes separate. A schema is source text
/// or a base64 descriptor. Returns whether the first one is valid.
pub(crate) fn check(data: &[u8]) -> bool {
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let mut next_schema = || parse(str::from_utf8(parts.next()?).ok()?);
    let (Some(schema), other) = (next_schema(), next_schema()) else { return false };

    let descriptor = schema.serialized().expect("a Protobuf schema has a descriptor");
    for form in [schema.text(), descriptor] {
        assert_eq!(parse(&form).expect("the form is valid").text(), schema.text());
    }
    let normalized = parse(&schema.normalized_text()).expect("the normalized text is valid");
    assert_eq!(normalized.text(), schema.normalized_text());
    assert_eq!(normalized.normalized_text(), schema.normalized_text());
    assert_eq!(normalized.incompatibilities(&schema), []);

    if let Some(other) = other {
        let reasons = schema.incompatibilities(&other);
        assert!(reasons.len() <= INCOMPATIBILITIES_MAX);
        assert_eq!(normalized.incompatibilities(&other).is_empty(), reasons.is_empty());
    }
    if let Some(payload) = parts.next() {
        let value = schema.decode(payload);
        assert_eq!(normalized.decode(payload), value);
        assert!(value.unwrap_or_default().len() <= DECODED_BYTES_MAX);
    }
    true
}

fn parse(text: &str) -> Option<Schema> {
    Schema::parse(SchemaType::Protobuf, text, &[]).ok()
}
