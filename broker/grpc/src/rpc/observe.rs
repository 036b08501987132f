//! Counts every gRPC call by method and code, and times unary ones.
//!
//! Paths that are not in [`methods`](super::methods) count as `unknown`, so clients cannot create
//! series.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};

use super::calls::CallHandler;
use super::methods::Methods;
use super::status::code_name;
use crate::env::Clock;
use crate::metrics::Metrics;
use crate::traces::{self, Traces};

/// Records metrics and traces for gRPC calls.
#[derive(Clone)]
pub(super) struct Observer {
    pub(super) metrics: Arc<Metrics>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) traces: Arc<Traces>,
    pub(super) methods: Arc<Methods>,
}

impl Observer {
    /// Wraps `handler` with metrics and tracing.
    pub(super) fn instrument(self, handler: CallHandler) -> CallHandler {
        Arc::new(move |request| {
            let mut call = Call::begin(self.clone(), request.uri().path());
            call.start_trace(request.headers());
            let response = handler(request);
            Box::pin(async move {
                // A call that is dropped here, because the client disconnected or the deadline
                // passed, counts as cancelled.
                let response = match &call.traced {
                    None => response.await?,
                    Some(traced) => traced.instrument(response).await?,
                };
                Ok(call.continue_with(response))
            })
        })
    }
}

/// One call; counted when it ends or is dropped.
struct Call {
    observer: Observer,
    method: &'static str,
    started: Option<Duration>,
    is_counted: bool,
    traced: Option<traces::ActiveSpan>,
}

impl Call {
    fn begin(observer: Observer, path: &str) -> Self {
        let known = observer.methods.find(path);
        let (method, is_unary) = known.map_or(("unknown", false), |it| (it.name, it.is_unary));
        let started = is_unary.then(|| observer.clock.monotonic());
        Self { observer, method, started, is_counted: false, traced: None }
    }

    /// Starts a span for a traced unary call. Streams get none, because they span many traces.
    fn start_trace(&mut self, headers: &HeaderMap) {
        self.traced = self.started.and_then(|_| self.observer.traces.start_span(headers));
    }

    fn continue_with(mut self, response: Response<Body>) -> Response<Body> {
        // An immediate error has its status in the headers.
        if let Some(status) = Status::from_header_map(response.headers()) {
            self.end(status.code());
            return response;
        }
        response.map(|body| Body::new(ObservedBody { inner: body, call: self }))
    }

    fn end(&mut self, code: Code) {
        if std::mem::replace(&mut self.is_counted, true) {
            return;
        }
        let now = self.observer.clock.monotonic();
        let seconds = self.started.map(|started| now.saturating_sub(started).as_secs_f64());
        self.observer.metrics.request_done(self.method, code_name(code), seconds);
        if let Some(traced) = self.traced.take() {
            self.observer.traces.end_span(traced, self.method, code_name(code));
        }
    }

    fn end_with_trailers(&mut self, trailers: &HeaderMap) {
        self.end(Status::from_header_map(trailers).map_or(Code::Unknown, |status| status.code()));
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

/// A response body that records the call's status from its trailers.
struct ObservedBody {
    inner: Body,
    call: Call,
}

impl http_body::Body for ObservedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = Pin::new(&mut self.inner).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &frame
            && let Some(trailers) = frame.trailers_ref()
        {
            self.call.end_with_trailers(trailers);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::SystemClock;
    use crate::metrics::ScrapeFigures;

    #[test]
    fn a_call_is_counted_once_and_an_abandoned_one_as_cancelled() {
        let metrics = Arc::new(Metrics::new());
        let clock: Arc<dyn Clock> = Arc::new(SystemClock::new());
        let traces = Arc::new(Traces::new(None, Default::default(), Arc::clone(&clock)).unwrap());
        let mut methods = Methods::default();
        methods.add("/highwater.v1.TopicService/List", true);
        let methods = Arc::new(methods);
        let observer = Observer { metrics: Arc::clone(&metrics), clock, traces, methods };
        let mut ended = Call::begin(observer.clone(), "/highwater.v1.TopicService/List");
        ended.end(Code::Ok);
        drop(ended);
        drop(Call::begin(observer, "/made.up/Name"));
        let text = metrics.render(&ScrapeFigures::default());
        for line in [
            "highwater_requests_total{method=\"TopicService/List\",code=\"OK\"} 1",
            "highwater_requests_total{method=\"unknown\",code=\"CANCELLED\"} 1",
            "highwater_request_seconds_count{method=\"TopicService/List\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
        assert!(!text.contains("made.up"));
    }
}
