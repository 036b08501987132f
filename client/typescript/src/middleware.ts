// Calls a handler through middleware.
//
// Once a middleware has called `next`, its job can neither end before the handler nor succeed without
// it. A caught error cannot be told from one that was never awaited, so both fail the job.
import { invalid } from "./errors";
import type { Job } from "./job";

/**
 * `next` decodes the event, runs the handler, and rejects with their errors. Returning without calling
 * it acknowledges the job. An error can be replaced, but not suppressed.
 */
export type Middleware = (job: Job, next: () => Promise<void>) => unknown;

export function callThrough(
  chain: readonly Middleware[],
  job: Job,
  handler: () => Promise<void>,
): Promise<void> {
  const middleware = chain[0];
  if (!middleware) return handler();
  return callAround(middleware, job, () => callThrough(chain.slice(1), job, handler));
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
  await result;
}
