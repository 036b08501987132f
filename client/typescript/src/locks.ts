// Renews a worker's locks, and sends its outcomes in batches. A lock is renewed until the broker has
// confirmed its outcome.
import { setImmediate as nextIteration, setTimeout as sleep } from "node:timers/promises";
import type { CallOptions } from "./cluster.ts";
import { HighwaterError, toError, UnavailableError } from "./errors.ts";
import {
  type QueueReceipt,
  SettleAction,
  type Settlement,
  type SettlementFailure,
} from "./generated/protocol.ts";
import type { QueueSession } from "./session.ts";
import { Standby } from "./standby.ts";
import { type Init, required } from "./wire.ts";

const OUTCOMES_PER_REQUEST_MAX = 1000;
const RESEND_DELAY_MS = 100;
/** The bounds of the time after which a renewal is also sent to the next node. */
const HEDGE_MS_MIN = 250;
const HEDGE_MS_MAX = 5000;
/** A shorter pause of the event loop is ordinary jitter. */
const STANDBY_INTERVAL_MS_MIN = 50;

export interface Outcome {
  action: SettleAction;
  reason?: string;
  delayMs?: number;
}

export const ACKNOWLEDGE: Outcome = { action: SettleAction.SETTLE_ACTION_ACKNOWLEDGE };
export const RELEASE: Outcome = { action: SettleAction.SETTLE_ACTION_RELEASE };
const EXTEND: Outcome = { action: SettleAction.SETTLE_ACTION_EXTEND };

/** The lock of one delivery. Its times are those of `performance.now()`. */
export class Lock {
  renewAt: number;
  expiresAt: number;
  /** When the latest confirmed renewal was sent. */
  renewedAt = 0;
  /** Set once the job has ended. */
  outcome: Outcome | undefined;
  /** Whether the lock was lost before the job had an outcome. */
  isLost = false;
  onLost: ((error: HighwaterError) => void) | undefined;
  /** Created on demand, because it costs more than a short job. */
  #controller: AbortController | undefined;

  constructor(
    readonly receipt: QueueReceipt,
    renewAt: number,
    expiresAt: number,
  ) {
    this.renewAt = renewAt;
    this.expiresAt = expiresAt;
  }

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  /** Whether the job's handler should have stopped. */
  get isAborted(): boolean {
    return this.#controller?.signal.aborted ?? false;
  }

  abort(reason: HighwaterError): void {
    (this.#controller ??= new AbortController()).abort(reason);
  }

  lose(why: string): void {
    if (this.outcome || this.isLost) return;
    this.isLost = true;
    const error = new HighwaterError("LOCK_LOST", `the job's lock is lost: ${why}`);
    this.abort(error);
    this.onLost?.(error);
  }
}

interface Listener {
  /** Outcomes were confirmed, or given up. */
  onSettled(): void;
  /** The broker rejected one outcome, or the standby thread failed. */
  onError(error: HighwaterError): void;
  /** The worker cannot continue. */
  onFatal(error: unknown): void;
}

export class Locks {
  readonly #session: QueueSession;
  readonly #concurrency: number;
  readonly #listener: Listener;
  readonly #held = new Set<Lock>();
  readonly #unsent: Lock[] = [];
  #isSending = false;
  #standby: Standby<Lock[]> | undefined;

  constructor(session: QueueSession, concurrency: number, listener: Listener) {
    this.#session = session;
    this.#concurrency = concurrency;
    this.#listener = listener;
  }

  /** The number of jobs that wait, run, or have an unconfirmed outcome. */
  get size(): number {
    return this.#held.size;
  }

  /** Whether a crash would cost any job a delivery. */
  get hasLive(): boolean {
    return this.#held.values().some((lock) => !lock.isLost);
  }

  /** Call it before the first job, because the thread takes time to start. */
  startStandby(): void {
    this.#standby = new Standby(this.#listener.onError);
  }

