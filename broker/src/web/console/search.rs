//! Parses and evaluates event searches, such as `customer-7 key=o-1 value~refund
//! json.items.0.price>100 header.ce_type=order.placed.v1`.
//!
//! Terms are literal text; there are no regular expressions or scripts.

use std::cmp::Ordering;

use highwater_proto::v1;
use serde_json::Value;

/// A parsed search. A record must match all terms.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Search {
    terms: Vec<Term>,
}

#[derive(Debug, PartialEq)]
struct Term {
    target: Target,
    relation: Relation,
    text: String,
}

/// How a term's text is compared with the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Relation {
    /// A substring match that ignores ASCII case.
    Contains,
    /// An exact, case-sensitive match.
    Equals,
    /// For JSON fields only. Numbers compare numerically, and other values, such as timestamps,
    /// lexicographically.
    GreaterThan,
    LessThan,
}

const RELATIONS: [(char, Relation); 4] = [
    ('~', Relation::Contains),
    ('=', Relation::Equals),
    ('>', Relation::GreaterThan),
    ('<', Relation::LessThan),
];

#[derive(Debug, PartialEq)]
enum Target {
    Anywhere,
    Key,
    Value,
    Header(String),
    /// A field of a JSON value, by its path.
    Field(Vec<String>),
}

