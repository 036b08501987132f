//! Parses the query that selects a topic's events, and reads them. The list and its download share
//! this, so that they show the same events.

use std::time::Duration;

use highwater_filter::{FieldPath, Filter};
use highwater_wire::v1;

use super::BROWSED_PARTITIONS_MAX;
use crate::service::{
    Cursor, DecodedRecord, LogPosition, Page, PageBounds, ReturnedLetters, ScanDirection,
    SchemaDecoder, offset_range,
};
use crate::web::caller::Caller;
use crate::web::console::events::columns;
use crate::web::console::queues::dead_letters::{self, LetterState};
use crate::web::console::ui::arguments::{parse_position, read_cursor, read_search};
use crate::web::console::ui::text::url_encode;
use crate::web::console::ui::typed_time;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// The parameters of a query.
pub(super) const PARAMETERS: [&str; 8] =
    ["view", "at", "zone", "partition", "search", "columns", "state", "next"];

/// A search stops after this many events or `SEARCH_TIME_MAX`, and offers to continue.
const SEARCH_EVENTS_MAX: u64 = 100_000;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
/// Events per fetch and partition when searching.
const SEARCH_STEP: u32 = 1_000;

/// Seconds from the year 2000 on. A smaller number is never taken for a time.
const TIME_NUMBER_MIN: i64 = 946_684_800;

/// Where the list starts.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Start {
    Newest,
    Oldest,
    /// The same offset in every selected partition.
    Offset(i64),
    TimeMs(i64),
    /// Where the previous page ended.
    Cursor(Cursor),
}

pub(super) struct EventQuery<'a> {
    pub(super) topic: &'a v1::Topic,
    /// The value of `view` that describes the query, whatever was selected.
    pub(super) view: &'a str,
    at: &'a str,
    pub(super) start: Start,
    pub(super) partition: Option<u32>,
    pub(super) search: &'a str,
    pub(super) filter: Filter,
    pub(super) columns: Vec<FieldPath>,
    /// Selects dead letters by their state.
    pub(super) state: Option<LetterState>,
    decoder: SchemaDecoder,
}

impl<'a> EventQuery<'a> {
    pub(super) fn read(
        topic: &'a v1::Topic,
        parameters: &'a Parameters,
        now_ms: i64,
    ) -> Result<Self, HttpError> {
        let at = parameters.non_empty("at").unwrap_or_default();
        let count = topic.partitions.len();
        let mut partition = parameters.number::<u32>("partition")?;
        let mut offset = at.replace([',', '_'], "").parse::<i64>().ok().filter(|it| *it >= 0);
        let position = parse_position(at).filter(|(partition, _)| (*partition as usize) < count);
        if let Some(position) = position.filter(|_| parameters.text("view") != Some("time")) {
            (partition, offset) = (Some(position.0), Some(position.1));
        }
        if partition.is_some_and(|partition| partition as usize >= count) {
            let why = format!("the topic's partitions are 0 to {}", count.saturating_sub(1));
            return Err(HttpError::invalid("partition", why));
        }
        let ends = topic.partitions.iter().map(|it| it.high_watermark);
        let offset_max = ends.fold(TIME_NUMBER_MIN - 1, i64::max);
        // What the user has typed wins over a choice that was left as it was.
        let view = match parameters.non_empty("view").unwrap_or("newest") {
            view @ ("newest" | "oldest") if at.is_empty() => view,
            "newest" | "oldest" if offset.is_some_and(|it| it <= offset_max) => "offset",
            "newest" | "oldest" => "time",
            view @ ("offset" | "time") => view,
            _ => return Err(HttpError::invalid("view", "must be newest, oldest, offset or time")),
        };
        let start = match (parameters.non_empty("next"), view) {
            (Some(next), _) => Start::Cursor(read_cursor(&topic.name, "next", next)?),
            (None, "newest") => Start::Newest,
            (None, "oldest") => Start::Oldest,
            (None, "offset") => Start::Offset(offset.ok_or_else(|| {
                HttpError::invalid("at", "must be an offset, such as 1200, or PARTITION:OFFSET with a partition of this topic")
            })?),
            (None, _) => Start::TimeMs(typed_time::read(parameters, "at", now_ms)?),
        };
        let state = parameters.non_empty("state").map(LetterState::parse).transpose()?;
        if state.is_some() && !dead_letters::is_topic(&topic.name) {
            return Err(HttpError::invalid("state", "applies only to dead-letter topics"));
        }
        let (search, filter) = read_search(parameters)?;
        let partition = partition.or((count > BROWSED_PARTITIONS_MAX).then_some(0));
        let columns = columns::read(parameters)?;
        let decoder = SchemaDecoder::default();
        Ok(Self { topic, view, at, start, partition, search, filter, columns, state, decoder })
    }

