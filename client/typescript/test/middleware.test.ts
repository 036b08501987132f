// Middleware, and the samples of docs/guides/typescript.md that use it or a probe.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { context, propagation, SpanKind, SpanStatusCode } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace";
import {
  type Middleware,
  Postpone,
  Reject,
  Retry,
  Worker,
  type WorkerOptions,
} from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { cli, fillQueue, range, readAll, readFirst, until } from "./support.ts";

let broker: TestBroker;

/** Returns a worker of a new queue, whose jobs become dead letters at their first failure. */
async function newWorker(queue: string, jobs: number, options?: WorkerOptions): Promise<Worker> {
  await fillQueue(broker.client, queue, jobs, { maxDeliveries: 1 });
  return new Worker(broker.client, queue, { signals: [], onError: () => undefined, ...options });
}

async function runUntil(worker: Worker, condition: () => unknown): Promise<void> {
  await Promise.all([worker.run(), until(condition).finally(() => worker.stop())]);
}

/** Runs the worker until there are `count` dead letters, and returns their reasons by offset. */
async function runUntilDead(worker: Worker, queue: string, count: number) {
  const letters = readFirst(broker.client, `${queue}.dead-letter`, count);
  await runUntil(worker, () => letters);
  return Object.fromEntries(
    (await letters).map((it) => [it.header("dead-letter-offset"), it.header("dead-letter-reason")]),
  );
}

async function counts(queue: string): Promise<Record<string, number>> {
  return JSON.parse(await cli(broker.servers, ["queue", "describe", queue, "-o", "json"]))
    .partitions[0];
}

