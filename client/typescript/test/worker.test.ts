import assert from "node:assert/strict";
import { once } from "node:events";
import { after, before, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import * as otel from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import {
  Client,
  defineEvent,
  type HighwaterError,
  type Job,
  Postpone,
  Reject,
  Retry,
  Worker,
  type WorkerOptions,
} from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { z } from "zod";
import {
  cli,
  fillQueue,
  range,
  readAll,
  readFirst,
  run,
  startProxy,
  texts,
  until,
} from "./support.ts";

const Placed = defineEvent("order.placed", {
  version: 2,
  key: "id",
  schema: z.object({ id: z.string(), cents: z.number().default(0) }),
});
const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`;

let broker: TestBroker;
let client: Client;

function newWorker(queue: string, options?: WorkerOptions, through = client): Worker {
  return new Worker(through, queue, { signals: [], onError: () => undefined, ...options });
}

async function runUntil(worker: Worker, condition: () => unknown): Promise<void> {
  await Promise.all([worker.run(), until(condition).finally(() => worker.stop())]);
}

/** Acknowledges and returns the next `count` jobs. */
async function take(queue: string, count: number): Promise<Job[]> {
  const jobs: Job[] = [];
  await runUntil(
    newWorker(queue).otherwise((job) => jobs.push(job)),
    () => jobs.length >= count,
  );
  return jobs;
}

async function counts(queue: string): Promise<Record<string, number>> {
  return JSON.parse(await cli(broker.servers, ["queue", "describe", queue, "-o", "json"]))
    .partitions[0];
}

/** Creates a queue with a job whose lock expires twice, so that it must run alone. */
async function fillWithCrashingJob(queue: string): Promise<void> {
  await fillQueue(client, queue, 1, { lock: "100ms", backoff: "1ms" });
  for (let crashes = 0; crashes < 2; crashes++) {
    const url = `${broker.url}/v1/queues/${queue}/receive?wait=30s`;
    await (await fetch(url, { method: "POST" })).text();
  }
}

const hang = () => new Promise(() => undefined);

describe("worker", { concurrency: 6 }, () => {
  before(async () => {
    broker = await startBroker();
    client = broker.client;
  });
  after(() => broker.stop());

  test("cloud_events", async () => {
    await fillQueue(client, "cloud", 0);
    await using shop = new Client({ servers: broker.servers, clientId: "shop/my orders" });
    const envelope = (data: object) => ({
      value: { specversion: "1.0", id: "e", source: "/s", type: Placed.type, ...data },
      contentType: "application/cloudevents+json; charset=UTF-8",
    });
    await shop.publishMany("cloud", [
      { ...Placed({ id: "binary" }), id: "e\n1" },
      envelope({ data: { id: "structured" } }),
      envelope({ data_base64: btoa('{"id":"base64"}') }),
      { type: Placed.type, value: '\0\0\0\0\x07{"id":"registry"}' },
    ]);
    const [event] = await readAll(client, "cloud");
    assert(event);
    const { ce_time: time, ...headers } = Object.fromEntries(
      event.headers.map(({ key, value }) => [key, String(value)]),
    );
    assert.match(String(time), /^\d{4}-\d\d-\d\dT[\d:.]+Z$/);
    assert.deepEqual(headers, {
      ce_specversion: "1.0",
      ce_id: "e%0A1",
      ce_source: "/shop/my%20orders",
      ce_type: "order.placed.v2",
      ce_partitionkey: "binary",
      "content-type": "application/json",
    });
    assert.deepEqual(await event.decode(Placed), { id: "binary", cents: 0 });
    const ids: string[] = [];
    await runUntil(
      newWorker("cloud").on(Placed, ({ id }) => ids.push(id)),
      () => ids.length === 4,
    );
    assert.deepEqual(ids, ["binary", "structured", "base64", "registry"]);
  });

  test("filtered_queue", async () => {
    const filter = "type=job header.region=eu";
    await fillQueue(client, "filtered", 5, { filter });
    await client.publishMany(
      "filtered",
      ["us", "eu", "us"].map((region) => ({ type: "job", value: region, headers: { region } })),
    );
    assert.deepEqual(texts(await take("filtered", 1)), ["eu"]);
    assert.deepEqual(texts(await readAll(client, "filtered", { filter })), ["eu"]);
    await assert.rejects(client.declareQueue("bad", "filtered", { filter: "key=a colour=red" }), {
      name: "InvalidRequestError",
      message: /position 7/,
    });
  });

  test("trace_context", async () => {
    await fillQueue(client, "traced", 0);
    await client.declareTopic("traces");
    await client.publishMany("traced", [
      { value: "", headers: { traceparent, tracestate: "k=v" } },
      { value: "", headers: { traceparent: "invalid" } },
    ]);
    const worker = newWorker("traced", { concurrency: 1 }).otherwise(async () => {
      await sleep(1);
      await client.publish("traces", { value: "" });
    });
    await runUntil(worker, () => readFirst(client, "traces", 2));
    const [traced, untraced] = await readAll(client, "traces");
    assert.deepEqual(
      [traced?.header("traceparent"), traced?.header("tracestate"), untraced?.headers],
      [traceparent, "k=v", []],
    );
  });

  test("concurrency_and_order", async () => {
    await fillQueue(client, "ordered", 0, { order: "key" });
    await client.publishMany(
      "ordered",
      range(60).map((value) => ({ key: String(value % 6), value })),
    );
    const done: number[] = [];
    let running = 0;
    let peak = 0;
    const worker = newWorker("ordered", { concurrency: 4 }).otherwise(async (job) => {
      peak = Math.max(peak, ++running);
      await until(() => peak >= 4);
      await sleep(job.offset % 5);
      done.push(job.offset);
      running--;
    });
    await runUntil(worker, () => done.length === 60);
    const byKey = (offsets: number[]) => offsets.toSorted((a, b) => (a % 6) - (b % 6));
    assert.deepEqual([peak, byKey(done)], [4, byKey(range(60))]);
  });

  test("retry_and_reject", async () => {
    await fillQueue(client, "failing", 0, { backoff: "10ms" });
    const invalid = ["{", { id: 7 }].map((value) => ({ type: Placed.type, value }));
    await client.publishMany("failing", [
      ...["throws", "postponed", "rejected"].map((id) => Placed({ id })),
      ...invalid,
    ]);
    const worker = newWorker("failing").on(Placed, ({ id }, job) => {
      if (id === "rejected") throw new Reject("card declined \ud800");
      if (id === "postponed") throw new Retry("later", { delayMs: 3_600_000 });
      if (job.deliveryCount < 3) throw Object.create(null);
    });
    await runUntil(worker, async () => (await counts("failing")).finished === 4);
    assert.equal((await counts("failing")).delayed, 1);
    const letters = await readFirst(client, "failing.dead-letter", 3);
    assert.match(
      letters
        .map((letter) => letter.header("dead-letter-reason"))
        .sort()
        .join(),
      /card declined.*schema: id:.*not valid JSON/,
    );
    assert(letters.every((letter) => letter.header("dead-letter-attempts") === "1"));
  });

  test("unhandled_job", async () => {
    const unrelated = (queue: string) => newWorker(queue).on("other", () => undefined);
    await fillQueue(client, "unhandled", 1, { maxDeliveries: 1 });
    await runUntil(unrelated("unhandled"), () => readFirst(client, "unhandled.dead-letter", 1));
    const [letter] = await readAll(client, "unhandled.dead-letter");
    assert.match(String(letter?.header("dead-letter-reason")), /no handler .* "job"/);

    await fillQueue(client, "dropping", 1, { maxDeliveries: 1, onFailure: "drop" });
    await runUntil(unrelated("dropping"), async () => (await counts("dropping")).delayed === 1);
    assert.equal((await counts("dropping")).finished, 0);
  });

  test("lock_renewal", async () => {
    await fillQueue(client, "slow", 1, { lock: "5s" });
    const started: Job[] = [];
    let isDone = false;
    const worker = newWorker("slow").otherwise(async (job) => {
      started.push(job);
      isDone = await sleep(11_000, true);
    });
    await runUntil(worker, () => isDone);
    assert.deepEqual(
      started.map((job) => job.signal.aborted),
      [false],
    );
  });

  test("lost_lock", async () => {
    await fillQueue(client, "limited", 1, { lock: "1s", lockMax: "1s" });
    let reason: HighwaterError | undefined;
    const worker = newWorker("limited", { concurrency: 1 }).otherwise(async ({ signal }) => {
      await once(signal, "abort");
      reason = signal.reason;
    });
    await runUntil(worker, () => reason);
    assert.equal(reason?.reason, "LOCK_LOST");
  });

  test("a lock whose renewals get no response counts as lost, and the outcome is resent", async () => {
    await fillQueue(client, "cut-off", 1, { lock: "1s" });
    let job: Job | undefined;
    let lostOutcomes = 0;
    using proxy = await startProxy(
      broker.servers,
      (method) => method === "Acknowledge" && (!job?.signal.aborted || ++lostOutcomes < 3),
    );
    await using proxied = new Client(proxy.servers);
    const worker = newWorker("cut-off", { concurrency: 1 }, proxied).otherwise((next) =>
      once((job = next).signal, "abort"),
    );
    await runUntil(worker, () => job);
    assert.equal(job?.signal.reason.reason, "LOCK_LOST");
    assert.equal((await counts("cut-off")).acknowledged, 1);
  });

  test("crashing_job", async () => {
    await fillWithCrashingJob("crashing");
    await cli(broker.servers, ["queue", "alter", "crashing", "--lock", "30s"]);
    await client.publishMany(
      "crashing",
      range(20).map((value) => ({ value })),
    );
    const running = new Set<number>();
    let finished = 0;
    let hadCompany = false;
    const worker = newWorker("crashing").otherwise(async ({ offset }) => {
      running.add(offset);
      hadCompany ||= running.has(0) && running.size > 1;
      await sleep(200);
      running.delete(offset);
      finished++;
    });
    await runUntil(worker, () => finished === 21);
    assert(!hadCompany);
  });

  test("hung_job: a job that hangs while it runs alone does not stop the others", async () => {
    await fillWithCrashingJob("hung-alone");
    await cli(broker.servers, ["queue", "alter", "hung-alone", "--lock", "2s"]);
    let hasOtherRun = false;
    const worker = newWorker("hung-alone").otherwise(async ({ offset }) => {
      if (offset > 0) return (hasOtherRun = true);
      await client.publish("hung-alone", { value: "next" });
      return until(() => hasOtherRun);
    });
    await runUntil(worker, () => hasOtherRun);
  });

  test("hung_job: each lost lock is reported once", async () => {
    await fillQueue(client, "expiring", 1, { lock: "1s", lockMax: "1s", maxDeliveries: 100 });
    const jobs: Job[] = [];
    const reports: string[] = [];
    const worker = newWorker("expiring", {
      concurrency: 3,
      shutdownTimeoutMs: 0,
      onError: (error, job) =>
        job && reports.push(`${jobs.indexOf(job)} ${(error as HighwaterError).reason}`),
    });
    // The third delivery must run alone, beside the handlers of the first two.
    await runUntil(
      worker.otherwise((job) => jobs.push(job) && hang()),
      () => reports.length >= 3,
    );
    assert.deepEqual(reports.sort(), ["0 LOCK_LOST", "1 LOCK_LOST", "2 LOCK_LOST"]);
  });

  test("time_limit", async () => {
    await fillQueue(client, "timed", 1, { maxDeliveries: 1 });
    await client.publishMany("timed", [
      { type: "returns", value: 1 },
      { type: "throws", value: 2 },
      { type: "patient", value: 3 },
    ]);
    const reasons: string[] = [];
    const worker = newWorker("timed", {
      timeLimitMs: 20,
      onError: (error, job) => job && reasons.push((error as HighwaterError).reason),
    })
      .on("returns", (_, { signal }) => once(signal, "abort"))
      .on("throws", (_, { signal }) => once(signal, "abort").then(() => assert.fail("too late")))
      .on("patient", () => sleep(100), { timeLimitMs: 3_600_000 })
      .otherwise(hang, { timeLimitMs: 30 });
    await runUntil(worker, async () => (await counts("timed")).finished === 4);
    const letters = await readFirst(client, "timed.dead-letter", 3);
    assert.deepEqual(
      letters.map((letter) => letter.header("dead-letter-reason")).sort(),
      [20, 20, 30].map((ms) => `the handler exceeded its time limit of ${ms} ms`),
    );
    assert.deepEqual(reasons, ["TIME_LIMIT", "TIME_LIMIT", "TIME_LIMIT"]);
    const invalid = { name: "InvalidRequestError" };
    assert.throws(() => newWorker("timed", { timeLimitMs: 0 }), invalid);
    assert.throws(() => newWorker("timed").otherwise(hang, { timeLimitMs: NaN }), invalid);
  });

  test("postpone", async () => {
    await fillQueue(client, "waiting", 2, { maxDeliveries: 2 });
    const deliveries: number[] = [];
    const errors: unknown[] = [];
    const worker = newWorker("waiting", { onError: (error, job) => job && errors.push(error) });
    worker.otherwise(({ offset, deliveryCount }) => {
      if (offset === 1) throw new Postpone({ delayMs: 3_600_000 });
      if (deliveries.push(deliveryCount) < 5) throw new Postpone({ delayMs: 1 });
    });
    await runUntil(worker, () => deliveries.length === 5);
    const { finished, delayed } = await counts("waiting");
    assert.deepEqual([deliveries, errors, finished, delayed], [[1, 1, 1, 1, 1], [], 1, 1]);
    for (const delayMs of [-1, 13 * 3_600_000, undefined as never])
      assert.throws(() => new Postpone({ delayMs }), { name: "InvalidRequestError" });
  });

  test("outcomes in an AggregateError", async () => {
    const later = new Postpone({ delayMs: 3_600_000 });
    const groups = [
      [later],
      [new Postpone({ delayMs: 0 }), new AggregateError([later])],
      [new Retry("", { delayMs: 0 }), new Retry("", { delayMs: 3_600_000 })],
      [new Reject("no"), new Reject("no")],
      [later, new Error()],
      [later, new Reject("no")],
      [],
    ];
    await fillQueue(client, "grouped", groups.length, { maxDeliveries: 2, backoff: "10ms" });
    const deliveries: number[] = [];
    const worker = newWorker("grouped").otherwise(({ offset }) => {
      deliveries.push(offset);
      return Promise.any(groups[offset]?.map((error) => Promise.reject(error)) ?? []);
    });
    await runUntil(worker, () => readFirst(client, "grouped.dead-letter", 4));
    assert.deepEqual(deliveries.sort(), [0, 1, 2, 3, 4, 4, 5, 5, 6, 6]);
    assert.equal((await counts("grouped")).delayed, 3);
  });

  test("a worker reports whether it is busy", async () => {
    await fillQueue(client, "reported", 1);
    const polls: unknown[] = [];
    using proxy = await startProxy(
      broker.servers,
      () => false,
      (headers) => {
        const busy = headers["highwater-busy"] ?? "absent";
        if (headers[":path"]?.endsWith("Receive") && busy !== polls.at(-1)) polls.push(busy);
      },
    );
    await using proxied = new Client(proxy.servers);
    const worker = newWorker("reported", {}, proxied).otherwise(() => until(() => polls[1]));
    await runUntil(worker, () => polls.length === 3);
    assert.deepEqual(polls, ["absent", "true", "absent"]);
  });

  test("bounded_prefetch", async () => {
    await fillQueue(client, "backlog", 500);
    let started = 0;
    let others: Job[] | undefined;
    // Quick jobs make the worker prefetch, and then its handlers stall.
    const busy = newWorker("backlog", { concurrency: 2 }).otherwise(
      () => ++started > 100 && until(() => others),
    );
    await runUntil(busy, async () => started === 102 && (others = await take("backlog", 398)));
    assert(others?.every((job) => job.deliveryCount === 1));
    assert.equal(started, 102);
  });

  test("single_delivery: no job is prefetched", async () => {
    await fillQueue(client, "once", 300, { maxDeliveries: 1 });
    let started = 0;
    let others: Job[] | undefined;
    const busy = newWorker("once", { concurrency: 2 }).otherwise(
      () => ++started > 100 && until(() => others),
    );
    await runUntil(busy, async () => {
      if (started < 102) return false;
      const { acknowledged, in_flight: inFlight } = await counts("once");
      if (acknowledged !== 100) return false;
      others = [];
      assert.equal(inFlight, 2);
      return true;
    });
  });

  test("graceful_shutdown", async () => {
    await fillQueue(client, "graceful", 5);
    const exited = run(process.execPath, [
      `${import.meta.dirname}/child-worker.ts`,
      broker.servers,
      "graceful",
    ]);
    let output = "";
    exited.child.stdout?.on("data", (text) => (output += text));
    await until(() => output === "started\nstarted\n").finally(() => exited.child.kill("SIGTERM"));
    assert.equal((await exited).stderr, "");
    const { acknowledged, ready } = await counts("graceful");
    assert.deepEqual([acknowledged, ready], [2, 3]);
  });

  test("shutdown_timeout", async () => {
    await fillQueue(client, "endless", 1, { lock: "1s", backoff: "1ms" });
    let job: Job | undefined;
    const worker = newWorker("endless", { concurrency: 1, shutdownTimeoutMs: 50 });
    await runUntil(
      worker.otherwise((next) => new Promise(() => (job = next))),
      () => job,
    );
    assert(job?.signal.aborted);
    // A lock that expires before the next worker has read it would count too.
    await cli(broker.servers, ["queue", "alter", "endless", "--lock", "1m"]);
    assert.equal((await take("endless", 1))[0]?.deliveryCount, job.deliveryCount + 1);
  });

  test("health: from start to stop", async () => {
    await fillQueue(client, "probed", 0, { maxDeliveries: 1 });
    let mayReturn = false;
    const worker = newWorker("probed", { concurrency: 1, timeLimitMs: 1 });
    worker.otherwise(() => until(() => mayReturn));
    const reach = (state: string) => until(() => worker.health().state === state);
    const summary = () => Object.values(worker.health());
    assert.deepEqual(summary(), ["starting", 0, null, true, false]);
    await runUntil(worker, async () => {
      await reach("running");
      await assert.rejects(worker.run(), /only once/);
      assert.deepEqual(summary(), ["running", 0, null, true, true]);
      await client.publish("probed", { value: "" });
      await reach("stuck");
      assert.deepEqual(summary(), ["stuck", 1, null, true, false]);
      mayReturn = true;
      await reach("running");
      void worker.stop();
      assert.deepEqual(summary(), ["stopping", 0, null, true, false]);
      return true;
    });
    assert.deepEqual(summary(), ["stopped", 0, null, false, false]);
    assert(Object.isFrozen(worker.health()));
  });

  test("health: after a failure", async () => {
    const worker = newWorker("unknown");
    for (const reason of ["INVALID_ARGUMENT", "UNKNOWN_QUEUE"]) {
      await assert.rejects(worker.run(), { reason });
      const { error, ...rest } = JSON.parse(JSON.stringify(worker.health()));
      assert.deepEqual(rest, { state: "failed", running: 0, isAlive: false, isReady: false });
      assert.match(error, new RegExp(`^${reason}: (?!${reason}).`));
      worker.on(reason, hang);
    }
  });

  test("a worker is told once of deleted jobs", async () => {
    const trim = () => cli(broker.servers, ["topic", "trim", "trimmed", "--to", "end", "--yes"]);
    await fillQueue(client, "trimmed", 1);
    await trim();
    const failing = newWorker("trimmed", { onError() {} }).otherwise(() => {});
    await assert.rejects(failing.run(), { reason: "EVENTS_MISSED", nextOffsets: new Map([[0, 1]]) });

    await client.publish("trimmed", { value: "deleted" });
    await trim();
    const onMissedEvents = () => Promise.reject(new Error("not handled"));
    const rejecting = newWorker("trimmed", { onError() {}, onMissedEvents }).otherwise(() => {});
    await assert.rejects(rejecting.run(), /not handled/);

    const offsets: unknown[] = [];
    const worker: Worker = newWorker("trimmed", {
      onMissedEvents(error) {
        offsets.push(...error.nextOffsets);
        void worker.stop();
      },
    });
    await worker.otherwise(() => {}).run();
    assert.deepEqual(offsets, [[0, 2]]);
  });

  test("a worker fails when its queue is deleted", async () => {
    await fillQueue(client, "deleted", 1);
    const reasons: string[] = [];
    const onError = (error: unknown) => reasons.push((error as HighwaterError).reason);
    const worker = newWorker("deleted", { onError }).otherwise(() =>
      cli(broker.servers, ["queue", "delete", "deleted", "--yes"]),
    );
    await assert.rejects(worker.run(), { reason: "UNKNOWN_QUEUE" });
    assert.equal(reasons.filter((reason) => reason === "UNKNOWN_QUEUE").length, 1);
  });
});

test("a handler's span is a child of its job, and the parent of its events", async () => {
  otel.context.setGlobalContextManager(new AsyncLocalStorageContextManager());
  otel.propagation.setGlobalPropagator(new W3CTraceContextPropagator());
  await using traced = await startBroker();
  await fillQueue(traced.client, "spans", 0);
  await traced.client.declareTopic("children");
  await traced.client.publish("spans", { value: "", headers: { traceparent } });
  const worker = newWorker("spans", {}, traced.client).otherwise(() => {
    void worker.stop();
    const parent = otel.trace.getActiveSpan()?.spanContext();
    assert(parent);
    const child = otel.trace.setSpanContext(otel.context.active(), {
      ...parent,
      spanId: "c".repeat(16),
    });
    return otel.context.with(child, () => traced.client.publish("children", { value: "" }));
  });
  await worker.run();
  const [event] = await readAll(traced.client, "children");
  assert.equal(event?.header("traceparent"), traceparent.replaceAll("b", "c"));
});
