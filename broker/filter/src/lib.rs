//! Event filters for the console, the HTTP API and the CLI, such as
//! `refund key=o-1 json.total>=100` or `"status": "paid"`.
//!
//! A record must match all terms of one alternative; `OR` separates alternatives. There are no
//! regular expressions or scripts. A key or value with a registered schema is searched as the JSON
//! that it decodes to.
//!
//! Comparisons are typed: a number is compared only with numbers, and a string only with strings.
//! The exception is decoded Avro and Protobuf, which have decimals and 64-bit integers as strings.
//! A missing field or header matches no comparison, not even `!=`.
//!
//! Queues and subscriptions use a part of the language: see [`DeliveryFilter`].

mod delivery;
mod field;
mod hints;
mod json;
mod needle;
mod parse;
mod pattern;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

pub use delivery::DeliveryFilter;
pub use field::FieldPath;
use json::{Decimal, Node, Scalar, Segment};
use needle::Needle;
use parse::Dialect;
use pattern::Pattern;

/// The most matches of one term that are marked in one text.
const MARKS_MAX: usize = 100;
/// The header with an event's CloudEvents type, for which the field `type` is short.
const TYPE_HEADER: &str = "ce_type";

/// A parsed filter. The default matches every record.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    text: String,
    alternatives: Vec<Vec<Term>>,
}

/// Where and why a filter is not understood, and what to write instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct FilterError(String);

/// A record as a filter sees it.
pub trait Searchable {
    /// The key: its [`decoded_text`] if it was decoded with a schema, or else its bytes.
    fn key(&self) -> Option<Cow<'_, [u8]>>;
    /// The value: its [`decoded_text`] if it was decoded with a schema, or else its bytes.
    fn value(&self) -> Option<Cow<'_, [u8]>>;
    /// The name and value of each header.
    fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)>;
    /// Whether the value was decoded from a format whose exact numbers become JSON strings.
    fn quotes_numbers(&self) -> bool;
}

/// Returns the text to search for a key or value that decodes to `json`. A string loses its quotes,
/// so that `key=customer-7` finds a key with the schema `"string"`.
pub fn decoded_text(json: &str) -> Cow<'_, [u8]> {
    let text = json.starts_with('"').then(|| serde_json::from_str::<String>(json).ok()).flatten();
    text.map_or(Cow::Borrowed(json.as_bytes()), |text| Cow::Owned(text.into_bytes()))
}

/// A part of a record.
#[derive(Clone, Copy, Debug)]
pub enum Part<'a> {
    /// The key.
    Key,
    /// The value.
    Value,
    /// The value of the header with this name.
    Header(&'a str),
}

#[derive(Clone, Debug, PartialEq)]
struct Term {
    scope: Scope,
    test: Test,
}

/// What a term is applied to.
#[derive(Clone, Debug, PartialEq)]
enum Scope {
    Anywhere,
    Key,
    Value,
    Header(String),
    /// The fields of a JSON value at this path.
    Field(Vec<Segment>),
}

#[derive(Clone, Debug, PartialEq)]
enum Test {
    Contains(Needle),
    Lacks(Needle),
    /// Pasted JSON, at any depth. `source` is its text, for data that is not JSON.
    Includes {
        pattern: Pattern,
        source: Needle,
    },
    Compares(Comparison, Operand),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// The right side of a comparison.
#[derive(Clone, Debug, PartialEq)]
struct Operand {
    /// The operand without its quotes.
    text: String,
    typed: Pattern,
}

impl Filter {
    /// Parses a filter. Blank text gives the empty filter.
    pub fn parse(text: &str) -> Result<Self, FilterError> {
        parse::filter(text, Dialect::Search)
    }

    /// Like [`Self::parse`], but rejects wildcards and contradictions, which would match nothing.
    #[doc(hidden)]
    pub fn parse_for_stream(text: &str) -> Result<Self, FilterError> {
        parse::filter(text, Dialect::Stream)
    }

    /// Whether the filter has no terms, and so matches every record.
    pub fn is_empty(&self) -> bool {
        self.alternatives.is_empty()
    }

    /// Whether the record matches all terms of one alternative.
    pub fn matches(&self, record: &impl Searchable) -> bool {
        let matches_all = |terms: &Vec<Term>| terms.iter().all(|term| term.matches(record));
        self.is_empty() || self.alternatives.iter().any(matches_all)
    }

