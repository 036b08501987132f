// What the tests share. Their snake_case names are the scenarios of client/scenarios.md.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import * as http2 from "node:http2";
import { type AddressInfo, createServer, type Server } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import type { Client, QueueOptions, ReadOptions, ReceivedEvent } from "highwater-client";

export const run = promisify(execFile);
export const range = (length: number) => Array.from({ length }, (_, index) => index);
export const texts = (events: ReceivedEvent[]) => events.map((event) => String(event.value));

export async function until(condition: () => unknown): Promise<void> {
  const deadline = performance.now() + 60_000;
  while (!(await condition())) {
    assert(performance.now() < deadline, `timed out: ${condition.toString()}`);
    await sleep(20);
  }
}

/** Runs the `broker-cli` beside the broker, and returns its output. */
export async function cli(servers: string, args: string[], input = ""): Promise<string> {
  const running = run(`${process.env.HIGHWATER_BROKER ?? "broker"}-cli`, [
    "--server",
    servers,
    ...args,
  ]);
  running.child.stdin?.end(input || undefined);
  return (await running).stdout;
}

export function readAll(
  client: Client,
  topic: string,
  options?: ReadOptions,
): Promise<ReceivedEvent[]> {
  return Array.fromAsync(client.read(topic, options));
}

/** Waits for the first `count` events of a topic. */
export async function readFirst(
  client: Client,
  topic: string,
  count: number,
): Promise<ReceivedEvent[]> {
  const events = [];
  for await (const event of client.read(topic, {
    follow: true,
    signal: AbortSignal.timeout(60_000),
  })) {
    if (events.push(event) === count) break;
  }
  return events;
}

/** Creates a topic and a queue called `name`, with numbered events of the type `job`. */
export async function fillQueue(
  client: Client,
  name: string,
  jobs: number,
  options?: QueueOptions,
): Promise<void> {
  await client.declareTopic(name);
  await client.declareQueue(name, name, options);
  await client.publishMany(
    name,
    range(jobs).map((value) => ({ type: "job", value })),
  );
}

async function listen(server: Server, port = 0): Promise<string> {
  await once(server.listen(port, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Below the ports that the system assigns, so that no other test's broker takes one meanwhile. */
let nextPort = 10_000 + (process.pid % 400) * 20;

/** Returns an address that nothing listens on. */
export async function freeAddress(): Promise<string> {
  const server = createServer();
  try {
    return await listen(server, nextPort++);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
    return freeAddress();
  } finally {
    await once(server.close(), "close");
  }
}

/**
 * A gRPC proxy that drops its connection in place of each response that `isLost` selects.
 * `onRequest` may change the headers.
 */
export async function startProxy(
  target: string,
  isLost: (method: string) => boolean,
  onRequest?: (headers: http2.IncomingHttpHeaders, stream: http2.ServerHttp2Stream) => void,
) {
  const upstream = http2.connect(`http://${target}`);
  const server = http2.createServer().on("stream", (stream: http2.ServerHttp2Stream, headers) => {
    onRequest?.(headers, stream);
    const call = upstream.request(headers).on("error", () => stream.destroy());
    stream.on("error", () => call.destroy()).pipe(call);
    let trailers = {};
    call.on("trailers", (received) => (trailers = received));
    call.on("response", (response) => {
      if (isLost(headers[":path"]?.split("/")[2] ?? "")) stream.session?.destroy();
      if (stream.closed || stream.destroyed) return call.close();
      stream.respond(response, { waitForTrailers: true });
      call.pipe(stream).on("wantTrailers", () => stream.sendTrailers(trailers));
    });
  });
  return {
    servers: await listen(server),
    [Symbol.dispose]() {
      upstream.destroy();
      server.close();
    },
  };
}
