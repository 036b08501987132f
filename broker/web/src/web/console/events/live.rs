//! The live view of the topic page: streams the new events that match a search, as table rows.
//!
//! Each message's id is a cursor, from which a browser continues after a pause or a lost connection.
//! It then receives every event that it has missed. Only if the topic outpaces the stream after
//! that are events skipped, and counted.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use axum::response::sse::Event;
use futures::stream::{self, StreamExt};
use highwater_filter::{FieldPath, Filter};
use maud::html;

use super::rows::{EventTable, describe_gap};
use super::{columns, held_back};
use crate::service::{
    CallError, Cursor, DecodedRecord, Page, PageBounds, ScanDirection, SchemaDecoder,
};
use crate::web::caller::{Caller, PathParams};
use crate::web::console::queues::dead_letters;
use crate::web::console::ui::arguments::{read_cursor, read_search};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::streams::with_json_data;
use crate::web::{Web, positions};

/// The most rows in one update, and the most events that are searched for them.
const ROWS_MAX: u32 = 100;
const SEARCHED_MAX: u32 = 2_500;
/// The bounds of the interval between updates. Within them, the interval is [`IDLE_FACTOR`] times
/// as long as the last update took, so that a live view leaves the node to its clients.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
const INTERVAL_MAX: Duration = Duration::from_secs(2);
const IDLE_FACTOR: u32 = 50;
/// The stream skips to the end once it would need more updates than this to catch up.
const UPDATES_BEHIND_MAX: i64 = 40;
const WAIT_MAX: Duration = Duration::from_secs(20);

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let query = request.uri().query().unwrap_or_default();
    let parameters =
        Parameters::read(query.as_bytes(), &["partition", "search", "columns", "from"])?;
    let (search, filter) = read_search(&parameters)?;
    let columns = columns::read(&parameters)?;
    let partition = parameters.number("partition")?;
    let last_id = request.headers().get("last-event-id").and_then(|id| id.to_str().ok());
    let from = last_id.or(parameters.non_empty("from"));
    let from = from.map(|text| read_cursor(&topic, "from", text)).transpose()?;
    let end =
        web.service.cursors().open(&caller.principal, &topic, partition, positions::end()).await?;
    let holds = web.service.groups().watch_holds(&caller.principal, &end).map(|holds| {
        // Browsers drop a message without data, so it always has an element.
        let notices = html! { div { (held_back::render(&holds)) } }.into_string();
        Event::default().event("held-back").data(notices.replace(['\r', '\n'], " "))
    });
    let caller = Arc::new(caller);
    let live = LiveStream {
        web: Arc::clone(&web),
        caller: Arc::clone(&caller),
        partition,
        search: search.to_owned(),
        filter,
        columns,
        decoder: SchemaDecoder::default(),
        cursor: from.unwrap_or_else(|| end.clone()),
        missed_until: end,
        interval: Duration::ZERO,
    };
    let first = live.event("behind", distance(&live.cursor, &live.missed_until).to_string());
    let updates = stream::unfold(Some(Box::new(live)), |live| async {
        let mut live = live?;
        Some(match live.update().await {
            Ok(events) => (events, Some(live)),
            Err(error) => {
                let problem = Event::default().event("problem");
                (vec![with_json_data(problem, &HttpError::from(error))], None)
            }
        })
    });
    // The stream ends with the updates, although the holds never end.
    let updates = updates.flat_map(stream::iter).map(Some).chain(stream::iter([None]));
    let merged =
        tokio_stream::StreamExt::map_while(stream::select(updates, holds.map(Some)), |it| it);
    web.stream(&caller, stream::iter([first]).chain(merged))
}

/// The state of one live stream.
struct LiveStream {
    web: Arc<Web>,
    caller: Arc<Caller>,
    /// The selected partition, or `None` for all.
    partition: Option<u32>,
    search: String,
    filter: Filter,
    columns: Vec<FieldPath>,
    decoder: SchemaDecoder,
    /// The position after the last update.
    cursor: Cursor,
    /// The end of the topic when the browser connected. Nothing before it is skipped.
    missed_until: Cursor,
    /// The time until the next update.
    interval: Duration,
}

impl LiveStream {
    /// Waits for new events, and returns the messages for them.
    async fn update(&mut self) -> Result<Vec<Event>, CallError> {
        let (service, principal) = (Arc::clone(&self.web.service), self.caller.principal.clone());
        tokio::time::sleep(self.interval).await;
        while !service.cursors().wait_for_records(&principal, &self.cursor, WAIT_MAX).await? {}
        let started_at = service.clock.monotonic();
        let step = if self.filter.is_empty() { ROWS_MAX } else { SEARCHED_MAX };
        let bounds = PageBounds {
            records_max: ROWS_MAX as usize,
            step,
            scanned_max: step.into(),
            time_max: INTERVAL_MIN,
        };
        let filter = &self.filter;
        let matches = |_: u32, record: &DecodedRecord| filter.matches(record);
        let page = service
            .cursors()
            .page(&principal, &self.cursor, ScanDirection::Forward, bounds, &self.decoder, &matches)
            .await?;
        let mut events = self.render(&page).await;
        self.cursor.clone_from(&page.cursor);
        // Where matches are frequent, the rows limit the progress.
        let progress = if page.records.len() < ROWS_MAX as usize { step } else { ROWS_MAX };
        drop(page);

        let end = service.cursors().open(
            &principal,
            &self.cursor.topic,
            self.partition,
            positions::end(),
        );
        // The rows must be sent even if the end is unknown.
        if let Ok(end) = end.await {
            let behind = distance(&self.cursor, &end);
            let has_caught_up = distance(&self.cursor, &self.missed_until) == 0;
            if has_caught_up && behind > UPDATES_BEHIND_MAX * i64::from(progress) {
                self.cursor.clone_from(&end);
                events.push(self.event("left-out", behind.to_string()));
            }
            events.push(self.event("behind", distance(&self.cursor, &end).to_string()));
        }
        let elapsed = service.clock.monotonic().saturating_sub(started_at);
        self.interval = (elapsed * IDLE_FACTOR).clamp(INTERVAL_MIN, INTERVAL_MAX);
        Ok(events)
    }

    /// Renders a page's gaps, and then its rows as one message, the newest first.
    async fn render(&self, page: &Page) -> Vec<Event> {
        let Self { web, caller, search, filter, columns, cursor: Cursor { topic, .. }, .. } = self;
        let returned = dead_letters::look_up(web, caller, topic).await;
        let table =
            EventTable { web, caller, topic, search, filter, columns, returned: returned.as_ref() };
        let gaps =
            page.lost.iter().map(|(partition, from, to)| describe_gap(*partition, *from, *to));
        let mut events: Vec<Event> =
            gaps.map(|gap| Event::default().event("gap").data(gap)).collect();
        if !page.records.is_empty() {
            let rows = page.records.iter().rev();
            let rows: String =
                rows.map(|(at, record)| table.row(*at, record).into_string()).collect();
            let id = page.cursor.to_text();
            events.push(Event::default().id(id).data(rows.replace(['\r', '\n'], " ")));
        }
        events
    }

    fn event(&self, kind: &str, data: String) -> Event {
        Event::default().event(kind).id(self.cursor.to_text()).data(data)
    }
}

/// Counts the offsets from `cursor` to `end`.
fn distance(cursor: &Cursor, end: &Cursor) -> i64 {
    end.next.iter().map(|(partition, end)| (end - cursor.position(*partition).offset).max(0)).sum()
}
