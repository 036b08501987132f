//! Renders the rows of the event table, for both browsing and the live view.

use std::borrow::Cow;
use std::ops::Range;

use highwater_filter::{FieldPath, Filter, Part};
use highwater_wire::v1;
use maud::{Html, html};

use super::decoded;
use super::payload::highlight;
use crate::service::{DecodedRecord, ReturnedLetters};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::queues::dead_letters::{self, LetterState, Origin};
use crate::web::console::queues::requeue;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{excerpt, number, size, timestamp, url_encode};

/// How much of a key, a field or a reason a row shows.
const EXCERPT_BYTES: usize = 160;
/// How much of a whole value it shows: one line of a wide screen.
const VALUE_BYTES: usize = 300;
/// How many values a column with a wildcard shows.
const FIELD_VALUES_MAX: usize = 5;
/// How much text precedes a match that is too far in for an excerpt from the start.
const CONTEXT_BYTES: usize = 40;
/// How many matching headers a row shows.
const HEADERS_MAX: usize = 3;

/// Renders the event table of one topic.
#[derive(Clone, Copy)]
pub(in crate::web) struct EventTable<'a> {
    pub(in crate::web) web: &'a Web,
    pub(in crate::web) caller: &'a Caller,
    pub(in crate::web) topic: &'a str,
    /// The text of `filter`, whose matches are highlighted.
    pub(in crate::web) search: &'a str,
    pub(in crate::web) filter: &'a Filter,
    /// The fields that are shown instead of the whole value.
    pub(in crate::web) columns: &'a [FieldPath],
    /// The state of the topic's dead letters, if it has any and the state is known.
    pub(in crate::web) returned: Option<&'a ReturnedLetters>,
}

