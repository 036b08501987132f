from collections.abc import Callable

from opentelemetry import trace

import highwater_client as hw

tracer = trace.get_tracer("billing")


def trace_job(job: hw.Job, call_next: Callable[[], None]) -> None:
    with tracer.start_as_current_span(f"process {job.topic}", kind=trace.SpanKind.CONSUMER) as span:
        span.set_attribute("messaging.system", "highwater")
        try:
            return call_next()
        except hw.Postpone as error:
            postpone = error
    # The span would record it as an error.
    raise postpone
