//! Navigates JSON text in place. Unlike `serde_json::Value`, this keeps each value's location for
//! highlighting, and every digit of a number.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use serde::Deserialize;
use serde_json::value::RawValue;

/// The deepest nesting that a filter may have, and that pasted JSON is searched in.
pub(super) const DEPTH_MAX: usize = 64;

/// One step of a field's path.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Segment {
    /// The name of a member, or the index of an element.
    Name(String),
    /// Any member or element.
    Any,
}

/// A value within a valid JSON document.
#[derive(Clone, Copy)]
pub(super) struct Node<'a> {
    source: &'a str,
    /// The location of `source` in the document.
    start: usize,
}

/// A value that is neither an object nor an array.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Scalar {
    Null,
    Boolean(bool),
    Number(Decimal),
    String(String),
}

impl Scalar {
    /// Parses `null`, a boolean or a number.
    pub(super) fn parse_unquoted(text: &str) -> Option<Self> {
        match text {
            "null" => Some(Self::Null),
            "true" => Some(Self::Boolean(true)),
            "false" => Some(Self::Boolean(false)),
            _ => Decimal::parse(text).map(Self::Number),
        }
    }
}

impl<'a> Node<'a> {
    /// Returns the root of a document, or `None` if `bytes` is not JSON.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let json = bytes.trim_prefix("\u{feff}".as_bytes());
        let source = serde_json::from_slice::<&RawValue>(json).ok()?.get();
        Some(Self { source, start: bytes.len() - json.trim_ascii_start().len() })
    }

    pub(super) fn span(self) -> Range<usize> {
        self.start..self.start + self.source.len()
    }

    pub(super) fn is_object(self) -> bool {
        self.source.starts_with('{')
    }

    pub(super) fn is_array(self) -> bool {
        self.source.starts_with('[')
    }

    pub(super) fn is_string(self) -> bool {
        self.source.starts_with('"')
    }

    /// Returns the content of a string, or the source of any other value.
    pub(super) fn text(self) -> Cow<'a, str> {
        match self.source.strip_circumfix('"', '"') {
            // Decoding fails for an unpaired surrogate.
            Some(content) if content.contains('\\') => {
                serde_json::from_str(self.source).map_or(Cow::Borrowed(content), Cow::Owned)
            }
            content => Cow::Borrowed(content.unwrap_or(self.source)),
        }
    }

    pub(super) fn scalar(self) -> Option<Scalar> {
        match self.is_string() {
            true => Some(Scalar::String(self.text().into_owned())),
            false => Scalar::parse_unquoted(self.source),
        }
    }

    /// Returns the members of an object with their names, or the elements of an array.
    pub(super) fn children(self) -> impl Iterator<Item = (Option<Self>, Self)> {
        let mut rest = if self.is_object() || self.is_array() { &self.source[1..] } else { "" };
        let mut next_node = move || {
            rest = rest.trim_start_matches([',', ':', ' ', '\t', '\r', '\n']);
            if rest.is_empty() || rest.starts_with(['}', ']']) {
                return None;
            }
            let start = self.span().end - rest.len();
            let mut deserializer = serde_json::Deserializer::from_str(rest);
            let source = <&RawValue>::deserialize(&mut deserializer).ok()?.get();
            rest = &rest[source.len()..];
            Some(Self { source, start })
        };
        std::iter::from_fn(move || {
            let name = if self.is_object() { Some(next_node()?) } else { None };
            Some((name, next_node()?))
        })
    }

    /// Calls `visitor` with each value at `path`.
    pub(super) fn visit(self, path: &[Segment], visitor: &mut dyn FnMut(Self)) {
        let Some((segment, rest)) = path.split_first() else { return visitor(self) };
        for (index, (name, child)) in self.children().enumerate() {
            let is_selected = match (segment, name) {
                (Segment::Any, _) => true,
                (Segment::Name(wanted), Some(name)) => name.text() == wanted.as_str(),
                (Segment::Name(wanted), None) => wanted.parse::<usize>() == Ok(index),
            };
            if is_selected {
                child.visit(rest, visitor);
            }
        }
    }
}

/// An exact number: `sign` × 0.`digits` × 10^`exponent`. IDs often exceed the precision of `f64`.
///
/// Invariant: `digits` neither starts nor ends with a zero, and all fields of zero are the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decimal {
    sign: i8,
    exponent: i64,
    digits: String,
}

impl Decimal {
    /// Parses a JSON number, and also forms such as `.5`. Text such as `007` is not a number.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
        if !text.starts_with(|it: char| it.is_ascii_digit() || it == '.') {
            return None;
        }
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = [whole, fraction].concat();
        let is_padded = whole.len() > 1 && whole.starts_with('0');
        if is_padded || digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let significant = digits.trim_start_matches('0');
        if significant.is_empty() {
            return Some(Self::default());
        }
        let exponent = exponent + significant.len() as i64 - fraction.len() as i64;
        Some(Self { sign, exponent, digits: significant.trim_end_matches('0').to_owned() })
    }
}

impl Ord for Decimal {
    fn cmp(&self, other: &Self) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
