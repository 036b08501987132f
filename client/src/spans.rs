//! OpenTelemetry spans, enabled by the `opentelemetry` feature.
//!
//! `otel` and `noop` have the same interface. Without the feature, the calls compile to
//! nothing.

#[cfg(not(feature = "opentelemetry"))]
mod noop;
#[cfg(feature = "opentelemetry")]
mod otel;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use noop::{BatchSpans, ProcessSpan, PublishSpan, record_receive, with_remote_parent};
#[cfg(feature = "opentelemetry")]
pub(crate) use otel::{BatchSpans, ProcessSpan, PublishSpan, record_receive, with_remote_parent};

use crate::event::{self, TraceContext};

impl TraceContext {
    /// Runs a future with this trace context, so that the events it publishes become children of
    /// this span.
    ///
    /// Use it in services that record their own spans. Otherwise, the events that a handler
    /// publishes continue from the span that published the event being handled.
    ///
    /// ```
    /// # async fn handle(span_id: u64) {
    /// use highwater_client::event::TraceContext;
    ///
    /// if let Some(child) = TraceContext::current().and_then(|trace| trace.with_parent(span_id)) {
    ///     child.scope(async { /* publish */ }).await;
    /// }
    /// # }
    /// ```
    pub async fn scope<F: Future>(self, future: F) -> F::Output {
        let trace_context = event::trace_context_of(self);
        event::within_trace(Some(trace_context.clone()), with_remote_parent(&trace_context, future))
            .await
    }
}
