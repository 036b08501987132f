// The samples of docs/guides/typescript.md.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { test } from "node:test";
import { defineEvent, Reject, Retry, Worker, WrongOffsetError } from "highwater-client";
import { startBroker } from "highwater-client/testing";
import { z } from "zod";

const OrderPlaced = defineEvent("order.placed", {
  schema: z.object({ id: z.string(), cents: z.number() }),
  key: "id",
});

// @ts-expect-error -- the schema determines the type of the data
OrderPlaced({ id: "o-1", cents: "many" });

test("the first worker handles its job", async () => {
  await using broker = await startBroker();
  const env = { HIGHWATER_SERVERS: broker.servers };
  const mailer = spawn(process.execPath, ["mailer.mjs"], {
    env,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const output = await once(mailer.stdout, "data");
  mailer.kill();
  assert.match(String(output), /sending.*ada@example.org/);
  assert.deepEqual(await once(mailer, "exit"), [0, null]);
});

test("orders are published, scheduled and charged", async () => {
  await using broker = await startBroker();
  const { client } = broker;
  await client.declareTopic("orders");
  await client.declareTopic("tasks");
  const orders = [{ id: "o-2", cents: 300 }];
  await client.publish("orders", OrderPlaced({ id: "o-1", cents: 1250 }));
  await client.publishMany("orders", orders.map(OrderPlaced));

  const reminder = { type: "remind", value: { order: "o-1" } };
  await client.schedule("tasks", reminder, { id: "remind-o-1", delayMs: 15 * 60_000 });
  await client.cancelSchedule("remind-o-1");

  const weekdays = { id: "report", cron: "0 9 * * MON-FRI", timeZone: "Europe/Berlin" };
  await client.scheduleRecurring("tasks", { type: "report", value: {} }, weekdays);

  const charged: number[] = [];
  const charge = async (cents: number, signal: AbortSignal): Promise<string> => {
    signal.throwIfAborted();
    if (charged.push(cents) === 2) void worker.stop();
    return "paid";
  };
  await client.declareQueue("charges", "orders", {
    filter: `type=${OrderPlaced.type}`,
    order: "key",
    maxDeliveries: 5,
  });
  const worker = new Worker(client, "charges", { concurrency: 50 });
  worker.on(OrderPlaced, async (order, job) => {
    const result = await charge(order.cents, job.signal);
    if (result === "declined") throw new Reject("card declined");
    if (result === "busy") throw new Retry("the bank is busy", { delayMs: 60_000 });
  });
  await worker.run();
  assert.deepEqual(charged, [1250, 300]);
});

test("a writer that is behind reads what it missed", async () => {
  await using broker = await startBroker();
  const { client } = broker;
  await client.declareTopic("accounts");
  await client.publish("accounts", { value: { deposit: 100 } });
  const history = [];
  let next = 0;
  try {
    await client.publish("accounts", { value: { withdraw: 30 } }, { expectedOffset: next });
  } catch (error) {
    if (!(error instanceof WrongOffsetError)) throw error;
    for await (const event of client.read("accounts", { offset: next })) {
      if (event.offset < error.nextOffset) history.push(event.json());
    }
    next = error.nextOffset; // decide again, and retry
  }
  assert.deepEqual([history, next], [[{ deposit: 100 }], 1]);
});

test("an order is stored", async () => {
  await using broker = await startBroker(); // or call broker.stop()
  await broker.client.declareTopic("orders");
  const { offset } = await broker.client.publish("orders", OrderPlaced({ id: "o-1", cents: 1 }));
  assert.equal(offset, 0);
});

test("a subscription receives an order", async () => {
  await using broker = await startBroker();
  const { client } = broker;
  await client.declareTopic("orders");
  const cache = new Map<string, number>();
  const orders = await client.subscribe("orders", { filter: `type=${OrderPlaced.type}` });
  await client.publish("orders", OrderPlaced({ id: "o-1", cents: 1250 }));
  for await (const event of orders) {
    const { id, cents } = await event.decode(OrderPlaced);
    cache.set(id, cents);
    if (id === "o-1") break;
  }
  assert.equal(cache.get("o-1"), 1250);
});
