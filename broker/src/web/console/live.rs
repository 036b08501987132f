//! The live view of the topic page: streams new events as table rows.
//!
//! Events above the rate limit are skipped and counted.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use axum::response::sse::Event;
use futures::stream::{self, StreamExt};

use super::events::EventTable;
use crate::access::Principal;
use crate::service::{Service, Tail};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// The rate limit: about as many rows as a user can follow.
const EVENTS_PER_SECOND: usize = 50;
const SECOND: Duration = Duration::from_secs(1);

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let query = request.uri().query().unwrap_or_default();
    let partition = Parameters::read(query.as_bytes(), &["partition"])?.number("partition")?;
    let cursor = web.service.cursor(&caller.principal, &topic, partition, positions::end()).await?;
    let service = Arc::clone(&web.service);
    let live = LiveStream {
        window_start: service.clock.monotonic(),
        tail: service.tail(&caller.principal, cursor).await?,
        principal: caller.principal.clone(),
        service,
        partition,
        sent_in_window: 0,
        may_change: !web.is_read_only(),
    };
    web.stream(&caller, stream::unfold(live, LiveStream::next).flat_map(stream::iter))
}

/// The state of one live stream.
struct LiveStream {
    service: Arc<Service>,
    principal: Principal,
    tail: Tail,
    /// The selected partition, or `None` for all.
    partition: Option<u32>,
    /// When the current second started, and how many events were sent in it.
    window_start: Duration,
    sent_in_window: usize,
    may_change: bool,
}

impl LiveStream {
    /// Returns the next rows, or `None` once the topic can no longer be read.
    async fn next(mut self) -> Option<(Vec<Event>, Self)> {
        let piece = self.tail.next().await.ok()?;
        let now = self.service.clock.monotonic();
        if now >= self.window_start + SECOND {
            (self.window_start, self.sent_in_window) = (now, 0);
        }
        let remaining = EVENTS_PER_SECOND.saturating_sub(self.sent_in_window);
        let table = EventTable { topic: &self.tail.cursor().topic, may_change: self.may_change };
        let row = |record| Event::default().data(table.row(piece.partition, record).into_string());
        let mut events: Vec<Event> = piece.records.iter().take(remaining).map(row).collect();
        self.sent_in_window += events.len();
        let excess = piece.records.len().saturating_sub(remaining);
        drop(piece);
        if excess > 0 {
            tokio::time::sleep((self.window_start + SECOND).saturating_sub(now)).await;
            let skipped = excess as u64 + self.skip_to_the_end().await?;
            events.push(Event::default().event("left-out").data(skipped.to_string()));
        }
        Some((events, self))
    }

    /// Seeks to the end of the topic, and returns the number of events skipped.
    async fn skip_to_the_end(&mut self) -> Option<u64> {
        let topic = self.tail.cursor().topic.clone();
        let now = self
            .service
            .cursor(&self.principal, &topic, self.partition, positions::end())
            .await
            .ok()?;
        let current_offsets = &self.tail.cursor().next;
        let skipped = now.next.iter().map(|(at, end)| end - current_offsets.get(at).unwrap_or(&0));
        let skipped = u64::try_from(skipped.sum::<i64>()).unwrap_or(0);
        self.tail = self.service.tail(&self.principal, now).await.ok()?;
        Some(skipped)
    }
}