impl Search {
    /// Parses terms separated by whitespace; double quotes group words. Every input is valid.
    pub(super) fn read(text: &str) -> Self {
        Self {
            terms: words(text).into_iter().map(|(word, is_quoted)| term(word, is_quoted)).collect(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.terms.is_empty()
    }

    pub(super) fn matches(&self, record: &v1::FetchedRecord) -> bool {
        self.terms.iter().all(|term| term.matches(record))
    }
}

/// Splits `text` into words, each with whether it started with a quote.
fn words(text: &str) -> Vec<(String, bool)> {
    let (mut words, mut word, mut is_in_quotes, mut began_quoted) =
        (Vec::new(), String::new(), false, false);
    for character in text.chars() {
        match character {
            '"' => {
                began_quoted |= word.is_empty();
                is_in_quotes = !is_in_quotes;
            }
            character if character.is_whitespace() && !is_in_quotes => {
                words.push((std::mem::take(&mut word), std::mem::take(&mut began_quoted)));
            }
            character => word.push(character),
        }
    }
    words.push((word, began_quoted));
    words.retain(|(word, _)| !word.is_empty());
    words
}

fn term(word: String, is_quoted: bool) -> Term {
    let anywhere = |text| Term { target: Target::Anywhere, relation: Relation::Contains, text };
    let found = word.char_indices().find_map(|(at, character)| {
        let known = RELATIONS.iter().find(|(sign, _)| *sign == character);
        known.map(|(_, relation)| (at, *relation))
    });
    let Some((at, relation)) = found.filter(|_| !is_quoted) else { return anywhere(word) };
    let is_order = matches!(relation, Relation::GreaterThan | Relation::LessThan);
    let target = match &word[..at] {
        "key" if !is_order => Target::Key,
        "value" if !is_order => Target::Value,
        other => match (other.strip_prefix("header."), other.strip_prefix("json.")) {
            (Some(name), _) if !is_order => Target::Header(name.to_owned()),
            (_, Some(path)) => Target::Field(path.split('.').map(str::to_owned).collect()),
            // Not a known prefix, so the operator is part of the search text.
            _ => return anywhere(word),
        },
    };
    Term { target, relation, text: word[at + 1..].to_owned() }
}

impl Term {
    fn matches(&self, record: &v1::FetchedRecord) -> bool {
        let key = || self.matches_bytes(record.key.as_deref());
        let value = || self.matches_bytes(record.value.as_deref());
        let header = |it: &v1::Header| self.matches_bytes(it.value.as_deref());
        match &self.target {
            Target::Anywhere => key() || value() || record.headers.iter().any(header),
            Target::Key => key(),
            Target::Value => value(),
            Target::Header(name) => record.headers.iter().filter(|it| it.key == *name).any(header),
            Target::Field(path) => {
                let value = record.value.as_deref().unwrap_or_default();
                let value = serde_json::from_slice::<Value>(value).ok();
                value
                    .as_ref()
                    .and_then(|value| field(value, path))
                    .is_some_and(|it| self.matches_json(it))
            }
        }
    }

    /// Returns whether a JSON field satisfies the term.
    fn matches_json(&self, found: &Value) -> bool {
        let text = match found {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        // Compare integers exactly: ids can exceed the precision of `f64`.
        let integers = (text.parse::<i128>().ok(), self.text.parse::<i128>().ok());
        let numbers = (found.as_f64(), self.text.parse::<f64>().ok());
        let order = match (integers, numbers) {
            ((Some(found), Some(wanted)), (Some(_), _)) => Some(found.cmp(&wanted)),
            (_, (Some(found), Some(wanted))) => found.partial_cmp(&wanted),
            _ => Some(text.as_str().cmp(&self.text)),
        };
        match self.relation {
            Relation::Contains => self.matches_bytes(Some(text.as_bytes())),
            Relation::Equals => order == Some(Ordering::Equal),
            Relation::GreaterThan => order == Some(Ordering::Greater),
            Relation::LessThan => order == Some(Ordering::Less),
        }
    }

    fn matches_bytes(&self, bytes: Option<&[u8]>) -> bool {
        let (Some(bytes), text) = (bytes, self.text.as_bytes()) else { return false };
        match self.relation {
            Relation::Equals => bytes == text,
            _ => {
                text.is_empty() || bytes.windows(text.len()).any(|it| it.eq_ignore_ascii_case(text))
            }
        }
    }
}

/// Looks up `path` in `value`. Numeric segments index into arrays.
fn field<'a>(value: &'a Value, path: &[String]) -> Option<&'a Value> {
    path.iter().try_fold(value, |value, name| match value {
        Value::Object(fields) => fields.get(name),
        Value::Array(items) => items.get(name.parse::<usize>().ok()?),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn json_fields_are_compared_by_type() {
        let value = r#"{"total": 120.5, "at": "2026-12-24T10:00", "paid": true, "items": [{"name": "Green tea"}]}"#;
        let record = v1::FetchedRecord { value: Some(value.into()), ..Default::default() };
        let finds = |text: &str| Search::read(text).matches(&record);
        for found in [
            "json.total>100",
            "json.total<1000",
            "json.total=120.50",
            "json.at>2026-12-24",
            "json.at~10:00 json.paid=true",
            "json.items.0.name~TEA",
            "json.items.0.name=\"Green tea\"",
        ] {
            assert!(finds(found), "{found}");
        }
        for missing in ["json.total>120.5", "json.items.1.name~tea", "json.none=1", "json.paid=yes"]
        {
            assert!(!finds(missing), "{missing}");
        }
        let long = r#"{"id": 1234567890123456790}"#;
        let long = v1::FetchedRecord { value: Some(long.into()), ..Default::default() };
        assert!(Search::read("json.id>1234567890123456789").matches(&long));
        assert!(!Search::read("json.id=1234567890123456789").matches(&long));
        let other =
            v1::FetchedRecord { value: Some("json.total>100".into()), ..Default::default() };
        assert!(!Search::read("json.total>100").matches(&other), "the value is not JSON");
    }

    #[test]
    fn record_must_match_all_terms() {
        let header = v1::Header { key: "ce_type".into(), value: Some("order.placed".into()) };
        let record = v1::FetchedRecord {
            key: Some(Bytes::from_static(b"customer-7")),
            value: Some(Bytes::from_static(b"{\"note\": \"a Refund of 5\", \"a\":\"x=1\"}")),
            headers: vec![header],
            ..Default::default()
        };
        let finds = |text: &str| Search::read(text).matches(&record);
        for found in [
            "",
            "refund",
            "CUSTOMER-7 placed",
            "key=customer-7",
            "key~omer value~refund",
            "header.ce_type=order.placed",
            "\"refund of\"",
            "value~\"refund of\"",
            "x=1",
        ] {
            assert!(finds(found), "{found}");
        }
        for missing in [
            "key=customer",
            "key=Customer-7",
            "refund payment",
            "header.other~order",
            "\"key=customer-7\"",
        ] {
            assert!(!finds(missing), "{missing}");
        }
        assert!(Search::read("  ").is_empty() && !Search::read("a").is_empty());
    }
}
