import assert from "node:assert/strict";
import * as http2 from "node:http2";
import { after, before, describe, test } from "node:test";
import { Client, defineEvent, NotFoundError, type ReceivedEvent } from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { cli, range, readAll, startProxy, until } from "./support.ts";

async function take(source: AsyncIterable<ReceivedEvent>, count: number) {
  const events = [];
  for await (const event of source) if (events.push(event) === count) break;
  return events;
}

describe("subscriptions", { concurrency: 4 }, () => {
  let broker: TestBroker;
  let client: Client;
  before(async () => ({ client } = broker = await startBroker()));
  after(() => broker.stop());

  test("subscribe", async () => {
    const Order = defineEvent<{ id: number }>("order.placed");
    await client.declareTopic("feed");
    await client.publish("feed", { value: "before" });
    const subscription = await client.subscribe("feed");
    await client.publishMany("feed", [
      { ...Order({ id: 1 }), headers: { empty: "", null: null } },
      { value: null },
      { key: "", value: Buffer.alloc(0) },
    ]);
    const plain = (events: ReceivedEvent[]) =>
      events.map((event) => ({ ...event, headers: event.headers.map((it) => [it.key, it.value]) }));
    const stored = await readAll(client, "feed", { offset: 1 });
    assert.deepEqual(plain(await take(subscription, 3)), plain(stored));
    assert.deepEqual(await take(subscription, 1), []);

    // The broker delivers the type of an event from PubSubService/Publish without its header.
    const headers = { ce_source: "/highwater/pubsub", ce_type: Order.type };
    await client.publish("feed", { value: Buffer.from('{"id":2}'), headers });
    for (const start of ["start", new Date(Date.now() - 3_600_000)]) {
      const orders = await client.subscribe("feed", { start, filter: `type=${Order.type}` });
      for (const [index, event] of (await take(orders, 2)).entries())
        assert.deepEqual([event.type, await event.decode(Order)], [Order.type, { id: index + 1 }]);
    }
  });

  test("subscribe from a cursor", async () => {
    await client.declareTopic("resumed");
    const subscription = await client.subscribe("resumed");
    const cursors = [subscription.cursor];
    await client.publishMany(
      "resumed",
      range(3).map((value) => ({ value })),
    );
    for await (const { offset } of subscription) {
      cursors.push(subscription.cursor);
      if (offset === 2) break;
    }
    await client.publish("resumed", { value: 3 });
    const firstAfter = async (start?: string) =>
      (await take(await client.subscribe("resumed", { start }), 1))[0]?.offset ?? NaN;
    for (const [index, handled] of [0, 0, 1, 2].entries())
      assert((await firstAfter(cursors[index])) <= handled);
  });

  test("the cursor passes an event only at the next read", async () => {
    for (const fails of [false, true]) {
      const topic = `saved-${fails}`;
      await client.declareTopic(topic);
      await client.publish(topic, { value: "first" });
      const subscription = await client.subscribe(topic, { start: "start" });
      const read = async () => {
        for await (const { offset } of subscription) {
          if (fails) throw new Error(`cannot handle ${offset}`);
          subscription.close();
        }
      };
      await (fails ? assert.rejects(read, /cannot handle/) : read());
      await client.publish(topic, { value: "second" });
      const [next] = await take(await client.subscribe(topic, { start: subscription.cursor }), 1);
      assert.equal(String(next?.value), fails ? "first" : "second");
    }
  });

  test("subscribe keeps its sending side open", async () => {
    await client.declareTopic("open");
    let request: http2.ServerHttp2Stream | undefined;
    using proxy = await startProxy(
      broker.servers,
      () => false,
      (headers, stream) => {
        if (headers[":path"]?.endsWith("Subscribe")) request = stream;
      },
    );
    await using proxied = new Client(proxy.servers);
    const subscription = await proxied.subscribe("open");
    await client.publish("open", { value: 1 });
    await subscription[Symbol.asyncIterator]().next();
    assert.equal(request?.state.remoteClose, 0);
    subscription.close();
    await until(() => request?.destroyed);
  });

  test("subscribe receives the largest event", async () => {
    await client.declareTopic("large", { config: { "max.message.bytes": "20MiB" } });
    const subscription = await client.subscribe("large");
    await client.publish("large", { value: Buffer.alloc(20 << 20) });
    assert.equal((await take(subscription, 1))[0]?.value?.length, 20 << 20);
  });

  test("subscribe fails", async () => {
    await client.declareTopic("again");
    await assert.rejects(client.subscribe("missing"), NotFoundError);
    await assert.rejects(client.subscribe("again", { filter: "key=" }), /filter/);
    const subscription = await client.subscribe("again");
    await cli(broker.servers, ["--yes", "topic", "delete", "again"]);
    await client.declareTopic("again");
    await assert.rejects(take(subscription, 1), { reason: /TOPIC_ID_MISMATCH|UNKNOWN_TOPIC/ });
  });

  test("subscribe ends when it is closed or aborted", async () => {
    await client.declareTopic("idle");
    const own = new Client(broker.servers);
    const controller = new AbortController();
    const closed = await own.subscribe("idle");
    const first = take(closed, 1);
    const second = take(await own.subscribe("idle", { signal: controller.signal }), 1);
    const third = take(await own.subscribe("idle"), 1);
    closed.close();
    assert.deepEqual(await first, []);
    controller.abort();
    await assert.rejects(second, { name: "AbortError" });
    await own.close();
    assert.deepEqual(await third, []);
    await assert.rejects(own.subscribe("idle"), { reason: "CLOSED" });
  });
});
