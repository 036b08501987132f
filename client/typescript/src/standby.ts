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
import { messageOf, TIMER_MS_MAX } from "./checks.ts";
import type { Endpoint } from "./cluster.ts";
import { HighwaterError } from "./errors.ts";
import type { SettlementFailure } from "./generated/protocol.ts";
import { decodeResponse } from "./wire.ts";

/** Holds the renewals of all the locks that a worker can have. */
const FRAME_BYTES_MAX = 1 << 20;

/** Where, and how often, the thread sends its renewals if the event loop stops. */
export interface Plan {
  endpoint: Endpoint;
  intervalMs: number;
}

/** Memory that both threads use. Posting every renewal would wake the thread, and slow the worker. */
interface Shared {
  /** The renewals. Each has its ID and its length in four bytes each, and then its request. */
  frames: Uint8Array;
  /** Three words: how often `frames` was cleared, its bytes in use, and the duration of `add`. */
  state: Int32Array;
}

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
function program(http2: typeof Http2, data: Shared & { port: MessagePort }): void {
  const { port, frames, state } = data;
  let timer: NodeJS.Timeout | undefined;

  port.on("message", ({ endpoint, intervalMs }: Plan) => {
    const since = performance.now();
    clearInterval(timer);
    timer = setInterval(() => {
      const clearings = Atomics.load(state, 0);
      const copy = Buffer.from(frames.slice(0, Atomics.load(state, 1)));
      const isTorn = Atomics.load(state, 0) !== clearings;
      if (isTorn || !copy.length || performance.now() - since >= Atomics.load(state, 2)) return;
      // A failure needs no handling: the next interval tries again, and the worker reports a lost lock.
      const { url, tls, headers } = endpoint;
      const session = http2.connect(url, Object.assign({}, tls)).on("error", () => undefined);
      setTimeout(() => session.destroy(), Math.max(2 * intervalMs, 5000));
      for (let at = 0; at < copy.length; at += 8 + copy.readUInt32LE(at + 4)) {
        const id = copy.readUInt32LE(at);
        const frame = copy.subarray(at + 8, at + 8 + copy.readUInt32LE(at + 4));
        const reply: Reply = { id, sentAt: process.hrtime.bigint(), headers: {}, chunks: [] };
        session
          .request(headers)
          .on("error", () => undefined)
          .on("response", (received) => Object.assign(reply.headers, received))
          .on("trailers", (received) => Object.assign(reply.headers, received))
          .on("data", (chunk: Buffer) => reply.chunks.push(chunk))
          .on("end", () => port.postMessage(reply))
          .end(frame);
      }
    }, intervalMs);
  });
}

const SOURCE = `(${program})(require("node:http2"), require("node:worker_threads").workerData)`;

/** Controls the thread. `T` identifies the locks of a renewal. */
export class Standby<T> {
  readonly #port;
  readonly #thread: Thread | undefined;
  readonly #planned = new Map<number, T>();
  readonly #frames = Buffer.from(new SharedArrayBuffer(FRAME_BYTES_MAX));
  readonly #state = new Int32Array(new SharedArrayBuffer(3 * Int32Array.BYTES_PER_ELEMENT));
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
        workerData: { port, frames: this.#frames, state: this.#state },
        transferList: [port],
      });
      this.#thread.on("error", report).unref();
    } catch (error) {
      port.close();
      report(error);
    }
  }

  /**
   * Adds an encoded Acknowledge request, which the thread repeats until `restart`. It gives up after
   * `durationMs`, so that an endless loop does not keep its locks. Returns false if there is no room.
   */
  add(locks: T, frame: Buffer, durationMs: number): boolean {
    const at = Atomics.load(this.#state, 1);
    if (at + 8 + frame.length > FRAME_BYTES_MAX) return false;
    const id = this.#nextId++ >>> 0;
    this.#planned.set(id, locks);
    this.#frames.writeUInt32LE(id, at);
    this.#frames.writeUInt32LE(frame.length, at + 4);
    frame.copy(this.#frames, at + 8);
    Atomics.store(this.#state, 2, Math.min(durationMs, TIMER_MS_MAX));
    Atomics.store(this.#state, 1, at + 8 + frame.length);
    return true;
  }

  /** Drops the renewals, and restarts the thread's wait, because the event loop is running. */
  restart(plan: Plan): void {
    Atomics.store(this.#state, 1, 0);
    Atomics.add(this.#state, 0, 1);
    this.#planned.clear();
    this.#port.postMessage(plan);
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
}
