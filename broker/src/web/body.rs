//! Reads request bodies, with limits on their size, their arrival time and the memory that large
//! ones use together.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use highwater_proto::batch::LARGE_RECORD_BYTES_MAX;
use tokio::sync::OwnedSemaphorePermit;

use super::Web;
use super::http_error::HttpError;
use crate::error::BrokerError;
use crate::service::PublishPermit;

/// The body size limit, unless a topic's `max.message.bytes` needs more.
const BODY_BYTES_MAX: usize = 8 << 20;
/// The body size limit of the topics with the largest events.
const LARGE_BODY_BYTES_MAX: usize = publish_bytes_max(LARGE_RECORD_BYTES_MAX);
/// Bodies up to this size need no permit.
const SMALL_BYTES: usize = 64 << 10;
/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

const _: () = assert!(LARGE_BODY_BYTES_MAX as u64 <= super::BODIES_BYTES_MAX);

/// Returns the size of a body that holds one event. A form's percent-encoding triples it at most,
/// and base64 adds a third.
const fn publish_bytes_max(record_bytes_max: usize) -> usize {
    3 * record_bytes_max + SMALL_BYTES
}

/// A request body, which holds its share of the memory budget until it is dropped.
pub(super) struct BufferedBody {
    pub(super) bytes: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl BufferedBody {
    /// Returns the bytes, which hold the permit until the last reference to them is dropped.
    pub(super) fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for BufferedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The size to charge before a body is read, if it is declared. A body above the default limit
/// may be rejected, so it is treated like one of unknown length.
pub(super) fn declared_bytes(body: &Body) -> Option<u64> {
    body.size_hint().exact().filter(|bytes| *bytes <= BODY_BYTES_MAX as u64)
}

impl Web {
    /// Reads the whole body. Fails as soon as it exceeds the size limit, or on timeout.
    pub(super) async fn read_body(&self, body: Body) -> Result<BufferedBody, HttpError> {
        self.read_within(body, BODY_BYTES_MAX).await
    }

    /// Reads a body with events, whose size limit follows the topic's `max.message.bytes`.
    pub(super) async fn read_events_body(
        &self,
        body: Body,
        permit: &PublishPermit<'_>,
    ) -> Result<BufferedBody, HttpError> {
        let bytes_max = match body.size_hint().upper() {
            Some(bytes) if bytes <= BODY_BYTES_MAX as u64 => 0,
            _ => permit.record_bytes_max().map_or(0, publish_bytes_max),
        };
        self.read_within(body, bytes_max.max(BODY_BYTES_MAX)).await
    }

    async fn read_within(&self, body: Body, bytes_max: usize) -> Result<BufferedBody, HttpError> {
        let timed_out = |_| {
            let detail = format!("the body did not arrive within {BODY_TIMEOUT:?}");
            HttpError::new(StatusCode::REQUEST_TIMEOUT, "TIMEOUT", detail)
        };
        tokio::time::timeout(BODY_TIMEOUT, self.read_all(body, bytes_max))
            .await
            .map_err(timed_out)?
    }

    async fn read_all(&self, body: Body, bytes_max: usize) -> Result<BufferedBody, HttpError> {
        let declared = body.size_hint().upper().and_then(|bytes| usize::try_from(bytes).ok());
        let permit_bytes = declared.unwrap_or(bytes_max).clamp(BODY_BYTES_MAX, bytes_max);
        let (mut bytes, mut permit) = (BytesMut::new(), None);
        let mut parts = body.into_data_stream();
        while let Some(part) = parts.next().await {
            let part = part.map_err(|error| HttpError::invalid("body", error.to_string()))?;
            let length = bytes.len() + part.len();
            if length > bytes_max {
                return Err(BrokerError::TooLarge {
                    what: "request",
                    bytes: length as u64,
                    bytes_max: bytes_max as u64,
                    setting: if bytes_max > BODY_BYTES_MAX { "max.message.bytes" } else { "fixed" },
                }
                .into());
            }
            if length > SMALL_BYTES && permit.is_none() {
                permit = self.bodies.acquire(permit_bytes).await;
            }
            bytes.extend_from_slice(&part);
        }
        Ok(BufferedBody { bytes: bytes.freeze(), _permit: permit })
    }
}
