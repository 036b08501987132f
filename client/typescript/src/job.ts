// What a handler receives, and what it can throw.
import { checkKeys, toDelayMs } from "./checks.ts";
import { invalid } from "./errors.ts";
import type { QueueMessage } from "./generated/protocol.ts";
import type { Lock } from "./locks.ts";
import { ReceivedEvent } from "./received.ts";
import { required } from "./wire.ts";

const DELAY_MS_MAX = 12 * 60 * 60 * 1000;

/** One delivery of an event to a worker. */
export class Job extends ReceivedEvent {
  /** 1 for the first delivery, plus 1 for each failed one. */
  readonly deliveryCount: number;
  readonly #lock: Lock;
  #isSkipped = false;

  /** @internal */
  constructor(topic: string, message: QueueMessage, lock: Lock) {
    super(topic, lock.receipt.partition, required(message.record));
    this.deliveryCount = message.deliveryCount;
    this.#lock = lock;
  }

  /** Aborts at the time limit, if the job's lock is lost, or if the shutdown has timed out. */
  get signal(): AbortSignal {
    return this.#lock.signal;
  }

  /**
   * Lets middleware acknowledge the event by returning without calling `next`. If the handler does
   * run, its outcome applies.
   */
  skip(): void {
    this.#isSkipped = true;
  }

  /** @internal */
  get isSkipped(): boolean {
    return this.#isSkipped;
  }
}

/** Fails a delivery like any other error, but can replace the queue's backoff with up to 12 hours. */
export class Retry extends Error {
  override readonly name = "Retry";
  readonly delayMs: number | undefined;

  constructor(reason: string, options: { delayMs?: number; cause?: unknown } = {}) {
    super(reason, options);
    checkKeys("the retry's options", options, ["delayMs", "cause"]);
    this.delayMs = toDelayMs(options.delayMs, DELAY_MS_MAX);
  }
}

/** Returns a job to the queue for up to 12 hours, without counting a failure. */
export class Postpone extends Error {
  override readonly name = "Postpone";
  readonly delayMs: number;

  constructor(options: { delayMs: number }) {
    super("the job is postponed");
    checkKeys("the postponement's options", options, ["delayMs"]);
    const delayMs = toDelayMs(options.delayMs, DELAY_MS_MAX);
    if (delayMs === undefined) throw invalid("Postpone needs delayMs");
    this.delayMs = delayMs;
  }
}

/** Fails a job without further deliveries. By default it becomes a dead letter. */
export class Reject extends Error {
  override readonly name = "Reject";
}

/**
 * Returns the outcome that all errors of an `AggregateError`, as from `Promise.any`, agree on, or
 * else `thrown` itself. The longest delay suits all of them.
 */
export function unwrapAggregate(thrown: unknown): unknown {
  const leaves: unknown[] = [];
  // Iterating over a set also visits what is added meanwhile, and ends despite a cycle.
  const errors = new Set([thrown]);
  for (const error of errors) {
    if (error instanceof AggregateError && Array.isArray(error.errors) && error.errors.length > 0)
      for (const inner of error.errors) errors.add(inner);
    else leaves.push(error);
  }
  if (leaves.every((leaf) => leaf instanceof Reject)) return leaves[0] ?? thrown;
  if (leaves.every((it) => it instanceof Postpone) || leaves.every((it) => it instanceof Retry))
    return leaves.sort((a, b) => (b.delayMs ?? 0) - (a.delayMs ?? 0))[0];
  return thrown;
}
