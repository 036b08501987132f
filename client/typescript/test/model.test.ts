// A seeded model test of workers, whose handlers fail, postpone, hang, block and fork.
//
// `HIGHWATER_WORKER_SEEDS=100..200` chooses the seeds. A seed fixes the scenario but not the timing,
// so a race may need several replays. client/python/tests/test_model.py is the same model.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Worker as Thread } from "node:worker_threads";
import { startBroker } from "highwater-client/testing";
import { range } from "./support.ts";

const [FIRST = 0, END = 0] = (process.env.HIGHWATER_WORKER_SEEDS ?? "0..4").split("..").map(Number);
/** Seeds mostly wait, but each has two threads that take time to start. */
const PARALLEL = 8;

test("worker_model", async () => {
  assert(FIRST < END, "HIGHWATER_WORKER_SEEDS is empty");
  await using broker = await startBroker();
  const workerData = { servers: broker.servers, url: broker.url };
  const failures: string[] = [];
  let next = FIRST;
  const runSeeds = async () => {
    // With an event loop of its own, a blocking handler delays no other seed.
    const thread = new Thread(new URL("model-thread.ts", import.meta.url), { workerData });
    while (next < END) {
      thread.postMessage(next++);
      const [report] = (await once(thread, "message")) as [string | undefined];
      if (report) failures.push(report);
    }
    await thread.terminate();
  };
  await Promise.all(range(Math.min(PARALLEL, END - FIRST)).map(runSeeds));
  assert(failures.length === 0, [...failures, `${failures.length} seeds failed`].join("\n\n"));
});
