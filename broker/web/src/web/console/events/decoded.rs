//! Shows which schema a key or value was decoded with, or why it could not be decoded.

use maud::{Html, html};

use crate::service::{Decoded, SchemaSource};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::excerpt;

/// How much of an error a row shows.
const ROW_ERROR_CHARS_MAX: usize = 160;

pub(in crate::web) fn json(decoded: Option<&Decoded>) -> Option<&str> {
    decoded?.json.as_deref().ok()
}

/// Renders a short link to the schema, for a row of the event table.
pub(in crate::web) fn badge(decoded: Option<&Decoded>) -> Html {
    html! {
        @if let Some(schema) = source(decoded) {
            " " a.schema-badge href=(url(schema)) title=(&*schema.subject) { "schema " (schema.id) }
        }
    }
}

/// Renders the error, if any, for a row of the event table. `part` is `key` or `value`.
pub(in crate::web) fn short_error(part: &str, decoded: Option<&Decoded>) -> Html {
    html! {
        @if let Some(why) = error(decoded) {
            small { "The " (part) " " (excerpt(why, ROW_ERROR_CHARS_MAX)) }
        }
    }
}

/// Renders the schema and any error, for an event's page. `part` is `key` or `value`.
pub(in crate::web) fn details(part: &str, decoded: Option<&Decoded>) -> Html {
    html! {
        @if let Some(schema) = source(decoded) {
            p.schema-source {
                (schema.schema_type) ", ID " (schema.id) ", in " a href=(url(schema)) { (&*schema.subject) }
            }
        }
        @if let Some(why) = error(decoded) { p.notice.busy { "The " (part) " " (why) "." } }
    }
}

fn source(decoded: Option<&Decoded>) -> Option<&SchemaSource> {
    decoded?.schema.as_deref()
}

fn error(decoded: Option<&Decoded>) -> Option<&str> {
    decoded?.json.as_ref().err().map(String::as_str)
}

fn url(schema: &SchemaSource) -> String {
    format!("{}&id={}", paths::subject(&schema.subject), schema.id)
}
