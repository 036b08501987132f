// The worker: its handlers, the outcome of a job, and signals. `Dispatcher` decides when jobs run.
import { types } from "node:util";
import { checkInteger, checkKeys, checkText, messageOf, TIMER_MS_MAX } from "./checks.ts";
import type { Client } from "./client.ts";
import { Dispatcher } from "./dispatcher.ts";
import {
  hasReason,
  HighwaterError,
  invalid,
  InvalidRequestError,
  type MissedEventsError,
} from "./errors.ts";
import { type EventType, validate } from "./events.ts";
import { SettleAction } from "./generated/protocol.ts";
import { toHealth, type WorkerHealth } from "./health.ts";
import { type Job, Postpone, Reject, Retry, unwrapAggregate } from "./job.ts";
import { ACKNOWLEDGE, type Outcome, RELEASE } from "./locks.ts";
import { callThrough, type Middleware } from "./middleware.ts";
import { QueueSession } from "./session.ts";
import { withTrace } from "./trace.ts";

/** With these limits, all of a worker's locks fit into one renewal. */
const CONCURRENCY_MAX = 5000;
const PREFETCH_MAX = 1000;
const REASON_LENGTH_MAX = 1024;
/** One Ctrl-C can arrive twice: from the terminal, and from a launcher that forwards it. */
const REPEATED_SIGNAL_MS = 1000;
const POSTPONE: Outcome = { ...RELEASE, delayMs: 5000 };

/** Returning acknowledges the job. Throwing retries it, except for `Reject` and `Postpone`. */
export type Handler<T> = (data: T, job: Job) => unknown;

export interface HandlerOptions {
  /** Replaces the worker's `timeLimitMs` for this handler. */
  timeLimitMs?: number;
}

export interface WorkerOptions {
  /** The most handlers that run at once. Default: 10. */
  concurrency?: number;
  /** The most jobs that wait for a handler. Slow handlers prefetch none. Default: 100. */
  prefetch?: number;
  /** After this long, a handler's job fails and `job.signal` aborts. Default: no limit. */
  timeLimitMs?: number;
  /** How long running jobs may take once the worker is stopping. Default: 25,000. */
  shutdownTimeoutMs?: number;
  /** The process signals that stop the worker. Default: SIGTERM and SIGINT. */
  signals?: readonly NodeJS.Signals[];
  /** Receives the errors of jobs, lost locks, and the worker's own errors. Default: `console.error`. */
  onError?: (error: unknown, job?: Job) => void;
  /** Is called if the queue has lost unfinished events. Default: `run` rejects with the error. */
  onMissedEvents?: (error: MissedEventsError) => unknown;
}

interface Registration {
  decode(job: Job): unknown;
  handler: Handler<never>;
  options: HandlerOptions;
}

/** Handles the jobs of one queue, each at least once. */
export class Worker {
  readonly #queue: string;
  readonly #options: WorkerOptions;
  readonly #session: QueueSession;
  readonly #dispatcher: Dispatcher;
  /** By event type. `undefined` is the key of `otherwise`. */
  readonly #registrations = new Map<string | undefined, Registration>();
  #chain: readonly Middleware[] = [];
  #run: Promise<void> | undefined;
  #startError: Error | undefined;

