//! Placeholder.

use crate::{DecodeError, Import, Incompatibility, SchemaError};

#[derive(Debug)]
pub(crate) enum ProtobufSchema {}

impl ProtobufSchema {
    pub(crate) fn parse(_: &str, _: &[Import<'_>]) -> Result<Self, SchemaError> { Err(SchemaError::Unsupported) }
    pub(crate) fn text(&self) -> String { match *self {} }
    pub(crate) fn normalized_text(&self) -> String { match *self {} }
    pub(crate) fn serialized(&self) -> String { match *self {} }
    pub(crate) fn incompatibilities(&self, _: &Self) -> Vec<Incompatibility> { match *self {} }
    pub(crate) fn decode(&self, _: &[u8]) -> Result<String, DecodeError> { match *self {} }
}
