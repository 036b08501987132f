// Renews locks from another thread while handlers block the event loop.
//
// Node runs all ready callbacks before the next timer or HTTP/2 write, so the blocks of concurrent
// handlers add up, and no code on their thread can send a renewal in between.
import type * as Http2 from "node:http2";
import {
  MessageChannel,
  type MessagePort,
  receiveMessageOnPort,
  Worker as Thread,
} from "node:worker_threads";
import { messageOf } from "./checks";
import type { Endpoint } from "./cluster";
import { HighwaterError } from "./errors";
import type { SettlementFailure } from "./generated/protocol";
import { decodeResponse } from "./wire";

/** Where and when the thread sends its renewals if the event loop stops. */
export interface Plan {
  endpoint: Endpoint;
  intervalMs: number;
  /** The thread gives up after this long, so that an endless loop does not keep its locks. */
  durationMs: number;
}

type Command =
  | { type: "add"; plan: Plan; id: number; frame: Uint8Array }
  | { type: "postpone"; plan: Plan }
  | { type: "clear" };

interface Reply {
  id: number;
  /** By `process.hrtime`, which threads share. */
  sentAt: bigint;
  headers: Http2.IncomingHttpHeaders;
  chunks: Uint8Array[];
}

/**
 * The thread's program. It is passed as text, because a bundler would omit a file. So it can use only
 * its parameters and globals, and no syntax for which a bundler inserts a helper: no named inner
 * function (esbuild's `keepNames`), spread or `async`.
 */
function program(http2: typeof Http2, port: MessagePort): void {
  const frames = new Map<number, Uint8Array>();
  let plan: Plan;
  let timer: NodeJS.Timeout | undefined;

  port.on("message", (command: Command) => {
    if (command.type === "add") {
      frames.set(command.id, command.frame);
    } else {
      clearInterval(timer);
      timer = undefined;
    }
    if (command.type === "clear") return frames.clear();
    plan = command.plan;
    const since = performance.now();
    timer ??= setInterval(() => {
      if (performance.now() - since >= plan.durationMs) return;
      // A failure needs no handling: the next interval tries again, and the worker reports a lost lock.
      const { url, tls, headers } = plan.endpoint;
      const session = http2.connect(url, Object.assign({}, tls)).on("error", () => undefined);
      setTimeout(() => session.destroy(), Math.max(2 * plan.intervalMs, 5000));
      frames.forEach((frame, id) => {
        const reply: Reply = { id, sentAt: process.hrtime.bigint(), headers: {}, chunks: [] };
        session
          .request(headers)
          .on("error", () => undefined)
          .on("response", (received) => Object.assign(reply.headers, received))
          .on("trailers", (received) => Object.assign(reply.headers, received))
          .on("data", (chunk: Buffer) => reply.chunks.push(chunk))
          .on("end", () => port.postMessage(reply))
          .end(frame);
      });
    }, plan.intervalMs);
  });
}

const SOURCE = `(${program})(require("node:http2"), require("node:worker_threads").workerData.port)`;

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
      this.#thread = new Thread(SOURCE, {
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

  /** The locks of the only renewal, unless there are several or none. */
  get only(): T | undefined {
    return this.#planned.size === 1 ? this.#planned.get(this.#nextId - 1) : undefined;
  }

  /** Adds an encoded Acknowledge request, which the thread repeats until `clear`. */
  add(locks: T, frame: Buffer, plan: Plan): void {
    const id = this.#nextId++;
    this.#planned.set(id, locks);
    this.#post({ type: "add", plan, id, frame });
  }

  /** Keeps the renewals, and restarts the thread's wait, because the event loop is running. */
  postpone(plan: Plan): void {
    this.#post({ type: "postpone", plan });
  }

  clear(): void {
    if (this.#planned.size > 0) this.#post({ type: "clear" });
    this.#planned.clear();
  }

  /** Returns the responses to the renewals that were sent since the last call. */
  collect(): { locks: T; sentAt: number; failures: SettlementFailure[] }[] {
    const renewals = [];
    for (let next; (next = receiveMessageOnPort(this.#port));) {
      const { id, sentAt, headers, chunks } = next.message as Reply;
      const locks = this.#planned.get(id);
      if (locks === undefined) continue;
      try {
        const body = Buffer.concat(chunks);
        const { failures } = decodeResponse("QueueService/Acknowledge", headers, body);
        const ageMs = Number(process.hrtime.bigint() - sentAt) / 1e6;
        renewals.push({ locks, sentAt: performance.now() - ageMs, failures });
      } catch {
        // The worker's own renewal is due, and reports an error that persists.
      }
    }
    return renewals;
  }

  close(): void {
    this.#port.close();
    void this.#thread?.terminate();
  }

  #post(command: Command): void {
    this.#port.postMessage(command);
  }
}
