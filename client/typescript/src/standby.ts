// Renews locks from another thread while handlers block the event loop.
//
// Node runs all ready callbacks before the next timer or HTTP/2 write, so the blocks of concurrent
// handlers add up, and no code on their thread can send a renewal in between.
import type { IncomingHttpHeaders } from "node:http2";
import { MessageChannel, receiveMessageOnPort, Worker as Thread } from "node:worker_threads";
import { messageOf } from "./checks";
import type { Endpoint } from "./cluster";
import { HighwaterError } from "./errors";
import type { SettlementFailure } from "./generated/protocol";
import { decodeResponse } from "./wire";

/** A renewal that the thread sends if the event loop stops. */
export interface Plan {
  endpoint: Endpoint;
  /** An encoded Acknowledge request. */
  frame: Buffer;
  intervalMs: number;
  /** The thread gives up after this long, so that an endless loop does not keep its locks. */
  durationMs: number;
}

interface Reply {
  id: number;
  /** By `process.hrtime`, which threads share. */
  sentAt: bigint;
  headers: IncomingHttpHeaders;
  body: Uint8Array;
}

/** The thread's program. It is text, because a bundler would omit a file and rewrite a function. */
const PROGRAM = `
const http2 = require("node:http2");
const { port } = require("node:worker_threads").workerData;
const frames = new Map();
let plan, timer;

port.on("message", (message) => {
  if (!message) {
    frames.clear();
    return clearInterval(timer);
  }
  plan = message;
  if (frames.size === 0) {
    const since = performance.now();
    timer = setInterval(() => performance.now() - since < plan.durationMs && renew(), plan.intervalMs);
  }
  frames.set(plan.id, plan.frame);
});

function renew() {
  // A failure needs no handling: the next interval tries again, and the worker reports a lost lock.
  const ignore = () => {};
  const { url, tls, headers } = plan.endpoint;
  const session = http2.connect(url, { ...tls }).on("error", ignore);
  setTimeout(() => session.destroy(), Math.max(2 * plan.intervalMs, 5000));
  for (const [id, frame] of frames) {
    const reply = { id, sentAt: process.hrtime.bigint(), headers: {} };
    const chunks = [];
    session
      .request(headers)
      .on("error", ignore)
      .on("response", (received) => Object.assign(reply.headers, received))
      .on("trailers", (received) => Object.assign(reply.headers, received))
      .on("data", (chunk) => chunks.push(chunk))
      .on("end", () => port.postMessage({ ...reply, body: Buffer.concat(chunks) }))
      .end(frame);
  }
}`;

/** Controls the thread. `T` identifies the locks of a renewal. */
export class Standby<T> {
  readonly #port;
  readonly #thread: Thread | undefined;
  readonly #planned = new Map<number, T>();
  #nextId = 0;

  constructor(onError: (error: HighwaterError) => void) {
    const { port1, port2: port } = new MessageChannel();
    this.#port = port1;
    const report = (cause: unknown) => {
      const message = `locks are not renewed while the event loop is blocked: ${messageOf(cause)}`;
      onError(new HighwaterError("THREAD_FAILED", message, { cause }));
    };
    try {
      // Without the process's options and environment, the thread preloads none of its modules.
      const options = { eval: true, execArgv: [], env: {} };
      this.#thread = new Thread(PROGRAM, {
        ...options,
        workerData: { port },
        transferList: [port],
      });
      this.#thread.on("error", report).unref();
    } catch (error) {
      port.close();
      report(error);
    }
  }

  /** Adds a renewal, which the thread repeats until `reset`. */
  add(locks: T, plan: Plan): void {
    const id = this.#nextId++;
    this.#planned.set(id, locks);
    this.#port.postMessage({ id, ...plan });
  }

  /** Cancels all renewals, and returns the responses to those that were sent. */
  reset(): { locks: T; sentAt: number; failures: SettlementFailure[] }[] {
    const renewals = [];
    for (let next; (next = receiveMessageOnPort(this.#port));) {
      const { id, sentAt, headers, body } = next.message as Reply;
      const locks = this.#planned.get(id);
      if (locks === undefined) continue;
      try {
        const { failures } = decodeResponse("QueueService/Acknowledge", headers, Buffer.from(body));
        const ageMs = Number(process.hrtime.bigint() - sentAt) / 1e6;
        renewals.push({ locks, sentAt: performance.now() - ageMs, failures });
      } catch {
        // The worker's own renewal is due, and reports an error that persists.
      }
    }
    if (this.#planned.size > 0) this.#port.postMessage(null);
    this.#planned.clear();
    return renewals;
  }

  close(): void {
    this.#port.close();
    void this.#thread?.terminate();
  }
}
