//! The body of the Avro fuzz target: parses, prints, compares and decodes arbitrary input.

use highwater_schemas::limits::{DECODED_BYTES_MAX, INCOMPATIBILITIES_MAX};
use highwater_schemas::{Schema, SchemaType};

/// Checks a schema, a second schema and a value, which zero bytes separate. Returns whether the
/// first schema is valid.
pub(crate) fn check(data: &[u8]) -> bool {
    check_legacy(data);
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let mut next_schema = || parse(str::from_utf8(parts.next()?).ok()?);
    let (Some(schema), other) = (next_schema(), next_schema()) else { return false };

    let printed = parse(&schema.text()).expect("the text is valid");
    assert_eq!(printed.text(), schema.text());
    let normalized = parse(&schema.normalized_text()).expect("the normalized text is valid");
    assert_eq!(normalized.text(), schema.normalized_text());
    assert_eq!(normalized.normalized_text(), schema.normalized_text());

    if let Some(other) = other {
        let reasons = schema.incompatibilities(&other);
        assert!(reasons.len() <= INCOMPATIBILITIES_MAX);
        assert_eq!(printed.incompatibilities(&other), reasons);
        assert_eq!(normalized.incompatibilities(&other).is_empty(), reasons.is_empty());
    }
    if let Some(payload) = parts.next() {
        let value = schema.decode(payload);
        assert_eq!(printed.decode(payload), value);
        assert!(value.unwrap_or_default().len() <= DECODED_BYTES_MAX);
    }
    true
}

/// An imported schema must stay readable from the text that the registry stores.
fn check_legacy(data: &[u8]) {
    let parse = |text: &str| Schema::parse_lenient(SchemaType::Avro, text, &[]).ok();
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let Some(schema) = parts.next().and_then(|it| parse(str::from_utf8(it).ok()?)) else { return };
    let stored = parse(&schema.text()).expect("the stored text is valid");
    assert_eq!(stored.text(), schema.text());
    let payload = parts.nth(1).unwrap_or_default();
    assert_eq!(stored.decode(payload), schema.decode(payload));
}

fn parse(text: &str) -> Option<Schema> {
    Schema::parse(SchemaType::Avro, text, &[]).ok()
}
