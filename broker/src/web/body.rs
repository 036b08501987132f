//! Reads request bodies, with limits on their size, their arrival time and the memory that large
//! ones use together.

use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::http::StatusCode;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use tokio::sync::OwnedSemaphorePermit;

use super::Web;
use super::http_error::HttpError;
use crate::error::BrokerError;

/// The body size limit: the largest batch, plus room for its encoding.
const BODY_BYTES_MAX: usize = 8 << 20;
/// Bodies up to this size need no permit.
const SMALL_BYTES: usize = 64 << 10;
/// How long a body may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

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

/// The size to charge before a body is read, if it is declared. A body that is too large is not
/// charged, because it will be rejected.
pub(super) fn declared_bytes(body: &Body) -> Option<u64> {
    body.size_hint().exact().map(|bytes| if bytes > BODY_BYTES_MAX as u64 { 0 } else { bytes })
}

impl Web {
    /// Reads the whole body. Fails as soon as it exceeds the size limit, or on timeout.
    pub(super) async fn read_body(&self, body: Body) -> Result<BufferedBody, HttpError> {
        let timed_out = |_| {
            let detail = format!("the body did not arrive within {BODY_TIMEOUT:?}");
            HttpError::new(StatusCode::REQUEST_TIMEOUT, "TIMEOUT", detail)
        };
        tokio::time::timeout(BODY_TIMEOUT, self.read_all(body)).await.map_err(timed_out)?
    }

    async fn read_all(&self, body: Body) -> Result<BufferedBody, HttpError> {
        let (mut bytes, mut permit) = (BytesMut::new(), None);
        let mut parts = body.into_data_stream();
        while let Some(part) = parts.next().await {
            let part = part.map_err(|error| HttpError::invalid("body", error.to_string()))?;
            let length = bytes.len() + part.len();
            if length > BODY_BYTES_MAX {
                return Err(BrokerError::TooLarge {
                    what: "request",
                    bytes: length as u64,
                    bytes_max: BODY_BYTES_MAX as u64,
                    setting: "fixed",
                }
                .into());
            }
            if length > SMALL_BYTES && permit.is_none() {
                permit = self.bodies.acquire(BODY_BYTES_MAX).await;
            }
            bytes.extend_from_slice(&part);
        }
        Ok(BufferedBody { bytes: bytes.freeze(), _permit: permit })
    }
}
