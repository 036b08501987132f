import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { defineEvent, InvalidRequestError, type NewEvent } from "highwater-client";
import { startBroker, type TestBroker } from "highwater-client/testing";
import { z } from "zod";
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

  test("values that JavaScript has published arrive unchanged", async () => {
    const value = [2 ** 53, -(2 ** 63), 1e20, -1.5e300, " 9007199254740993", "😀".slice(0, 1)];
    const [event] = await roundTrip("similar", [{ value }]);
    assert.deepEqual(event?.data(), value);
  });
});