    /// Returns the byte ranges of `text` to highlight, sorted and disjoint. `text` is `part` of a
    /// record, and may be reformatted JSON.
    pub fn marks(&self, part: Part<'_>, text: &str) -> Vec<Range<usize>> {
        let terms = self.alternatives.iter().flatten().filter(|term| term.scope.covers(part));
        let mut marks: Vec<_> =
            terms.flat_map(|term| term.find(text.as_bytes(), MARKS_MAX, false)).collect();
        marks.retain(|mark| !mark.is_empty());
        marks.sort_by_key(|mark| mark.start);
        marks.dedup_by(|next, kept| {
            let overlaps = next.start <= kept.end;
            if overlaps {
                kept.end = kept.end.max(next.end);
            }
            overlaps
        });
        marks
    }
}

impl Scope {
    fn covers(&self, part: Part<'_>) -> bool {
        match (self, part) {
            (Self::Header(wanted), Part::Header(name)) => wanted == name,
            (Self::Anywhere, _)
            | (Self::Key, Part::Key)
            | (Self::Value | Self::Field(_), Part::Value) => true,
            _ => false,
        }
    }
}

impl Term {
    fn matches(&self, record: &impl Searchable) -> bool {
        let quotes_numbers = record.quotes_numbers();
        let accepts = |bytes: Option<Cow<'_, [u8]>>| self.accepts(bytes.as_deref(), quotes_numbers);
        (self.scope.covers(Part::Key) && accepts(record.key()))
            || (self.scope.covers(Part::Value) && accepts(record.value()))
            || record.headers().any(|(name, value)| {
                self.scope.covers(Part::Header(name)) && accepts(value.map(Cow::Borrowed))
            })
    }

    /// Applies the term to a key, value or header in its scope.
    fn accepts(&self, bytes: Option<&[u8]>, quotes_numbers: bool) -> bool {
        match bytes {
            Some(bytes) => !self.find(bytes, 1, quotes_numbers).is_empty(),
            // A null key or value differs from every text, but has no fields.
            None => self.test.is_negative() && !matches!(self.scope, Scope::Field(_)),
        }
    }

    /// Returns where the term matches, and stops looking after `count_max` matches. A match without
    /// a location is an empty range.
    fn find(&self, bytes: &[u8], count_max: usize, quotes_numbers: bool) -> Vec<Range<usize>> {
        let Scope::Field(path) = &self.scope else { return self.test.find(bytes, count_max) };
        let mut found = Vec::new();
        if let Some(root) = Node::parse(bytes) {
            root.visit(path, &mut |field| {
                if found.len() < count_max && self.test.accepts_field(field, quotes_numbers) {
                    found.push(field.span());
                }
            });
        }
        found
    }
}

impl Test {
    fn is_negative(&self) -> bool {
        matches!(self, Self::Lacks(_) | Self::Compares(Comparison::NotEqual, _))
    }

    /// Applies the test to a whole key, value or header.
    fn find(&self, bytes: &[u8], count_max: usize) -> Vec<Range<usize>> {
        let is_match = match self {
            Self::Contains(needle) => return needle.find(bytes, count_max),
            Self::Includes { pattern, source } => {
                let Some(root) = Node::parse(bytes) else { return source.find(bytes, count_max) };
                let found = pattern.find(root, count_max);
                // Without quotes, such as `[1]`, it may as well be part of a string.
                let may_be_text = found.is_empty() && !source.has_quotes();
                return if may_be_text { source.find(bytes, count_max) } else { found };
            }
            Self::Lacks(needle) => needle.find(bytes, 1).is_empty(),
            Self::Compares(comparison, operand) => comparison.holds(match comparison {
                Comparison::Equal | Comparison::NotEqual => {
                    operand.equals_text(bytes).then_some(Ordering::Equal)
                }
                _ => operand.order_of_text(bytes),
            }),
        };
        let marked_bytes = if self.is_negative() { 0 } else { bytes.len() };
        is_match.then_some(0..marked_bytes).into_iter().collect()
    }

    fn accepts_field(&self, field: Node<'_>, quotes_numbers: bool) -> bool {
        match self {
            Self::Compares(
                comparison,
                operand @ Operand { typed: Pattern::Scalar(Scalar::Number(_)), .. },
            ) if quotes_numbers => comparison.holds(operand.order_of_text(field.text().as_bytes())),
            Self::Compares(comparison, operand) => comparison.holds(operand.typed.order_of(field)),
            _ => !self.find(field.text().as_bytes(), 1).is_empty(),
        }
    }
}

impl Operand {
    fn equals_text(&self, bytes: &[u8]) -> bool {
        let is_same_json = || Node::parse(bytes).is_some_and(|root| self.typed.equals(root));
        bytes == self.text.as_bytes()
            || (!matches!(self.typed, Pattern::Scalar(_)) && is_same_json())
    }

    /// Orders untyped text relative to the operand: as a number if the operand is one.
    fn order_of_text(&self, bytes: &[u8]) -> Option<Ordering> {
        match &self.typed {
            Pattern::Scalar(Scalar::Number(number)) => {
                Some(Decimal::parse(std::str::from_utf8(bytes).ok()?)?.cmp(number))
            }
            _ => Some(bytes.cmp(self.text.as_bytes())),
        }
    }
}

impl Comparison {
    /// Whether the comparison holds. `order` is `None` for values that differ and have no order.
    fn holds(self, order: Option<Ordering>) -> bool {
        let Some(order) = order else { return self == Self::NotEqual };
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }
}
