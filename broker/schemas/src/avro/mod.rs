//! Avro schemas, with the behaviour of Avro's Java library (ADR 56).
//!
//! `scripts/kafka/avro-oracle` compares this module with that library.

mod attributes;
mod compatibility;
mod decode;
mod defaults;
mod encode;
mod logical;
mod name;
mod parse;
mod print;
mod resolution;
mod rules;
mod types;

use self::print::{Imported, Order};
use self::types::{TypeId, Types};
use crate::json::Json;
use crate::{DecodeError, EncodeError, Import, Incompatibility, SchemaError, Unions};

/// An Avro schema. Its printed form is within the limits, so it can be parsed again.
#[derive(Debug)]
pub(crate) struct AvroSchema {
    types: Types,
    root: TypeId,
    text: String,
    /// Whether it, or an import, breaks one of the [`rules`].
    is_legacy: bool,
}

impl AvroSchema {
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        Self::read(text, imports, true)
    }

    pub(crate) fn parse_lenient(text: &str, imports: &[Import<'_>]) -> Result<Self, SchemaError> {
        Self::read(text, imports, false)
    }

    fn read(text: &str, imports: &[Import<'_>], is_strict: bool) -> Result<Self, SchemaError> {
        let (types, root, rules) = parse::parse(text, imports, is_strict)?;
        let (imported, own) = types.all.split_at(types.imported);
        rules.apply(defaults::validate(&types, own))?;
        let is_legacy = rules.was_waived.get() || defaults::validate(&types, imported).is_err();
        let text = print::print(&types, root, Order::AsWritten, Imported::ByName)?;
        Ok(Self { types, root, text, is_legacy })
    }

    pub(crate) fn new_syntax(&self) -> Option<&'static str> {
        self.is_legacy.then_some("an Avro schema with an invalid name or default")
    }

    pub(crate) fn name(&self) -> String {
        self.types[self.root].label()
    }

    /// Returns a text that does not depend on the order of properties, on the spelling of numbers,
    /// or on whether a type is imported or defined in place.
    pub(crate) fn identity(&self) -> String {
        // If the types do not fit into one schema, no client can send them in that form either.
        print::to_json(&self.types, self.root, Order::Comparable, Imported::Defined)
            .map_or_else(|_| self.normalized_text(), Json::into_comparable)
    }

    pub(crate) fn resolved_text(&self) -> Result<String, SchemaError> {
        print::print(&self.types, self.root, Order::AsWritten, Imported::Defined)
    }

    pub(crate) fn text(&self) -> String {
        self.text.clone()
    }

    pub(crate) fn normalized_text(&self) -> String {
        print::print(&self.types, self.root, Order::Sorted, Imported::ByName)
            .expect("the schema was printed when it was parsed, and sorting changes no type")
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::incompatibilities(self, writer)
    }

    pub(crate) fn decode(&self, payload: &[u8], unions: Unions) -> Result<String, DecodeError> {
        decode::decode(&self.types, self.root, payload, unions)
    }

    pub(crate) fn encode(&self, value: &Json) -> Result<Vec<u8>, EncodeError> {
        encode::encode(&self.types, self.root, value)
    }
}
