//! Checks a document against the shape of a manifest, and converts its scalars to the types that
//! their keys need.
//!
//! Many typos are valid YAML: `{retention.ms:365d}` is a key without a value. Deserializing would
//! accept some, and report the others in Rust's terms, so every mistake is caught here first.

use std::str::FromStr;

use highwater_client::schema::{Compatibility, Mode, SchemaType};
use highwater_client::typed::{excerpt, suggestion};
use highwater_client::{AclOperation, AclResourceType, Right};
use serde::de::DeserializeOwned;
use serde_json::Value;

use self::Shape::{
    Any, Boolean, Checked, Data, Fields, Headers, Integer, Json, List, Map, Named, OneOf,
    OneOrMore, Parsed, Qualified, Required, Scalar, Settings, Text,
};
use super::yaml::{Kind, Mistake, Node};
use super::{Manifest, ScheduleEntry};
use crate::acl::AclEntry;
use crate::output::parse_duration;

/// The start of the top-level keys that `apply` skips. They are a place for anchors.
const EXTENSION_PREFIX: &str = "x-";

/// What a part of a manifest must look like. Only a required part needs a value.
#[derive(Clone, Copy)]
enum Shape {
    /// A map with these keys.
    Fields(&'static [(&'static str, Shape)]),
    /// A map of resources by name.
    Named(&'static Shape),
    /// A map of resources whose names often contain `:` or `=`.
    Qualified(&'static Shape),
    List(&'static Shape),
    /// A map of settings, whose keys the broker knows.
    Settings,
    Headers,
    /// A map with any content.
    Map,
    /// One value, or a list of them.
    OneOrMore(&'static Shape),
    /// A part that must be present, and not empty.
    Required(&'static Shape),
    /// A part whose converted value must pass a check.
    Checked(&'static Shape, fn(Value) -> Result<(), String>),
    /// A scalar as it was written, even if it looks like a number.
    Text,
    /// Text that must pass a check.
    Parsed(fn(&str) -> Result<(), String>),
    /// One of these words, in any case.
    OneOf(&'static [&'static str]),
    /// A whole number within these inclusive bounds, with or without quotes.
    Integer(i64, i64),
    Boolean,
    /// Text, or `{base64: TEXT}`.
    Data,
    /// A scalar of any type.
    Scalar,
    /// Text, or a collection that becomes JSON text.
    Json,
    Any,
}

impl Shape {
    fn unchecked(self) -> Self {
        if let Checked(inner, _) = self { *inner } else { self }
    }
}

const NAME: Shape = Required(&Text);
const COUNT: Shape = Integer(0, u32::MAX as i64);
const SCHEMA_NUMBER: Shape = Integer(i32::MIN as i64, i32::MAX as i64);
const DURATION: Shape = Parsed(|text| parse_duration(text).map(drop));
const COMPATIBILITY: Shape = Parsed(parses::<Compatibility>);
const PATTERNS: Shape = List(&Parsed(check_pattern));
const BINARY: Shape = Fields(&[("base64", Checked(&Text, check_not_null))]);
const TOPIC: Shape =
    Fields(&[("partitions", COUNT), ("replication-factor", COUNT), ("config", Settings)]);
const SCHEDULE: Shape = Fields(&[
    ("topic", NAME),
    ("id", Text),
    ("every", DURATION),
    ("cron", Text),
    ("time-zone", Text),
    ("catch-up", DURATION),
    ("partition", COUNT),
    ("key", Data),
    ("value", Data),
    ("headers", Headers),
]);
const REFERENCE: Shape = Fields(&[("name", NAME), ("subject", NAME), ("version", SCHEMA_NUMBER)]);
const VERSION: Shape = Fields(&[
    ("version", SCHEMA_NUMBER),
    ("id", SCHEMA_NUMBER),
    ("guid", Text),
    ("type", Parsed(parses::<SchemaType>)),
    ("compatibility", COMPATIBILITY),
    ("file", Text),
    ("schema", Json),
    ("references", List(&REFERENCE)),
    ("metadata", Map),
]);
const SUBJECT: Shape = Fields(&[
    ("compatibility", COMPATIBILITY),
    ("mode", Parsed(parses::<Mode>)),
    ("normalize", Boolean),
    ("versions", List(&VERSION)),
]);
const USER: Shape = Fields(&[
    ("may", List(&Parsed(parses::<Right>))),
    ("password-file", Text),
    ("quota", Settings),
    ("client-quotas", Named(&Settings)),
]);
const RULE: Shape = Fields(&[
    ("principal", NAME),
    ("permission", Required(&OneOf(&["allow", "deny"]))),
    ("operation", Required(&Parsed(parses::<AclOperation>))),
    ("resource", Required(&Parsed(parses::<AclResourceType>))),
    ("name", Text),
    ("pattern", Checked(&OneOf(&["literal", "prefixed"]), check_not_null)),
    ("host", Text),
]);
const PRUNE: Shape = Fields(&[
    ("mirrors", PATTERNS),
    ("topics", PATTERNS),
    ("queues", PATTERNS),
    ("schedules", PATTERNS),
    ("share-groups", PATTERNS),
    ("subjects", PATTERNS),
    ("users", PATTERNS),
    ("acls", PATTERNS),
]);
const SECTIONS: &[(&str, Shape)] = &[
    ("topics", Named(&TOPIC)),
    ("queues", Named(&Fields(&[("topic", NAME), ("config", Settings)]))),
    ("schedules", Named(&Checked(&SCHEDULE, check_schedule))),
    ("subjects", Checked(&Qualified(&SUBJECT), check_subjects)),
    ("schema-registry", Checked(&SUBJECT, check_registry)),
    ("share-groups", Named(&Fields(&[("config", Settings)]))),
    ("users", Qualified(&USER)),
    ("client-quotas", Named(&Settings)),
    ("acls", List(&Checked(&RULE, |rule| deserialize::<AclEntry>(rule).map(drop)))),
    ("mirrors", Named(&Fields(&[("topics", Required(&PATTERNS))]))),
    ("auth", OneOf(&["open", "observe", "on"])),
    ("balancing", OneOf(&["on", "off"])),
    ("prune", PRUNE),
];

fn parses<T: FromStr<Err: ToString>>(text: &str) -> Result<(), String> {
    text.parse::<T>().map(drop).map_err(|error| error.to_string())
}

fn deserialize<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    serde_json::from_value(value).map_err(|error| error.to_string())
}

fn check_not_null(value: Value) -> Result<(), String> {
    if value.is_null() { Err("needs a value".to_owned()) } else { Ok(()) }
}

fn check_pattern(text: &str) -> Result<(), String> {
    if text.trim_suffix('*').contains('*') {
        return Err(format!("'{}' is not a valid pattern: '*' may only come last", excerpt(text)));
    }
    Ok(())
}

fn check_schedule(entry: Value) -> Result<(), String> {
    deserialize::<Option<ScheduleEntry>>(entry)?.unwrap_or_default().to_schedule("").map(drop)
}

/// The registry would take an empty name for its own settings.
fn check_subjects(subjects: Value) -> Result<(), String> {
    if subjects.get("").is_some() { Err("an entry has an empty name".to_owned()) } else { Ok(()) }
}

fn check_registry(entry: Value) -> Result<(), String> {
    if entry["versions"].get(0).is_some() {
        return Err("'versions' belongs to an entry of 'subjects'".to_owned());
    }
    Ok(())
}

/// Whether `key` is valid at the top level of a manifest.
pub(super) fn is_section(key: &str) -> bool {
    SECTIONS.iter().any(|(name, _)| *name == key)
}

fn is_top_level(fields: &[(&str, Shape)]) -> bool {
    fields.iter().map(|field| field.0).eq(SECTIONS.iter().map(|section| section.0))
}

/// Returns the declarations of one document.
pub(super) fn read(document: &Node) -> Result<Manifest, Mistake> {
    let value = convert(document, document.line, Fields(SECTIONS))?;
    deserialize(value).map_err(|why| Mistake::new(document.line, why))
}

/// Checks and converts a node. `line` is that of its key, or its own if it has none.
fn convert(node: &Node, line: usize, shape: Shape) -> Result<Value, Mistake> {
    let mistake = |message: String| Mistake::new(line, message);
    let mismatch = || mistake(describe_mismatch(node, shape));
    match (&node.kind, shape) {
        (_, Required(inner)) => {
            let value = convert(node, line, *inner)?;
            if value.is_null() || value == "" || value.as_array().is_some_and(Vec::is_empty) {
                return Err(Mistake::new(line, "must not be empty"));
            }
            Ok(value)
        }
        (_, Checked(inner, check)) => {
            let value = convert(node, line, *inner)?;
            check(value.clone()).map_err(mistake)?;
            Ok(value)
        }
        (_, Fields(_)) if node.is_null() => convert_entries(node, line, shape).map(|_| Value::Null),
        _ if node.is_null() => Ok(Value::Null),
        (Kind::List(items), List(item) | OneOrMore(item)) => convert_items(items, *item),
        (Kind::List(items), Any) => convert_items(items, Any),
        (_, OneOrMore(inner)) => convert(node, line, *inner),
        (Kind::Map(_), Data) if node.get("base64").is_some() => convert(node, line, BINARY),
        (Kind::Map(_), Fields(_) | Named(_) | Qualified(_) | Settings | Headers | Map | Any) => {
            convert_entries(node, line, shape)
        }
        (Kind::Scalar { value, text, .. }, Scalar) if value.is_f64() => {
            Ok(whole_number(text).map_or_else(|| value.clone(), Value::from))
        }
        (Kind::Scalar { value, .. }, Scalar | Any) => Ok(value.clone()),
        (Kind::Scalar { text, .. }, Text | Data | Json) => Ok(text.as_str().into()),
        (_, Json) => {
            serde_json::to_string(node).map(Value::from).map_err(|it| mistake(it.to_string()))
        }
        (Kind::Scalar { text, .. }, Parsed(check)) => {
            check(text).map(|()| text.as_str().into()).map_err(mistake)
        }
        (Kind::Scalar { text, .. }, OneOf(words)) => {
            let word = words.iter().find(|word| word.eq_ignore_ascii_case(text));
            word.map(|word| Value::from(*word)).ok_or_else(mismatch)
        }
        (Kind::Scalar { value, text, .. }, Integer(min, max)) => {
            let digits = text.trim_suffix(".0").trim().replace('_', "");
            match value.as_i64().or_else(|| digits.parse().ok()).ok_or_else(mismatch)? {
                number if number < min => Err(mistake(format!("{number} must not be negative"))),
                number if number > max => Err(mistake(format!("{number} is too large"))),
                number => Ok(number.into()),
            }
        }
        (Kind::Scalar { text, .. }, Boolean) => match text.trim().to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(true.into()),
            "false" | "no" | "off" => Ok(false.into()),
            _ => Err(mismatch()),
        },
        _ => Err(mismatch()),
    }
}

/// Reads a whole number that a tool wrote as a float: `604800000.0`, or Helm's `6.048e+08`. It leaves
/// ratios alone, and `2.000`, which may mean two thousand.
fn whole_number(text: &str) -> Option<i64> {
    let number: f64 = text.parse().ok()?;
    let is_float = text.ends_with(".0") || text.contains("e+");
    if !is_float || (0.0..=1.0).contains(&number) {
        return None;
    }
    number.to_string().parse().ok()
}

fn describe_mismatch(node: &Node, shape: Shape) -> String {
    let found = match &node.kind {
        Kind::Scalar { text, .. } => format!("'{}'", excerpt(text)),
        Kind::List(_) => "a list".to_owned(),
        Kind::Map(_) => "a map".to_owned(),
    };
    match shape {
        List(_) => format!("expected a list, such as [a, b], not {found}"),
        Integer(..) => format!("expected a whole number, not {found}"),
        Boolean => format!("expected true or false, not {found}"),
        OneOf(words) => format!("expected {}, not {found}", words.join(" or ")),
        Data => format!("expected text or {{base64: TEXT}}, not {found}; put JSON in quotes"),
        Text | Parsed(_) | Scalar => {
            format!("expected one value, not {found}; quote text that contains ': ' or brackets")
        }
        _ => {
            let first = node.items().first().unwrap_or(node);
            format!("expected a map, not {found}{}", advice(respelled(first.text())))
        }
    }
}

fn convert_items(items: &[Node], shape: Shape) -> Result<Value, Mistake> {
    let convert_item = |item: &Node| match shape {
        // `null` is a valid name in a list of patterns.
        Parsed(check) if item.is_null() => check(item.text())
            .map(|()| Value::from(item.text()))
            .map_err(|why| Mistake::new(item.line, why)),
        Fields(_) | Scalar if item.is_null() => {
            Err(Mistake::new(item.line, "the item is empty; remove it"))
        }
        _ => convert(item, item.line, shape),
    };
    let items = items.iter().enumerate();
    items.map(|(at, item)| convert_item(item).map_err(|mistake| mistake.under_item(at))).collect()
}

fn convert_entries(node: &Node, line: usize, shape: Shape) -> Result<Value, Mistake> {
    let mut converted = serde_json::Map::new();
    for (key, value) in node.entries() {
        let name = key.text();
        if matches!(shape, Fields(fields) if is_top_level(fields))
            && name.starts_with(EXTENSION_PREFIX)
        {
            continue;
        }
        let inner =
            shape_of_entry(name, value, shape).map_err(|why| Mistake::new(key.line, why))?;
        let value = convert(value, key.line, inner).map_err(|mistake| mistake.under_key(name))?;
        // A collection without a value is the same as none.
        let is_collection = matches!(
            inner.unchecked(),
            Fields(_) | Named(_) | Qualified(_) | List(_) | Settings | Headers
        );
        if !(value.is_null() && is_collection && matches!(shape, Fields(_))) {
            converted.insert(name.into(), value);
        }
    }
    if let Fields(fields) = shape {
        let mut required = fields.iter().filter(|(_, field)| matches!(field, Required(_)));
        if let Some((name, _)) = required.find(|(name, _)| !converted.contains_key(*name)) {
            return Err(Mistake::new(line, format!("'{name}' is missing")));
        }
    }
    Ok(Value::Object(converted))
}

/// Checks a key of a map with this `shape`, and returns the shape of its value.
fn shape_of_entry(key: &str, value: &Node, shape: Shape) -> Result<Shape, String> {
    let shown = excerpt(key);
    let has_separator = key.contains([':', '=']);
    let joined =
        |remedy: &str| format!("'{shown}' is read as one key{}{remedy}", advice(respelled(key)));
    match shape {
        Fields(fields) => match fields.iter().find(|(name, _)| *name == key) {
            Some((_, inner)) => Ok(*inner),
            None if has_separator => Err(joined("")),
            None => Err(unknown_field(key, fields)),
        },
        Named(inner) | Qualified(inner) => {
            let head = key.split([':', '=']).next().unwrap_or_default();
            let is_suspect =
                matches!(shape, Named(_)) || home_of(head).is_some() || key.contains(['{', '[']);
            if has_separator && is_suspect && !matches!(value.kind, Kind::Map(_)) {
                return Err(joined("; if it is a name, give it the value {}"));
            }
            match home_of(key) {
                Some(home) if !fits(value, *inner) => Err(format!(
                    "'{shown}' is read as a name here, but belongs {home}; check its indentation"
                )),
                _ => Ok(*inner),
            }
        }
        Settings if has_separator || key.contains(char::is_whitespace) => Err(joined("")),
        Settings => match home_of(key) {
            Some(home) => Err(format!(
                "'{shown}' is not a setting, and belongs {home}; check its indentation"
            )),
            None => Ok(OneOrMore(&Scalar)),
        },
        Headers if has_separator && value.is_null() => {
            Err(joined("; if it is a header without a value, give it the value [null]"))
        }
        Headers => Ok(OneOrMore(&Data)),
        _ => Ok(Any),
    }
}

/// Whether a node is meant as an entry of this shape, even if it has a mistake inside.
fn fits(node: &Node, shape: Shape) -> bool {
    let has_known_key = node.entries().iter().any(|(key, _)| has_field(shape, key.text()));
    has_known_key || convert(node, node.line, shape).is_ok()
}

fn has_field(shape: Shape, key: &str) -> bool {
    match shape {
        Fields(fields) => fields.iter().any(|(name, it)| *name == key || has_field(*it, key)),
        Named(inner) | Qualified(inner) | List(inner) | Checked(inner, _) => has_field(*inner, key),
        _ => false,
    }
}

fn unknown_field(key: &str, fields: &[(&'static str, Shape)]) -> String {
    let names: Vec<&str> = fields.iter().map(|(name, _)| *name).collect();
    let nearest = suggestion(key, names.iter().copied());
    let settings = fields.iter().find(|(_, shape)| matches!(shape, Settings));
    let remedy = match (home_of(key), settings) {
        (Some(home), _) if nearest.is_empty() => {
            format!("; it belongs {home}, so check its indentation")
        }
        _ if key.ends_with("-ttl") => "; events expire with their topic's 'retention.ms'".into(),
        (_, Some((section, _))) => format!("; settings belong under '{section}'"),
        _ if nearest.is_empty() && is_top_level(fields) => {
            format!("; a key that only holds anchors must start with '{EXTENSION_PREFIX}'")
        }
        _ => String::new(),
    };
    format!("unknown key '{}'{nearest}; expected {}{remedy}", excerpt(key), names.join(", "))
}

/// Describes where a manifest has a field with this name.
fn home_of(key: &str) -> Option<String> {
    if is_section(key) {
        return Some("at the top level".to_owned());
    }
    let (section, _) = SECTIONS.iter().find(|(_, shape)| has_field(*shape, key))?;
    Some(format!("in an entry of '{section}'"))
}

/// Rewrites `key=value`, `key:value` or `key value` as YAML.
fn respelled(text: &str) -> Option<String> {
    let (key, value) = text.split_once([':', '=', ' '])?;
    Some(format!("{key}: {}", value.trim_start_matches([':', '=', ' '])))
}

fn advice(respelled: Option<String>) -> String {
    let advice =
        |text: String| format!("; write '{}', with a space after the colon", excerpt(&text));
    respelled.map(advice).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Compares `shape` with what [`Manifest`] deserializes at the `@` in `document`.
    fn assert_matches_manifest(shape: Shape, document: &str) {
        let nest = |inner: &str| document.replace('@', inner);
        let fields = match shape {
            Fields(fields) => fields,
            Named(inner) | Qualified(inner) => {
                return assert_matches_manifest(*inner, &nest("{name: @}"));
            }
            List(inner) => return assert_matches_manifest(*inner, &nest("[@]")),
            Required(inner) | Checked(inner, _) => {
                return assert_matches_manifest(*inner, document);
            }
            _ => &[],
        };
        // The error for an unknown field lists a struct's fields, each in backquotes.
        let error = deserialize::<Manifest>(serde_saphyr::from_str(&nest("{probe: }")).unwrap());
        let error = error.err().unwrap_or_default();
        let listed = error.split_once("unknown field `probe`").map_or("", |(_, rest)| rest);
        let deserialized: BTreeSet<&str> = listed.split('`').skip(1).step_by(2).collect();
        let checked: BTreeSet<&str> = fields.iter().map(|(name, _)| *name).collect();
        assert_eq!(checked, deserialized, "{document}");
        for (name, inner) in fields {
            assert_matches_manifest(*inner, &nest(&format!("{{{name}: @}}")));
        }
    }

    #[test]
    fn shapes_have_exactly_the_fields_of_the_manifest() {
        assert_matches_manifest(Fields(SECTIONS), "@");
    }

    #[test]
    fn mistakes_are_reported_with_their_place_and_remedy() {
        for (text, expected) in [
            (
                "topics:\n  a:\n  ledger: {config: {retention.ms:365d}}",
                "line 3: topics.ledger.config: 'retention.ms:365d' is read as one key; write 'retention.ms: 365d'",
            ),
            ("queues: {q: {topic: t, config: {order=key}}}", "write 'order: key'"),
            ("topics: {a: {config: {retention.ms 365d}}}", "write 'retention.ms: 365d'"),
            (
                "topics: {a: {config: [retention.ms=365d]}}",
                "not a list; write 'retention.ms: 365d'",
            ),
            ("topics: {a: {config: retention.ms=365d}}", "write 'retention.ms: 365d'"),
            ("topics: {orders:{partitions: 3}}", "write a space after the colon"),
            ("topics: {a: {partitions:3}}", "write 'partitions: 3'"),
            ("topics: {a, partitions:3}", "write 'partitions: 3'"),
            ("topics:\n  orders:{partitions: 3}", "line 2: topics: 'orders:{partitions' is read"),
            ("topics:\n  a:\n  partitions: 3", "line 3: topics: 'partitions' is read as a name"),
            ("topics:\n  a:\n  queues: {q: {topic: a}}", "belongs at the top level"),
            ("topics: {a: {retention.ms: 1d}}", "settings belong under 'config'"),
            ("topics: {a: {config: {partitions: 3}}}", "belongs in an entry of 'topics'"),
            ("topics: {a: {replication_factor: 1}}", "did you mean 'replication-factor'?"),
            ("topcs: {}", "line 1: unknown key 'topcs' (did you mean 'topics'?)"),
            ("topics: {1: {}, '1': {}}", "duplicate key '1'"),
            (
                "topics: {a: {partitions: many}}",
                "topics.a.partitions: expected a whole number, not 'many'",
            ),
            ("users: {a, password-file:a.txt}", "write 'password-file: a.txt'"),
            ("users: {a: {may: publish topic b}}", "users.a.may: expected a list"),
            ("users: {a: {password-file: !env PASSWORD}}", "the tag !env is not supported"),
            ("users: {a: {quota: {connections=5}}}", "write 'connections: 5'"),
            ("client-quotas: {requests_per_s:5}", "write 'requests_per_s: 5'"),
            ("share-groups: {g: {config: {share.isolation.level:x}}}", "is read as one key"),
            ("subjects: {a, mode:READONLY}", "write 'mode: READONLY'"),
            ("schedules: {s: {headers: {type:report}}}", "write 'type: report'"),
            (
                "acls:\n- {principal: a, permission: deny, operation: read, resource: cluster}\n- {hots: a}",
                "line 3: acls[1]: unknown key 'hots' (did you mean 'host'?)",
            ),
            ("prune: {topics: ['*.tmp']}", "'*' may only come last"),
            ("topics: {b: {<<: a}}", "line 1: topics.b: '<<' needs a map"),
            ("x-a: &a {partitions: -1}\ntopics: {b: {<<: *a}}", "line 1: topics.b.partitions: -1"),
            ("queues: {q: {topic: t, x-message-ttl: 5}}", "unknown key 'x-message-ttl'"),
            ("queues: {q: {topic: t, x-message-ttl: 5}}", "their topic's 'retention.ms'"),
            ("defaults: &a {}", "must start with 'x-'"),
            ("x-a: &a {}\n---\ntopics: {b: *a}", "line 3: topics.b: invalid YAML: an alias"),
            (
                "topics: {a: }\n---\ntopics: {a: }",
                "line 3: topic 'a' is already declared in shop.yaml, line 1",
            ),
            ("auth: on\n---\nauth: open", "line 3: 'auth' is already declared"),
            ("topics:\n  a: {}\n  a: {}", "line 3: topics: duplicate key 'a', also in line 2"),
            ("topics:\n  a\u{1}:", "invalid YAML: remove this character"),
            ("topics:\n  a:\u{a0}1\n  b: 2", "no-break space in line 2"),
            ("topics:\n\ta:", "indent with spaces"),
            ("prune: {topics: [*]}", "quote a value that starts with '*'"),
            ("queues:\n  q:\n", "line 2: queues.q: 'topic' is missing"),
            ("users: {a: {may: [write topic b]}}", "line 1: users.a.may[0]: "),
            ("schedules:\n  s:\n    topic: t\n    every: soon", "line 4: schedules.s.every: "),
        ] {
            let error = Manifest::parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    const EVERY_FIELD: &str = "
mirrors: {old: {topics: [shop.*]}}
topics: {config: , 7: {partitions: 1, replication-factor: 1, config: {retention.ms: }}, mode: {}}
queues: {'group:7': {topic: 7, config: {filter: 'type=a'}}}
schedules:
  'a:b': {topic: t, id: i, every: , cron: x, time-zone: UTC, catch-up: 1m, partition: 0, key: k,
    value: {base64: AA==}, headers: {a: , 'b:c': [null]}}
schema-registry: {compatibility: , mode: READWRITE, normalize: true}
subjects:
  ':.context:name':
  s: {versions: [{version: 1, id: 1, guid: g, type: AVRO, compatibility: NONE, file: f,
    schema: {'a:b': }, references: [{name: n, subject: s, version: 1}], metadata: {a: b}}]}
share-groups: {'a:b': {config: {}}}
users:
  'system:serviceaccount:shop:billing':
  'CN=app,OU=shop':
  ada: {may: [], password-file: f, quota: {connections: }, client-quotas: {'a:b': {}}}
client-quotas: {etl: }
acls: [{principal: a, permission: deny, operation: read, resource: topic, name: n,
  pattern: prefixed, host: h}]
auth: observe
prune: {mirrors: [], topics: ['*'], queues: [], schedules: [], share-groups: [], subjects: [],
  users: [], acls: []}
";

    #[test]
    fn every_field_and_unusual_names_are_accepted() {
        Manifest::parse(EVERY_FIELD).unwrap();
    }

    /// Returns copies of `value` in which one part is replaced.
    fn with_one_replaced(value: &Value, replacement: &Value) -> Vec<Value> {
        let keys: Vec<String> = match value {
            Value::Object(entries) => entries.keys().cloned().collect(),
            Value::Array(items) => (0..items.len()).map(|at| at.to_string()).collect(),
            _ => Vec::new(),
        };
        let mut copies = vec![replacement.clone()];
        for pointer in keys.iter().map(|key| format!("/{key}")) {
            for part in with_one_replaced(value.pointer(&pointer).unwrap(), replacement) {
                let mut copy = value.clone();
                *copy.pointer_mut(&pointer).unwrap() = part;
                copies.push(copy);
            }
        }
        copies
    }

    #[test]
    fn no_value_in_any_place_causes_an_error_of_the_deserializer() {
        let parse = |text: &str| {
            serde_json::to_value(
                &super::super::yaml::load(&format!("- {text}").replace('\n', "\n  ")).unwrap()[0]
                    .items()[0],
            )
            .unwrap()
        };
        // One section at a time keeps the documents small.
        let Value::Object(sections) = parse(EVERY_FIELD) else { panic!("not a map") };
        let sections: Vec<Value> = sections.into_iter().map(|it| Value::from_iter([it])).collect();
        for wrong in ["~", "''", "x", "-1", "1.5", "9999999999", "true", "[~]", "{}", "{a: b}"] {
            for document in sections.iter().flat_map(|it| with_one_replaced(it, &parse(wrong))) {
                let text = document.to_string();
                let error = Manifest::parse(&text).err().unwrap_or_default();
                let phrases = ["invalid type", "invalid value", "variant", "field `"];
                assert!(!phrases.iter().any(|it| error.contains(it)), "{error}\n{text}");
            }
        }
    }
}
