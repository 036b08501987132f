//! The body of the JSON Schema fuzz target, shared with a seeded test of `highwater-schemas`.

use highwater_schemas::limits::INCOMPATIBILITIES_MAX;
use highwater_schemas::{Import, Schema, SchemaType};

/// Panics if a valid schema changes when it is printed and parsed again, or is incompatible with
/// itself. The input is two texts, separated by a zero byte. The second is the first one's import
/// `other.json`, its writer, and a value to decode.
pub(crate) fn check(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (first, second) = text.split_once('\0').unwrap_or((&text, "true"));
    let other = Schema::parse(SchemaType::Json, second, &[]).ok();
    let imports =
        Vec::from_iter(other.is_some().then_some(Import { name: "other.json", text: second }));
    let parse = |text: &str| Schema::parse(SchemaType::Json, text, &imports);
    let Ok(schema) = parse(first) else { return };

    let printed = parse(&schema.text()).expect("the printed schema is valid");
    assert_eq!(printed.text(), schema.text());
    assert_eq!(printed.incompatibilities(&schema), []);
    let normalized = parse(&schema.normalized_text()).expect("the normalized schema is valid");
    assert_eq!(normalized.normalized_text(), schema.normalized_text());
    assert_eq!(normalized.incompatibilities(&schema), []);

    if let Some(other) = other {
        assert!(schema.incompatibilities(&other).len() <= INCOMPATIBILITIES_MAX);
        assert!(other.incompatibilities(&schema).len() <= INCOMPATIBILITIES_MAX);
    }
    if let Ok(value) = schema.decode(second.as_bytes()) {
        assert_eq!(schema.decode(value.as_bytes()).as_ref(), Ok(&value));
    }
}