  constructor(client: Client, queue: string, options: WorkerOptions = {}) {
    checkText("queue", queue);
    checkKeys("the worker's options", options, [
      "concurrency",
      "prefetch",
      "timeLimitMs",
      "shutdownTimeoutMs",
      "signals",
      "onError",
      "onMissedEvents",
    ]);
    const { concurrency = 10, prefetch = 100, shutdownTimeoutMs = 25_000 } = options;
    checkInteger("concurrency", concurrency, 1, CONCURRENCY_MAX);
    checkInteger("prefetch", prefetch, 0, PREFETCH_MAX);
    checkInteger("shutdownTimeoutMs", shutdownTimeoutMs, 0, TIMER_MS_MAX);
    checkInteger("timeLimitMs", options.timeLimitMs, 1, TIMER_MS_MAX);
    const onError = (error: unknown, job?: Job) => this.#report(error, job);
    this.#queue = queue;
    this.#options = options;
    this.#session = new QueueSession(client.cluster, queue, onError);
    this.#dispatcher = new Dispatcher(this.#session, {
      concurrency,
      prefetch,
      shutdownTimeoutMs,
      onError,
      onMissedEvents: options.onMissedEvents,
      onFatal: (error) => this.#report(error, undefined, ", the worker is stopping"),
      handle: (job) => this.#handle(job),
      timeLimitMs: (job) => this.#timeLimitMs(job),
    });
  }

  /** Handles the events of a type. An event whose data is not valid is rejected. */
  on<Input, Output>(
    type: EventType<Input, Output>,
    handler: Handler<Output>,
    options?: HandlerOptions,
  ): this;
  /** Handles the events with exactly this CloudEvents type. The handler receives `job.data()`. */
  on(type: string, handler: Handler<unknown>, options?: HandlerOptions): this;
  on(
    type: EventType<unknown> | string,
    handler: Handler<never>,
    options: HandlerOptions = {},
  ): this {
    const name = typeof type === "function" ? type.type : type;
    checkText("an event type", name);
    const decode = (job: Job) => {
      if (typeof type === "string") return job.data();
      return type.schema ? validate(type.schema, job.json()) : job.json();
    };
    return this.#register(name, { decode, handler, options });
  }

  /** Handles the events that no other handler takes, including those without a type. */
  otherwise(handler: (job: Job) => unknown, options: HandlerOptions = {}): this {
    return this.#register(undefined, { decode: (job) => job, handler, options });
  }

  /** Wraps every job in `middleware`. The first one registered is outermost. */
  use(middleware: Middleware): this {
    if (typeof middleware !== "function") throw invalid("middleware must be a function");
    if (types.isGeneratorFunction(middleware)) throw invalid("middleware cannot be a generator");
    this.#chain = [...this.#chain, middleware];
    return this;
  }

  /** Returns the worker's condition without a request, also before and after `run`. */
  health(): WorkerHealth {
    if (this.#startError && !this.#run) return toHealth("failed", 0, this.#startError);
    return this.#dispatcher.health();
  }

  /**
   * Handles jobs until `stop` or a signal. It waits out outages, and rejects only after an error that
   * a retry cannot fix, such as a deleted queue, a revoked key or a hung handler in every slot.
   */
  async run(): Promise<void> {
    if (this.#run || this.#registrations.size === 0) {
      const error = invalid(
        this.#run
          ? "a worker can run only once"
          : "the worker has no handler: call on or otherwise first",
      );
      this.#startError = error;
      this.#report(error);
      throw error;
    }
    const { signals = ["SIGTERM", "SIGINT"] } = this.#options;
    const stop = (signal: NodeJS.Signals) => {
      this.#dispatcher.stop();
      // A later signal has its usual effect.
      setTimeout(() => process.off(signal, stop), REPEATED_SIGNAL_MS).unref();
    };
    // Not `once`: signal-exit, which execa uses, kills the process if it finds no other listener.
    for (const signal of signals) process.on(signal, stop);
    try {
      await (this.#run = this.#dispatcher.run());
    } finally {
      for (const signal of signals) process.off(signal, stop);
    }
  }

  /** Takes no more jobs, and resolves once the running ones are settled. A handler must not await it. */
  async stop(): Promise<void> {
    this.#dispatcher.stop();
    await Promise.allSettled([this.#run]);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #register(type: string | undefined, registration: Registration): this {
    if (typeof registration.handler !== "function") throw invalid("a handler must be a function");
    // Its jobs would be acknowledged without running.
    if (types.isGeneratorFunction(registration.handler))
      throw invalid("a handler cannot be a generator");
    checkKeys("the handler's options", registration.options, ["timeLimitMs"]);
    checkInteger("timeLimitMs", registration.options.timeLimitMs, 1, TIMER_MS_MAX);
    if (this.#registrations.has(type))
      throw invalid(`the worker already has a handler for ${type ?? "other events"}`);
    this.#registrations.set(type, registration);
    return this;
  }

  #find(job: Job): Registration | undefined {
    return this.#registrations.get(job.type) ?? this.#registrations.get(undefined);
  }

  #timeLimitMs(job: Job): number | undefined {
    return this.#find(job)?.options.timeLimitMs ?? this.#options.timeLimitMs;
  }

  async #handle(job: Job): Promise<Outcome> {
    const registration = this.#find(job);
    let decodingError: unknown;
    const call = async () => {
      if (!registration) {
        await this.#session.refreshFilter();
        throw noHandler(job);
      }
      let data: unknown;
      try {
        data = registration.decode(job);
        // A handler starts synchronously if it can, so that the dispatcher notices one that blocks.
        if (data instanceof Promise) data = await data;
      } catch (error) {
        decodingError = error;
        throw error;
      }
      // A wrapper hides a generator function from `#register`.
      if (types.isGeneratorObject(await registration.handler(data as never, job)))
        throw invalid("the handler returned a generator, whose body does not run");
    };
    try {
      const find = (name: string) => job.header(name) ?? job.attribute(name);
      await withTrace({ traceparent: find("traceparent"), tracestate: find("tracestate") }, () =>
        callThrough(this.#chain, job, call),
      );
      return ACKNOWLEDGE;
    } catch (thrown) {
      const error = unwrapAggregate(thrown);
      if (error instanceof Postpone) return { ...RELEASE, delayMs: error.delayMs };
      const isFinal =
        error instanceof Reject ||
        (error === decodingError && error instanceof InvalidRequestError);
      const failure = this.#fail(job, error, isFinal);
      if (registration || isFinal) return failure;
      // Retries could run out before a newer worker takes the job.
      return this.#session.dropsFailures || this.#session.isFilterWider ? POSTPONE : failure;
    }
  }

  #fail(job: Job, error: unknown, isFinal: boolean): Outcome {
    if (!followsAbort(job, error)) this.#report(error, job);
    return {
      action: isFinal ? SettleAction.SETTLE_ACTION_REJECT : SettleAction.SETTLE_ACTION_RETRY,
      reason: messageOf(error).slice(0, REASON_LENGTH_MAX).toWellFormed(),
      delayMs: error instanceof Retry ? error.delayMs : undefined,
    };
  }

  #report(error: unknown, job?: Job, context = ""): void {
    const log = (thrown: unknown) => {
      const where = job
        ? `, job ${job.partition}@${job.offset}, delivery ${job.deliveryCount}`
        : context;
      const isExpected =
        thrown instanceof HighwaterError || thrown instanceof Retry || thrown instanceof Reject;
      console.error(
        "highwater: queue %s%s:",
        this.#queue,
        where,
        isExpected ? String(thrown) : thrown,
      );
    };
    // A callback that throws or rejects must not cost a job its outcome.
    Promise.try(this.#options.onError ?? log, error, job).catch(log);
  }
}

function noHandler({ type }: Job): HighwaterError {
  const events = type === undefined ? "without a type" : `of type ${JSON.stringify(type)}`;
  return new HighwaterError("NO_HANDLER", `no handler for events ${events}`);
}

/** Returns whether a handler's error adds nothing to the abort of its job, which was reported. */
function followsAbort({ signal }: Job, error: unknown): boolean {
  if (!signal.aborted) return false;
  const cause = (error as Error | null | undefined)?.cause;
  return (
    error === signal.reason || cause === signal.reason || hasReason(signal.reason, "TIME_LIMIT")
  );
}
