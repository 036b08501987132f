//! A plain JSON Schema 2020-12 validator for the generated schemas, which shares no code with the
//! crate. Its numbers are doubles, which is exact for the generator's multiples of 0.5.

use std::collections::BTreeSet;

use serde_json::Value;

use super::generator::PATTERNS;

pub(super) fn is_valid(schema: &Value, value: &Value) -> bool {
    evaluate(schema, schema, value).is_some()
}

fn matches(pattern: &str, text: &str) -> bool {
    PATTERNS.iter().find(|(known, _)| *known == pattern).unwrap().1(text)
}

/// Returns the positions of the members that were evaluated, or `None` if the value is invalid.
fn evaluate(root: &Value, schema: &Value, value: &Value) -> Option<BTreeSet<usize>> {
    let Value::Object(keywords) = schema else {
        return schema.as_bool().unwrap().then(BTreeSet::new);
    };
    let members: Vec<(&str, &Value)> = match value {
        Value::Array(items) => items.iter().map(|item| ("", item)).collect(),
        Value::Object(members) => members.iter().map(|(name, member)| (&**name, member)).collect(),
        _ => Vec::new(),
    };
    let in_place = |schema: &Value| evaluate(root, schema, value);
    let accepts = |schema: &Value, member: &Value| evaluate(root, schema, member).is_some();
    let mut evaluated = BTreeSet::new();

    for (keyword, argument) in keywords {
        match keyword.as_str() {
            "$ref" => {
                evaluated.extend(in_place(root.pointer(&argument.as_str().unwrap()[1..]).unwrap())?)
            }
            "allOf" | "anyOf" | "oneOf" => {
                let branches = argument.as_array().unwrap();
                let valid = Vec::from_iter(branches.iter().filter_map(in_place));
                let allowed = match keyword.as_str() {
                    "allOf" => branches.len()..=branches.len(),
                    "anyOf" => 1..=branches.len(),
                    _ => 1..=1,
                };
                allowed.contains(&valid.len()).then_some(())?;
                evaluated.extend(valid.into_iter().flatten());
            }
            "not" => in_place(argument).is_none().then_some(())?,
            "if" => {
                let condition = in_place(argument);
                let consequence = keywords.get(if condition.is_some() { "then" } else { "else" });
                evaluated.extend(condition.into_iter().flatten());
                evaluated.extend(in_place(consequence.unwrap_or(&Value::Bool(true)))?);
            }
            "dependentSchemas" => {
                for (name, dependent) in argument.as_object().unwrap() {
                    if value.get(name).is_some() {
                        evaluated.extend(in_place(dependent)?);
                    }
                }
            }
            "propertyNames" if value.is_object() => {
                members.iter().all(|(name, _)| accepts(argument, &(*name).into())).then_some(())?;
            }
            "contains" if value.is_array() => {
                let found =
                    Vec::from_iter((0..members.len()).filter(|i| accepts(argument, members[*i].1)));
                let limit = |keyword| keywords.get(keyword).and_then(Value::as_u64);
                let allowed =
                    limit("minContains").unwrap_or(1)..=limit("maxContains").unwrap_or(u64::MAX);
                allowed.contains(&(found.len() as u64)).then_some(())?;
                evaluated.extend(found);
            }
            _ => satisfies(keyword, argument, value).then_some(())?,
        }
    }

    for (index, (name, member)) in members.into_iter().enumerate() {
        let (mut schemas, rest, unevaluated) = if value.is_array() {
            (Vec::from_iter(schema["prefixItems"].get(index)), "items", "unevaluatedItems")
        } else {
            let patterns = schema["patternProperties"].as_object().into_iter().flatten();
            let matching =
                patterns.filter(|(pattern, _)| matches(pattern, name)).map(|(_, schema)| schema);
            let declared = matching.chain(schema["properties"].get(name));
            (declared.collect(), "additionalProperties", "unevaluatedProperties")
        };
        if schemas.is_empty() {
            let unevaluated = keywords.get(unevaluated).filter(|_| !evaluated.contains(&index));
            schemas.extend(keywords.get(rest).or(unevaluated));
        }
        for schema in schemas {
            accepts(schema, member).then_some(())?;
            evaluated.insert(index);
        }
    }
    Some(evaluated)
}

/// Checks a keyword that has no subschemas.
fn satisfies(keyword: &str, argument: &Value, value: &Value) -> bool {
    let limit = || argument.as_f64().unwrap();
    let has_all = |names: &Value| {
        names.as_array().unwrap().iter().all(|name| value.get(name.as_str().unwrap()).is_some())
    };
    let has_type = |name: &Value| match value {
        Value::Null => name == "null",
        Value::Bool(_) => name == "boolean",
        Value::Number(number) => name == "number" || (name == "integer" && number.is_i64()),
        Value::String(_) => name == "string",
        Value::Array(_) => name == "array",
        Value::Object(_) => name == "object",
    };
    match (keyword, value, value.as_f64()) {
        ("type", ..) => {
            has_type(argument) || argument.as_array().is_some_and(|all| all.iter().any(has_type))
        }
        ("enum", ..) => argument.as_array().unwrap().contains(value),
        ("const", ..) => argument == value,
        ("minimum", _, Some(number)) => number >= limit(),
        ("maximum", _, Some(number)) => number <= limit(),
        ("exclusiveMinimum", _, Some(number)) => number > limit(),
        ("exclusiveMaximum", _, Some(number)) => number < limit(),
        ("multipleOf", _, Some(number)) => number % limit() == 0.0,
        ("minLength", Value::String(text), _) => text.chars().count() as f64 >= limit(),
        ("maxLength", Value::String(text), _) => text.chars().count() as f64 <= limit(),
        ("pattern", Value::String(text), _) => matches(argument.as_str().unwrap(), text),
        ("minItems", Value::Array(items), _) => items.len() as f64 >= limit(),
        ("maxItems", Value::Array(items), _) => items.len() as f64 <= limit(),
        ("uniqueItems", Value::Array(items), _) => {
            argument == false
                || (0..items.len()).all(|index| !items[..index].contains(&items[index]))
        }
        ("minProperties", Value::Object(members), _) => members.len() as f64 >= limit(),
        ("maxProperties", Value::Object(members), _) => members.len() as f64 <= limit(),
        ("required", Value::Object(_), _) => has_all(argument),
        ("dependentRequired", Value::Object(members), _) => {
            members.keys().filter_map(|name| argument.get(name)).all(has_all)
        }
        _ => true,
    }
}
