//! Spans that follow OpenTelemetry's messaging conventions. The conventions may still change, so
//! all names are in this file.
//!
//! The application installs the tracer provider. Without one, nothing is recorded.

use opentelemetry::trace::{
    FutureExt, Link, Span, SpanBuilder, SpanContext, SpanId, SpanKind, Status, TraceContextExt,
    TraceFlags, TraceId, TraceState, Tracer,
};
use opentelemetry::{Context, InstrumentationScope, KeyValue, global};
use parking_lot::Mutex;

use crate::error::SendError;
use crate::event::{self, CurrentTrace, TRACEPARENT, TRACESTATE, TraceContext};
use crate::record::{Event, Header, Record};

/// The version of the conventions that the names follow.
const SCHEMA: &str = "https://opentelemetry.io/schemas/1.37.0";
const SYSTEM: &str = "highwater";
/// The most events of a batch that its span links to.
const LINKS_MAX: usize = 128;

fn tracer() -> global::BoxedTracer {
    let scope = InstrumentationScope::builder("highwater-client")
        .with_version(env!("CARGO_PKG_VERSION"))
        .with_schema_url(SCHEMA);
    global::tracer_with_scope(scope.build())
}

/// Builds a span named `OPERATION TOPIC`.
fn span_of(
    (operation, kind_of_operation): (&'static str, &'static str),
    topic: &str,
    kind: SpanKind,
    extra_attributes: impl IntoIterator<Item = KeyValue>,
) -> SpanBuilder {
    let attributes = [
        KeyValue::new("messaging.system", SYSTEM),
        KeyValue::new("messaging.operation.name", operation),
        KeyValue::new("messaging.operation.type", kind_of_operation),
        KeyValue::new("messaging.destination.name", topic.to_owned()),
    ];
    SpanBuilder::from_name(format!("{operation} {topic}"))
        .with_kind(kind)
        .with_attributes(attributes.into_iter().chain(extra_attributes))
}

fn partition(number: u32) -> KeyValue {
    KeyValue::new("messaging.destination.partition.id", number.to_string())
}

fn offset(offset: i64) -> KeyValue {
    KeyValue::new("messaging.highwater.offset", offset)
}

/// Converts a propagated trace context into a remote span context.
fn remote(trace_context: &CurrentTrace) -> SpanContext {
    let state = trace_context.state.as_deref().and_then(|state| state.parse::<TraceState>().ok());
    SpanContext::new(
        TraceId::from(trace_context.trace.trace_id()),
        SpanId::from(trace_context.trace.parent_id()),
        TraceFlags::default().with_sampled(trace_context.trace.is_sampled()),
        true,
        state.unwrap_or_default(),
    )
}

/// Converts a span context for propagation. Returns `None` if it is invalid.
fn trace_context_of(span: &SpanContext) -> Option<CurrentTrace> {
    let trace = u128::from_be_bytes(span.trace_id().to_bytes());
    let parent = u64::from_be_bytes(span.span_id().to_bytes());
    let trace = TraceContext::new(trace, parent, span.is_sampled())?;
    let state = span.trace_state().header();
    Some(CurrentTrace { trace, state: (!state.is_empty()).then(|| state.into()) })
}

/// Returns the parent context: the application's active span, or else `trace_context`.
fn parent(trace_context: Option<&CurrentTrace>) -> Context {
    let context = Context::current();
    match trace_context {
        Some(trace_context) if !context.has_active_span() => {
            context.with_remote_span_context(remote(trace_context))
        }
        _ => context,
    }
}

/// The span from an event's `send` to its acknowledgement.
#[derive(Debug)]
pub(crate) struct PublishSpan(Option<global::BoxedSpan>);

impl PublishSpan {
    /// Starts the span and writes its context into the record's headers, unless the record already
    /// has its own trace context.
    pub(crate) fn begin(topic: &str, record: &mut Record) -> Self {
        let from_headers = event::trace_from_headers(&record.headers);
        let current = event::current_trace();
        let parent = parent(from_headers.as_ref().or(current.as_ref()));
        let span = span_of(("publish", "send"), topic, SpanKind::Producer, []);
        let span = tracer().build_with_context(span, &parent);
        // Without a provider no span is created, and the parent's context is returned.
        if span.span_context().span_id() == parent.span().span_context().span_id() {
            return Self(None);
        }
        let has_own_context = from_headers.is_some_and(|from_headers| {
            current.is_none_or(|current| current.trace != from_headers.trace)
        });
        if let Some(trace_context) =
            trace_context_of(span.span_context()).filter(|_| !has_own_context)
        {
            record.headers.retain(|header| header.key != TRACEPARENT && header.key != TRACESTATE);
            record.headers.push(Header::new(TRACEPARENT, trace_context.trace.to_string()));
            let state = trace_context.state.map(|state| Header::new(TRACESTATE, state.to_string()));
            record.headers.extend(state);
        }
        Self(Some(span))
    }

