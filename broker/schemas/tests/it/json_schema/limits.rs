//! Large, deep and explosive schemas.

use highwater_schemas::limits::{DEPTH_MAX, INCOMPATIBILITIES_MAX};
use highwater_schemas::{Import, Schema, SchemaError, SchemaType};
use serde_json::{Map, Value, json};

use super::{compare, reasons};

const TOO_COMPLEX: [&str; 1] = ["$ TOO_COMPLEX"];

/// Returns `length` definitions, each of which `link` builds from a reference to the next.
fn chain(length: usize, link: impl Fn(Value) -> Value, last: Value) -> Value {
    let reference = |index| json!({"$ref": format!("#/$defs/{index}")});
    let links = (0..length).map(|index| (index.to_string(), link(reference(index + 1))));
    let definitions = Map::from_iter(links.chain([(length.to_string(), last)]));
    json!({"$ref": "#/$defs/0", "$defs": definitions})
}

/// Runs a test with 1.25 of a thread's usual 2 MiB, to leave the caller some stack.
fn on_small_stack(test: fn()) {
    std::thread::Builder::new().stack_size(1_280 << 10).spawn(test).unwrap().join().unwrap();
}

#[test]
fn references_with_too_many_values_are_rejected() {
    let text = json!({"allOf": vec![json!({}); 310_000]}).to_string();
    let imports = ["a.json", "b.json"].map(|name| Import { name, text: &text });
    let error = Schema::parse(SchemaType::Json, "{}", &imports).unwrap_err();
    assert!(matches!(&error, SchemaError::TooLarge(why) if why.contains("JSON values")), "{error}");
}

#[test]
fn deepest_text_is_parsed_and_compared() {
    fn nested(open: &str, innermost: &str, close: &str) -> Schema {
        let depth = (DEPTH_MAX - 1) / close.len();
        let text = [&open.repeat(depth), innermost, &close.repeat(depth)].concat();
        Schema::parse(SchemaType::Json, &text, &[]).unwrap()
    }
    on_small_stack(|| {
        let object = |innermost| nested(r#"{"properties":{"a":"#, innermost, "}}");
        let (narrow, wide) = (object(r#"{"maximum":1}"#), object(r#"{"maximum":2}"#));
        assert_eq!(narrow.normalized_text(), narrow.text());
        assert_eq!(wide.incompatibilities(&narrow), []);
        assert_eq!(narrow.incompatibilities(&wide)[0].rule, "MAXIMUM_DECREASED");

        let (constant, arrays) =
            (nested(r#"{"const":"#, "{}", "}"), nested(r#"{"items":"#, "{}", "}"));
        assert_eq!(arrays.incompatibilities(&constant), []);
        let objects = nested(r#"{"additionalProperties":"#, "{}", "}");
        assert_eq!(objects.incompatibilities(&constant)[0].rule, "TOO_COMPLEX");
    });
}

#[test]
fn long_chains_of_references_do_not_overflow_the_stack() {
    const LINKS: [fn(Value) -> Value; 8] = [
        |next| json!({"properties": {"a": next}}),
        |next| json!({"additionalProperties": next}),
        |next| json!({"type": "object", "required": ["a"], "properties": {"a": next}}),
        |next| json!({"contains": next}),
        |next| json!({"anyOf": [next, {"type": "null"}]}),
        |next| json!({"oneOf": [{"items": next}, {"type": "null"}]}),
        |next| json!({"if": {"minimum": 0}, "then": next}),
        |next| json!({"type": "array", "not": {"items": next}}),
    ];
    on_small_stack(|| {
        for link in LINKS {
            let [narrow, wide] = [1, 2].map(|limit| chain(200, link, json!({"maximum": limit})));
            assert_eq!(compare(&narrow, &narrow), []);
            assert_eq!(reasons(&wide, &narrow), TOO_COMPLEX, "{}", link(json!("next")));
        }
        let aliases = |kind| chain(10_000, |next| next, json!({"type": kind}));
        assert_eq!(compare(&aliases("integer"), &aliases("number")), []);
    });
}

#[test]
fn shared_definitions_are_compared_once() {
    let links: [fn(Value) -> Value; 2] = [
        |next| json!({"properties": {"a": next, "b": next}}),
        |next| json!({"allOf": [next, next]}),
    ];
    for link in links {
        let [narrow, wide] =
            ["integer", "number"].map(|kind| chain(60, link, json!({"type": kind})));
        assert_eq!(compare(&narrow, &wide), []);
        assert!((1..=INCOMPATIBILITIES_MAX).contains(&compare(&wide, &narrow).len()));
    }
}

#[test]
fn exponential_search_is_cut_off() {
    let reader = chain(60, |next| json!({"anyOf": [next, next]}), json!({"maxLength": 1}));
    assert_eq!(reasons(&json!({"type": "string"}), &reader), TOO_COMPLEX);
}

#[test]
fn divisions_count_toward_the_limit_on_work() {
    let all = |divisors: Vec<String>| {
        let parts = Vec::from_iter(divisors.iter().map(|it| format!(r#"{{"multipleOf":{it}}}"#)));
        let text = format!(r#"{{"type":"integer","allOf":[{}]}}"#, parts.join(","));
        Schema::parse(SchemaType::Json, &text, &[]).unwrap()
    };
    let writer = all(vec!["1".repeat(400); 300]);
    let reader = all(vec!["7".to_owned(); 600]);
    assert_eq!(reader.incompatibilities(&writer)[0].rule, "TOO_COMPLEX");
}

#[test]
fn large_unions_and_lists_of_conditions_are_decided() {
    let tag = |index| json!({"required": ["kind"], "properties": {"kind": {"const": index}}});
    let amount = |kind| json!({"type": "object", "properties": {"amount": {"type": kind}}});
    let union = |kind| json!({"oneOf": Vec::from_iter((0..60).map(|index| json!({"allOf": [tag(index), amount(kind)]})))});
    assert_eq!(compare(&union("integer"), &union("number")), []);
    assert_eq!(reasons(&union("number"), &union("integer")), ["$.amount TYPE_NARROWED"]);

    let conditions = |first| {
        let rule = |index| json!({"if": tag(index), "then": amount(if index == 0 { first } else { "null" })});
        json!({"type": "object", "allOf": Vec::from_iter((0..40).map(rule))})
    };
    assert_eq!(compare(&conditions("integer"), &conditions("number")), []);
    assert_eq!(reasons(&conditions("number"), &conditions("integer")), ["$.amount TYPE_NARROWED"]);
}

#[test]
fn wide_object_is_decided_and_its_reasons_are_limited() {
    let object = |kind| {
        let properties = (0..5_000).map(|index| (format!("p{index}"), json!({"type": kind})));
        json!({"properties": Map::from_iter(properties)})
    };
    assert_eq!(compare(&object("integer"), &object("number")), []);
    assert_eq!(compare(&object("number"), &object("integer")).len(), INCOMPATIBILITIES_MAX);
}

#[test]
fn long_names_are_shortened_and_escaped() {
    let name = "\u{1b}[2J".repeat(10_000);
    let reason = compare(&json!({}), &json!({"required": [name]}))[0].to_string();
    assert!(reason.len() < 1_000 && !reason.contains('\u{1b}'), "{reason}");
}
