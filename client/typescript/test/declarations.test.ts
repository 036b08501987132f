import assert from "node:assert/strict";
import { test } from "node:test";
import { format } from "node:util";
import { Client, type QueueOptions, Worker } from "highwater-client";
import { startBroker } from "highwater-client/testing";
import { covers } from "../dist/cjs/filters.js";
import { isSame } from "../dist/cjs/spelling.js";
import { cli, until } from "./support.ts";

const OLD = "type=a.v1";
const NEW = "type=a.v1 OR type=a.v2";

test("widened_filter", async (t) => {
  const warn = t.mock.method(console, "warn", () => undefined);
  await using broker = await startBroker();
  const { client, servers } = broker;
  const declare = (filter: string, options?: QueueOptions) =>
    client.declareQueue("q", "t", { filter, ...options });
  // A conflict reports the queue's filter.
  const assertFilter = (filter: string) =>
    assert.rejects(declare("type=b"), new RegExp(`declare: ${filter} OR type=b`));
  await client.declareTopic("t");
  await declare("type=earlier");
  await client.publish("t", { type: "earlier", value: "kept" });
  await cli(servers, ["--yes", "queue", "alter", "q", "--filter", OLD]);

  for (const filter of [OLD, NEW, OLD, "type = 'a.v2' or type=a.v1"]) await declare(filter);
  const log = warn.mock.calls.map((call) => /widened|keeps/.exec(format(...call.arguments))?.[0]);
  assert.deepEqual(log, ["widened", "keeps"]);
  await assert.rejects(declare(`${NEW} OR type=b`, { lock: "5s" }), /but lock is '30s', not '5s'$/);
  for (const filter of [`${OLD} type=b`, `${NEW} OR type=b.*`])
    await assert.rejects(declare(filter), { reason: "INVALID_ARGUMENT" });
  await client.declareTopic("other");
  await assert.rejects(client.declareQueue("q", "other"), { reason: "QUEUE_EXISTS" });
  await assertFilter(NEW);

  await client.publish("t", { type: "a.v2", value: "new" });
  const handled: unknown[] = [];
  const worker = new Worker(client, "q", { concurrency: 1 }).otherwise((job) => {
    handled.push(job.data());
    if (job.type === "a.v2") void worker.stop();
  });
  await worker.run();
  await declare("");
  await declare("type=b");
  assert.deepEqual(handled, ["kept", "new"]);
});

test("a widened_filter costs an unhandled job no delivery", async () => {
  await using broker = await startBroker();
  const { client, servers } = broker;
  await client.declareTopic("t");
  await client.declareQueue("q", "t", { filter: OLD, maxDeliveries: 1 });
  const seen: unknown[] = [];
  await using worker = new Worker(client, "q", { onError: (_, job) => seen.push(job?.type) });
  void worker.on("other", () => undefined).run();
  await client.publish("t", { type: "a.v1", value: "" });
  await until(() => seen.length >= 1);
  await cli(servers, ["--yes", "queue", "alter", "q", "--filter", NEW]);
  await client.publish("t", { type: "a.v2", value: "" });
  await until(() => seen.length >= 3);
  assert.deepEqual(seen, ["a.v1", "a.v2", "a.v2"]);
});

test("a narrowing is never taken for a widened_filter", () => {
  for (const [wide, narrow, expected] of [
    [" ", "key=a", true],
    ["key=a", "", false],
    ["key=a", "type=t && key == 'a'", true],
    ["key=a type=t", "key=a", false],
    ["key=b || type=t", 'header."ce_type"=t AND key=a or key=b', true],
    ["key=a", "key=a OR key=b", false],
    ["key=a", "key=A", false],
    ["key=a", 'header.""=a', false],
    ["key!=a", "key=a", false],
    ['header.n>"5"', "header.n>5", false],
    ['key="x OR key=a OR key=y"', "key=a", false],
    ['key="x\\" OR key=a OR key=\\"y"', "key=a", false],
    ["key=“x OR key=a OR key=y”", "key=a", false],
    ['key=["x OR key=a OR key=y"', "key=a", false],
    ["header.x= OR key=a", "key=a", false],
    ['key="\\n"', "key=\\n", false],
    ["key=a", 'key=a header.x="x” OR type=“y"', false],
    ["key=a", "key=a header.x=x\x85OR\x85type=y", false],
  ] as const)
    assert.equal(covers(wide, narrow), expected, `${wide} / ${narrow}`);
});

test("values are compared in any usual spelling", () => {
  for (const [key, declared, actual, expected] of [
    ["lock", "1m 30s", "90s", true],
    ["lock", "PT1.5M", "90s", true],
    ["lock", "1m", "90s", false],
    ["lock", "1M", "1m", undefined],
    ["lock", "90000", "90s", undefined],
    ["retention.ms", "7 days", "604800000", true],
    ["retention.ms", "9223372036854775806", "9223372036854775807", false],
    ["segment.bytes", "16MB", "16777216", false],
    ["unacked_max", "1_000", "1000", true],
    ["cleanup.policy", "Compact, delete", "compact,delete", true],
    ["dead_letter_topic", "Dead", "dead", false],
    ["colour", "red", undefined, undefined],
  ] as const)
    assert.equal(isSame(key, declared, actual), expected, `${key}=${declared}`);
});

test("declarations need no admin", async (t) => {
  t.mock.method(console, "warn", () => undefined);
  await using broker = await startBroker({ config: { "auth.initial": "on" } });
  const admin = (...args: string[]) => cli(`unix:${broker.dataDir}/admin.sock`, args);
  await admin("topic", "create", "t");
  await admin("queue", "create", "q", "--topic=t", `--filter=${NEW}`);
  await admin("user", "add", "shop", "--may=consume topic t", "--may=consume queue q");
  const apiKey = (await admin("user", "key", "add", "shop")).trim();
  await using client = new Client({ servers: broker.servers, apiKey, env: {} });

  await client.declareTopic("t", { config: { "retention.ms": "7d", "segment.bytes": "64MiB" } });
  await client.declareQueue("q", "t", { filter: OLD, lock: "30000ms", backoffMax: "600s" });
  await client.declareQueue("q", "t", { filter: NEW, from: "end" });
  await assert.rejects(client.declareTopic("t", { config: { "retention.ms": "1d" } }), {
    reason: "TOPIC_EXISTS",
  });
  await assert.rejects(client.declareQueue("q", "other"), /topic is 't', not 'other'/);
  for (const [reason, options] of [
    ["QUEUE_EXISTS", { lock: "5s" }],
    ["QUEUE_EXISTS", { filter: "type=b" }],
    ["INVALID_ARGUMENT", { filter: `${OLD} type=b` }],
    ["NOT_ALLOWED", { filter: `${NEW} OR type=b` }],
  ] as const)
    await assert.rejects(client.declareQueue("q", "t", options), { reason });
});
