//! Reads and decompresses request bodies, with limits on their size, their arrival time and the
//! memory that large ones use together.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode};
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use highwater_wire::batch::LARGE_RECORD_BYTES_MAX;
use serde::de::DeserializeOwned;
use tokio::sync::OwnedSemaphorePermit;

use super::Web;
use super::content_coding::{ContentCoding, gunzip};
use super::http_error::HttpError;
use super::json::without_bom;
use super::parameters::Parameters;
use crate::error::{BrokerError, Reason};
use crate::service::{PublishPermit, run_blocking};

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
    permit: Option<OwnedSemaphorePermit>,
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

/// An unread body, which may be compressed.
pub(super) struct EncodedBody {
    body: Body,
    coding: ContentCoding,
}

impl EncodedBody {
    /// Fails if the request's `Content-Encoding` is not supported.
    pub(super) fn new(headers: &HeaderMap, body: Body) -> Result<Self, HttpError> {
        Ok(Self { body, coding: ContentCoding::of(headers)? })
    }

    /// Like [`declared_bytes`]. Quotas count uncompressed bytes, which are not declared.
    pub(super) fn bytes(&self) -> Option<u64> {
        declared_bytes(&self.body).filter(|_| self.coding == ContentCoding::Identity)
    }
}

impl Web {
    /// Reads a whole form. Fails as soon as it exceeds the size limit, or on timeout.
    pub(super) async fn read_body(&self, body: Body) -> Result<BufferedBody, HttpError> {
        self.decode_body(EncodedBody { body, coding: ContentCoding::Identity }, None).await
    }

    /// Reads the form of a caller that is not authenticated, and so may use no shared memory.
    pub(super) async fn read_small_body(&self, body: Body) -> Result<BufferedBody, HttpError> {
        self.read_within(EncodedBody { body, coding: ContentCoding::Identity }, SMALL_BYTES).await
    }

    /// Reads a form with an event, whose size limit follows the topic's `max.message.bytes`.
    pub(super) async fn read_events_body(
        &self,
        body: Body,
        permit: &PublishPermit<'_>,
    ) -> Result<BufferedBody, HttpError> {
        self.decode_body(EncodedBody { body, coding: ContentCoding::Identity }, Some(permit)).await
    }

    /// Reads the JSON body of an administrative change that takes no parameters. Fails on a
    /// read-only listener.
    pub(super) async fn read_change<T: DeserializeOwned>(
        &self,
        request: Request,
    ) -> Result<T, HttpError> {
        self.check_writable()?;
        let (head, body) = request.into_parts();
        Parameters::read(head.uri.query().unwrap_or_default().as_bytes(), &[])?;
        self.read_json(&head.headers, body).await
    }

    /// Reads a body that is one JSON object.
    pub(super) async fn read_json<T: DeserializeOwned>(
        &self,
        headers: &HeaderMap,
        body: Body,
    ) -> Result<T, HttpError> {
        let body = self.decode_body(EncodedBody::new(headers, body)?, None).await?;
        parse_object(without_bom(&body.bytes))
    }

    /// Reads and decompresses a body. The size limit applies before and after decompression; for a
    /// body with events, it follows the `max.message.bytes` of the topic in `permit`.
    pub(super) async fn decode_body(
        &self,
        body: EncodedBody,
        permit: Option<&PublishPermit<'_>>,
    ) -> Result<BufferedBody, HttpError> {
        let large_record_bytes_max =
            permit.filter(|_| body.bytes().is_none()).and_then(PublishPermit::record_bytes_max);
        let bytes_max = large_record_bytes_max.map_or(0, publish_bytes_max).max(BODY_BYTES_MAX);
        self.read_within(body, bytes_max).await
    }

    async fn read_within(
        &self,
        body: EncodedBody,
        bytes_max: usize,
    ) -> Result<BufferedBody, HttpError> {
        let timed_out = |_| {
            let detail = format!("the body did not arrive within {BODY_TIMEOUT:?}");
            HttpError::new(StatusCode::REQUEST_TIMEOUT, Reason::Timeout, detail)
        };
        tokio::time::timeout(BODY_TIMEOUT, self.read_all(body, bytes_max))
            .await
            .map_err(timed_out)?
    }

    async fn read_all(
        &self,
        EncodedBody { body, coding }: EncodedBody,
        bytes_max: usize,
    ) -> Result<BufferedBody, HttpError> {
        let declared = body.size_hint().upper().and_then(|bytes| usize::try_from(bytes).ok());
        let sent_bytes_max = declared.unwrap_or(bytes_max).min(bytes_max);
        // One permit covers both forms: requests that held one and waited for a second could
        // deadlock.
        let permit_bytes = match coding {
            ContentCoding::Identity => sent_bytes_max.max(BODY_BYTES_MAX),
            ContentCoding::Gzip => sent_bytes_max + bytes_max,
        };
        let (mut bytes, mut permit) = (BytesMut::new(), None);
        let mut parts = body.into_data_stream();
        while let Some(part) = parts.next().await {
            let part = part.map_err(|error| HttpError::invalid("body", error.to_string()))?;
            let length = bytes.len() + part.len();
            if length > bytes_max {
                return Err(too_large("request", length, bytes_max).into());
            }
            if length > SMALL_BYTES && permit.is_none() {
                permit = self.bodies.acquire(permit_bytes).await;
            }
            bytes.extend_from_slice(&part);
        }
        let body = BufferedBody { bytes: bytes.freeze(), permit };
        match coding {
            ContentCoding::Identity => Ok(body),
            ContentCoding::Gzip => Ok(self.decompress(body, bytes_max).await?),
        }
    }

    async fn decompress(
        &self,
        BufferedBody { bytes: compressed, mut permit }: BufferedBody,
        bytes_max: usize,
    ) -> Result<BufferedBody, BrokerError> {
        if permit.is_none() {
            if let Some(bytes) = gunzip(&compressed, SMALL_BYTES)? {
                return Ok(BufferedBody { bytes: bytes.into(), permit });
            }
            permit = self.bodies.acquire(bytes_max).await;
        }
        let decompress = move || {
            let bytes = gunzip(&compressed, bytes_max)?;
            let exceeded = || too_large("decompressed request", bytes_max + 1, bytes_max);
            Ok(BufferedBody { bytes: bytes.ok_or_else(exceeded)?.into(), permit })
        };
        run_blocking(&self.service.tasks, "decompressing a body", decompress).await
    }
}

/// Parses a body that is one JSON object.
pub(super) fn parse_object<T: DeserializeOwned>(json: &[u8]) -> Result<T, HttpError> {
    // Serde would also read a struct's fields from an array.
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(HttpError::invalid("body", "must be a JSON object"));
    }
    serde_json::from_slice(json).map_err(|it| HttpError::invalid("body", it.to_string()))
}

fn too_large(what: &'static str, bytes: usize, bytes_max: usize) -> BrokerError {
    let setting = if bytes_max > BODY_BYTES_MAX { "max.message.bytes" } else { "fixed" };
    BrokerError::TooLarge { what, bytes: bytes as u64, bytes_max: bytes_max as u64, setting }
}
