//! Records a span for each call in a sampled trace, and exports it over OTLP. Spans are dropped if
//! the collector is slow, so calls never wait.

mod export;

use std::sync::Arc;
use std::time::Duration;

use http::HeaderMap;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use crate::env::{Clock, random_seed};
use crate::log_throttle::LogThrottle;
use crate::net::{Fetcher, Route, TlsFileError, wait_until_set};
use export::Exporter;

/// The W3C Trace Context header, which identifies the trace that a call belongs to.
const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";
/// The length of `tracestate` that the W3C asks to propagate. A longer one is dropped.
const TRACESTATE_BYTES_MAX: usize = 512;
/// The capacity of the span queue; further spans are dropped.
const QUEUED_SPANS_MAX: usize = 4_096;
/// The most spans per export request.
const SPANS_PER_EXPORT_MAX: usize = 512;
/// The pause between exports, which lets spans accumulate.
const EXPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of the final export at shutdown.
const FINAL_EXPORT_TIMEOUT: Duration = Duration::from_secs(1);

tokio::task_local! {
    /// The span events of the call that this task is handling.
    static CURRENT_SPAN_EVENTS: Arc<Mutex<Vec<SpanEvent>>>;
}

/// An event within a call, with its wall-clock time in nanoseconds.
#[derive(Clone, Copy, Debug)]
struct SpanEvent {
    name: &'static str,
    at_ns: i64,
}

/// The span queue and exporter. Disabled unless `traces.otlp` is set.
pub struct Traces {
    clock: Arc<dyn Clock>,
    output: Option<(Exporter, mpsc::Sender<Span>)>,
    /// The queue's receiver, until the export task takes it.
    receiver: Mutex<Option<mpsc::Receiver<Span>>>,
    drop_warnings: LogThrottle,
}

/// A traced call in progress.
pub struct ActiveSpan {
    trace: TraceContext,
    trace_state: String,
    start_ns: i64,
    events: Arc<Mutex<Vec<SpanEvent>>>,
}

/// A completed call, ready for export.
struct Span {
    call: ActiveSpan,
    end_ns: i64,
    id: u64,
    name: &'static str,
    /// The gRPC code name, or `None` on success.
    error: Option<&'static str>,
}

/// The trace id and parent span id, in hexadecimal.
#[derive(Debug, PartialEq, Eq)]
struct TraceContext {
    id: String,
    parent: String,
}

impl TraceContext {
    /// Parses a `traceparent` header. Returns `None` unless it is valid and sampled.
    fn parse_sampled(header: &str) -> Option<Self> {
        let parts: Vec<&str> = header.split('-').collect();
        let [version, id, parent, flags, ..] = parts[..] else { return None };
        let is_hex = |part: &str, digits| {
            let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
            part.len() == digits && part.bytes().all(digit)
        };
        let is_nonzero_id =
            |part: &str, digits| is_hex(part, digits) && part.bytes().any(|byte| byte != b'0');
        let is_sampled = u8::from_str_radix(flags, 16).is_ok_and(|flags| flags & 1 == 1);
        let is_valid = is_hex(version, 2)
            && version != "ff"
            && (version != "00" || parts.len() == 4)
            && is_nonzero_id(id, 32)
            && is_nonzero_id(parent, 16)
            && is_hex(flags, 2);
        (is_valid && is_sampled).then(|| Self { id: id.to_owned(), parent: parent.to_owned() })
    }
}

