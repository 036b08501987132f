// Tests that block the event loop or advance the clock, which would disturb concurrent ones.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type HighwaterError, type Job, Worker } from "highwater-client";
import { startBroker } from "highwater-client/testing";
import { fillQueue, readFirst, startProxy, until } from "./support.ts";

function block(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

test("the standby thread starts before the first job", async (t) => {
  await using broker = await startBroker();
  await fillQueue(broker.client, "idle", 0);
  const onThread = t.mock.fn();
  process.once("worker", onThread);
  await using worker = new Worker(broker.client, "idle", { signals: [] });
  void worker.otherwise(() => undefined).run();
  await until(() => worker.health().isReady);
  assert.equal(onThread.mock.callCount(), 1);
});

test("short blocks that together exceed the lock lose no lock", async () => {
  await using broker = await startBroker();
  await fillQueue(broker.client, "blocking", 10, { lock: "5s" });
  const jobs: Job[] = [];
  const allStarted = until(() => jobs.length >= 10);
  let finished = 0;
  const worker = new Worker(broker.client, "blocking", {
    concurrency: 20,
    signals: [],
    onError: () => undefined,
  });
  worker.otherwise(async (job) => {
    jobs.push(job);
    // All handlers resume without a turn of the event loop in between.
    await allStarted;
    block(550);
    // The worker checks its locks meanwhile.
    await sleep(300);
    finished++;
  });
  await Promise.all([worker.run(), until(() => finished >= 10).finally(() => worker.stop())]);
  assert.deepEqual(
    jobs.map((job) => [job.deliveryCount, job.signal.aborted]),
    Array(10).fill([1, false]),
  );
});

test("time_limit: a handler that blocks beyond it fails its job", async () => {
  await using broker = await startBroker();
  await fillQueue(broker.client, "late", 1, { maxDeliveries: 1 });
  const options = { timeLimitMs: 1, signals: [], onError: () => undefined };
  const worker = new Worker(broker.client, "late", options).otherwise(() => {
    void worker.stop();
    block(20);
  });
  await worker.run();
  const [letter] = await readFirst(broker.client, "late.dead-letter", 1);
  assert.match(String(letter?.header("dead-letter-reason")), /exceeded its time limit of 1 ms/);
});

test("time_limit: hung handlers keep their slots, and a worker without a slot fails", async (t) => {
  await using broker = await startBroker();
  await fillQueue(broker.client, "stuck", 5);
  const jobs: Job[] = [];
  const reasons: string[] = [];
  const worker = new Worker(broker.client, "stuck", {
    concurrency: 2,
    timeLimitMs: 1,
    signals: [],
    onError: (error) => reasons.push((error as HighwaterError).reason),
  });
  worker.otherwise((job) => new Promise(() => jobs.push(job)));
  const failed = assert.rejects(worker.run(), { reason: "WORKER_STUCK" });
  await until(() => jobs.length >= 2 && jobs.every((job) => job.signal.aborted));
  const now = performance.now.bind(performance);
  let skippedMs = 0;
  t.mock.method(performance, "now", () => now() + skippedMs);
  const clock = setInterval(() => (skippedMs += 5000), 20);
  await failed.finally(() => clearInterval(clock));
  assert.equal(jobs.length, 2);
  assert.equal(reasons.filter((reason) => reason === "WORKER_STUCK").length, 1);
});

test("health: an outage that costs every lock does not fail the worker", async (t) => {
  await using broker = await startBroker();
  await fillQueue(broker.client, "outage", 1, { lock: "1s" });
  let isDown = true;
  using proxy = await startProxy(broker.servers, () => isDown);
  await using client = new Client(proxy.servers);
  let job: Job | undefined;
  let mayReturn = false;
  const options = { concurrency: 1, signals: [], onError: () => undefined };
  const worker = new Worker(client, "outage", options).otherwise(async (next) => {
    if (job) return;
    job = next;
    isDown = true;
    while (!mayReturn) await sleep(20);
  });
  const stopped = worker.run();
  try {
    await until(() => worker.health().error);
    assert.equal(worker.health().state, "starting");
    isDown = false;
    await until(() => job?.signal.aborted && worker.health().state === "disconnected");
    const now = performance.now.bind(performance);
    t.mock.method(performance, "now", () => now() + 40_000);
    // The worker checks its handlers meanwhile.
    await sleep(300);
    const { state, error, isAlive, isReady } = worker.health();
    assert.deepEqual([state, isAlive, isReady], ["disconnected", true, false]);
    assert(error);
    isDown = false;
    await until(() => worker.health().state === "stuck");
  } finally {
    isDown = false;
    mayReturn = true;
    await worker.stop();
  }
  await stopped;
  // A cancelled renewal may still be in flight, and must reach the proxy before that closes.
  await client.declareTopic("outage");
});
