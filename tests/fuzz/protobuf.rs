//! The body of the Protobuf fuzz target: parses, prints, compares and decodes arbitrary input.

use highwater_schemas::limits::{DECODED_BYTES_MAX, INCOMPATIBILITIES_MAX};
use highwater_schemas::matching::Likeness;
use highwater_schemas::{Import, Schema, SchemaType};

/// Checks a schema, a second schema and a value, which zero bytes separate. A schema is source text
/// or a base64 descriptor. Returns whether the first one is valid.
pub(crate) fn check(data: &[u8]) -> bool {
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let [first, second] = [(); 2].map(|()| str::from_utf8(parts.next()?).ok());
    let Some(text) = first else { return false };
    check_import(text, second.map(|text| Import { name: "a.proto", text }).as_slice());
    let (Some(schema), other) = (parse(text), second.and_then(parse)) else { return false };

    assert_eq!(parse(&schema.text()).expect("the text is valid").text(), schema.text());
    let descriptor = schema.serialized().expect("a valid schema has a descriptor");
    let Some(compiled) = parse(&descriptor) else {
        // The depth limit applies before types are known, so it reads `SSS...` as nested groups.
        let is_deep = |word: &str| word.bytes().filter(|byte| byte & 7 == 3).count() > 50;
        let mut words = text.split(|it: char| !it.is_ascii_alphanumeric());
        assert!(words.any(is_deep), "the descriptor is valid");
        return true;
    };
    assert_eq!(compiled.incompatibilities(&schema), []);
    // A descriptor lacks undeclared options and their imports.
    if schema.new_syntax().is_none() {
        assert_eq!(identity(&compiled), identity(&schema));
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

/// Checks that whatever can be imported is stored unchanged, and found by its original text.
fn check_import(text: &str, imports: &[Import<'_>]) {
    let parse = |text: &str| Schema::parse_lenient(SchemaType::Protobuf, text, imports);
    let Ok(imported) = parse(text).and_then(Schema::imported) else { return };
    let stored = parse(&imported.text()).expect("the stored text is accepted");
    assert_eq!(stored.text(), imported.text());
    assert_eq!(stored.message_names(), imported.message_names());
    let request = parse(text).and_then(|it| it.submitted(false)).expect("it was accepted before");
    assert!(request.likeness(&stored, false).is_some());
}

pub(crate) fn identity(schema: &Schema) -> Option<String> {
    schema.match_key(Likeness::Equivalent)
}

fn parse(text: &str) -> Option<Schema> {
    Schema::parse(SchemaType::Protobuf, text, &[]).ok()
}
