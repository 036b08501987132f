// A worker's flow control: how many jobs it takes, when they start, and how it shuts down.
import { setImmediate as nextIteration, setTimeout as sleep } from "node:timers/promises";
import { types } from "node:util";
import { HighwaterError, invalid, type MissedEventsError, UnavailableError } from "./errors.ts";
import { SettleAction } from "./generated/protocol.ts";
import { toHealth, type WorkerHealth } from "./health.ts";
import { Job } from "./job.ts";
import { ACKNOWLEDGE, type Lock, Locks, type Outcome, RELEASE } from "./locks.ts";
import type { Loss, QueueSession } from "./session.ts";
import { required } from "./wire.ts";

/** The worker prefetches as many jobs as it has started and finished in this time. */
const PREFETCH_WINDOW_MS = 100;
/** A job that has waited this long for a handler is released to other workers. */
const WAITING_MS_MAX = 1000;
/** The longest that a suspect runs alone. A shorter lock replaces it. */
const SUSPECT_WINDOW_MS_MAX = 30_000;
/** The worker fails once aborted handlers have held every slot for this long while connected. */
const STUCK_MS_MAX = 30_000;
const UNCONFIRMED_MAX = 1000;
/** After handlers have held the event loop for this long, I/O and timers run before the next one. */
const TIME_SLICE_MS = 10;
const TICK_MS_MIN = 10;
const TICK_MS_MAX = 250;
const REFRESH_INTERVAL_MS = 30_000;

interface Options {
  concurrency: number;
  prefetch: number;
  shutdownTimeoutMs: number;
  /** Never rejects. */
  handle(job: Job): Promise<Outcome>;
  timeLimitMs(job: Job): number | undefined;
  onError(error: unknown, job?: Job): void;
  onMissedEvents: ((error: MissedEventsError) => unknown) | undefined;
  /** Receives the error with which `run` will reject. */
  onFatal(error: unknown): void;
}

interface Waiting {
  job: Job;
  lock: Lock;
  startBy: number;
}

export class Dispatcher {
  readonly #session: QueueSession;
  readonly #options: Options;
  readonly #fatalLosses: Loss[] = [];
  readonly #locks: Locks;
  readonly #stopping = new AbortController();
  #waiting: Waiting[] = [];
  /** The jobs whose handlers have not returned. Each takes a slot, even after it was aborted. */
  readonly #running = new Set<Lock>();
  /** Since when aborted handlers have held every slot. */
  #stuckSince: number | undefined;
  /** The times of the last two ticks. The event loop has read its sockets in between. */
  #ticks: [number, number] = [0, 0];
  /** When the last `prefetch` finished jobs had started. */
  readonly #recentStarts: number[] = [];
  #sliceEndsAt: number | undefined;
  #ticker: NodeJS.Timeout | undefined;
  #shutdownTimer: NodeJS.Timeout | undefined;
  #failure: unknown;
  #hasStarted = false;
  #hasEnded = false;
  /** Resumes `run`, which is the only caller of `#until`. */
  #wake: (() => void) | undefined;

