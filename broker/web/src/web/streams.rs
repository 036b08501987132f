//! Streams a topic's events as server-sent events.
//!
//! Each event's id is a cursor with the next offset in every partition, so a client that reconnects
//! with its last id sees no gaps and no duplicates. Streams commit no offsets.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::stream::{self, StreamExt};
use highwater_filter::Filter;
use highwater_wire::v1;

use super::Web;
use super::caller::Caller;
use super::http_error::HttpError;
use super::json;
use super::views::{
    EventFormat, EventView, HeldView, HoldView, JSON_EXPANSION_MAX, OffsetJumpView,
};
use crate::access::Principal;
use crate::budget::{Reservation, UNRESERVED_BYTES_MAX};
use crate::error::BrokerError;
use crate::net::wait_until_set;
use crate::service::{
    CallError, Cursor, DecodedChunk, DecodedRecord, PartitionSlice, SchemaDecoder, Service, Tail,
};

/// The header in which a reconnecting client sends the id of its last event.
pub(super) const LAST_EVENT_ID: &str = "last-event-id";

/// The JSON size up to which a record needs no reservation.
const UNRESERVED_JSON_BYTES_MAX: usize = 2 * UNRESERVED_BYTES_MAX;
/// The records that a stream takes at a time.
const SLICE_BYTES: usize = 64 << 10;
/// How soon a stream reports its position after it has skipped records that do not match.
const POSITION_DELAY: Duration = Duration::from_secs(1);
/// Makes nginx pass each event on at once, instead of filling a buffer first.
const NO_PROXY_BUFFERING: [(&str, &str); 1] = [("x-accel-buffering", "no")];

impl Web {
    /// Streams a topic from `cursor` until the client disconnects or the broker stops.
    pub(super) async fn stream_topic(
        &self,
        caller: &Caller,
        cursor: Cursor,
        decoder: SchemaDecoder,
        filter: Filter,
        format: EventFormat,
    ) -> Result<Response, HttpError> {
        let first = Event::default().id(cursor.to_text());
        let (service, principal) = (Arc::clone(&self.service), caller.principal.clone());
        let topic = cursor.topic.clone();
        let revoked = async move {
            Some(problem(&service.authorizer().read_revoked(&principal, &topic).await.into()))
        };
        let holds = self.service.groups().watch_holds(&caller.principal, &cursor).map(|holds| {
            let view = HeldView { held_by: holds.iter().map(HoldView::from).collect() };
            Some(with_json_data(Event::default().event("held"), &view))
        });
        let event_stream = Box::new(EventStream {
            tail: self.service.cursors().tail(&caller.principal, cursor).await?,
            service: Arc::clone(&self.service),
            principal: caller.principal.clone(),
            decoder,
            filter,
            format,
            position_due_at: None,
            unsent: PendingRecords::default(),
            json_memory: Reservation::default(),
        });
        let events = stream::unfold(Some(event_stream), |event_stream| async {
            let mut event_stream = event_stream?;
            Some(match event_stream.next().await {
                Ok(event) => (event, Some(event_stream)),
                Err(error) => (problem(&error.into()), None),
            })
        });
        // `holds` never ends, so `None` marks the end of `events`.
        let events = stream::select(events.map(Some).chain(stream::iter([None])), holds)
            .scan((), |(), event| std::future::ready(event));
        // The first event has an id but no data, so applications do not see it. It lets a client
        // that disconnects before the first record resume at the same position.
        self.stream_until(stream::iter([first]).chain(events), revoked)
    }

    /// Sends `events` until the broker stops, or the caller loses its credential or a permission.
    pub(super) fn stream(
        &self,
        caller: &Caller,
        events: impl stream::Stream<Item = Event> + Send + 'static,
    ) -> Result<Response, HttpError> {
        let (service, principal) = (Arc::clone(&self.service), caller.principal.clone());
        self.stream_until(events, async move {
            service.authorizer().access_revoked(&principal).await;
            None
        })
    }

    /// Sends events until the broker stops or `revoked` completes, possibly with a last event.
    fn stream_until(
        &self,
        events: impl stream::Stream<Item = Event> + Send + 'static,
        revoked: impl Future<Output = Option<Event>> + Send + 'static,
    ) -> Result<Response, HttpError> {
        let permit = Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            let limit = format!("{}", super::STREAMS_MAX);
            BrokerError::Overloaded { what: "number of event streams", limit }
        })?;
        let guard = self.service.metrics.stream_opened("events");
        let (mut stopping, mut closing) =
            (self.service.cluster().watch_stopping(), self.closing.clone());
        let ended = async move {
            tokio::select! {
                last = revoked => last,
                () = wait_until_set(&mut stopping) => None,
                () = wait_until_set(&mut closing) => None,
            }
        };
        let mut events = events.boxed().take_until(Box::pin(ended));
        let events = stream::poll_fn(move |context| {
            events
                .poll_next_unpin(context)
                .map(|event| event.or_else(|| events.take_result().flatten()))
        });
        let events = events.map(move |event| {
            let _open = (&permit, &guard);
            Ok::<_, Infallible>(event)
        });
        Ok((NO_PROXY_BUFFERING, Sse::new(events).keep_alive(KeepAlive::default())).into_response())
    }
}

