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
const EVENTS_A_SECOND: usize = 50;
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
    let live = Live {
        began: service.clock.monotonic(),
        tail: service.tail(&caller.principal, cursor).await?,
        principal: caller.principal.clone(),
        service,
        partition,
        shown: 0,
        may_change: !web.is_read_only(),
    };
    web.stream(&caller, stream::unfold(live, Live::next).flat_map(stream::iter))
}

/// The state of one live stream.
struct Live {
    service: Arc<Service>,
    principal: Principal,
    tail: Tail,
    /// The selected partition, or `None` for all.
    partition: Option<u32>,
    /// When the current second started, and how many events were sent in it.
    began: Duration,
    shown: usize,
    may_change: bool,
}

impl Live {
    /// Returns the next rows, or `None` once the topic can no longer be read.
    async fn next(mut self) -> Option<(Vec<Event>, Self)> {
        let piece = self.tail.next().await.ok()?;
        let now = self.service.clock.monotonic();
        if now >= self.began + SECOND {
            (self.began, self.shown) = (now, 0);
        }
        let room = EVENTS_A_SECOND.saturating_sub(self.shown);
        let shown = EventTable { topic: &self.tail.cursor().topic, may_change: self.may_change };
        let row = |record| Event::default().data(shown.row(piece.partition, record).into_string());
        let mut events: Vec<Event> = piece.records.iter().take(room).map(row).collect();
        self.shown += events.len();
        let beyond = piece.records.len().saturating_sub(room);
        drop(piece);
        if beyond > 0 {
            tokio::time::sleep((self.began + SECOND).saturating_sub(now)).await;
            let left_out = beyond as u64 + self.skip_to_the_end().await?;
            events.push(Event::default().event("left-out").data(left_out.to_string()));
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
        let stood = &self.tail.cursor().next;
        let left_out = now.next.iter().map(|(at, end)| end - stood.get(at).unwrap_or(&0));
        let left_out = u64::try_from(left_out.sum::<i64>()).unwrap_or(0);
        self.tail = self.service.tail(&self.principal, now).await.ok()?;
        Some(left_out)
    }
}