  constructor(session: QueueSession, options: Options) {
    this.#session = session;
    this.#options = options;
    this.#locks = new Locks(session, options.concurrency, {
      onSettled: () => this.#wake?.(),
      onError: options.onError,
      onFatal: (error) => this.#fail(error),
    });
  }

  async run(): Promise<void> {
    this.#hasStarted = true;
    this.#locks.startStandby();
    try {
      await this.#session.refresh(this.#stopping.signal);
      this.#keepRefreshing().catch((error: unknown) => this.#fail(error));
      this.#tick();
      while (!this.#isStopping) await this.#receive();
    } catch (error) {
      this.#fail(error);
    }
    await this.#until(() => this.#locks.size === 0);
    if (!this.#hasEnded) this.#settleFatalLosses();
    await this.#until(() => this.#locks.size === 0);
    this.#end();
    if (this.#failure) throw this.#failure;
  }

  stop(): void {
    if (this.#isStopping) return;
    this.#stopping.abort();
    this.#shutdownTimer = setTimeout(() => this.#end(), this.#options.shutdownTimeoutMs).unref();
    this.#releaseOverdue();
  }

  health(): WorkerHealth {
    const running = this.#running.size;
    const failure = this.#failure as Error | undefined;
    if (this.#hasEnded || (this.#isStopping && !this.#hasStarted))
      return toHealth(failure ? "failed" : "stopped", running, failure);
    if (this.#isStopping) return toHealth("stopping", running, failure);
    const { hasConnected, outage } = this.#session;
    if (!hasConnected) return toHealth("starting", running, outage);
    if (outage) return toHealth("disconnected", running, outage);
    return toHealth(this.#isStuck ? "stuck" : "running", running);
  }

  get #isStopping(): boolean {
    return this.#stopping.signal.aborted;
  }

  #fail(error: unknown): void {
    // Stopping interrupts requests and their retries.
    const isInterruption =
      error instanceof UnavailableError || (error as Error).name === "AbortError";
    if (!this.#failure && (!this.#isStopping || !isInterruption)) {
      this.#failure = error;
      this.#options.onFatal(error);
    }
    this.stop();
  }

  #end(): void {
    this.#hasEnded = true;
    if (this.#locks.size > 0) {
      const message = `the shutdown timed out; ${this.#locks.size} unsettled jobs will be delivered again when their locks expire`;
      this.#options.onError(new HighwaterError("SHUTDOWN_TIMEOUT", message));
    }
    clearTimeout(this.#ticker);
    clearTimeout(this.#shutdownTimer);
    this.#locks.abandon();
    this.#session.close();
    this.#wake?.();
  }

  async #until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => (this.#wake = resolve));
  }

  async #keepRefreshing(): Promise<never> {
    const { signal } = this.#stopping;
    for (;;) {
      await sleep(REFRESH_INTERVAL_MS, undefined, { signal });
      await this.#session.refresh(signal);
    }
  }

  #tick(): void {
    const delayMs = Math.min(Math.max(this.#session.renewalMs / 4, TICK_MS_MIN), TICK_MS_MAX);
    this.#ticker = setTimeout(() => this.#tick(), delayMs);
    const now = performance.now();
    this.#ticks = [this.#ticks[1], now];
    this.#locks.renew(now);
    this.#failIfStuck(now);
    this.#releaseOverdue();
  }

  get #hasFreeSlot(): boolean {
    return this.#running.size < this.#options.concurrency;
  }

  get #isStuck(): boolean {
    return !this.#hasFreeSlot && [...this.#running].every((lock) => lock.isAborted);
  }

  /** Only a restart frees the slot of a handler that ignores its signal. */
  #failIfStuck(now: number): void {
    // An outage costs healthy handlers their locks, and a restart would not end it.
    if (this.#isStopping || this.#session.outage || !this.#isStuck) {
      this.#stuckSince = undefined;
      return;
    }
    this.#stuckSince ??= now;
    if (now - this.#stuckSince < STUCK_MS_MAX) return;
    const message = `every slot has been held for ${STUCK_MS_MAX / 1000} s by a handler that exceeded its time limit or lost its lock; restart the process, and make handlers stop when job.signal aborts`;
    this.#locks.forgetLost();
    this.#fail(new HighwaterError("WORKER_STUCK", message));
  }

  /** Returns the number of jobs to request. */
  #demand(): number {
    const unfinished = this.#running.size + this.#waiting.length;
    if (this.#locks.size - unfinished >= UNCONFIRMED_MAX) return 0;
    // A crash would use up the only delivery of prefetched jobs that have not started.
    if (this.#session.deliversOnce) return this.#options.concurrency - unfinished;
    const since = performance.now() - PREFETCH_WINDOW_MS;
    return (
      this.#options.concurrency + this.#recentStarts.filter((at) => at > since).length - unfinished
    );
  }

  async #receive(): Promise<void> {
    await this.#until(() => this.#isStopping || this.#demand() > 0);
    // Handlers that are about to finish make the request larger.
    await nextIteration();
    const count = this.#demand();
    if (this.#isStopping || count <= 0) return;
    const requestedAt = performance.now();
    const { topic, messages, lockMs, mustDrain, loss } = await this.#session.receive(
      count,
      () => this.#locks.hasLive,
      this.#stopping.signal,
    );
    // The response may have waited in its socket while handlers blocked the event loop.
    const lockedAt = Math.max(requestedAt, this.#ticks[0]);
    const receipts = messages.map((message) => required(message.receipt));
    const startBy = performance.now() + WAITING_MS_MAX;
    const received = this.#locks.add(receipts, lockMs, lockedAt).map((lock, index) => ({
      job: new Job(topic, required(messages[index]), lock),
      lock,
      startBy,
    }));
    if (loss) void this.#report(loss, lockMs, lockedAt);
    if (mustDrain && received.length === 1) await this.#runAlone(required(received[0]));
    else this.#enqueue(received);
  }

  async #report(loss: Loss, lockMs: number, lockedAt: number): Promise<void> {
    const { onMissedEvents } = this.#options;
    if (!onMissedEvents) {
      this.#fatalLosses.push(loss);
      return this.#fail(loss.error);
    }
    const locks = this.#locks.add(loss.receipts, lockMs, lockedAt);
    let outcome = ACKNOWLEDGE;
    try {
      if (types.isGeneratorObject(await onMissedEvents(loss.error)))
        throw invalid("onMissedEvents returned a generator, whose body does not run");
    } catch (error) {
      outcome = RELEASE;
      this.#fail(error);
    }
    for (const lock of locks) this.#locks.settle(lock, outcome);
  }

  /** Acknowledges the report that `run` is about to throw, and releases the others. */
  #settleFatalLosses(): void {
    for (const { error, receipts } of this.#fatalLosses) {
      const outcome = error === this.#failure ? ACKNOWLEDGE : RELEASE;
      for (const lock of this.#locks.add(receipts, this.#session.lockMs, performance.now()))
        this.#locks.settle(lock, outcome);
    }
  }

  #enqueue(received: Waiting[]): void {
    this.#waiting.push(...received);
    this.#releaseOverdue();
    this.#startJobs();
  }

  /**
   * Keeps a suspect, a job that may crash the process, from taking others with it. Nothing is received
   * meanwhile. The wait is bounded, because any handler can hang.
   */
  async #runAlone({ job, lock }: Waiting): Promise<void> {
    const windowMs = Math.min(this.#session.lockMs, SUSPECT_WINDOW_MS_MAX);
    const startedAt = performance.now();
    this.#enqueue([{ job, lock, startBy: startedAt + WAITING_MS_MAX }]);
    const isOver = () => performance.now() - startedAt > windowMs;
    await this.#until(() => this.#isStopping || !this.#locks.hasLive || isOver());
  }

  /** Releases a job that must not start any more, and returns whether it did. */
  #releaseIfOverdue({ lock, startBy }: Waiting, now: number): boolean {
    const isOverdue = this.#isStopping || lock.isLost || now >= Math.min(startBy, lock.expiresAt);
    if (isOverdue) this.#locks.settle(lock, RELEASE);
    return isOverdue;
  }

  #releaseOverdue(): void {
    const now = performance.now();
    this.#waiting = this.#waiting.filter((waiting) => !this.#releaseIfOverdue(waiting, now));
    this.#wake?.();
  }

  #startJobs(): void {
    while (this.#hasFreeSlot && this.#waiting.length > 0) {
      const now = performance.now();
      if (this.#sliceEndsAt === undefined) {
        this.#sliceEndsAt = now + TIME_SLICE_MS;
        setImmediate(() => {
          this.#sliceEndsAt = undefined;
          this.#startJobs();
        });
      }
      if (now > this.#sliceEndsAt) return;
      const next = this.#waiting.shift() as Waiting;
      if (!this.#releaseIfOverdue(next, now)) void this.#runJob(next, now);
    }
  }

  async #runJob({ job, lock }: Waiting, startedAt: number): Promise<void> {
    this.#running.add(lock);
    lock.onLost = (error) => this.#options.onError(error, job);
    const limitMs = this.#options.timeLimitMs(job);
    // The ticker keeps the process alive, and a hung handler must not do so after `run`.
    const timer = limitMs && setTimeout(() => this.#timeOut(job, lock, limitMs), limitMs).unref();
    const outcome = await this.#options.handle(job);
    clearTimeout(timer);
    // A handler that blocks the event loop returns before its timer can fire.
    if (limitMs && performance.now() - startedAt > limitMs) this.#timeOut(job, lock, limitMs);
    this.#locks.settle(lock, outcome);
    // The standby thread's plan keeps the lock until the next tick, and must not keep the job.
    lock.onLost = undefined;
    this.#running.delete(lock);
    this.#stuckSince = undefined;
    if (this.#recentStarts.push(startedAt) > this.#options.prefetch) this.#recentStarts.shift();
    this.#startJobs();
    this.#wake?.();
  }

  #timeOut(job: Job, lock: Lock, limitMs: number): void {
    if (lock.outcome || this.#hasEnded) return;
    const reason = `the handler exceeded its time limit of ${limitMs} ms`;
    const error = new HighwaterError("TIME_LIMIT", reason);
    this.#locks.settle(lock, { action: SettleAction.SETTLE_ACTION_RETRY, reason });
    lock.abort(error);
    this.#options.onError(error, job);
  }
}
