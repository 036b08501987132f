//! Finds the mistakes that are valid YAML, and names the likely typo.
//!
//! YAML reads `{retention.ms:365d}` as a key without a value, and ignores tags. Deserializing would
//! accept these, and would report others without a remedy. It still checks the types of scalars.

use std::collections::BTreeSet;
use std::fmt;

use highwater_client::typed::{excerpt, suggestion};
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_yaml_ng::{Mapping, Value};

use Shape::{Any, Fields, Headers, List, Named, Pattern, Qualified, Settings};

/// What a part of a manifest must look like. Any part may be left without a value.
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
    /// A name, or a prefix followed by `*`.
    Pattern,
    Any,
}

const PATTERNS: Shape = List(&Pattern);
const TOPIC: Shape =
    Fields(&[("partitions", Any), ("replication-factor", Any), ("config", Settings)]);
const SCHEDULE: Shape = Fields(&[
    ("topic", Any),
    ("every", Any),
    ("cron", Any),
    ("time-zone", Any),
    ("catch-up", Any),
    ("partition", Any),
    ("key", Any),
    ("value", Any),
    ("headers", Headers),
]);
const VERSION: Shape = Fields(&[
    ("version", Any),
    ("id", Any),
    ("guid", Any),
    ("type", Any),
    ("compatibility", Any),
    ("file", Any),
    ("schema", Any),
    ("references", List(&Fields(&[("name", Any), ("subject", Any), ("version", Any)]))),
    ("metadata", Any),
]);
const SUBJECT: Shape = Fields(&[
    ("compatibility", Any),
    ("mode", Any),
    ("normalize", Any),
    ("versions", List(&VERSION)),
]);
const USER: Shape = Fields(&[
    ("may", List(&Any)),
    ("password-file", Any),
    ("quota", Settings),
    ("client-quotas", Named(&Settings)),
]);
const RULE: Shape = Fields(&[
    ("principal", Any),
    ("permission", Any),
    ("operation", Any),
    ("resource", Any),
    ("name", Any),
    ("pattern", Any),
    ("host", Any),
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
    ("queues", Named(&Fields(&[("topic", Any), ("config", Settings)]))),
    ("schedules", Named(&SCHEDULE)),
    ("subjects", Qualified(&SUBJECT)),
    ("schema-registry", SUBJECT),
    ("share-groups", Named(&Fields(&[("config", Settings)]))),
    ("users", Qualified(&USER)),
    ("client-quotas", Named(&Settings)),
    ("acls", List(&RULE)),
    ("mirrors", Named(&Fields(&[("topics", PATTERNS)]))),
    ("auth", Any),
    ("prune", PRUNE),
];

/// Whether `key` is valid at the top level of a manifest.
pub(super) fn is_section(key: &str) -> bool {
    SECTIONS.iter().any(|(name, _)| *name == key)
}

/// Checks the `document` that `text` holds. The error starts with the line and the path.
pub(super) fn check(text: &str, document: &Value) -> Result<(), String> {
    check_value(document, Fields(SECTIONS)).map_err(|Mistake { mut path, message }| {
        path.reverse();
        let (positions, names): (Vec<usize>, Vec<String>) = path.into_iter().unzip();
        let found = Find(&positions).deserialize(serde_yaml_ng::Deserializer::from_str(text));
        let line = found.err().and_then(|error| error.location()).map_or(1, |at| at.line());
        match names.concat().strip_prefix('.') {
            Some(path) => format!("line {line}: {path}: {message}"),
            None => format!("line {line}: {message}"),
        }
    })
}

struct Mistake {
    /// The position and the name of each enclosing entry, innermost first.
    path: Vec<(usize, String)>,
    message: String,
}

impl Mistake {
    fn within(mut self, position: usize, name: String) -> Self {
        self.path.push((position, name));
        self
    }
}

impl From<String> for Mistake {
    fn from(message: String) -> Self {
        Self { path: Vec::new(), message }
    }
}

fn check_value(value: &Value, shape: Shape) -> Result<(), Mistake> {
    let message = match (value, shape) {
        (Value::Null, _) => return Ok(()),
        (Value::Tagged(tagged), _) => format!(
            "the tag {} is not supported; quote a value that starts with '!'",
            excerpt(&tagged.tag.to_string())
        ),
        (Value::Sequence(items), List(item)) => return check_items(items, *item),
        (Value::Sequence(items), Any) => return check_items(items, Any),
        (_, List(_)) => "expected a list, such as [a, b]".to_owned(),
        (Value::String(text), Pattern) if text.strip_suffix('*').unwrap_or(text).contains('*') => {
            format!("'{}' is not a valid pattern: '*' may only come last", excerpt(text))
        }
        (Value::Mapping(entries), _) => return check_entries(entries, shape),
        (_, Any | Pattern) => return Ok(()),
        (Value::Sequence(items), _) => {
            let first = items.first().and_then(Value::as_str).and_then(respelled);
            format!("expected a map, not a list{}", advice(first))
        }
        (scalar, _) => {
            let text = text_of(scalar).unwrap_or_default();
            format!("expected a map, not '{}'{}", excerpt(&text), advice(respelled(&text)))
        }
    };
    Err(message.into())
}

fn check_items(items: &[Value], shape: Shape) -> Result<(), Mistake> {
    items.iter().enumerate().try_for_each(|(position, item)| {
        check_value(item, shape)
            .map_err(|mistake| mistake.within(position, format!("[{position}]")))
    })
}

fn check_entries(entries: &Mapping, shape: Shape) -> Result<(), Mistake> {
    let mut seen = BTreeSet::new();
    for (position, (key, value)) in entries.iter().enumerate() {
        let at_key = |message: String| Mistake::from(message).within(position, String::new());
        let Some(key) = text_of(key) else {
            return Err(at_key("a key must be text; quote it".to_owned()));
        };
        // YAML distinguishes `1` from `"1"`, but they name the same resource.
        if !seen.insert(key.clone()) {
            return Err(at_key(format!("duplicate key '{}'", excerpt(&key))));
        }
        let inner = shape_of_entry(&key, value, shape).map_err(at_key)?;
        check_value(value, inner)
            .map_err(|mistake| mistake.within(position, format!(".{}", excerpt(&key))))?;
    }
    Ok(())
}

/// Checks a key of a map with this `shape`, and returns the shape of its value.
fn shape_of_entry(key: &str, value: &Value, shape: Shape) -> Result<Shape, String> {
    if key == "<<" {
        return Err("merge keys ('<<') are not supported".to_owned());
    }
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
            if has_separator && is_suspect && !value.is_mapping() {
                return Err(joined("; if it is a name, give it the value {}"));
            }
            match home_of(key) {
                Some(home) if check_value(value, *inner).is_err() => Err(format!(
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
            None => Ok(Any),
        },
        Headers if has_separator && value.is_null() => {
            Err(joined("; if it is a header without a value, give it the value [null]"))
        }
        Headers | List(_) | Pattern | Any => Ok(Any),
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
        (_, Some((section, _))) => format!("; settings belong under '{section}'"),
        _ => String::new(),
    };
    format!("unknown field `{}`{nearest}; expected {}{remedy}", excerpt(key), names.join(", "))
}

/// Describes where a manifest has a field with this name.
fn home_of(key: &str) -> Option<String> {
    fn has_field(shape: Shape, key: &str) -> bool {
        match shape {
            Fields(fields) => fields.iter().any(|(name, it)| *name == key || has_field(*it, key)),
            Named(inner) | Qualified(inner) | List(inner) => has_field(*inner, key),
            Settings | Headers | Pattern | Any => false,
        }
    }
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

fn text_of(scalar: &Value) -> Option<String> {
    match scalar {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(value) => Some(value.to_string()),
        _ => None,
    }
}

/// Fails at the key or item that these positions lead to. The YAML library reveals a line only
/// through an error.
struct Find<'a>(&'a [usize]);

impl<'de> DeserializeSeed<'de> for Find<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Find<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a list or a map")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        if let Some((position, rest)) = self.0.split_first() {
            for _ in 0..*position {
                items.next_element::<IgnoredAny>()?;
            }
            items.next_element_seed(Find(rest))?;
        }
        Err(de::Error::custom("found"))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<(), A::Error> {
        if let Some((position, rest)) = self.0.split_first() {
            for _ in 0..*position {
                entries.next_entry::<IgnoredAny, IgnoredAny>()?;
            }
            if rest.is_empty() {
                entries.next_key_seed(Find(rest))?;
            } else {
                entries.next_key::<IgnoredAny>()?;
                entries.next_value_seed(Find(rest))?;
            }
        }
        Err(de::Error::custom("found"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    /// Compares `shape` with what [`Manifest`] deserializes at the `@` in `document`.
    fn assert_matches_manifest(shape: Shape, document: &str) {
        let nest = |inner: &str| document.replace('@', inner);
        let fields = match shape {
            Fields(fields) => fields,
            Named(inner) | Qualified(inner) => {
                return assert_matches_manifest(*inner, &nest("{name: @}"));
            }
            List(inner) => return assert_matches_manifest(*inner, &nest("[@]")),
            Settings | Headers | Pattern | Any => &[],
        };
        // The error for an unknown field lists a struct's fields, each in backquotes.
        let error = serde_yaml_ng::from_str::<Manifest>(&nest("{probe: }")).err();
        let error = error.map(|error| error.to_string()).unwrap_or_default();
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
            ("topcs: {}", "line 1: unknown field `topcs` (did you mean 'topics'?)"),
            ("topics: {1: {}, '1': {}}", "duplicate key '1'"),
            ("topics: {a: {partitions: many}}", "topics.a.partitions: invalid type"),
            ("users: {a, password-file:a.txt}", "write 'password-file: a.txt'"),
            ("users: {a: {may: publish topic b}}", "users.a.may: expected a list"),
            ("users: {a: {password-file: !env PASSWORD}}", "the tag !env is not supported"),
            ("users: {a: {quota: {connections=5}}}", "write 'connections: 5'"),
            ("client-quotas: {requests_per_s:5}", "write 'requests_per_s: 5'"),
            ("share-groups: {g: {config: {share.isolation.level:x}}}", "is read as one key"),
            ("subjects: {a, mode:READONLY}", "write 'mode: READONLY'"),
            ("schedules: {s: {headers: {type:report}}}", "write 'type: report'"),
            (
                "acls:\n- {}\n- {hots: a}",
                "line 3: acls[1]: unknown field `hots` (did you mean 'host'?)",
            ),
            ("prune: {topics: ['*.tmp']}", "'*' may only come last"),
            ("topics: {a: &a {}, b: {<<: *a}}", "merge keys"),
            ("topics: {a: {}}\n---\ntopics: {b: {}}", "more than one document"),
        ] {
            let error = Manifest::parse(text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn every_field_and_unusual_names_are_accepted() {
        let text = "
mirrors: {old: {topics: [shop.*]}}
topics: {config: , 7: {partitions: 1, replication-factor: 1, config: {retention.ms: }}, mode: {}}
queues: {'group:7': {topic: 7, config: {filter: 'type=a'}}}
schedules:
  'a:b': {topic: t, every: 1h, cron: x, time-zone: UTC, catch-up: 1m, partition: 0, key: k,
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
        Manifest::parse(text).unwrap();
    }
}
