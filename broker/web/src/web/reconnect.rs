//! Keeps a browser's `EventSource` reconnecting through transient errors.
//!
//! It reconnects after a stream has ended, but never after a status other than 200 (HTML standard,
//! "Server-sent events"). A node that is starting would therefore close every stream for good.

use std::convert::Infallible;
use std::time::Duration;

use axum::http::{HeaderMap, Method, header};
use axum::response::sse::Sse;
use axum::response::{IntoResponse, Response};
use futures::stream;

use super::http_error::HttpError;
use super::streams::{LAST_EVENT_ID, problem};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A request that accepts only a stream, as those of `EventSource` do.
pub(super) struct StreamRequest {
    last_id: Option<String>,
}

impl StreamRequest {
    pub(super) fn of(method: &Method, headers: &HeaderMap) -> Option<Self> {
        let is_stream =
            method == Method::GET && headers.get(header::ACCEPT)? == "text/event-stream";
        let last_id = || Some(headers.get(LAST_EVENT_ID)?.to_str().ok()?.to_owned());
        is_stream.then(|| Self { last_id: last_id() })
    }

    /// Renders a transient error as a stream of one event. Returns `None` for other errors.
    pub(super) fn retry_later(self, error: &HttpError) -> Option<Response> {
        if !error.is_retriable() {
            return None;
        }
        let mut event = problem(error).retry(RETRY_INTERVAL);
        // By the standard, a stream's first event clears the last ID unless it has one.
        if let Some(id) = self.last_id {
            event = event.id(id);
        }
        Some(Sse::new(stream::iter([Ok::<_, Infallible>(event)])).into_response())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::BrokerError;

    fn respond(accept: &str, error: &HttpError) -> Option<Response> {
        let mut headers = HeaderMap::from_iter([(header::ACCEPT, accept.parse().unwrap())]);
        headers.insert(LAST_EVENT_ID, "5b0c.17".parse().unwrap());
        StreamRequest::of(&Method::GET, &headers)?.retry_later(error)
    }

    #[tokio::test]
    async fn only_transient_errors_of_event_sources_become_streams() {
        let starting = BrokerError::NotReady { why: "starting".into() }.into();
        let response = respond("text/event-stream", &starting).unwrap();
        assert_eq!(response.status(), 200);
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let body = String::from_utf8_lossy(&body);
        for part in ["event: problem\n", "NOT_READY", "\nretry:", "id: 5b0c.17\n"] {
            assert!(body.contains(part), "{body}");
        }
        assert!(respond("*/*", &starting).is_none());
        assert!(respond("text/event-stream", &HttpError::invalid("from", "is empty")).is_none());
    }
}
