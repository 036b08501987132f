//! A stream without a subscription: every event of a topic, from a cursor that the client keeps.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use highwater_filter::Filter;
use highwater_wire::pubsub::v1::{Open, Position, SubscribeResponse};
use highwater_wire::v1;
use prost::Message;
use tokio::time::Sleep;

use super::definition::retry_settings;
use super::start::parse_start;
use super::{PubSubService, events};
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::cluster::check_topic_name;
use crate::error::BrokerError;
use crate::service::authorizer::Authorizer;
use crate::service::cursors::CursorService;
use crate::service::error::{CallError, invalid};
use crate::service::{PartitionSlice, SchemaDecoder, StartPosition, Tail};

/// The size of a response's events, unless one is larger. Each stream has a buffer of this size.
const RESPONSE_BYTES: usize = 32 << 10;
/// With a large cursor, a response has this many times its size, up to the maximum.
const CURSOR_FACTOR: usize = 8;
const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// After a response that was not full, events collect for 1 ms for this many bytes of its cursor.
/// Cursors therefore take at most about 4 MB/s, however many partitions the topic has.
const CURSOR_BYTES_PER_MS: usize = 4 << 10;
/// What an event or a reset adds to a response besides its record.
const OVERHEAD_BYTES: usize = 24;

impl PubSubService {
    /// Opens a stream of all of a topic's events. Its start is fixed when this returns.
    pub async fn open_unnamed(
        &self,
        principal: &Principal,
        open: &Open,
    ) -> Result<UnnamedStream, CallError> {
        let topic = &open.topic;
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
        check_topic_name(topic)?;
        let deadline = (open.ack_deadline_ms > 0).then(|| "ack_deadline_ms".to_owned());
        if let Some(field) = deadline.or(retry_settings(open).into_keys().next()) {
            let why = "needs a subscription's name: an unnamed stream settles nothing";
            return Err(invalid(&field, why).into());
        }
        let filter = Filter::parse_for_stream(&open.filter)
            .map_err(|why| invalid("filter", why.to_string()))?;
        let end = v1::Position { at: Some(v1::position::At::End(v1::position::End {})) };
        let start = parse_start(topic, &open.start, self.clock.wall_ms())?;
        let cursor = match start.unwrap_or(StartPosition::At(end)) {
            StartPosition::At(at) => self.cursors.open(principal, topic, None, at).await?,
            StartPosition::Cursor(cursor) => cursor,
        };
        let tail = self.cursors.tail(principal, cursor).await?;
        Ok(UnnamedStream {
            authorizer: Arc::clone(&self.authorizer),
            topic: topic.clone(),
            principal: principal.clone(),
            builder: Box::new(ResponseBuilder {
                cursors: Arc::clone(&self.cursors),
                sent_cursor: tail.cursor().to_compact_text(),
                tail,
                filter: (!filter.is_empty()).then(|| (filter, SchemaDecoder::default())),
                unsent: None,
                response: SubscribeResponse::default(),
                response_bytes: 0,
                memory: Reservation::default(),
                pause: None,
            }),
        })
    }
}

/// The responses of an unnamed stream.
pub struct UnnamedStream {
    authorizer: Arc<Authorizer>,
    topic: String,
    principal: Principal,
    builder: Box<ResponseBuilder>,
}

impl UnnamedStream {
    /// Returns the cursor that continues after the last response, and after filtered events.
    pub fn cursor(&self) -> String {
        if self.builder.is_empty() {
            self.builder.tail.cursor().to_compact_text()
        } else {
            self.builder.sent_cursor.clone()
        }
    }

    /// Waits for a response with deliveries or resets. Hold the reservation until it is sent.
    /// Cancel safe.
    pub async fn next(&mut self) -> Result<(SubscribeResponse, Reservation), CallError> {
        let Self { authorizer, topic, principal, builder } = self;
        tokio::select! {
            biased;
            filled = builder.fill(principal) => Ok(builder.finish(filled?)),
            error = authorizer.read_revoked(principal, topic) => Err(error.into()),
        }
    }
}

/// Collects the next response. All state is here, so that a cancelled call loses nothing.
struct ResponseBuilder {
    cursors: Arc<CursorService>,
    /// Its cursor is after the last event in `response`.
    tail: Tail,
    filter: Option<(Filter, SchemaDecoder)>,
    unsent: Option<Unsent>,
    response: SubscribeResponse,
    /// Includes the events that the filter has rejected, so that they cannot delay the others.
    response_bytes: usize,
    memory: Reservation,
    /// The cursor of the last response.
    sent_cursor: String,
    pause: Option<Pin<Box<Sleep>>>,
}

/// The part of the tail's last slice that is in no response yet.
struct Unsent {
    partition: u32,
    /// Where reading continues, if the slice is a gap.
    reset: Option<i64>,
    records: VecDeque<v1::FetchedRecord>,
    /// How many of the first records are known to match the filter.
    matched: usize,
    memory: Option<Arc<Reservation>>,
}

