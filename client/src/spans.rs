//! OpenTelemetry spans, enabled by the `opentelemetry` feature.
//!
//! `recorded` and `absent` have the same interface. Without the feature, the calls compile to
//! nothing.

#[cfg(not(feature = "opentelemetry"))]
mod absent;
#[cfg(feature = "opentelemetry")]
mod recorded;

#[cfg(not(feature = "opentelemetry"))]
pub(crate) use absent::{BatchSpans, Processing, Publishing, after, received};
#[cfg(feature = "opentelemetry")]
pub(crate) use recorded::{BatchSpans, Processing, Publishing, after, received};

use crate::event::{self, TraceContext};

impl TraceContext {
    /// Runs a future with this trace context, so that the events it publishes become children of
    /// this span.
    ///
    /// Use it in services that record their own spans. Otherwise, the events that a handler
    /// publishes continue from the span that published the event being handled.
    ///
    /// ```
    /// # async fn handle(own_step: u64) {
    /// use highwater_client::event::TraceContext;
    ///
    /// if let Some(step) = TraceContext::current().and_then(|trace| trace.after(own_step)) {
    ///     step.scope(async { /* publish */ }).await;
    /// }
    /// # }
    /// ```
    pub async fn scope<F: Future>(self, future: F) -> F::Output {
        let trace_context = event::trace_context_of(self);
        event::within_trace(Some(trace_context.clone()), after(&trace_context, future)).await
    }
}
