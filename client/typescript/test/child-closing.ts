// Closes clients as soon as one of their calls has returned, while others are in flight.
import { Client } from "highwater-client";
import { range, readAll } from "./support.ts";

async function main(servers: string, topic: string): Promise<void> {
  for (const round of range(100)) {
    const client = new Client(servers);
    const controller = new AbortController();
    const { signal } = controller;
    await Promise.race(range(1 + (round % 5)).map(() => readAll(client, topic, { signal })));
    if (round % 2) controller.abort();
    await client.close();
  }
}

void main(...(process.argv.slice(2) as [string, string]));
