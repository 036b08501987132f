//! Shows and requeues dead letters.
//!
//! Workers publish failed events to `GROUP.dead-letter`, with the reason and the origin in headers.
//! A requeued event is published to its original topic with those headers, which make the workers
//! of other groups skip it. "Requeue all" commits its position as a group's offsets, so that a
//! second click does not requeue the same events.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_proto::v1;
use litemap::LiteMap;
use maud::{Markup, html};

use super::text::{count, url_encode};
use super::{event, events, redirect};
pub(super) use crate::service::is_dead_letter_topic as is_topic;
use crate::service::{PageBounds, ScanDirection, requeue_group_of};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::positions;

/// The number of events after which "Requeue all" stops, because the browser is waiting.
const REQUEUE_MAX: usize = 2_000;
/// Events requeued between commits. If a batch is interrupted, the next click requeues it again.
const REQUEUE_BATCH_EVENTS: usize = 50;

/// A dead letter's original position and failure reason.
#[derive(Debug, PartialEq)]
pub(super) struct Origin {
    pub(super) topic: String,
    pub(super) partition: u32,
    pub(super) offset: i64,
    pub(super) group: String,
    pub(super) reason: String,
    pub(super) attempts: String,
}

impl Origin {
    /// Reads the origin from the headers. Returns `None` if they are missing: a large event may
    /// leave no room for them.
    pub(super) fn from_headers(record: &v1::FetchedRecord) -> Option<Self> {
        let header_value = |name: &str| {
            let header = record.headers.iter().find(|header| header.key == name)?;
            Some(String::from_utf8_lossy(header.value.as_deref()?).into_owned())
        };
        Some(Self {
            topic: header_value("dead-letter-topic")?,
            partition: header_value("dead-letter-partition")?.parse().ok()?,
            offset: header_value("dead-letter-offset")?.parse().ok()?,
            group: header_value("dead-letter-group").unwrap_or_default(),
            reason: header_value("dead-letter-reason").unwrap_or_else(|| "unknown".to_owned()),
            attempts: header_value("dead-letter-attempts").unwrap_or_else(|| "?".to_owned()),
        })
    }
}

/// Renders the button that requeues one event.
pub(super) fn button(topic: &str, partition: u32, offset: i64, origin: &Origin) -> Markup {
    html! {
        form method="post" action={ (events::path(topic, partition, offset)) "/return" } {
            button aria-label={ "Requeue to " (origin.topic) } { "Requeue" }
        }
    }
}

pub(super) async fn requeue(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
    _: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let record = event::find(&web, &caller, &topic, partition, offset).await?;
    let missing_origin =
        || HttpError::invalid("event", "has no headers that identify its original topic");
    let origin = Origin::from_headers(&record).ok_or_else(missing_origin)?;
    let (partition, offset) = event::copy(&web, &caller, &origin.topic, record).await?;
    Ok(redirect(&format!("{}?done=returned", events::path(&origin.topic, partition, offset))))
}

/// Renders the button that requeues all events that it has not requeued before.
pub(super) fn button_for_all(topic: &str) -> Markup {
    html! {
        form method="post" action={ "/topics/" (url_encode(topic)) "/return" } {
            button { "Requeue all" }
            small { " Skips events that this button has already requeued." }
        }
    }
}

/// Renders the result of "Requeue all" from the redirect's `returned` parameter.
pub(super) fn report(parameter: &str) -> Option<Markup> {
    let numbers: Option<Vec<i64>> = parameter.split('-').map(|it| it.parse().ok()).collect();
    let [requeued, failed, more] = numbers?[..] else { return None };
    Some(html! {
        p.notice.good role="status" {
            (count(requeued, "event")) " requeued."
            @if failed > 0 {
                " " (count(failed, "event")) " could not be requeued: the original topic is unknown, was deleted or rejected them."
            }
            @if more > 0 { " More events remain: click the button again." }
        }
    })
}

/// Publishes events to their original topic, and returns how many were rejected.
async fn requeue_records(
    web: &Web,
    caller: &Caller,
    topic: &str,
    records: Vec<v1::FetchedRecord>,
) -> Result<usize, HttpError> {
    match event::copy_all(web, caller, topic, records.clone()).await {
        Ok(_) => return Ok(0),
        Err(error) if error.reason == "UNKNOWN_TOPIC" => return Ok(records.len()),
        Err(error) if !error.is_invalid_record() => return Err(error),
        Err(_) => {}
    }
    // Some records are invalid. Retry one at a time to find them.
    let mut rejected = 0;
    for record in records {
        match event::copy(web, caller, topic, record).await {
            Ok(_) => {}
            Err(error) if error.is_invalid_record() => rejected += 1,
            Err(error) => return Err(error),
        }
    }
    Ok(rejected)
}

pub(super) async fn requeue_all(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    _: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let group = requeue_group_of(&topic);
    // Of two concurrent requests, the second finds nothing left to requeue.
    let _guard = web.requeue_locks.lock(&topic).await;
    let mut cursor = web
        .service
        .cursor_of_group(&caller.principal, &group, &topic, None, positions::start())
        .await?;
    let bounds = PageBounds {
        records_max: REQUEUE_BATCH_EVENTS,
        step: 50,
        scanned_max: u64::MAX,
        time_max: Duration::from_secs(5),
    };
    let (mut requeued, mut failed) = (0, 0);
    let is_complete = loop {
        let page = web
            .service
            .page(&caller.principal, &cursor, ScanDirection::Forward, bounds, &|_| true)
            .await?;
        let mut by_topic: LiteMap<String, Vec<v1::FetchedRecord>> = LiteMap::new();
        for (_, record) in page.records {
            match Origin::from_headers(&record) {
                // Requeueing into the topic that is being read would loop forever.
                Some(origin) if origin.topic != topic => {
                    by_topic.entry(origin.topic).or_default().push(record);
                }
                _ => failed += 1,
            }
        }
        web.service.check_dead_letter_origins(&caller.principal, by_topic.keys())?;
        for (origin, records) in by_topic {
            let count = records.len();
            let rejected = requeue_records(&web, &caller, &origin, records).await?;
            requeued += count - rejected;
            failed += rejected;
        }
        cursor = page.cursor;
        web.service.commit_cursor(&caller.principal, &group, &cursor).await?;
        if page.is_exhausted || requeued + failed >= REQUEUE_MAX {
            break page.is_exhausted;
        }
    };
    let more = u8::from(!is_complete);
    Ok(redirect(&format!("/topics/{}?returned={requeued}-{failed}-{more}", url_encode(&topic))))
}
