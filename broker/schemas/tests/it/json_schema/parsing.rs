//! Validation, references, printing and decoding.

use highwater_schemas::{Import, Schema, SchemaError, SchemaType};
use serde_json::{Value, json};

use super::{compare, parse};

const DRAFT_4: &str = "http://json-schema.org/draft-04/schema#";
const DRAFT_7: &str = "http://json-schema.org/draft-07/schema#";
const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

fn with_imports(schema: &Value, imports: &[(&str, Value)]) -> Result<Schema, SchemaError> {
    let texts = Vec::from_iter(imports.iter().map(|(name, json)| (*name, json.to_string())));
    let imports = Vec::from_iter(texts.iter().map(|(name, text)| Import { name, text }));
    Schema::parse(SchemaType::Json, &schema.to_string(), &imports)
}

#[track_caller]
fn assert_invalid(schema: Value, expected: &str) {
    let error = with_imports(&schema, &[]).unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

fn accepts(schema: &Schema, value: Value) -> bool {
    schema.incompatibilities(&parse(&json!({"const": value}))).is_empty()
}

#[track_caller]
fn assert_means_integer(schema: Value, imports: &[(&str, Value)]) {
    let schema = with_imports(&schema, imports).unwrap();
    assert!(accepts(&schema, json!(1)) && !accepts(&schema, json!("1")));
}

#[test]
fn text_is_compact_and_keeps_the_order_of_keys() {
    let saved =
        "\u{feff}{\r\n  // Money.\r\n  \"type\": \"number\",\r\n  \"minimum\": 0.10\r\n}\r\n";
    let schema = Schema::parse(SchemaType::Json, saved, &[]).unwrap();
    assert_eq!(schema.text(), r#"{"type":"number","minimum":0.10}"#);
}

#[test]
fn normalizing_sorts_keys_and_required_but_not_data() {
    let text = r#"{"required":["b","a"],"properties":{"default":{"required":["d","c"]}},
        "const":{"required":["f","e"]}}"#;
    assert_eq!(
        Schema::parse(SchemaType::Json, text, &[]).unwrap().normalized_text(),
        r#"{"const":{"required":["f","e"]},"properties":{"default":{"required":["c","d"]}},"required":["a","b"]}"#
    );
}

#[test]
fn malformed_keyword_is_reported_with_its_location_and_value() {
    assert_invalid(
        json!({"properties": {"a/b": {"type": ["null", "int"]}}}),
        r#"the schema is invalid at #/properties/a~1b/type/1: expected "null", "boolean", "integer", "number", "string", "array" or "object", found "int""#,
    );
    assert_invalid(json!("string"), "at #: expected a schema");
    assert_invalid(json!({"$defs": {"unused": {"required": true}}}), "#/$defs/unused/required");
    assert_invalid(json!({"minLength": -1}), "an integer that is not negative, found -1");
    assert_invalid(json!({"maxItems": 1.5}), "an integer that is not negative");
    assert_invalid(json!({"minimum": "1"}), "expected a number");
    assert_invalid(json!({"minimum": "é\u{7f}\u{9b}"}), r#"found "é\u007f\u009b""#);
    assert_invalid(json!({"multipleOf": 0}), "a number above 0");
    assert_invalid(json!({"anyOf": []}), "at least one schema");
    assert_invalid(json!({"enum": "a"}), "expected an array");
    assert_invalid(json!({"properties": []}), "expected an object");
    assert_invalid(json!({"$ref": 1}), "expected a string");
    assert_invalid(json!({"pattern": "(a"}), "not a valid regular expression");
    assert_invalid(json!({"patternProperties": {"[a": {}}}), "not a valid regular expression");
    assert_invalid(json!({"$schema": DRAFT_2020, "items": [{}]}), "prefixItems");
    assert_invalid(json!({"$schema": DRAFT_7, "exclusiveMinimum": true}), "expected a number");
    assert_invalid(json!({"$schema": DRAFT_4, "exclusiveMinimum": 1}), "true or false in draft 4");
    let huge = Schema::parse(SchemaType::Json, r#"{"maximum":1e99999999999}"#, &[]).unwrap_err();
    assert!(huge.to_string().contains("32-bit exponent"), "{huge}");
}

#[test]
fn draft_decides_what_a_keyword_means() {
    let beside_ref = |draft| {
        parse(&json!({"$schema": draft, "$ref": "#/definitions/a", "maximum": 1,
            "definitions": {"a": {"type": "integer"}}}))
    };
    assert!(accepts(&beside_ref(DRAFT_7), json!(2)));
    assert!(!accepts(&beside_ref(DRAFT_2020), json!(2)));
    assert!(accepts(&parse(&json!({"$schema": DRAFT_4, "const": 1})), json!(2)));

    let old = json!({"$schema": DRAFT_4, "additionalItems": false, "dependencies": {"a": ["b"]},
        "items": [{"minimum": 0, "exclusiveMinimum": true}]});
    let new = json!({"$schema": DRAFT_2020, "items": false, "dependentRequired": {"a": ["b"]},
        "prefixItems": [{"exclusiveMinimum": 0}]});
    assert_eq!(compare(&old, &new), []);
    assert_eq!(compare(&new, &old), []);
}

#[test]
fn local_references_resolve() {
    let integer = json!({"type": "integer"});
    for schema in [
        json!({"$ref": "#/$defs/a~1b~0%20%C3%A9", "$defs": {"a/b~ é": integer}}),
        json!({"$ref": "#/components/0", "components": [integer]}),
        json!({"$ref": "#n", "$defs": {"a": {"$anchor": "n", "type": "integer"}}}),
        json!({"$ref": "#n", "$schema": DRAFT_4, "definitions": {"a": {"id": "#n", "type": "integer"}}}),
        json!({"$id": "urn:shop:order", "$ref": "urn:shop:order#/$defs/a", "$defs": {"a": integer}}),
        json!({"$id": "https://shop.example/a/b.json", "$ref": "../c.json", "$defs": {
            "n": {"type": "string"},
            "c": {"$id": "/c.json", "$ref": "#/$defs/n", "$defs": {"n": integer}}}}),
    ] {
        assert_means_integer(schema, &[]);
    }
}

#[test]
fn references_resolve_to_imports_by_name_or_id() {
    let base = "https://shop.example/v1/order.json";
    let absolute = "https://shop.example/v1/n.json";
    for (name, reference) in
        [("n.json", "n.json"), ("n.json", "./n.json#"), (absolute, "n.json"), ("n.json", absolute)]
    {
        let imports = [(name, json!({"type": "integer"}))];
        assert_means_integer(json!({"$id": base, "$ref": reference}), &imports);
    }
    let imports = [
        ("first", json!({"$id": absolute, "$defs": {"n": {"type": "integer"}}})),
        ("second", json!({"$ref": "first#/$defs/n"})),
    ];
    assert_means_integer(json!({"$ref": "second"}), &imports);
    assert_means_integer(json!({"$ref": format!("{absolute}#/$defs/n")}), &imports);
}

#[test]
fn change_in_an_import_is_compared() {
    let with = |kind| {
        let schema = json!({"properties": {"sum": {"$ref": "money.json"}}});
        with_imports(&schema, &[("money.json", json!({"type": kind}))]).unwrap()
    };
    assert_eq!(with("number").incompatibilities(&with("integer")), []);
    assert_eq!(with("integer").incompatibilities(&with("number"))[0].path, "$.sum");
}

#[test]
fn dynamic_reference_resolves_to_the_root_that_extends_its_target() {
    let tree = json!({"$dynamicAnchor": "node", "items": {"$dynamicRef": "#node"}});
    let imports = [("tree", tree)];
    let short = json!({"$dynamicAnchor": "node", "$ref": "tree", "maxItems": 1});
    let schema = with_imports(&short, &imports).unwrap();
    assert!(accepts(&schema, json!([[1]])) && !accepts(&schema, json!([[1, 2]])));

    let imports = [imports[0].clone(), ("short", short)];
    let error = with_imports(&json!({"$ref": "short"}), &imports).unwrap_err().to_string();
    assert!(
        error.starts_with(r#"the reference "tree" is invalid at #/items/$dynamicRef"#),
        "{error}"
    );
}

#[test]
fn unresolved_reference_is_rejected() {
    assert_invalid(json!({"$ref": "https://shop.example/a.json"}), "never fetches a URL");
    assert_invalid(
        json!({"items": {"$ref": "#/$defs/a"}}),
        r##"#/items/$ref: "#/$defs/a" does not exist"##,
    );
    assert_invalid(json!({"$ref": "#a"}), "does not exist");
    assert_invalid(json!({"$ref": "#/title", "title": "a"}), "expected a schema");
}

#[test]
fn cycle_is_rejected_unless_it_passes_through_a_member() {
    assert_invalid(json!({"$ref": "#"}), "at #/$ref: the reference leads back to itself");
    let cycle = json!({"$defs": {"a": {"anyOf": [{"$ref": "#/$defs/b"}]}, "b": {"not": {"$ref": "#/$defs/a"}}}});
    assert_invalid(cycle, "leads back to itself");
    let list = parse(&json!({"type": "array", "items": {"$ref": "#"}}));
    assert!(accepts(&list, json!([[], [[]]])) && !accepts(&list, json!([[1]])));
}

#[test]
fn decoding_compacts_json_without_validating_it() {
    let schema = parse(&json!({"type": "string"}));
    let decoded = schema.decode(br#" {"b": [1.50, "\u00e9"], "a": {}} "#);
    assert_eq!(decoded.unwrap(), r#"{"b":[1.50,"é"],"a":{}}"#);
    for (payload, expected) in
        [(&b"{} x"[..], "line 1, column 4"), (b"", "JSON"), (b"\xff", "UTF-8")]
    {
        let error = schema.decode(payload).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