impl Traces {
    /// Creates an exporter to the collector at this address. Without an address, tracing is
    /// disabled.
    pub fn new(
        address: Option<&str>,
        headers: HeaderMap,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, TlsFileError> {
        let drop_warnings = LogThrottle::new(Arc::clone(&clock));
        let Some(address) = address else {
            return Ok(Self { clock, output: None, receiver: Mutex::default(), drop_warnings });
        };
        let fetcher = match address.starts_with("https://") {
            true => Fetcher::new("traces.otlp", None, Route::Direct)?,
            false => Fetcher::plain(),
        };
        let (output, receiver) = mpsc::channel(QUEUED_SPANS_MAX);
        let output = Some((Exporter::new(fetcher, address, headers), output));
        Ok(Self { clock, output, receiver: Mutex::new(Some(receiver)), drop_warnings })
    }

    /// Starts a span if tracing is enabled and the headers carry a sampled trace.
    pub fn start_span(&self, headers: &HeaderMap) -> Option<ActiveSpan> {
        self.output.as_ref()?;
        let trace = TraceContext::parse_sampled(headers.get(TRACEPARENT)?.to_str().ok()?)?;
        let trace_state =
            headers.get(TRACESTATE).filter(|value| value.len() <= TRACESTATE_BYTES_MAX);
        let trace_state =
            trace_state.and_then(|value| value.to_str().ok()).unwrap_or_default().to_owned();
        Some(ActiveSpan {
            trace,
            trace_state,
            start_ns: self.clock.wall_ns(),
            events: Arc::default(),
        })
    }

    /// Finishes a span with a gRPC code name, and queues it.
    pub fn end_span(&self, call: ActiveSpan, name: &'static str, code: &'static str) {
        let Some((_, output)) = &self.output else { return };
        let error = (code != "OK").then_some(code);
        let span =
            Span { call, end_ns: self.clock.wall_ns(), id: random_seed().max(1), name, error };
        if let Err(mpsc::error::TrySendError::Full(_)) = output.try_send(span) {
            self.drop_warnings.log(|times| {
                tracing::warn!(times, "dropping spans: the collector in traces.otlp is too slow");
            });
        }
    }

    /// Exports spans until `closing` is set.
    pub(crate) async fn run_exporter(&self, node: u64, mut closing: watch::Receiver<bool>) {
        let (Some((exporter, _)), Some(mut receiver)) = (&self.output, self.receiver.lock().take())
        else {
            return;
        };
        let mut spans = Vec::new();
        loop {
            tokio::select! {
                biased;
                () = wait_until_set(&mut closing) => {
                    while let Ok(span) = receiver.try_recv() {
                        spans.push(span);
                    }
                    if !spans.is_empty() {
                        // An unreachable collector must not delay shutdown.
                        _ = tokio::time::timeout(FINAL_EXPORT_TIMEOUT, exporter.send(node, &spans)).await;
                    }
                    return;
                }
                _ = receiver.recv_many(&mut spans, SPANS_PER_EXPORT_MAX) => {}
            }
            let sent = tokio::select! {
                sent = exporter.send(node, &spans) => sent,
                // The final export retries these spans.
                () = wait_until_set(&mut closing) => continue,
            };
            if let Err(why) = sent {
                self.drop_warnings.log(|times| {
                    tracing::warn!(
                        times,
                        %why,
                        "dropping spans: the export to the collector failed"
                    );
                });
            }
            let is_drained = spans.len() < SPANS_PER_EXPORT_MAX;
            spans.clear();
            if is_drained {
                tokio::select! {
                    () = tokio::time::sleep(EXPORT_INTERVAL) => {}
                    () = wait_until_set(&mut closing) => {}
                }
            }
        }
    }
}

impl ActiveSpan {
    /// Runs a future so that its span events are recorded for this call.
    pub async fn instrument<F: Future>(&self, future: F) -> F::Output {
        CURRENT_SPAN_EVENTS.scope(Arc::clone(&self.events), future).await
    }
}

/// Adds the append and acknowledgement times of a batch to the current span, if any.
pub(crate) fn record_publish_events(appended_at_ms: i64, clock: &dyn Clock) {
    // Most calls have no span.
    _ = CURRENT_SPAN_EVENTS.try_with(|events| {
        let appended =
            SpanEvent { name: "appended", at_ns: appended_at_ms.saturating_mul(1_000_000) };
        let acknowledged = SpanEvent { name: "acknowledged", at_ns: clock.wall_ns() };
        events.lock().extend([appended, acknowledged]);
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_sampled_traceparent_headers_are_accepted() {
        let (trace, parent) = ("0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331");
        let found = TraceContext::parse_sampled(&format!("00-{trace}-{parent}-01"));
        assert_eq!(found, Some(TraceContext { id: trace.to_owned(), parent: parent.to_owned() }));
        assert!(
            TraceContext::parse_sampled(&format!("cc-{trace}-{parent}-03-more")).is_some(),
            "a later version"
        );
        for invalid in [
            String::new(),
            format!("00-{trace}-{parent}-00"),
            format!("00-{trace}-{parent}-01-more"),
            format!("ff-{trace}-{parent}-01"),
            format!("00-{}-{parent}-01", "0".repeat(32)),
            format!("00-{trace}-{}-01", "0".repeat(16)),
            format!("00-{}-{parent}-01", trace.to_uppercase()),
            format!("00-{trace}-{parent}-+1"),
        ] {
            assert_eq!(TraceContext::parse_sampled(&invalid), None, "{invalid}");
        }
    }
}
