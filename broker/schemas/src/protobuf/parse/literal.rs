//! The value of an option whose type is unknown, in one spelling that protoc and Java both read.

use std::collections::BTreeMap;
use std::fmt;

use prost_types::UninterpretedOption;

use super::scan::{self, LIST_KEY};
use crate::protobuf::print::{quote, quote_bytes};

#[derive(Debug)]
pub(super) enum Literal {
    /// Source text.
    Scalar(String),
    List(Vec<Literal>),
    Message(BTreeMap<String, Literal>),
}

impl Literal {
    /// Returns `None` if the value is not in Protobuf's text format.
    pub(super) fn of(option: &UninterpretedOption) -> Option<Self> {
        if let Some(text) = &option.aggregate_value {
            let mut members = Parser { rest: text }.members("")?;
            return match members.remove(LIST_KEY) {
                Some(list @ Self::List(_)) if members.is_empty() => Some(list),
                Some(_) => None,
                None => Some(Self::Message(members)),
            };
        }
        (option.identifier_value.clone())
            .or_else(|| option.string_value.as_deref().map(string))
            .or_else(|| option.positive_int_value.map(|it| it.to_string()))
            .or_else(|| option.negative_int_value.map(|it| it.to_string()))
            .or_else(|| option.double_value.map(|it| format!("{it:?}")))
            .map(Self::Scalar)
    }

    fn into_items(self) -> Vec<Self> {
        if let Self::List(items) = self { items } else { vec![self] }
    }
}

impl fmt::Display for Literal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |index| if index == 0 { "" } else { ", " };
        match self {
            Self::Scalar(text) => f.write_str(text),
            Self::List(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", separator(index))?;
                }
                f.write_str("]")
            }
            Self::Message(members) if members.is_empty() => f.write_str("{}"),
            Self::Message(members) => {
                f.write_str("{ ")?;
                for (index, (name, value)) in members.iter().enumerate() {
                    write!(f, "{}{name}: {value}", separator(index))?;
                }
                f.write_str(" }")
            }
        }
    }
}

fn string(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| quote_bytes(bytes), quote)
}

/// Reads an aggregate value as `protox-parse` returns it: tokens with one space between them.
/// [`scan`] has bounded their nesting.
struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    /// Returns the next token, which is empty at the end.
    fn peek(&self) -> &'a str {
        let length = if self.rest.starts_with('"') {
            scan::token_length(self.rest).ok()
        } else {
            self.rest.find(' ')
        };
        &self.rest[..length.unwrap_or(self.rest.len())]
    }

    fn take(&mut self) -> &'a str {
        let token = self.peek();
        self.rest = self.rest[token.len()..].trim_start();
        token
    }

    fn skip(&mut self, token: &str) -> bool {
        self.peek() == token && self.take() == token
    }

    fn word(&mut self) -> Option<&'a str> {
        Some(self.take()).filter(|it| it.starts_with(scan::is_word))
    }

    /// Reads a number, or words with dots and slashes between them.
    fn path(&mut self) -> Option<String> {
        let mut path = self.word()?.to_owned();
        while matches!(self.peek(), "." | "/") {
            path.extend([self.take(), self.word()?]);
        }
        Some(path)
    }

    fn members(&mut self, end: &str) -> Option<BTreeMap<String, Literal>> {
        let mut members = BTreeMap::<String, Literal>::new();
        while !self.skip(end) {
            let name = if self.skip("[") {
                format!("[{}]", self.path().filter(|_| self.skip("]"))?)
            } else {
                self.path()?
            };
            self.skip(":");
            let mut value = self.value()?;
            if let Some(earlier) = members.remove(&name) {
                let mut items = earlier.into_items();
                items.extend(value.into_items());
                value = Literal::List(items);
            }
            members.insert(name, value);
            _ = self.skip(",") || self.skip(";");
        }
        Some(members)
    }

    fn value(&mut self) -> Option<Literal> {
        if self.skip("{") {
            self.members("}").map(Literal::Message)
        } else if self.skip("<") {
            self.members(">").map(Literal::Message)
        } else if self.skip("[") {
            let mut items = Vec::new();
            while !self.skip("]") {
                items.push(self.value()?);
                self.skip(",");
            }
            Some(Literal::List(items))
        } else if self.rest.starts_with('"') {
            let mut bytes = Vec::new();
            while self.rest.starts_with('"') {
                unescape(self.take().strip_circumfix('"', '"')?, &mut bytes)?;
            }
            Some(Literal::Scalar(string(&bytes)))
        } else {
            let sign = if self.skip("-") { "-" } else { "" };
            Some(Literal::Scalar(format!("{sign}{}", self.path()?)))
        }
    }
}

/// Reverses [`std::ascii::escape_default`].
fn unescape(mut text: &str, out: &mut Vec<u8>) -> Option<()> {
    while let Some((plain, escape)) = text.split_once('\\') {
        let (byte, length) = match escape.bytes().next()? {
            b'x' => (u8::from_str_radix(escape.get(1..3)?, 16).ok()?, 3),
            b'n' => (b'\n', 1),
            b'r' => (b'\r', 1),
            b't' => (b'\t', 1),
            other => (other, 1),
        };
        out.extend(plain.bytes().chain([byte]));
        text = escape.get(length..)?;
    }
    out.extend(text.bytes());
    Some(())
}
