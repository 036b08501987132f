//! Renders the rows of the event table, for both browsing and the live view.

use bytes::Bytes;
use highwater_proto::v1;
use maud::{Markup, html};

use super::dead_letters::{self, Origin};
use super::text::{excerpt, size, timestamp};

/// How many characters of a key or value a row shows.
const EXCERPT_CHARS: usize = 160;

/// Renders the event table of one topic.
#[derive(Clone, Copy)]
pub(super) struct EventTable<'a> {
    pub(super) topic: &'a str,
    /// Whether to show buttons that change state.
    pub(super) may_change: bool,
}

impl EventTable<'_> {
    pub(super) fn head(self) -> Markup {
        html! {
            tr {
                th scope="col" { "Time (UTC)" }
                th scope="col" { "Event" }
                th scope="col" { "Key" }
                th scope="col" { "Value" }
                @if dead_letters::is_topic(self.topic) {
                    th scope="col" { "Failure reason" }
                    th scope="col" { "Origin" }
                }
            }
        }
    }

    pub(super) fn row(self, partition: u32, record: &v1::FetchedRecord) -> Markup {
        let offset = record.offset;
        html! {
            tr {
                td.time { (timestamp(record.timestamp_ms)) }
                td { a href=(path(self.topic, partition, offset)) { (partition) ":" (offset) } }
                td.key { (excerpt_cell(record.key.as_ref())) }
                td.value { (excerpt_cell(record.value.as_ref())) }
                @if dead_letters::is_topic(self.topic) {
                    @let origin = Origin::from_headers(record);
                    td { (origin.as_ref().map_or("unknown", |it| it.reason.as_str())) }
                    td {
                        @if let Some(origin) = &origin {
                            a href=(path(&origin.topic, origin.partition, origin.offset)) {
                                (origin.topic) " " (origin.partition) ":" (origin.offset)
                            }
                            @if self.may_change { (dead_letters::button(self.topic, partition, offset, origin)) }
                        }
                    }
                }
            }
        }
    }
}

/// Returns the path of an event's page.
pub(super) fn path(topic: &str, partition: u32, offset: i64) -> String {
    format!("/topics/{}/{partition}/{offset}", super::text::url_encode(topic))
}

/// Renders an excerpt of a key or value.
fn excerpt_cell(bytes: Option<&Bytes>) -> Markup {
    let Some(bytes) = bytes else { return html! { span.none { "none" } } };
    match std::str::from_utf8(bytes) {
        Ok(text) => html! { code { (excerpt(text, EXCERPT_CHARS)) } },
        Err(_) => html! { span.none { (size(bytes.len() as u64)) " of binary data" } },
    }
}
