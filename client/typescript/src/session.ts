// A worker's requests to its queue. They are retried for as long as the worker runs.
import { setMaxListeners } from "node:events";
import { hostname } from "node:os";
import type { CallOptions, Cluster, Endpoint } from "./cluster.ts";
import { type HighwaterError, MissedEventsError, toError } from "./errors.ts";
import { covers } from "./filters.ts";
import type {
  Int64,
  QueueMessage,
  QueueReceipt,
  Settlement,
  SettlementFailure,
} from "./generated/protocol.ts";
import { encodeRequest, type Init, required, toNumber } from "./wire.ts";

/**
 * Short, because a shutdown waits for the response: cancelling could strand locked jobs. It also
 * bounds how long the broker takes a worker that has become idle for busy.
 */
const RECEIVE_WAIT_MS = 1000;
const REPORT_INTERVAL_MS = 10_000;
const UNIT_MS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** A report of lost jobs. The queue repeats it until its receipts are acknowledged. */
export interface Loss {
  error: MissedEventsError;
  receipts: QueueReceipt[];
}

export interface Delivery {
  topic: string;
  messages: QueueMessage[];
  lockMs: number;
  /** Whether the only message has lost two workers, and must run alone. */
  mustDrain: boolean;
  loss: Loss | undefined;
}

export class QueueSession {
  /** The duration of a renewed lock. */
  lockMs = Infinity;
  dropsFailures = false;
  deliversOnce = false;
  /** The retriable error of the latest request, unless that succeeded. */
  outage: HighwaterError | undefined;
  readonly #cluster: Cluster;
  readonly #queue: string;
  readonly #worker: string;
  readonly #onError: (error: HighwaterError) => void;
  readonly #closed = new AbortController();
  /** Pinned, so that a worker never continues in a re-created queue. */
  #queueId: Int64 | undefined;
  /** Shows a shortened `lock` before the next refresh does. */
  #lastLockMs = Infinity;
  #filter = "";
  #reportAt = 0;

  constructor(cluster: Cluster, queue: string, onError: (error: HighwaterError) => void) {
    this.#cluster = cluster;
    this.#queue = queue;
    this.#worker = `${cluster.config.clientId}@${hostname()}:${process.pid}`;
    this.#onError = onError;
    setMaxListeners(0, this.#closed.signal);
  }

  get hasConnected(): boolean {
    return this.#queueId !== undefined;
  }

  /** Where another thread sends the result of `encode`. */
  get endpoint(): Endpoint {
    return this.#cluster.endpoint("QueueService/Acknowledge");
  }

  /** How often a lock must be renewed. */
  get renewalMs(): number {
    return Math.min(this.lockMs, this.#lastLockMs) / 3;
  }

  /** Whether the queue's filter is wider than the one that this client has declared. */
  get isFilterWider(): boolean {
    const declared = this.#cluster.declaredFilters.get(this.#queue);
    if (declared === undefined) return false;
    return covers(this.#filter, declared) && !covers(declared, this.#filter);
  }

  /** Notices a widening before the next refresh would. */
  async refreshFilter(): Promise<void> {
    if (!this.#cluster.declaredFilters.get(this.#queue) || this.isFilterWider) return;
    const request = { name: this.#queue, definitionOnly: true };
    const options = { signal: this.#closed.signal };
    try {
      const { queue } = await this.#cluster.call("QueueService/Get", request, options);
      this.#filter = required(queue).settings.filter ?? "";
    } catch {
      // The other requests report an error that persists.
    }
  }

  /** Reads the queue's settings, and discovers the nodes. */
  async refresh(stopping: AbortSignal): Promise<void> {
    const options = { ...this.#persistently(), signal: stopping };
    const response = await this.#cluster.call(
      "QueueService/Get",
      { name: this.#queue, definitionOnly: true },
      options,
    );
    const { id, topic, settings } = required(response.queue);
    this.outage = undefined;
    this.#queueId ??= id;
    this.lockMs = parseDuration(required(settings.lock));
    this.dropsFailures = settings.on_failure === "drop";
    this.deliversOnce = settings.max_deliveries === "1";
    this.#filter = settings.filter ?? "";
    await this.#cluster.metadata(topic, options);
    this.outage = undefined;
  }

  /** Locks up to `countMax` messages. `stopping` ends the retries, but not a request in flight. */
  async receive(countMax: number, isBusy: () => boolean, stopping: AbortSignal): Promise<Delivery> {
    let mustDrain = false;
    const request = {
      queue: this.#queue,
      queueId: this.#queueId,
      worker: this.#worker,
      countMax,
      waitMsMax: RECEIVE_WAIT_MS,
    };
    const response = await this.#cluster.call("QueueService/Receive", request, {
      ...this.#persistently(stopping),
      waitMs: RECEIVE_WAIT_MS,
      metadata: () => (isBusy() ? { "highwater-busy": "true" } : {}),
      onHeaders: (headers) => (mustDrain = headers["highwater-must-drain"] === "true"),
    });
    this.outage = undefined;
    const { topic, messages, lockMs, resets } = response;
    this.#lastLockMs = toNumber(lockMs);
    this.lockMs = Math.max(this.lockMs, this.#lastLockMs);
    const delivery = { topic, messages, lockMs: this.#lastLockMs, mustDrain, loss: undefined };
    if (resets.length === 0) return delivery;
    const nextOffsets = new Map(resets.map((it) => [it.partition, toNumber(it.nextOffset)]));
    const receipts = resets.map((it) => required(it.receipt));
    return { ...delivery, loss: { error: new MissedEventsError(topic, nextOffsets), receipts } };
  }

  async acknowledge(
    settlements: Init<Settlement>[],
    options?: CallOptions,
  ): Promise<SettlementFailure[]> {
    const request = { queue: this.#queue, queueId: this.#queueId, settlements };
    const response = await this.#cluster.call("QueueService/Acknowledge", request, {
      ...this.#persistently(),
      ...options,
    });
    const retriable = response.failures.find(({ error }) => error?.retriable)?.error;
    this.outage = retriable ? toError(retriable) : undefined;
    return response.failures;
  }

  /** Encodes the request of `acknowledge`, for another thread to send. */
  encode(settlements: Init<Settlement>[]): Buffer {
    const request = { queue: this.#queue, queueId: this.#queueId, settlements };
    return encodeRequest("QueueService/Acknowledge", request);
  }

  /** Cancels every request. */
  close(): void {
    this.#closed.abort();
  }

  #persistently(until?: AbortSignal): CallOptions {
    const shouldRetry = (error: HighwaterError) => {
      this.outage = error;
      if (performance.now() >= this.#reportAt) {
        this.#reportAt = performance.now() + REPORT_INTERVAL_MS;
        this.#onError(error);
      }
      return !until?.aborted;
    };
    return { deadline: Infinity, signal: this.#closed.signal, shouldRetry };
  }
}

/** Parses the broker's canonical form of a lock's duration, and returns milliseconds. */
function parseDuration(text: string): number {
  let ms = 0;
  for (const [, amount, unit = ""] of text.matchAll(/(\d+)([a-z]+)/g))
    ms += Number(amount) * required(UNIT_MS[unit]);
  return ms;
}
