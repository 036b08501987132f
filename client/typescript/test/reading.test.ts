// Reading all partitions, and gaps.
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { Client, MissedEventsError, type ReceivedEvent } from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { cli, range, readAll } from "./support.ts";

async function offsets(source: AsyncIterable<ReceivedEvent>, count = Infinity): Promise<number[]> {
  const taken: number[] = [];
  for await (const event of source) if (taken.push(event.offset) === count) break;
  return taken;
}

async function nextGap(source: AsyncIterable<ReceivedEvent>): Promise<MissedEventsError> {
  const error: unknown = await offsets(source, 1).catch((thrown: unknown) => thrown);
  assert(error instanceof MissedEventsError);
  return error;
}

describe("reading", { concurrency: 4 }, () => {
  let broker: TestBroker;
  let client: Client;
  before(async () => ({ client } = broker = await startBroker()));
  after(() => broker.stop());

  const trim = (topic: string, partition: number, to: number) =>
    cli(broker.servers, ["--yes", "topic", "trim", topic, `--partition=${partition}`, `--to=${to}`]);

  /** Leaves offsets 2 and 3 in each partition, and returns a cursor at 0. */
  async function trimmed(topic: string, partitions = 1): Promise<string> {
    await client.declareTopic(topic, { partitions });
    await using subscription = await client.subscribe(topic);
    for (const partition of range(partitions)) {
      await client.publishMany(
        topic,
        range(4).map((value) => ({ value, partition })),
      );
      await trim(topic, partition, 2);
    }
    return subscription.cursor;
  }

  test("missed_events: they are thrown once", async () => {
    const from = (start: string | undefined) => client.subscribe("gap", { start });
    const subscription = await from(await trimmed("gap"));
    const error = await nextGap(subscription);
    assert.deepEqual([error.reason, [...error.nextOffsets]], ["EVENTS_MISSED", [[0, 2]]]);
    // A program that exits with the error gets it again.
    await nextGap(await from(subscription.cursor));
    assert.deepEqual(await offsets(await from(error.cursor), 2), [2, 3]);
    await client.publish("gap", { value: 4 });
    assert.deepEqual(await offsets(subscription, 3), [2, 3, 4]);
    await trim("gap", 0, 3);
    assert.deepEqual([...(await nextGap(await from(error.cursor))).nextOffsets], [[0, 3]]);
  });

  test("missed_events: those of several partitions survive resubscribing", async () => {
    let start: string | undefined = await trimmed("gaps", 3);
    const gaps: number[] = [];
    const received = new Set<string>();
    while (received.size < 6) {
      try {
        for await (const { partition, offset } of await client.subscribe("gaps", { start })) {
          assert(gaps.includes(partition));
          if (received.add(`${partition}@${offset}`).size === 6) break;
        }
      } catch (error) {
        if (!(error instanceof MissedEventsError)) throw error;
        gaps.push(...error.nextOffsets.keys());
        start = error.cursor;
      }
    }
    assert.deepEqual(gaps.sort(), [0, 1, 2]);
  });

  test("missed_events: in a read", async () => {
    await trimmed("behind");
    const events = client.read("behind", { offset: 1 });
    assert.deepEqual([...(await nextGap(events)).nextOffsets], [[0, 2]]);
    assert.deepEqual(await offsets(events), [2, 3]);
    assert.deepEqual(await offsets(client.read("behind")), [2, 3]);
  });

  test("missed_events: those that were lost to damage", async () => {
    await client.declareTopic("damaged");
    await client.publishMany(
      "damaged",
      range(4).map((value) => ({ value })),
    );
    await using reader = new Client(broker.servers);
    type Call = (...args: unknown[]) => Promise<{ records?: unknown[]; batches?: Buffer[] }>;
    const { cluster } = reader as unknown as { cluster: { call: Call } };
    const call = cluster.call.bind(cluster);
    cluster.call = async (...args) => {
      const response = await call(...args);
      if (response.records?.splice(1, 2).length) {
        const loss = Buffer.alloc(61);
        loss.writeBigInt64BE(1n);
        loss.writeInt32BE(1, 23);
        response.batches = [loss];
      }
      return response;
    };
    const events = reader.read("damaged");
    assert.equal((await events.next()).value?.offset, 0);
    assert.deepEqual([...(await nextGap(events)).nextOffsets], [[0, 3]]);
    assert.deepEqual(await offsets(events), [3]);
  });

  test("read_all_partitions", async () => {
    await client.declareTopic("flights", { partitions: 4 });
    const flights = range(20).map((value) => ({ key: String(value), value }));
    const positions = await client.publishMany("flights", flights);
    assert.deepEqual(
      (await readAll(client, "flights")).map((it) => [it.partition, it.offset]),
      positions.sort((a, b) => a.partition - b.partition).map((it) => [it.partition, it.offset]),
    );
    for (const { key } of flights)
      assert.equal((await readAll(client, "flights", { filter: `key=${key}` })).length, 1);
    await assert.rejects(readAll(client, "flights", { offset: 1 }), /an offset needs one/);

    const events = client.read("flights", { follow: true });
    for (let read = 0; read < flights.length; read++) await events.next();
    await cli(broker.servers, ["topic", "alter", "flights", "--partitions=5"]);
    for (const partition of [3, 4]) {
      await cli(broker.servers, ["produce", "flights", `--partition=${partition}`], "new");
      assert.equal((await events.next()).value?.partition, partition);
    }
  });
});
