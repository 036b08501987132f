//! No-op stand-ins for the spans in `otel`, used without the `opentelemetry` feature.

use crate::error::SendError;
use crate::event::CurrentTrace;
use crate::record::{Event, Record};

#[derive(Debug)]
pub(crate) struct PublishSpan;

impl PublishSpan {
    pub(crate) fn begin(_topic: &str, _record: &mut Record) -> Self {
        Self
    }

    pub(crate) fn end(self, _outcome: Result<(u32, i64), &SendError>) {}
}

#[derive(Debug, Default)]
pub(crate) struct BatchSpans;

impl BatchSpans {
    pub(crate) fn add(&self, _index: u32, _span: PublishSpan) {}

    pub(crate) fn end(&self, _outcome: Result<(u32, i64), &SendError>) {}
}

pub(crate) struct ProcessSpan;

impl ProcessSpan {
    pub(crate) fn begin(
        _event: &Event,
        _group: &str,
        _trace_context: Option<&CurrentTrace>,
    ) -> Self {
        Self
    }

    pub(crate) fn trace_context(&self, received: Option<CurrentTrace>) -> Option<CurrentTrace> {
        received
    }

    pub(crate) async fn in_scope<F: Future>(&self, handling: F) -> F::Output {
        handling.await
    }

    pub(crate) fn end(self, _failed: Option<&str>) {}
}

pub(crate) fn record_receive(_topic: &str, _partition: u32, _events: &[Event]) {}

pub(crate) async fn with_remote_parent<F: Future>(
    _trace_context: &CurrentTrace,
    future: F,
) -> F::Output {
    future.await
}