/// The state of one stream. It renders an event only when the connection has room for one.
struct EventStream {
    service: Arc<Service>,
    principal: Principal,
    /// Its cursor is the position after the last event.
    tail: Tail,
    decoder: SchemaDecoder,
    filter: Filter,
    format: EventFormat,
    /// When to send an event with only an id, so that a client which reconnects does not have the
    /// skipped records scanned again. `None` if none were skipped since the last event.
    position_due_at: Option<Duration>,
    unsent: PendingRecords,
    /// The reservation for the last event. It is kept until the connection polls for the next
    /// event, by which time the last one is mostly written.
    json_memory: Reservation,
}

/// The fetched records that have not been sent yet.
#[derive(Default)]
struct PendingRecords {
    partition: u32,
    decoded: DecodedChunk,
    /// The records that follow `decoded`.
    records: VecDeque<v1::FetchedRecord>,
    _memory: Option<Arc<Reservation>>,
}

impl EventStream {
    async fn next(&mut self) -> Result<Event, CallError> {
        self.json_memory = Reservation::default();
        loop {
            while let Some(record) = self.next_decoded().await? {
                if self.filter.matches(&record) {
                    self.position_due_at = None;
                    return self.event(&record).await;
                }
                self.position_due_at
                    .get_or_insert_with(|| self.service.clock.monotonic() + POSITION_DELAY);
            }
            self.unsent = PendingRecords::default();
            self.tail.advance_to(None);
            let Some(slice) = self.next_slice().await? else {
                self.position_due_at = None;
                return Ok(Event::default().id(self.tail.cursor().to_text()));
            };
            let PartitionSlice { partition, from, records, next, is_gap: is_lost, memory, .. } =
                slice;
            if is_lost {
                self.tail.advance_to(None);
                let lost = OffsetJumpView { partition, from, to: next.offset };
                return Ok(with_json_data(
                    Event::default().event("reset").id(self.tail.cursor().to_text()),
                    &lost,
                ));
            }
            let (decoded, records) = (DecodedChunk::default(), records.into());
            self.unsent = PendingRecords { partition, decoded, records, _memory: memory };
        }
    }

    /// Returns the next record of the current slice.
    async fn next_decoded(&mut self) -> Result<Option<DecodedRecord>, CallError> {
        let Self { service, principal, decoder, tail, unsent, .. } = self;
        while unsent.decoded.records.is_empty() && !unsent.records.is_empty() {
            unsent.decoded = DecodedChunk::default();
            let (topic, records) = (&tail.cursor().topic, &mut unsent.records);
            unsent.decoded = service.cursors().decode(principal, decoder, topic, records).await?;
        }
        Ok(unsent.decoded.records.pop_front())
    }

    /// Waits for the next slice. Returns `None` if the position is due first.
    async fn next_slice(&mut self) -> Result<Option<PartitionSlice>, CallError> {
        let Some(due_at) = self.position_due_at else {
            return self.tail.next(SLICE_BYTES).await.map(Some);
        };
        // A long run of skipped records must not keep this thread from its other connections.
        tokio::task::yield_now().await;
        let left = due_at.saturating_sub(self.service.clock.monotonic());
        if left.is_zero() {
            return Ok(None);
        }
        tokio::time::timeout(left, self.tail.next(SLICE_BYTES)).await.ok().transpose()
    }

    async fn event(&mut self, record: &DecodedRecord) -> Result<Event, CallError> {
        // Resume after trailing markers, so that their deletion is not reported as lost events.
        let is_last = self.unsent.decoded.records.is_empty() && self.unsent.records.is_empty();
        self.tail.advance_to((!is_last).then_some(record.stored.offset + 1));
        let cursor = self.tail.cursor();
        let view = EventView::new(self.format, cursor, self.unsent.partition, record);
        if record.memory_bytes() * JSON_EXPANSION_MAX <= UNRESERVED_JSON_BYTES_MAX {
            return Ok(with_json_data(Event::default(), &view).id(cursor.to_text()));
        }
        let budget = &self.service.read_limits.json;
        let (text, memory) = loop {
            match json::render(budget, &cursor.topic, &view, UNRESERVED_JSON_BYTES_MAX).await {
                Err(BrokerError::Overloaded { .. }) => {}
                rendered => break rendered?,
            }
        };
        self.json_memory = memory;
        Ok(with_data(Event::default(), text).id(cursor.to_text()))
    }
}

/// Sets an event's data to one line of JSON. Line breaks occur only as whitespace in embedded JSON.
fn with_data(event: Event, mut json: Vec<u8>) -> Event {
    for byte in &mut json {
        *byte = if matches!(*byte, b'\n' | b'\r') { b' ' } else { *byte };
    }
    event.data(String::from_utf8_lossy(&json))
}

pub(super) fn with_json_data(event: Event, data: &impl serde::Serialize) -> Event {
    // The data consists of strings and numbers, so serialization cannot fail.
    with_data(event, serde_json::to_vec(data).unwrap_or_default())
}

/// Returns the final event, which reports why the stream ends. Unless the error is transient, a
/// browser that reconnects gets it as an HTTP status, and then stops retrying.
pub(super) fn problem(error: &HttpError) -> Event {
    with_json_data(Event::default().event("problem"), error)
}
