//! Tests that the OpenAPI document lists every route, and avoids what breaks client generators.
//!
//! `scripts/http/clients` runs the generators themselves. The integration tests check the
//! parameters against a running broker.

use std::collections::BTreeSet;

use serde_json::Value;

/// Types that generated TypeScript, Go or Python defines or uses beside the schemas.
const RESERVED_NAMES: [&str; 10] = [
    "ApiKey",
    "ApiResponse",
    "Client",
    "Configuration",
    "Error",
    "Field",
    "File",
    "Record",
    "Response",
    "Unset",
];

fn document() -> Value {
    serde_json::from_str(&super::openapi_text()).unwrap()
}

fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn operations(document: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let all = members(&document["paths"]).flat_map(|(_, path)| members(path));
    all.filter_map(|(_, operation)| Some((operation["operationId"].as_str()?, operation)))
}

/// Calls `check` with every object in `value`, and the keys that lead to it.
fn visit(path: &str, value: &Value, check: &impl Fn(&str, &Value)) {
    if value.is_object() {
        check(path, value);
    }
    members(value).for_each(|(key, it)| visit(&format!("{path} {key}"), it, check));
    value.as_array().into_iter().flatten().for_each(|it| visit(path, it, check));
}

#[test]
fn openapi_lists_exactly_the_routes() {
    let literals = include_str!("../api.rs").split('"').filter(|it| it.starts_with("/v1/"));
    let routes: BTreeSet<&str> = literals.chain([super::ASK_PATH]).collect();
    assert_eq!(routes, members(&document()["paths"]).map(|(path, _)| path.as_str()).collect());
}

#[test]
fn generated_names_do_not_clash() {
    let document = document();
    let mut names = Vec::from(RESERVED_NAMES.map(str::to_owned));
    for (name, schema) in members(&document["components"]["schemas"]) {
        // Go's constructor and wrapper.
        names.extend([name.clone(), format!("New{name}"), format!("Nullable{name}")]);
        // Python's classes for maps and enums.
        let has_class = |it: &Value| it["type"] == "object" || it["enum"].is_array();
        let classes = members(&schema["properties"]).filter(|(_, it)| has_class(it));
        names.extend(classes.map(|(property, _)| format!("{name}{property}")));
    }
    for (id, operation) in operations(&document) {
        // TypeScript's arguments, and Python's enums.
        names.push(format!("{id}Request"));
        let parameters = operation["parameters"].as_array().into_iter().flatten();
        let enums = parameters.filter(|it| it["schema"]["enum"].is_array());
        names.extend(enums.map(|it| format!("{id}{}", it["name"].as_str().unwrap())));
    }
    let mut seen = BTreeSet::new();
    names.retain(|name| !seen.insert(name.to_lowercase().replace('_', "")));
    assert!(names.is_empty(), "generators would define these twice: {names:?}");
}

#[test]
fn schemas_use_only_what_all_generators_support() {
    let document = document();
    visit("", &document, &|path, schema| {
        if let Some(target) = schema["$ref"].as_str() {
            assert!(document.pointer(&target[1..]).is_some(), "{path}: {target} is missing");
        }
        for keyword in ["oneOf", "anyOf", "allOf", "not", "const"] {
            assert!(schema[keyword].is_null(), "{path}: generators mishandle {keyword}");
        }
        let kind = match schema["type"].as_array().map(Vec::as_slice) {
            Some([kind, null]) if null == "null" && kind != "object" => kind,
            Some(_) => panic!("{path}: omit the type of a value that has several"),
            None => &schema["type"],
        };
        assert!(kind != "integer" || schema["format"] == "int64", "{path}: Go would use int32");
        assert!(kind != "number" || schema["format"] == "double", "{path}: Go would use float32");
        assert!(schema["enum"].is_null() || kind == "string", "{path}: an enum needs a type");
        if schema["properties"].is_object() {
            let parent = path.rsplit_once(' ').unwrap().0;
            assert_eq!(parent, " components schemas", "{path}: an object needs a name");
            let has_default =
                members(&schema["properties"]).any(|(_, it)| !it["default"].is_null());
            assert!(!has_default, "{path}: openapi-typescript requires a property with a default");
            // Otherwise Go clients reject the fields that a later version adds.
            let is_explicit = schema["additionalProperties"].is_boolean();
            assert!(is_explicit, "{path}: set additionalProperties, to true in a response");
        }
    });
}

/// Go and TypeScript decode every success with one type, and Python cannot choose between two
/// JSON bodies.
#[test]
fn operations_have_one_json_request_and_one_json_response() {
    for (id, operation) in operations(&document()) {
        let successes = members(&operation["responses"]).filter(|(code, _)| code.starts_with('2'));
        let bodies = successes.filter_map(|(_, it)| it["content"].get("application/json"));
        assert!(bodies.map(Value::to_string).collect::<BTreeSet<_>>().len() <= 1, "{id}");
        let types = members(&operation["requestBody"]["content"]).map(|(name, _)| name);
        assert!(types.filter(|it| highwater_wire::media_type::is_json(it)).count() <= 1, "{id}");
    }
}