    pub(super) fn direction(&self) -> ScanDirection {
        if self.view == "newest" { ScanDirection::Backward } else { ScanDirection::Forward }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &v1::Partition> {
        let selected = self.partition;
        self.topic
            .partitions
            .iter()
            .filter(move |it| selected.is_none_or(|one| one == it.partition))
    }

    pub(super) async fn cursor(&self, web: &Web, caller: &Caller) -> Result<Cursor, HttpError> {
        let v1::Topic { name, id, .. } = self.topic;
        let position = match &self.start {
            Start::Cursor(cursor) => return Ok(cursor.clone()),
            Start::Offset(offset) => {
                let mut cursor = Cursor::new(name, id, self.partition.is_none());
                for it in self.partitions() {
                    let offset = offset_range(it).map_or(*offset, |log| log.end.min(*offset));
                    cursor.set(it.partition, LogPosition { offset, epoch: None });
                }
                return Ok(cursor);
            }
            Start::Newest => positions::end(),
            Start::Oldest => positions::start(),
            Start::TimeMs(time_ms) => positions::at_time(*time_ms),
        };
        Ok(web.service.cursors().open(&caller.principal, name, self.partition, position).await?)
    }

    /// Reads up to `records_max` events from `from`. A query by state needs `returned`.
    pub(super) async fn page(
        &self,
        web: &Web,
        caller: &Caller,
        from: &Cursor,
        records_max: u32,
        returned: Option<&ReturnedLetters>,
    ) -> Result<Page, HttpError> {
        let is_search = !self.filter.is_empty() || self.state.is_some();
        let bounds = PageBounds {
            records_max: records_max as usize,
            step: if is_search { SEARCH_STEP } else { records_max },
            scanned_max: SEARCH_EVENTS_MAX,
            time_max: SEARCH_TIME_MAX,
        };
        let waiting = returned.filter(|_| self.state == Some(LetterState::Waiting));
        let (mut from, direction) = (from.clone(), self.direction());
        if let (Some(returned), ScanDirection::Forward) = (waiting, direction) {
            from.next.iter_mut().for_each(|(at, next)| *next = returned.next_waiting(*at, *next));
        }
        let matches = |partition: u32, record: &DecodedRecord| {
            let state = || returned.map(|it| LetterState::of(it, partition, record.stored.offset));
            (self.state.is_none() || self.state == state()) && self.filter.matches(record)
        };
        let (service, principal) = (&web.service, &caller.principal);
        let mut page = service
            .cursors()
            .page(principal, &from, direction, bounds, &self.decoder, &matches)
            .await?;
        if let (Some(returned), ScanDirection::Backward) = (waiting, direction) {
            let mut positions = page.cursor.next.iter();
            page.is_exhausted |= positions.all(|(at, next)| *next <= returned.next_waiting(*at, 0));
        }
        Ok(page)
    }

    /// Returns the query string for the same events, starting at `next`.
    pub(super) fn continued_at(&self, next: &Cursor) -> String {
        let (at, next) = (url_encode(self.at), next.to_text());
        let state = self.state.map(|it| format!("&state={}", it.name())).unwrap_or_default();
        format!("view={}&at={at}&{}{state}&next={next}", self.view, self.selection())
    }

    /// Returns the query string for the partition, the search and the columns alone.
    pub(super) fn selection(&self) -> String {
        let partition = self.partition.map(|it| format!("partition={it}&")).unwrap_or_default();
        let columns = match self.columns.as_slice() {
            [] => String::new(),
            chosen => format!("&columns={}", url_encode(&columns::format(chosen))),
        };
        format!("{partition}search={}{columns}", url_encode(self.search))
    }
}