    /// Ends the span with the event's partition and offset, or with its error.
    pub(crate) fn end(self, outcome: Result<(u32, i64), &SendError>) {
        let Some(mut span) = self.0 else { return };
        match outcome {
            Ok((number, at)) => span.set_attributes([partition(number), offset(at)]),
            Err(error) => fail(&mut span, error.reason(), error.to_string()),
        }
        span.end();
    }
}

fn fail(span: &mut impl Span, kind: &str, text: String) {
    span.set_attribute(KeyValue::new("error.type", kind.to_owned()));
    span.set_status(Status::error(text));
}

/// The spans of a batch's events, with their indexes in the batch.
#[derive(Debug, Default)]
pub(crate) struct BatchSpans(Mutex<Vec<(u32, PublishSpan)>>);

impl BatchSpans {
    pub(crate) fn add(&self, index: u32, span: PublishSpan) {
        if span.0.is_some() {
            self.0.lock().push((index, span));
        }
    }

    /// Ends all spans with the batch's partition and base offset, or with its error.
    pub(crate) fn end(&self, outcome: Result<(u32, i64), &SendError>) {
        for (index, span) in std::mem::take(&mut *self.0.lock()) {
            span.end(outcome.map(|(partition, first)| (partition, first + i64::from(index))));
        }
    }
}

/// The span of one handler call.
pub(crate) struct ProcessSpan(Context);

impl ProcessSpan {
    /// Starts the span. `trace_context` is the one that the event carries.
    pub(crate) fn begin(event: &Event, group: &str, trace_context: Option<&CurrentTrace>) -> Self {
        let parent = parent(trace_context);
        let extra_attributes = [
            partition(event.partition),
            offset(event.offset),
            KeyValue::new("messaging.consumer.group.name", group.to_owned()),
        ];
        let mut span =
            span_of(("process", "process"), &event.topic, SpanKind::Consumer, extra_attributes);
        // If the application's span is the parent, link to the publisher's span instead.
        if let Some(trace_context) = trace_context.filter(|_| Context::current().has_active_span())
        {
            span = span.with_links(vec![Link::with_context(remote(trace_context))]);
        }
        let span = tracer().build_with_context(span, &parent);
        Self(parent.with_span(span))
    }

    /// Returns the context for events that the handler publishes: this span, or `received` if
    /// nothing is recorded.
    pub(crate) fn trace_context(&self, received: Option<CurrentTrace>) -> Option<CurrentTrace> {
        trace_context_of(self.0.span().span_context()).or(received)
    }

    /// Runs the handler with this span as the parent of its own spans.
    pub(crate) async fn in_scope<F: Future>(&self, handling: F) -> F::Output {
        handling.with_context(self.0.clone()).await
    }

    pub(crate) fn end(self, failed: Option<&str>) {
        let span = self.0.span();
        if let Some(why) = failed {
            span.set_attribute(KeyValue::new("error.type", "_OTHER"));
            span.set_status(Status::error(why.to_owned()));
        }
        span.end();
    }
}

/// Records the delivery of a batch to the application. The span has no duration, so that time spent
/// waiting for events does not appear as processing time.
pub(crate) fn record_receive(topic: &str, number: u32, events: &[Event]) {
    let count = i64::try_from(events.len()).unwrap_or(i64::MAX);
    let extra_attributes =
        [partition(number), KeyValue::new("messaging.batch.message_count", count)];
    let trace_contexts = events.iter().filter_map(Event::trace_context).take(LINKS_MAX);
    let links =
        trace_contexts.map(|trace_context| Link::with_context(remote(&trace_context))).collect();
    let span = span_of(("receive", "receive"), topic, SpanKind::Client, extra_attributes)
        .with_links(links);
    tracer().build(span).end();
}

/// Runs a future whose spans are children of `trace_context`, regardless of the enclosing span.
pub(crate) async fn with_remote_parent<F: Future>(
    trace_context: &CurrentTrace,
    future: F,
) -> F::Output {
    future.with_context(Context::current().with_remote_span_context(remote(trace_context))).await
}
