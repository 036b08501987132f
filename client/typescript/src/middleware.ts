// Calls a handler through middleware.
//
// Once a middleware has called `next`, its job can neither end before the handler nor succeed without
// it. A caught error cannot be told from one that was never awaited, so both fail the job.
//
// Returning without the call skips the job. That is a mistake if the result is work that has not
// run, or if the call comes later, from a callback or a promise chain that the middleware did not
// return.
import { setTimeout as sleep } from "node:timers/promises";
import { types } from "node:util";
import { invalid } from "./errors.ts";
import type { Job } from "./job.ts";

const LATE_CALL_WAIT_MS = 1000;

/**
 * `next` decodes the event, runs the handler, and rejects with their errors. Returning without
 * calling it acknowledges the job, unless the result is a function or a generator. An error can be
 * replaced, but not suppressed.
 */
export type Middleware = (job: Job, next: () => Promise<void>) => unknown;

/** One job's way through the chain. */
interface Run {
  readonly job: Job;
  readonly middleware: readonly Middleware[];
  readonly handler: () => Promise<void>;
  isSkipped: boolean;
}

/**
 * A worker's middleware, with the outermost first.
 *
 * Until it comes, a late call looks like a deliberate skip. So the first skipped jobs wait for one,
 * and after one, no skipped job is acknowledged. The wait is outside all middleware, which may have
 * timeouts of its own.
 */
export class Chain {
  #middleware: readonly Middleware[] = [];
  #hasLateCall = false;
  #hasWaited = false;

  add(middleware: Middleware): void {
    this.#middleware = [...this.#middleware, middleware];
  }

  async call(job: Job, handler: () => Promise<void>, timeLimitMs = Infinity): Promise<void> {
    const startedAt = performance.now();
    const run: Run = { job, middleware: this.#middleware, handler, isSkipped: false };
    await this.#callFrom(0, run);
    if (!run.isSkipped) return;
    // The wait must not make the job exceed its time limit.
    const leftMs = startedAt + timeLimitMs / 2 - performance.now();
    if (!this.#hasWaited && leftMs > 0) {
      await sleep(Math.min(leftMs, LATE_CALL_WAIT_MS));
      this.#hasWaited = true;
    }
    if (this.#hasLateCall)
      throw invalid(
        "middleware has called next after returning, so this worker skips no job; return or await the promise that calls it",
      );
  }

  #callFrom(index: number, run: Run): Promise<void> {
    const middleware = run.middleware[index];
    if (!middleware) return run.handler();
    return this.#callAround(middleware, run, () => this.#callFrom(index + 1, run));
  }

  async #callAround(middleware: Middleware, run: Run, rest: () => Promise<void>): Promise<void> {
    let isAllowed = true;
    let isSkipped = false;
    let result: Promise<void> | undefined;
    let ended: Promise<void> | undefined;
    try {
      const returned = await middleware(run.job, () => {
        this.#hasLateCall ||= isSkipped;
        if (!isAllowed) throw invalid("middleware can call next only once, before it returns");
        isAllowed = false;
        result = rest();
        // A rejection that the middleware does not await would otherwise end the process.
        ended = result.catch(() => undefined);
        return result;
      });
      if (isAllowed) {
        if (typeof returned === "function" || types.isGeneratorObject(returned))
          throw invalid(
            "the middleware returned a function or generator without calling next(); call it, or return nothing to skip the job",
          );
        isSkipped = run.isSkipped = true;
      }
    } finally {
      isAllowed = false;
      await ended;
    }
    await result;
  }
}
