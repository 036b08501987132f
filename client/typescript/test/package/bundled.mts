// Runs as a minified bundle.
import assert from "node:assert/strict";
import { test } from "node:test";
import { NotFoundError, Worker } from "highwater-client";
import { startBroker } from "highwater-client/testing";

test("a bundle handles a job, and its errors keep their names", async () => {
  await using broker = await startBroker();
  const { client } = broker;
  await client.declareTopic("jobs");
  await client.declareQueue("jobs", "jobs");
  await client.publish("jobs", { value: "" });
  const worker = new Worker(client, "jobs");
  await worker.otherwise(() => void worker.stop()).run();
  await assert.rejects(client.cancelSchedule("unknown"), NotFoundError);
  await assert.rejects(client.cancelSchedule("unknown"), { name: "NotFoundError" });
});