/// Why a response ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResponseEnd {
    Full,
    NothingReady,
}

impl ResponseBuilder {
    fn is_empty(&self) -> bool {
        self.response.deliveries.is_empty() && self.response.resets.is_empty()
    }

    /// Waits for the first event or reset, and then adds those that are ready.
    async fn fill(&mut self, principal: &Principal) -> Result<ResponseEnd, CallError> {
        if let Some(pause) = &mut self.pause {
            pause.await;
            self.pause = None;
        }
        let bytes_max =
            (CURSOR_FACTOR * self.sent_cursor.len()).clamp(RESPONSE_BYTES, RESPONSE_BYTES_MAX);
        loop {
            if self.is_empty() {
                self.response_bytes = 0;
            }
            // A reset is sent alone, so that a cursor lies between it and the next event.
            if self.response_bytes >= bytes_max
                || !self.memory.is_empty()
                || !self.response.resets.is_empty()
            {
                return Ok(ResponseEnd::Full);
            }
            if self.unsent.is_none() {
                let may_wait = self.is_empty();
                let room = bytes_max - self.response_bytes;
                let next = match self.filter {
                    Some(_) => self.tail.next_to_filter(room).left_future(),
                    None => self.tail.next(room).right_future(),
                };
                let slice = if may_wait { Some(next.await) } else { next.now_or_never() };
                let Some(slice) = slice else { return Ok(ResponseEnd::NothingReady) };
                let PartitionSlice { partition, records, next, is_gap, memory, .. } = slice?;
                let (reset, records) = (is_gap.then_some(next.offset), records.into());
                self.unsent = Some(Unsent { partition, reset, records, matched: 0, memory });
            }
            self.drop_mismatches(principal).await?;
            if !self.add_unsent(bytes_max) {
                return Ok(ResponseEnd::Full);
            }
            if self.is_empty() {
                // A long run of filtered events must not keep this thread from its other work.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Removes the unsent records that do not match the filter.
    async fn drop_mismatches(&mut self, principal: &Principal) -> Result<(), BrokerError> {
        let (Some((filter, decoder)), Some(unsent)) = (&self.filter, &mut self.unsent) else {
            return Ok(());
        };
        let topic = &self.tail.cursor().topic;
        while unsent.matched < unsent.records.len() {
            // Decoding consumes its records, and this call may be cancelled.
            let mut unchecked = unsent.records.range(unsent.matched..).cloned().collect();
            let chunk = self.cursors.decode(principal, decoder, topic, &mut unchecked).await?;
            for record in &chunk.records {
                let is_match = filter.matches(record);
                self.tail.count_filtered(&record.stored, is_match);
                if is_match {
                    unsent.matched += 1;
                } else {
                    self.response_bytes += record.stored.encoded_len() + OVERHEAD_BYTES;
                    unsent.records.remove(unsent.matched);
                }
            }
        }
        Ok(())
    }

    /// Moves as much of `unsent` into the response as fits. Returns whether that was all.
    fn add_unsent(&mut self, bytes_max: usize) -> bool {
        let Some(mut unsent) = self.unsent.take() else { return true };
        if let Some(offset) = unsent.reset {
            // A response does not show where a reset lies, so resets precede all of its deliveries.
            if !self.response.deliveries.is_empty() {
                self.unsent = Some(unsent);
                return false;
            }
            self.response.resets.push(Position::new(unsent.partition, offset));
            self.response_bytes += OVERHEAD_BYTES;
        }
        while let Some(record) = unsent.records.pop_front() {
            let bytes = self.response_bytes + record.encoded_len() + OVERHEAD_BYTES;
            if bytes > bytes_max && !self.is_empty() {
                self.tail.advance_to(Some(record.offset));
                unsent.records.push_front(record);
                unsent.matched = unsent.records.len();
                self.unsent = Some(unsent);
                return false;
            }
            self.response_bytes = bytes;
            self.response.deliveries.push(events::delivery(unsent.partition, record));
        }
        self.tail.advance_to(None);
        // The last slice of a leader's response takes its reservation along. A large record is
        // alone in such a response.
        if !self.is_empty() {
            self.memory = unsent.memory.and_then(Arc::into_inner).unwrap_or_default();
        }
        true
    }

    fn finish(&mut self, end: ResponseEnd) -> (SubscribeResponse, Reservation) {
        assert!(!self.is_empty());
        self.sent_cursor = self.tail.cursor().to_compact_text();
        let pause_ms = (self.sent_cursor.len() / CURSOR_BYTES_PER_MS) as u64;
        if end == ResponseEnd::NothingReady && pause_ms > 0 {
            self.pause = Some(Box::pin(tokio::time::sleep(Duration::from_millis(pause_ms))));
        }
        let mut response = std::mem::take(&mut self.response);
        response.cursor.clone_from(&self.sent_cursor);
        (response, std::mem::take(&mut self.memory))
    }
}
