//! W3C trace context: parses `traceparent` and propagates it through a task-local. `spans` records
//! the spans.

use std::fmt;
use std::future::Future;
use std::str::FromStr;
use std::sync::Arc;

use super::cloud::{TRACEPARENT, TRACESTATE};
use crate::record::Header;

tokio::task_local! {
    /// The trace of the event that this task handles.
    static CURRENT: Option<CurrentTrace>;
}

/// A trace context with its `tracestate`, which is propagated without being parsed.
#[derive(Clone, Debug)]
pub(crate) struct CurrentTrace {
    pub(crate) trace: TraceContext,
    pub(crate) state: Option<Arc<str>>,
}

/// Runs a future with `current` as its trace context, which the events that it publishes inherit.
pub(crate) async fn within<F: Future>(current: Option<CurrentTrace>, future: F) -> F::Output {
    CURRENT.scope(current, future).await
}

/// Returns this task's trace context.
#[cfg(feature = "opentelemetry")]
pub(crate) fn current() -> Option<CurrentTrace> {
    CURRENT.try_with(Clone::clone).ok().flatten()
}

/// Returns this task's trace context as headers.
pub(crate) fn headers() -> Vec<Header> {
    let Some(trace) = TraceContext::current() else { return Vec::new() };
    let state = state_of(&trace).map(|state| Header::new(TRACESTATE, state.to_string()));
    std::iter::once(Header::new(TRACEPARENT, trace.to_string())).chain(state).collect()
}

/// Extracts the trace context from headers.
pub(crate) fn trace_from_headers(headers: &[Header]) -> Option<CurrentTrace> {
    let text = |name| {
        let found = headers.iter().find(|header| header.key == name)?;
        std::str::from_utf8(found.value.as_ref()?).ok()
    };
    let trace = text(TRACEPARENT)?.parse().ok()?;
    Some(CurrentTrace { trace, state: text(TRACESTATE).map(Arc::from) })
}

/// Pairs `trace` with this task's `tracestate`, if both belong to the same trace.
pub(crate) fn trace_context_of(trace: TraceContext) -> CurrentTrace {
    CurrentTrace { trace, state: state_of(&trace) }
}

/// Returns this task's `tracestate`, if the task is in the same trace as `trace`.
pub(super) fn state_of(trace: &TraceContext) -> Option<Arc<str>> {
    let current = CURRENT.try_with(Clone::clone).ok().flatten()?;
    current.state.filter(|_| current.trace.trace_id == trace.trace_id)
}

/// A [W3C `traceparent`](https://www.w3.org/TR/trace-context/): a trace id, the id of the parent
/// span, and flags.
///
/// ```
/// use highwater_client::event::TraceContext;
///
/// let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
/// let trace: TraceContext = text.parse()?;
/// assert!(trace.is_sampled());
/// assert_eq!(trace.to_string(), text);
/// # Ok::<(), highwater_client::event::InvalidTrace>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TraceContext {
    trace_id: u128,
    parent_id: u64,
    flags: u8,
}

/// The error of parsing an invalid `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid traceparent: expected VERSION-TRACE-PARENT-FLAGS with 2, 32, 16 and 2 hexadecimal digits and non-zero ids"
)]
pub struct InvalidTrace;

impl TraceContext {
    /// Creates a trace context. Returns `None` if either id is zero, which is invalid.
    pub fn new(trace_id: u128, parent_id: u64, is_sampled: bool) -> Option<Self> {
        let flags = u8::from(is_sampled);
        (trace_id != 0 && parent_id != 0).then_some(Self { trace_id, parent_id, flags })
    }

    /// Returns the trace context of the event being handled, or `None` outside a handler or if the
    /// event has none.
    pub fn current() -> Option<Self> {
        CURRENT.try_with(|current| current.as_ref().map(|current| current.trace)).ok().flatten()
    }

    /// Returns the trace id.
    pub fn trace_id(&self) -> u128 {
        self.trace_id
    }

    /// Returns the id of the parent span.
    pub fn parent_id(&self) -> u64 {
        self.parent_id
    }

    /// Returns whether the trace is sampled.
    pub fn is_sampled(&self) -> bool {
        self.flags & 1 == 1
    }

    /// Returns the same trace with another parent span, or `None` if `parent_id` is zero.
    pub fn with_parent(&self, parent_id: u64) -> Option<Self> {
        (parent_id != 0).then_some(Self { parent_id, ..*self })
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{:032x}-{:016x}-{:02x}", self.trace_id, self.parent_id, self.flags)
    }
}

impl FromStr for TraceContext {
    type Err = InvalidTrace;

    fn from_str(text: &str) -> Result<Self, InvalidTrace> {
        let is_hex = |part: &&str| {
            part.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
        };
        let sized = |part: Option<&'_ str>, digits: usize| {
            part.map(str::to_owned).filter(|part| part.len() == digits && is_hex(&part.as_str()))
        };
        let mut parts = text.split('-');
        let version = sized(parts.next(), 2).ok_or(InvalidTrace)?;
        let trace = sized(parts.next(), 32).ok_or(InvalidTrace)?;
        let parent = sized(parts.next(), 16).ok_or(InvalidTrace)?;
        let flags = sized(parts.next(), 2).ok_or(InvalidTrace)?;
        // Later versions may append fields. Version ff is forbidden.
        if version == "ff" || (version == "00" && parts.next().is_some()) {
            return Err(InvalidTrace);
        }
        let trace_id = u128::from_str_radix(&trace, 16).map_err(|_| InvalidTrace)?;
        let parent_id = u64::from_str_radix(&parent, 16).map_err(|_| InvalidTrace)?;
        let flags = u8::from_str_radix(&flags, 16).map_err(|_| InvalidTrace)?;
        let is_sampled = flags & 1 == 1;
        Self::new(trace_id, parent_id, is_sampled).ok_or(InvalidTrace)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_traceparents_parse() {
        let trace = "0af7651916cd43dd8448eb211c80319c";
        let parent = "b7ad6b7169203331";
        let valid = [format!("00-{trace}-{parent}-00"), format!("01-{trace}-{parent}-01-more")];
        for text in valid {
            assert!(text.parse::<TraceContext>().is_ok(), "{text}");
        }
        let zeroes = "0".repeat(32);
        let broken = [
            String::new(),
            format!("00-{trace}-{parent}"),
            format!("00-{trace}-{parent}-00-more"),
            format!("ff-{trace}-{parent}-00"),
            format!("00-{zeroes}-{parent}-00"),
            format!("00-{trace}-0000000000000000-00"),
            format!("00-{}-{parent}-00", trace.to_uppercase()),
            format!("00-+{}-{parent}-00", &trace[1..]),
        ];
        for text in broken {
            assert_eq!(text.parse::<TraceContext>(), Err(InvalidTrace), "{text}");
        }
    }
}
