//! Formats schemas and their attributes for the pages of the schema registry.

use highwater_wire::v1;
use maud::{Html, html};

use crate::web::console::events::payload::{TEXT_BYTES_MAX, colour, indent};

/// The limit on a formatted schema. Indenting can make deeply nested JSON 200 times as large.
const FORMATTED_BYTES_MAX: usize = 4 << 20;

pub(in crate::web) fn type_name(version: &v1::SchemaVersion) -> &'static str {
    match version.definition.as_ref().map(v1::SchemaDefinition::r#type).unwrap_or_default() {
        v1::SchemaType::Unspecified | v1::SchemaType::Avro => "Avro",
        v1::SchemaType::Protobuf => "Protobuf",
        v1::SchemaType::Json => "JSON Schema",
    }
}

/// Marks a soft-deleted version.
pub(in crate::web) fn deleted_badge(version: &v1::SchemaVersion) -> Html {
    html! { @if version.is_deleted { " " span.deleted { "deleted" } } }
}

/// A schema or its metadata, with one element per line, in the order in which it was registered.
pub(in crate::web) struct FormattedText {
    pub(in crate::web) text: String,
    pub(in crate::web) is_truncated: bool,
    is_json: bool,
}

impl FormattedText {
    pub(in crate::web) fn of_schema(definition: &v1::SchemaDefinition) -> Self {
        match definition.r#type() {
            v1::SchemaType::Protobuf => {
                Self { text: definition.text.clone(), is_truncated: false, is_json: false }
            }
            _ => Self::of_json(&definition.text),
        }
    }

    pub(in crate::web) fn of_json(json: &str) -> Self {
        let (text, is_truncated) = indent(json, FORMATTED_BYTES_MAX);
        Self { text, is_truncated, is_json: true }
    }

    pub(in crate::web) fn render(&self) -> Html {
        // Colours multiply the size of the page.
        let is_coloured = self.is_json && self.text.len() <= TEXT_BYTES_MAX;
        html! {
            pre.schema tabindex="0" { code { @if is_coloured { (colour(&self.text, &[])) } @else { (self.text) } } }
            @if self.is_truncated { p.none { "Truncated." } }
        }
    }
}
