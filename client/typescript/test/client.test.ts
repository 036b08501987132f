import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { after, before, describe, test } from "node:test";
import {
  AlreadyExistsError,
  Client,
  defineEvent,
  FencedError,
  InvalidRequestError,
  NotFoundError,
  Retry,
  Worker,
} from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { z } from "zod";
import {
  cli,
  freeAddress,
  range,
  readAll,
  readFirst,
  run,
  startProxy,
  texts,
  until,
} from "./support.ts";

describe("client", { concurrency: 4 }, () => {
  let broker: TestBroker;
  let client: Client;
  before(async () => {
    broker = await startBroker({ config: { "topics.auto_create": false } });
    client = broker.client;
  });
  after(() => broker.stop());

  test("publish_and_read", async () => {
    await client.declareTopic("values");
    const headers = { text: "größe", empty: "", none: null };
    await client.publish("values", { value: Uint8Array.of(0, 255), key: "", headers });
    for (const value of ["text", { a: 1 }, "", null]) await client.publish("values", { value });
    const [bytes, text, json, empty, tombstone] = await readAll(client, "values");
    assert.deepEqual([bytes?.key, bytes?.value], [Buffer.of(), Buffer.of(0, 255)]);
    assert.deepEqual(
      bytes?.headers.map(({ key, value }) => [key, value && String(value)]),
      Object.entries(headers),
    );
    assert.deepEqual([text?.key, String(text?.value), json?.data()], [null, "text", { a: 1 }]);
    assert.deepEqual([empty?.value, tombstone?.value], [Buffer.of(), null]);
    assert.deepEqual(
      (await readAll(client, "values", { offset: 3 })).map((event) => event.offset),
      [3, 4],
    );
    assert.deepEqual(await readAll(client, "values", { offset: "end" }), []);
    await assert.rejects(readAll(client, "values", { offset: 99 }), {
      reason: "OFFSET_OUT_OF_RANGE",
    });
    await assert.rejects(
      readAll(client, "values", { follow: true, signal: AbortSignal.timeout(100) }),
      { name: "TimeoutError" },
    );
  });

  test("publish_many", async () => {
    await client.declareTopic("many", { partitions: 7 });
    const values = range(600).map((index) => String(index).padEnd(10_000));
    const positions = await client.publishMany(
      "many",
      values.map((value) => ({ value, partition: 1 })),
    );
    assert.deepEqual(
      positions.map(({ offset }) => offset),
      range(600),
    );
    assert.deepEqual(texts(await readAll(client, "many", { partition: 1 })), values);

    const keys = ["a", "é", "€", "four", "order-17é", "customer-1234567"];
    for (const key of keys) await cli(broker.servers, ["produce", "many", "-k", key], key);
    const keyed = await client.publishMany(
      "many",
      keys.map((key) => ({ key, value: key })),
    );
    for (const [index, { partition, offset }] of keyed.entries()) {
      const same = (await readAll(client, "many", { partition })).filter(
        ({ key }) => String(key) === keys[index],
      );
      assert.equal(same[1]?.offset, offset);
    }
  });

  test("concurrent_publishes", async () => {
    await client.declareTopic("concurrent", { config: { "max.message.bytes": 2000 } });
    const values = range(200).map((index) => String(index).padEnd(index === 77 ? 5000 : 0));
    const outcomes = await Promise.allSettled(
      values.map((value) => client.publish("concurrent", { value })),
    );
    assert.deepEqual(
      range(200).filter((index) => outcomes[index]?.status === "rejected"),
      [77],
    );
    assert.deepEqual(texts(await readAll(client, "concurrent")), values.toSpliced(77, 1));
    const partly = [{ value: "stored" }, { value: "x".repeat(2 << 20) }];
    await assert.rejects(client.publishMany("concurrent", partly), {
      name: "InvalidRequestError",
      mayHaveBeenWritten: true,
    });
  });

  test("an event may exceed gRPC's default limit", async () => {
    await client.declareTopic("large", { config: { "max.message.bytes": 20 << 20 } });
    const value = Buffer.alloc(12 << 20, "large");
    await client.publish("large", { value });
    assert((await readAll(client, "large"))[0]?.value?.equals(value));
  });

  test("lost_response", async () => {
    await client.declareTopic("lost");
    const toLose = new Set(["Produce", "Create"]);
    using proxy = await startProxy(broker.servers, (method) => toLose.delete(method));
    await using proxied = new Client(proxy.servers);
    assert.deepEqual(await proxied.publish("lost", { value: "now" }), {
      partition: 0,
      offset: 0,
      duplicate: false,
    });
    await proxied.schedule("lost", { value: "later" }, { id: "lost~1", delayMs: 0 });
    await proxied.schedule("lost", { value: "last" }, { id: "lost~2", delayMs: 0 });
    assert.equal(toLose.size, 0);
    assert.deepEqual(texts(await readFirst(client, "lost", 3)), ["now", "later", "last"]);
  });

  test("a publish that never gets a response may have been written", async () => {
    // On a busy machine, the call can time out before the broker has seen the event.
    for (let timeoutMs = 4000; ; timeoutMs *= 2) {
      let isWritten = false;
      const topic = `silent-${timeoutMs}`;
      await client.declareTopic(topic);
      const isLost = (method: string) => method === "Produce" && (isWritten = true);
      using proxy = await startProxy(broker.servers, isLost);
      await using proxied = new Client({ servers: proxy.servers, timeoutMs });
      const publish = proxied.publish(topic, { value: "once" });
      await assert.rejects(publish, { retriable: true });
      if (!isWritten) continue;
      await assert.rejects(publish, { mayHaveBeenWritten: true });
      assert.deepEqual(texts(await readAll(client, topic)), ["once"]);
      return;
    }
  });

  test("conditions", async () => {
    await client.declareTopic("ledger", { partitions: 3 });
    const event = { value: "entry", partition: 2 };
    await client.publishMany("ledger", [event, { value: "follows" }], { expectedOffset: 0 });
    await assert.rejects(client.publish("ledger", event, { expectedOffset: 0 }), {
      name: "WrongOffsetError",
      nextOffset: 2,
      mayHaveBeenWritten: false,
    });
    await assert.rejects(
      client.publish("ledger", { value: "" }, { expectedOffset: 0 }),
      InvalidRequestError,
    );

    const previous = await client.claimFence("ledger", "writer", 2);
    const fence = await client.claimFence("ledger", "writer", 2);
    await assert.rejects(client.publish("ledger", event, { fence: previous }), FencedError);
    await assert.rejects(client.publish("ledger", { ...event, partition: 1 }, { fence }), {
      reason: "SEVERAL_PARTITIONS",
    });
    assert.deepEqual(await client.publish("ledger", { value: "" }, { fence }), {
      partition: 2,
      offset: fence.nextOffset,
      duplicate: false,
    });

    const pay = () => client.publish("ledger", { value: "paid" }, { idempotencyKey: "payment-1" });
    const first = await pay();
    assert.deepEqual([first.duplicate, await pay()], [false, { ...first, duplicate: true }]);
  });

  test("reused_key", async () => {
    await client.declareTopic("reused");
    const event = { type: "order.placed", value: { id: 1 } };
    const key = { idempotencyKey: "k" };
    await client.publish("reused", event, key);
    const traced = { ...event, headers: { traceparent: "another" } };
    assert((await client.publish("reused", traced, key)).duplicate);
    for (const change of [{ value: { id: 2 } }, { type: "order.cancelled" }, { id: "chosen" }]) {
      const other = { ...event, ...change };
      await assert.rejects(client.publish("reused", other, key), {
        name: "AlreadyExistsError",
        reason: "ID_REUSED",
      });
      assert((await client.publish("reused", other, { ...key, firstWins: true })).duplicate);
    }
    assert.equal((await readAll(client, "reused")).length, 1);
    await assert.rejects(client.publish("reused", event, { firstWins: true }), InvalidRequestError);
  });

  test("publishing continues in a re-created topic, and reading does not", async () => {
    await client.declareTopic("again");
    await client.publish("again", { value: "old" });
    const reader = client.read("again", { follow: true });
    await reader.next();
    await cli(broker.servers, ["topic", "delete", "again", "--yes"]);
    await client.declareTopic("again");
    assert.equal((await client.publish("again", { value: "new" })).offset, 0);
    await assert.rejects(reader.next(), { reason: "TOPIC_ID_MISMATCH" });
  });

  test("close waits for pending publishes", async () => {
    await client.declareTopic("closing");
    const closing = new Client(broker.servers);
    void closing.publish("closing", { value: "pending" });
    await closing.close();
    await assert.rejects(closing.publish("closing", { value: "late" }), { reason: "CLOSED" });
    assert.deepEqual(texts(await readAll(client, "closing")), ["pending"]);
  });

  test("schedules", async () => {
    await client.declareTopic("later");
    const at = new Date(Date.now() + 3_600_000);
    assert.deepEqual(await client.schedule("later", { value: "never" }, { id: "never", at }), {
      id: "never",
      at,
    });
    await assert.rejects(client.cancelSchedule("never", { topic: "values" }), NotFoundError);
    await client.cancelSchedule("never", { topic: "later" });
    const schedule = await client.schedule("later", { value: "due" }, { delayMs: 300.5 });
    const [due] = await readFirst(client, "later", 1);
    assert(due && due.timestamp >= schedule.at);
    assert.doesNotMatch(await cli(broker.servers, ["schedule", "list"]), /never/);
    await assert.rejects(client.cancelSchedule(schedule.id), { reason: "TOO_LATE" });
  });

  test("recurring_schedules", async () => {
    await client.declareTopic("ticks");
    const tick = { type: "tick", value: {} };
    await client.scheduleRecurring("ticks", tick, { id: "tick", everyMs: 1000 });
    const [first, second] = await readFirst(client, "ticks", 2);
    assert.notEqual(first?.id, second?.id);
    const daily = await client.scheduleRecurring("ticks", tick, {
      id: "tick",
      cron: "0 9 * * *",
      timeZone: "Asia/Kolkata",
    });
    assert.match(daily.at.toISOString(), /T03:30:00/);
    await client.cancelSchedule("tick");
    assert.doesNotMatch(await cli(broker.servers, ["schedule", "list"]), /tick/);
    await assert.rejects(
      client.scheduleRecurring("ticks", tick, { id: "bad", cron: "61 * * * *" }),
      InvalidRequestError,
    );
  });

  test("declarations", async () => {
    await client.declareTopic("declared", { partitions: 2, config: { "segment.bytes": 1 << 24 } });
    await client.declareTopic("declared", {
      config: { "segment.bytes": "16MiB", "retention.ms": "168h" },
    });
    await assert.rejects(
      client.declareTopic("declared", { partitions: 3 }),
      /partitions is '2', not '3'/,
    );
    await assert.rejects(
      client.declareTopic("declared", { config: { "retention.ms": "1d" } }),
      AlreadyExistsError,
    );
    for (const lock of ["60s", "1m", "60000ms"])
      await client.declareQueue("declared", "declared", { lock, maxDeliveries: 3 });
    for (const conflict of [{ lock: "5s" }, { order: "key" }] as const) {
      await assert.rejects(client.declareQueue("declared", "declared", conflict), {
        reason: "QUEUE_EXISTS",
      });
    }
    await assert.rejects(
      client.declareQueue("declared", "declared", { lokc: "1s" } as never),
      InvalidRequestError,
    );
  });

  test("typed_errors", async () => {
    const unknownTopic = {
      name: "NotFoundError",
      reason: "UNKNOWN_TOPIC",
      retriable: false,
      mayHaveBeenWritten: false,
    };
    await assert.rejects(client.publish("missing", { value: "" }), unknownTopic);
    await assert.rejects(readAll(client, "missing"), unknownTopic);
    await assert.rejects(
      new Worker(client, "missing").otherwise(() => assert.fail()).run(),
      NotFoundError,
    );
    const unreachable = new Client({ servers: await freeAddress(), timeoutMs: 1000 });
    await assert.rejects(unreachable.declareTopic("any"), {
      name: "UnavailableError",
      retriable: true,
      mayHaveBeenWritten: false,
    });
  });

  test("invalid_options", async () => {
    for (const servers of [
      "",
      "a b",
      "a:0",
      "a:65536",
      "a,,b",
      "ftp://a",
      "http://a,https://b",
      "[zz]:1",
      "me:secret@a",
    ]) {
      assert.throws(
        () => new Client(servers),
        (error) => error instanceof InvalidRequestError && !/secret/.test(error.message),
        servers,
      );
    }
    assert.doesNotThrow(() => new Client(" HTTPS://a/, [::1]:7420,\n"));
    for (const options of [
      { timeoutMs: NaN },
      { apiKey: "a\nb" },
      { caFile: import.meta.filename },
      { apiKeyFile: import.meta.dirname },
      { server: "a" },
    ]) {
      assert.throws(() => new Client(options), InvalidRequestError);
    }
    const offline = new Client(await freeAddress());
    assert.throws(() => new Worker(offline, "q", { concurrency: 0 }), InvalidRequestError);
    assert.throws(() => new Worker(offline, "q").otherwise(function* () {}), InvalidRequestError);
    assert.throws(() => new Retry("later", { delayMs: -1 }), InvalidRequestError);
    const Counted = defineEvent("counted", {
      schema: z.number().refine(async (count) => count > 0),
    });
    const event = { value: "" };
    const calls = [
      ...[{ value: undefined }, { value: 1n }, { value: "", partition: -1 }, Counted(0)].map(
        (bad) => offline.publish("t", bad),
      ),
      offline.publish("t", { value: Promise.resolve(1) }),
      offline.publish("t", { value: new Map([["a", 1]]) }),
      offline.publish("t", { value: "", headers: new Map([["a", "b"]]) as never }),
      offline.publish("t", { order: 1 } as never),
      offline.publish("t", event, { delayMs: 1 } as never),
      offline.publish("t", event, { expectedOffset: 0.5 }),
      offline.schedule("t", event, { at: new Date(NaN) }),
      offline.schedule("t", event, { at: new Date(), delayMs: 1 } as never),
      offline.scheduleRecurring("t", event, { id: "no rule" } as never),
      new Worker(offline, "q").run(),
    ];
    await Promise.all(calls.map((call) => assert.rejects(call, InvalidRequestError)));
  });

  test("closing a client right after a response does not corrupt the heap", async () => {
    await client.declareTopic("closed-early");
    await client.publish("closed-early", { value: "" });
    await run(process.execPath, [`${import.meta.dirname}/child-closing.ts`, broker.servers, "closed-early"], {
      // With these, glibc aborts soon after a double free.
      env: {
        ...process.env,
        MALLOC_PERTURB_: "165",
        GLIBC_TUNABLES: "glibc.malloc.tcache_count=0",
      },
      timeout: 120_000,
    });
  });

  test("the test broker takes settings, cleans up, and explains a failed start", async () => {
    const other = await startBroker({ config: { "topics.auto_create": true } });
    assert.equal((await other.client.publish("created", { value: "" })).offset, 0);
    await other.stop();
    assert(!existsSync(other.dataDir));
    await assert.rejects(startBroker({ program: `${import.meta.dirname}/missing` }), /HIGHWATER_BROKER/);
    await assert.rejects(
      startBroker({ config: { "node.colour": "red" } }),
      /exited with code 2.*colour/s,
    );
  });
});

test("a forgotten test broker lets the process exit, and is cleaned up", async () => {
  const script =
    'require("highwater-client/testing").startBroker().then((it) => console.log(it.dataDir))';
  const { stdout } = await run(process.execPath, ["--eval", script]);
  assert.match(stdout, /highwater-/);
  await until(() => !existsSync(stdout.trim()));
});