  add(receipts: QueueReceipt[], lockMs: number, lockedAt: number): Lock[] {
    const renewAt = lockedAt + this.#session.renewalMs;
    const locks = receipts.map((receipt) => new Lock(receipt, renewAt, lockedAt + lockMs));
    for (const lock of locks) this.#held.add(lock);
    if (!this.#addToStandby(locks)) this.#updateStandby();
    return locks;
  }

  settle(lock: Lock, outcome: Outcome): void {
    if (lock.outcome || !this.#held.has(lock)) return;
    lock.outcome = outcome;
    this.#unsent.push(lock);
    if (!this.#isSending) void this.#sendOutcomes();
  }

  /** Starts the renewals that are due, and marks the locks that have expired. */
  renew(now: number): void {
    for (const { locks, sentAt, failures } of this.#standby?.collect() ?? [])
      this.#recordRenewal(locks, sentAt, errorsByLock(locks, failures));
    this.#updateStandby();
    const due = [];
    for (const lock of this.#held) {
      if (now >= lock.expiresAt) lock.lose("it could not be renewed in time");
      if (now >= lock.renewAt) due.push(lock);
    }
    if (due.length > 0) void this.#extend(due, now);
  }

  /** Stops waiting for the outcomes of jobs that have lost their locks. */
  forgetLost(): void {
    for (const lock of this.#held) if (lock.isLost) this.#held.delete(lock);
  }

  /** Lets all locks expire. Releasing them would start jobs elsewhere that still run here. */
  abandon(): void {
    for (const lock of this.#held) {
      // The caller reports them together.
      lock.onLost = undefined;
      lock.lose("the worker has stopped");
    }
    this.#held.clear();
    this.#unsent.length = 0;
    this.#standby?.close();
  }

  #updateStandby(): void {
    const { endpoint, renewalMs } = this.#session;
    const intervalMs = Math.max(renewalMs / 2, STANDBY_INTERVAL_MS_MIN);
    this.#standby?.restart({ endpoint, intervalMs });
    this.#addToStandby([...this.#held].filter((lock) => lock.renewAt !== Infinity));
  }

  /** Returns false if the renewals of finished jobs have left no room. */
  #addToStandby(locks: Lock[]): boolean {
    if (locks.length === 0 || !this.#standby) return true;
    const frame = this.#session.encode([{ ...EXTEND, receipts: locks.map((it) => it.receipt) }]);
    // Each handler may block for half of the lock.
    const durationMs = (Math.min(this.#concurrency, this.#held.size) * this.#session.lockMs) / 2;
    return this.#standby.add(locks, frame, durationMs);
  }

  async #extend(locks: Lock[], sentAt: number): Promise<void> {
    const { renewalMs } = this.#session;
    // The node may be frozen or only slow, so the next renewal goes to another without cancelling this.
    const hedgeMs = Math.min(Math.max(renewalMs, HEDGE_MS_MIN), HEDGE_MS_MAX);
    const options = { failoverMs: hedgeMs / 2, deadline: sentAt + 3 * hedgeMs };
    for (const lock of locks) lock.renewAt = sentAt + hedgeMs;
    try {
      this.#recordRenewal(locks, sentAt, await this.#send(locks, () => EXTEND, options));
    } catch (error) {
      if (!(error instanceof UnavailableError)) this.#listener.onFatal(error);
    }
  }

  #recordRenewal(locks: Lock[], sentAt: number, errors: Map<Lock, HighwaterError>): void {
    const { lockMs, renewalMs } = this.#session;
    for (const lock of locks) {
      const error = errors.get(lock);
      if (error?.retriable) {
        lock.renewAt = sentAt;
      } else if (error) {
        lock.renewAt = Infinity;
        lock.lose(error.message);
      } else if (sentAt > lock.renewedAt) {
        lock.renewedAt = sentAt;
        lock.renewAt = sentAt + renewalMs;
        lock.expiresAt = sentAt + lockMs;
      }
    }
  }

  async #sendOutcomes(): Promise<void> {
    this.#isSending = true;
    await nextIteration();
    while (this.#unsent.length > 0) {
      const locks = this.#unsent.splice(0, OUTCOMES_PER_REQUEST_MAX);
      const failures = await this.#send(locks, (lock) => required(lock.outcome)).catch(
        (error: unknown) => this.#listener.onFatal(error),
      );
      let mustResend = false;
      for (const lock of locks) {
        const error = failures?.get(lock);
        if (error?.retriable) {
          this.#unsent.push(lock);
          mustResend = true;
          continue;
        }
        this.#held.delete(lock);
        // Other outcomes are also rejected if they are repeated, which is harmless.
        const isLoss =
          lock.outcome === ACKNOWLEDGE ||
          (lock.outcome !== RELEASE && performance.now() >= lock.expiresAt);
        if (error && isLoss && !lock.isLost) this.#listener.onError(error);
      }
      this.#listener.onSettled();
      if (mustResend) await sleep(RESEND_DELAY_MS);
    }
    this.#isSending = false;
  }

  /** Returns the error of each lock whose action failed. */
  async #send(
    locks: Lock[],
    outcomeOf: (lock: Lock) => Outcome,
    options?: CallOptions,
  ): Promise<Map<Lock, HighwaterError>> {
    const groups = new Map<Outcome, QueueReceipt[]>();
    for (const lock of locks) {
      const group = groups.get(outcomeOf(lock));
      if (group) group.push(lock.receipt);
      else groups.set(outcomeOf(lock), [lock.receipt]);
    }
    const settlements: Init<Settlement>[] = Array.from(groups, ([outcome, receipts]) => ({
      ...outcome,
      receipts,
    }));
    return errorsByLock(locks, await this.#session.acknowledge(settlements, options));
  }
}

function errorsByLock(locks: Lock[], failures: SettlementFailure[]): Map<Lock, HighwaterError> {
  const errors = new Map<Lock, HighwaterError>();
  if (failures.length === 0) return errors;
  const byReceipt = new Map(locks.map((lock) => [identify(lock.receipt), lock]));
  for (const failure of failures) {
    const error = toError(required(failure.error));
    for (const receipt of failure.receipts)
      errors.set(required(byReceipt.get(identify(receipt))), error);
  }
  return errors;
}

function identify({ partition, offset, deliveryId, generation }: QueueReceipt): string {
  return [partition, offset, deliveryId, generation].join();
}
