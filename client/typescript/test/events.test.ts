import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { defineEvent, InvalidRequestError, type NewEvent } from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { z } from "zod";
import { encodeEvent } from "../dist/cjs/events.js";
import { fingerprint } from "../dist/cjs/fingerprint.js";
import { readAll } from "./support.ts";

describe("events", () => {
  let broker: TestBroker;
  before(async () => {
    broker = await startBroker();
  });
  after(() => broker.stop());

  async function roundTrip(topic: string, events: NewEvent[]) {
    await broker.client.declareTopic(topic);
    await broker.client.publishMany(topic, events);
    return readAll(broker.client, topic);
  }

  test("an integer that a number would change is read as a bigint", async () => {
    const cases: [string, unknown][] = [
      ["9007199254740993", 9007199254740993n],
      ["[9007199254740991,9007199254740992]", [9007199254740991, 9007199254740992]],
      ['{"a": -9223372036854775807}', { a: -9223372036854775807n }],
      ['["\\\\",18446744073709551615]', ["\\", 18446744073709551615n]],
      ['["\\" 9007199254740993",9007199254740993]', ['" 9007199254740993', 9007199254740993n]],
      ["[10000000000000000.0,0.30000000000000004,10000000000000000e1]", [1e16, 0.1 + 0.2, 1e17]],
    ];
    const events = await roundTrip(
      "integers",
      cases.map(([value]) => ({ value })),
    );
    assert.deepEqual(
      events.map((event) => event.data()),
      cases.map(([, expected]) => expected),
    );
  });

  test("a schema gets the exact integer, also from an envelope", async () => {
    const value = '{"type":"user.v1","data":{"id":9007199254740993}}';
    const contentType = "application/cloudevents+json";
    const [event] = await roundTrip("envelope", [{ value, contentType }]);
    assert(event);
    const user = (id: z.ZodType) => defineEvent("user", { schema: z.object({ id }) });
    assert.deepEqual(await event.decode(user(z.coerce.string())), { id: "9007199254740993" });
    await assert.rejects(event.decode(user(z.number())), InvalidRequestError);
  });

  test("forwarded_headers", async () => {
    const [cause] = await roundTrip("cause", [
      { type: "cause", key: "old", value: "text", headers: { tenant: "north" } },
    ]);
    assert(cause);
    const headers = Object.fromEntries(cause.headers.map(({ key, value }) => [key, value]));
    const [keyed, chosen, copy, ...retyped] = await roundTrip("effects", [
      { ...defineEvent<{ id: string }>("order", { key: "id" })({ id: "ann" }), headers },
      { type: "effect", value: {}, id: "mine", headers: { ...headers, "dead-letter-group": "g" } },
      { value: cause.value, headers },
      ...["application/cloudevents+json", "text/plain"].map((it) => ({
        type: "effect",
        value: {},
        headers: { "content-type": it },
      })),
    ]);
    assert.deepEqual(
      [keyed?.type, keyed?.attribute("partitionkey"), keyed?.header("tenant"), keyed?.data()],
      ["order.v1", "ann", "north", { id: "ann" }],
    );
    assert.notEqual(keyed?.id, cause.id);
    assert.deepEqual([chosen?.id, chosen?.attribute("partitionkey")], ["mine", undefined]);
    assert.equal(chosen?.header("dead-letter-group"), undefined);
    assert.deepEqual(copy?.headers, cause.headers);
    for (const event of retyped) assert.deepEqual([event.type, event.data()], ["effect", {}]);
    await assert.rejects(broker.client.publish("effects", { value: {}, headers }), /set type/);
  });

  test("a fingerprint is the same in every client", async () => {
    const of = async (...events: NewEvent[]) =>
      fingerprint(await Promise.all(events.map((event) => encodeEvent(event, "/source"))));
    assert.equal(await of({ value: "v" }), 756_162_100);
    const headers = { b: "", "\u{1f600}": null, "\uffff": "1", baggage: "x" };
    assert.equal(await of({ value: null, key: "k", headers }, { value: {}, type: "t" }), 241_182_287);
  });

  test("values that JavaScript has published arrive unchanged", async () => {
    const value = [2 ** 53, -(2 ** 63), 1e20, -1.5e300, " 9007199254740993", "😀".slice(0, 1)];
    const [event] = await roundTrip("similar", [{ value }]);
    assert.deepEqual(event?.data(), value);
  });
});
