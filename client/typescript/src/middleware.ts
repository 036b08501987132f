// Calls a handler through middleware.
//
// A job succeeds only if its handler has returned, or a middleware has called `Job.skip` instead. Once
// a middleware has called `next`, its job cannot end before the handler. A caught error cannot be told
// from one that was never awaited, so both fail the job.
import { invalid } from "./errors.ts";
import type { Job } from "./job.ts";

/**
 * `next` decodes the event, runs the handler, and rejects with their errors. Returning without
 * calling it fails the job, unless the middleware has called `job.skip()`. An error can be replaced,
 * but not suppressed.
 */
export type Middleware = (job: Job, next: () => Promise<void>) => unknown;

/** Runs `handler` inside `chain`, whose first middleware is the outermost. */
export function callThrough(
  chain: readonly Middleware[],
  job: Job,
  handler: () => Promise<void>,
): Promise<void> {
  const [outermost] = chain;
  if (!outermost) return handler();
  return callAround(outermost, job, () => callThrough(chain.slice(1), job, handler));
}

async function callAround(
  middleware: Middleware,
  job: Job,
  rest: () => Promise<void>,
): Promise<void> {
  let isAllowed = true;
  let result: Promise<void> | undefined;
  let ended: Promise<void> | undefined;
  try {
    await middleware(job, () => {
      if (!isAllowed) throw invalid("middleware can call next only once, before it returns");
      isAllowed = false;
      result = rest();
      // A rejection that the middleware does not await would otherwise end the process.
      ended = result.catch(() => undefined);
      return result;
    });
  } finally {
    isAllowed = false;
    await ended;
  }
  if (result) return result;
  if (!job.isSkipped)
    throw invalid(
      "the middleware returned without running the handler; call next() and await it, or call job.skip() to acknowledge the event without it",
    );
}