impl EventTable<'_> {
    pub(in crate::web) fn head(self) -> Html {
        let has_letters = dead_letters::is_topic(self.topic);
        html! {
            tr {
                @if has_letters { th.state scope="col" { "State" } }
                th.position scope="col" { "Event" }
                th.time scope="col" { "Time" }
                th.key scope="col" { "Key" }
                @if self.columns.is_empty() { th scope="col" { "Value" } }
                @for column in self.columns { th.chosen scope="col" { (column) } }
                @if has_letters { th.failure scope="col" { "Failure" } }
            }
        }
    }

    pub(in crate::web) fn row(self, partition: u32, event: &DecodedRecord) -> Html {
        let record = &event.stored;
        let (offset, has_letters) = (record.offset, dead_letters::is_topic(self.topic));
        let origin = if has_letters { Origin::from_headers(record) } else { None };
        html! {
            tr {
                @if has_letters { td.state { (self.state(partition, offset, origin.as_ref())) } }
                td.position {
                    a href={ (paths::event(self.topic, partition, offset)) @if !self.search.is_empty() { "?search=" (url_encode(self.search)) } } {
                        (partition) ":" (offset)
                    }
                }
                td.time { (timestamp(record.timestamp_ms)) }
                td.key {
                    (self.excerpt(Part::Key, event.readable_key().as_deref()))
                    (decoded::short_error("key", event.key.as_deref()))
                }
                @if let Some(cells) = self.field_cells(event) { (cells) } @else {
                    td.value colspan=[(self.columns.len() > 1).then_some(self.columns.len())] {
                        (self.excerpt(Part::Value, event.readable_value().as_deref()))
                        (decoded::badge(event.value.as_deref()))
                        (decoded::short_error("value", event.value.as_deref()))
                        (self.matching_headers(record))
                    }
                }
                @if has_letters {
                    td.failure {
                        @if let Some(origin) = &origin {
                            (excerpt(&origin.reason, EXCERPT_BYTES))
                            small { "from " (origin.link()) }
                        } @else {
                            span.none { "Its origin is unknown, so it cannot be redriven." }
                        }
                    }
                }
            }
        }
    }

    /// Renders a cell for each chosen field, unless the event has none of them.
    fn field_cells(self, event: &DecodedRecord) -> Option<Html> {
        let last = self.columns.len().checked_sub(1)?;
        let value = event.readable_value()?;
        let json = std::str::from_utf8(&value).ok()?;
        let cells: Vec<_> =
            self.columns.iter().map(|it| it.select(&value, FIELD_VALUES_MAX + 1)).collect();
        if cells.iter().all(Vec::is_empty) {
            return None;
        }
        let marks = self.filter.marks(Part::Value, json);
        let field = |(span, text): &(Range<usize>, Cow<'_, str>)| match text {
            Cow::Borrowed(text) => {
                let start = span.start + usize::from(json[span.start..].starts_with('"'));
                let shown = text.floor_char_boundary(EXCERPT_BYTES);
                html! { (highlight(json, start..start + shown, &marks)) @if shown < text.len() { "…" } }
            }
            // The marks do not apply to text whose escapes were replaced.
            Cow::Owned(text) => html! { (excerpt(text, EXCERPT_BYTES)) },
        };
        Some(html! {
            @for (column, values) in cells.iter().enumerate() {
                td.chosen data-label=(self.columns[column]) {
                    @for (index, it) in values.iter().enumerate() {
                        @if index > 0 { ", " }
                        @if index < FIELD_VALUES_MAX { (field(it)) } @else { "…" }
                    }
                    @if column == last { (self.matching_headers(&event.stored)) }
                }
            }
        })
    }

    /// Renders a dead letter's state, and a checkbox if the caller may return it. A queue's letter
    /// links to its queue instead.
    fn state(self, partition: u32, offset: i64, origin: Option<&Origin>) -> Html {
        if let Some(origin) = origin.filter(|it| it.is_queue(self.web, self.caller, self.topic)) {
            return html! { a.letter-state href=(paths::queue(&origin.group, "")) { "queue" } };
        }
        let state = self.returned.map(|returned| LetterState::of(returned, partition, offset));
        let is_selectable = state == Some(LetterState::Waiting)
            && origin.is_some_and(|it| it.may_return(self.web, self.caller, self.topic));
        html! {
            @if is_selectable { (requeue::checkbox(partition, offset)) }
            (dead_letters::badge(state))
        }
    }

    /// Renders the start of a key, value or header, or else the text around its first match.
    fn excerpt(self, part: Part<'_>, bytes: Option<&[u8]>) -> Html {
        let Some(bytes) = bytes else { return html! { span.none { "none" } } };
        // Avro and Protobuf values that were not decoded are often valid UTF-8 by chance.
        let Some(text) = std::str::from_utf8(bytes).ok().filter(|it| !it.starts_with('\0')) else {
            return html! { span.none { (size(bytes.len() as u64)) " of binary data" } };
        };
        let marks = self.filter.marks(part, text);
        let distant = marks.first().filter(|first| first.end > EXCERPT_BYTES - CONTEXT_BYTES);
        let start = distant.map_or(0, |first| first.start.saturating_sub(CONTEXT_BYTES));
        let length = if matches!(part, Part::Value) { VALUE_BYTES } else { EXCERPT_BYTES };
        let [start, end] = [start, start + length].map(|at| text.floor_char_boundary(at));
        html! {
            code { @if start > 0 { "…" } (highlight(text, start..end, &marks)) @if end < text.len() { "…" } }
        }
    }

    /// Renders the headers that the search matches, which a row does not show otherwise.
    fn matching_headers(self, record: &v1::FetchedRecord) -> Html {
        let is_marked = |header: &&v1::Header| {
            let text = header.value.as_deref().and_then(|it| std::str::from_utf8(it).ok());
            text.is_some_and(|text| !self.filter.marks(Part::Header(&header.key), text).is_empty())
        };
        html! {
            @for header in record.headers.iter().filter(is_marked).take(HEADERS_MAX) {
                small {
                    (excerpt(&header.key, CONTEXT_BYTES)) ": "
                    (self.excerpt(Part::Header(&header.key), header.value.as_deref()))
                }
            }
        }
    }
}

/// Describes a jump in a reader's position.
pub(in crate::web) fn describe_gap(partition: u32, from: i64, to: i64) -> String {
    let (first, last) = (number(from.min(to)), number(from.max(to) - 1));
    let cause = if from < to { "have been deleted or lost" } else { "were lost in a recovery" };
    format!("Offsets {first} to {last} of partition {partition} {cause}.")
}
