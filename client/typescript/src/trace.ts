// Passes W3C trace context from a job to the events that its handler publishes.
import { AsyncLocalStorage } from "node:async_hooks";
import { loadOpenTelemetry } from "./opentelemetry.cts";

export interface TraceContext {
  traceparent?: string;
  tracestate?: string;
}

const TRACEPARENT = /^(?!ff)[\da-f]{2}-(?!0{32})[\da-f]{32}-(?!0{16})[\da-f]{16}-[\da-f]{2}(-|$)/;

const jobTrace = new AsyncLocalStorage<TraceContext>();
const otel = loadOpenTelemetry();

/** Returns the context of OpenTelemetry's active span, or else that of the running job. */
export function currentTrace(): TraceContext | undefined {
  const active: TraceContext = {};
  otel?.propagation.inject(otel.context.active(), active);
  return active.traceparent ? active : jobTrace.getStore();
}

/** Calls `handler` in the trace, if that is valid. Spans that it starts become the trace's children. */
export function withTrace<T>(trace: TraceContext, handler: () => T): T {
  if (!TRACEPARENT.test(trace.traceparent ?? "")) return handler();
  return jobTrace.run(trace, () =>
    otel
      ? otel.context.with(otel.propagation.extract(otel.ROOT_CONTEXT, trace), handler)
      : handler(),
  );
}