describe("around a handler", { concurrency: true }, () => {
  before(async () => (broker = await startBroker()));
  after(() => broker.stop());

  test("middleware: the first is outermost, and its context reaches the handler", async () => {
    const worker = await newWorker("nested", 1);
    const tenant = new AsyncLocalStorage<string>();
    const log: string[] = [];
    for (const label of ["outer", "inner"])
      worker.use(async (_, next) => {
        log.push(label);
        await tenant.run(label, next);
        log.push(`/${label}`);
      });
    worker.otherwise(async () => log.push((await sleep(1, "in ")) + tenant.getStore()));
    await runUntil(worker, () => log.length > 0);
    assert.deepEqual(log, ["outer", "inner", "in inner", "/inner", "/outer"]);
  });

  test("middleware: it sees and replaces failures, but cannot hide them", async () => {
    const later = new Postpone({ delayMs: 3_600_000 });
    const failures = [new Error("e"), new Retry("busy"), new Reject("no"), later, new RangeError()];
    const worker = await newWorker("failing", failures.length);
    await broker.client.publishMany("failing", [
      { type: "job", value: "{", contentType: "application/json" },
      { value: "unhandled" },
    ]);
    const seen: string[] = [];
    worker.on("job", (_, { offset }) => Promise.reject(failures[offset]));
    worker.use((job, next) =>
      next().catch((error: Error) => {
        seen[job.offset] = error.name;
        if (error instanceof RangeError) throw later;
      }),
    );
    const reasons = await runUntilDead(worker, "failing", 5);
    const names = failures.map((error) => error.name);
    assert.deepEqual(seen, [...names, "InvalidRequestError", "HighwaterError"]);
    assert.deepEqual(Object.keys(reasons), ["0", "1", "2", "5", "6"]);
    assert.equal((await counts("failing")).delayed, 2);
  });

  test("middleware: it can skip the handler, but not repeat it", async () => {
    const worker = await newWorker("skipped", 2, { concurrency: 1 });
    const handled: number[] = [];
    worker.otherwise(({ offset }) => handled.push(offset));
    worker.use((job, next) => (job.offset > 0 ? next().then(next) : job.skip()));
    assert.match((await runUntilDead(worker, "skipped", 1))[1], /only once/);
    assert.deepEqual([handled, (await counts("skipped")).acknowledged], [[1], 1]);
    for (const middleware of [undefined, function* () {}])
      assert.throws(() => worker.use(middleware as never), { name: "InvalidRequestError" });
  });

  test("middleware: one that does not await acknowledges no failure", async () => {
    const worker = await newWorker("forgotten", 2);
    // The first handler fails before its middleware returns, and the second after.
    worker.otherwise(async ({ offset }) => {
      if (offset === 1) await sleep(50);
      throw new Reject("failed");
    });
    worker.use(async (_, next) => {
      void next();
      await sleep(10);
    });
    for (const reason of Object.values(await runUntilDead(worker, "forgotten", 2)))
      assert.match(String(reason), /failed/);
  });

  test("explicit_skip: middleware that returns without it acknowledges nothing", async () => {
    const mistakes: Middleware[] = [
      () => undefined,
      (_, next) => next,
      async (_, next) => next,
      (_, next) => () => next(),
      (_, next) =>
        (async function* () {
          yield await next();
        })(),
    ];
    const worker = await newWorker("uncalled", mistakes.length);
    worker.otherwise(() => undefined).use((job, next) => mistakes[job.offset]?.(job, next));
    for (const reason of Object.values(await runUntilDead(worker, "uncalled", mistakes.length)))
      assert.match(String(reason), /job\.skip\(\)/);
  });

  test("middleware: one that drops its promise chain acknowledges nothing", async () => {
    const worker = await newWorker("late", 3, { concurrency: 1 });
    worker.otherwise(() => undefined);
    worker.use((_, next) => {
      sleep(50)
        .then(next)
        .catch(() => undefined);
    });
    for (const reason of Object.values(await runUntilDead(worker, "late", 3)))
      assert.match(String(reason), /without running the handler/);
  });

  test("explicit_skip: it acknowledges, unless the handler fails", async () => {
    const worker = await newWorker("duplicates", 2);
    worker.otherwise(() => assert.fail("it ran"));
    worker.use((_, next) => next().catch(() => undefined));
    worker.use((job, next) => {
      job.skip();
      return job.offset > 0 && next();
    });
    await runUntil(worker, async () => (await counts("duplicates")).finished === 2);
    const [letter] = await readFirst(broker.client, "duplicates.dead-letter", 1);
    assert.match(String(letter?.header("dead-letter-reason")), /it ran/);
    assert.equal((await counts("duplicates")).acknowledged, 1);
  });

  test("a handler that returns a generator fails", async () => {
    const worker = await newWorker("lazy", 1);
    worker.otherwise(() => (function* () {})());
    assert.match((await runUntilDead(worker, "lazy", 1))[0], /generator/);
  });

  test("middleware: it runs inside the time limit", async () => {
    const worker = await newWorker("limited", 1, { timeLimitMs: 20 });
    worker.otherwise(() => undefined).use(({ signal }) => once(signal, "abort"));
    assert.match((await runUntilDead(worker, "limited", 1))[0], /time limit/);
  });

  test("middleware: the guide's logging", async () => {
    const worker = await newWorker("logged", 2, { concurrency: 1 });
    const lines: string[] = [];
    const console = { log: (line: string) => lines.push(line) };
    worker.use(async (job, next) => {
      const { type, offset, deliveryCount } = job;
      const startedAt = performance.now();
      let outcome = "done";
      try {
        await next();
      } catch (error) {
        outcome = error instanceof Error ? error.name : "Error";
        throw error;
      } finally {
        const ms = performance.now() - startedAt;
        console.log(JSON.stringify({ type, offset, deliveryCount, outcome, ms }));
      }
    });
    worker.otherwise(({ offset }) => offset > 0 && Promise.reject(new Reject("no")));
    await runUntil(worker, () => lines.length === 2);
    assert.deepEqual(
      lines.map((line) => JSON.parse(line).outcome),
      ["done", "Reject"],
    );
  });

  test("middleware: the guide's spans", async () => {
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    propagation.setGlobalPropagator(new W3CTraceContextPropagator());
    const exporter = new InMemorySpanExporter();
    const spanProcessors = [new SimpleSpanProcessor({ exporter })];
    const tracer = new TracerProvider({ spanProcessors }).getTracer("test");
    const worker = await newWorker("traced", 0, { concurrency: 1 });
    const traceId = "a".repeat(32);
    const parents = range(3).map((index) => String(index + 1).repeat(16));
    await broker.client.declareTopic("children");
    await broker.client.publishMany(
      "traced",
      parents.map((id) => ({ value: "", headers: { traceparent: `00-${traceId}-${id}-01` } })),
    );
    worker.use((job, next) =>
      tracer.startActiveSpan(`process ${job.topic}`, { kind: SpanKind.CONSUMER }, async (span) => {
        try {
          await next();
        } catch (error) {
          if (!(error instanceof Postpone)) {
            span.recordException(error as Error);
            span.setStatus({ code: SpanStatusCode.ERROR });
          }
          throw error;
        } finally {
          span.end();
        }
      }),
    );
    worker.otherwise(({ offset }) => {
      if (offset === 0) return broker.client.publish("children", { value: "" });
      throw offset === 1 ? new Error("failed") : new Postpone({ delayMs: 3_600_000 });
    });
    await runUntil(worker, () => exporter.getFinishedSpans().length === 3);
    const spans = exporter.getFinishedSpans();
    assert.deepEqual(
      spans.map((span) => [span.parentSpanContext?.spanId, span.status.code, span.events.length]),
      [
        [parents[0], SpanStatusCode.UNSET, 0],
        [parents[1], SpanStatusCode.ERROR, 1],
        [parents[2], SpanStatusCode.UNSET, 0],
      ],
    );
    const [child] = await readAll(broker.client, "children");
    assert.equal(
      child?.header("traceparent"),
      `00-${traceId}-${spans[0]?.spanContext().spanId}-01`,
    );
  });

  test("health: the guide's probes", async () => {
    const worker = await newWorker("probed", 0);
    const probes = createServer((request, response) => {
      const { state, isAlive, isReady } = worker.health();
      const isOk = request.url === "/ready" ? isReady : isAlive;
      response.writeHead(isOk ? 200 : 503).end(state);
    });
    await once(probes.listen(0, "127.0.0.1").unref(), "listening");
    const url = `http://127.0.0.1:${(probes.address() as AddressInfo).port}`;
    const [live, ready] = await Promise.all([fetch(`${url}/live`), fetch(`${url}/ready`)]);
    assert.deepEqual([live.status, ready.status, await ready.text()], [200, 503, "starting"]);
    probes.close();
  });
});
