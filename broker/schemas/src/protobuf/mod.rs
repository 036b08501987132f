//! Protocol Buffers schemas.
//!
//! `protox-parse` parses source text and `prost-reflect` links descriptors. Neither is written for
//! untrusted input, so [`parse`] checks what they are given. The printer, the compatibility rules,
//! the decoder and the encoder are ours.

mod compatibility;
mod decode;
mod encode;
mod identity;
mod numbering;
mod parse;
mod print;
mod types;
mod wire;

use std::sync::OnceLock;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use self::numbering::View;
use self::parse::{Linked, Problem, Strictness};
use self::print::{Order, Style};
use self::types::Types;
use crate::json::Json;
use crate::limits::SCHEMA_BYTES_MAX;
use crate::versions::PROTO2_NOTICE;
use crate::{DecodeError, EncodeError, Import, Incompatibility, SchemaError};

/// A file. It is always the result of parsing `text`, so a schema behaves the same before and after
/// it is stored.
#[derive(Debug)]
pub(crate) struct ProtobufSchema {
    /// An error for a legacy file that does not compile. Only its text can be used.
    linked: Result<Box<Linked>, String>,
    text: String,
    origin: Origin,
    types: OnceLock<Types>,
}

/// The form in which a schema arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    Descriptor,
    Source,
    /// Source exactly as this module prints it.
    Printed,
}

impl ProtobufSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        Ok(Self::compile(text, imports, Strictness::Strict)?)
    }

    /// Also accepts what Confluent's registry stores and protoc rejects.
    pub(crate) fn parse_lenient(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        match Self::compile(text, imports, Strictness::Lenient).map_err(SchemaError::from) {
            Err(SchemaError::Invalid(why)) if parse::outline(text).is_some() => {
                let why = format!("the schema does not compile: {why}");
                Ok(Self::new(Err(why), text.to_owned(), Origin::Source))
            }
            result => result,
        }
    }

    fn new(linked: Result<Box<Linked>, String>, text: String, origin: Origin) -> Self {
        Self { linked, text, origin, types: OnceLock::new() }
    }

    fn compile(
        text: &str,
        imports: &[Import<'_>],
        strictness: Strictness,
    ) -> Result<Self, Problem> {
        let link = |text: &str| {
            let linked = parse::link(text, imports, strictness)?;
            print_source(&linked).map(|printed| (Box::new(linked), printed))
        };
        let (given, printed) = link(text)?;
        if printed == text {
            return Ok(Self::new(Ok(given), printed, Origin::Printed));
        }
        let origin = if given.is_source { Origin::Source } else { Origin::Descriptor };
        let indexes = given.indexes(View::Compiled);
        drop(given);
        let (linked, reprinted) = link(&printed).map_err(|problem| problem.quoting(&printed))?;
        if reprinted != printed || linked.indexes(View::Compiled) != indexes {
            let why = "no .proto file compiles to this descriptor; generate it with protoc";
            return Err(Problem::new(why));
        }
        Ok(Self::new(Ok(linked), printed, origin))
    }

    /// Numbers the messages as the client that sent this schema does: see [`numbering`].
    pub(crate) fn submitted(mut self, asks_to_normalize: bool) -> Result<Self, SchemaError> {
        let Ok(linked) = &mut self.linked else { return Ok(self) };
        let skips_all_entries = asks_to_normalize && self.origin != Origin::Descriptor;
        if linked.numbering.skip_entries(skips_all_entries) {
            self.text = print_source(linked)?;
            self.types = OnceLock::new();
        }
        Ok(self)
    }

    /// Numbers the messages as the registry that stored this schema did.
    pub(crate) fn imported(self) -> Result<Self, SchemaError> {
        // The numberings conflict only among sibling messages, which Confluent prints without the
        // blank line between them. Such a text in our layout thus comes from a Highwater cluster.
        let keeps_numbering = self.origin == Origin::Printed
            && self.linked.as_ref().is_ok_and(|it| {
                numbering::conflict(&it.indexes(View::Descriptor), &it.indexes(View::Text))
            });
        if keeps_numbering { Ok(self) } else { self.submitted(false) }
    }

    /// Names the syntax in the text or its imports that not every parser accepts.
    pub(crate) fn new_syntax(&self) -> Option<&'static str> {
        self.linked.as_ref().map_or(Some(parse::LEGACY_FILES), |it| it.new_syntax)
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn normalized_text(&self) -> String {
        let Ok(linked) = &self.linked else { return self.text() };
        print::file(linked, Style::Source, Order::Sorted).expect("`print_source` checked the size")
    }

    pub(crate) fn proto2_text(&self) -> Option<String> {
        let linked = self.linked.as_ref().ok().filter(|it| it.edition.is_some())?;
        Some(format!("{PROTO2_NOTICE}\n{}", print::without_edition(linked).ok()?))
    }

    pub(crate) fn serialized(&self) -> Option<String> {
        Some(BASE64_STANDARD.encode(self.linked.as_ref().ok()?.encode()))
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        match (self.types(), writer.types()) {
            (Ok(reader), Ok(writer)) => compatibility::check(reader, writer),
            (Err(why), _) | (_, Err(why)) => vec![Incompatibility {
                rule: "INVALID_SCHEMA",
                path: "schema".to_owned(),
                message: format!("{why}; set the compatibility level to NONE to replace it"),
            }],
        }
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> Result<String, DecodeError> {
        decode::to_json(self.types().map_err(DecodeError)?, payload)
    }

    pub(crate) fn encode(&self, value: &Json, message: &[usize]) -> Result<Vec<u8>, EncodeError> {
        encode::from_json(self.types().map_err(EncodeError)?, message, value)
    }

    pub(crate) fn find_message(&self, name: Option<&str>) -> Result<Vec<usize>, EncodeError> {
        encode::find_message(self.types().map_err(EncodeError)?, name)
    }

    pub(crate) fn message_names(&self) -> Vec<&str> {
        self.types().into_iter().flat_map(encode::declared).map(|(name, _)| name).collect()
    }

    pub(crate) fn message_of(&self, payload: &[u8]) -> Option<&str> {
        decode::message_name(self.types().ok()?, payload)
    }

    fn types(&self) -> Result<&Types, String> {
        let linked = self.linked.as_ref().map_err(String::clone)?;
        Ok(self.types.get_or_init(|| Types::new(linked)))
    }
}

fn print_source(linked: &Linked) -> Result<String, Problem> {
    let text = print::file(linked, Style::Source, Order::Declared)?;
    // Either order may be stored, and their sizes differ only by blank lines.
    if text.len() > SCHEMA_BYTES_MAX / 2 {
        print::file(linked, Style::Source, Order::Sorted)?;
    }
    Ok(text)
}

/// Returns `a.b.c`, `a.b`, `a` and the empty root scope.
fn scopes(innermost: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(innermost), |scope| Some(scope.rsplit_once('.')?.0)).chain([""])
}

/// Returns the full name of `name` in `scope`, which is empty in a file without a package.
fn qualify(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// Converts a field's name as the JSON mapping does: `unit_price` becomes `unitPrice`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut converted = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        converted.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        converted.extend(letters);
    }
    converted
}
