// The oracle: checks the history of a run whose queue is drained.
import { inspect, isDeepStrictEqual } from "node:util";
import { type Attempt, type History, SCRIPTED } from "./history.ts";
import type { Scenario } from "./scenario.ts";

/** The worker has broken a guarantee. */
export class Violation extends Error {}

/** A lock or a time limit has expired outside the script. A busy machine can cause that too. */
export class Disturbance extends Error {}

/** Throws a `Disturbance` only if there is no `Violation`. */
export function check(scenario: Scenario, history: History): void {
  for (const [index, attempt] of history.attempts.entries())
    checkStart(scenario, history, attempt, history.attempts.slice(0, index));
  let disturbance;
  const latest = new Map<unknown, Attempt | undefined>();
  for (const number of scenario.jobs.keys()) {
    const attempts = history.attemptsOf(number);
    const reasons = history.reasonsOf(number);
    ensure(reasons.length <= 1, number, "has several dead letters");
    const isAccountedFor = reasons.length > 0 || history.hasSucceeded(number);
    ensure(isAccountedFor, number, "was acknowledged without a successful handler");
    try {
      checkScript(scenario, history, number);
    } catch (error) {
      if (!(error instanceof Disturbance)) throw error;
      disturbance ??= error;
      continue;
    }
    const lane = laneOf(scenario, history, number);
    const previous = latest.get(lane);
    const isInOrder = !previous || attempts.every((it) => follows(it, previous));
    ensure(isInOrder, number, `overtook job ${previous?.task.number}`);
    latest.set(lane, attempts.at(-1));
  }
  if (disturbance) throw disturbance;
}

/** Returns a value that is equal for the jobs that must run in order. */
export function laneOf({ order, jobs }: Scenario, history: History, number: number): unknown {
  const partition = history.positions[number]?.partition;
  return { none: number, key: jobs[number]?.task.key, partition }[order];
}

function checkStart(scenario: Scenario, history: History, attempt: Attempt, earlier: Attempt[]) {
  const { number } = attempt.task;
  const task = scenario.jobs[number]?.task;
  const published = [task, task?.key, history.positions[number]];
  const received = [attempt.task, attempt.key, attempt.position];
  const isIntact = isDeepStrictEqual(received, published);
  ensure(isIntact, number, `arrived as ${inspect(received)}, not as ${inspect(published)}`);
  const running = earlier.filter(
    (it) => it.worker === attempt.worker && it.endedAt > attempt.startedAt,
  );
  ensure(running.length < scenario.concurrency, number, "exceeded the concurrency");
}

/** Checks that each delivery, and the job's end, follow from the attempts before. */
function checkScript(scenario: Scenario, history: History, number: number) {
  const attempts = history.attemptsOf(number);
  const [reason] = history.reasonsOf(number);
  let failures = 0;
  // Only a handler's failure is certain to exhaust a job. A lock that expires unread may not.
  const exhausting: Attempt[] = [];
  for (const [index, attempt] of attempts.entries()) {
    if (mayExpireUnread(history, attempts[index - 1], attempt))
      failures = Math.max(failures, attempt.deliveryCount - 1);
    if (attempt.isAborted && !outlastsItsJob(attempt))
      throw new Disturbance(`job ${number} was aborted in the step ${attempt.step}`);
    if (attempt.deliveryCount > failures + 1)
      throw new Disturbance(`job ${number} lost a delivery that no handler failed`);
    ensure(attempt.deliveryCount === failures + 1, number, "has an uncounted failure");
    if (attempt.outcome === "failed" && ++failures >= scenario.maxDeliveries)
      exhausting.push(attempt);
  }

  const last = attempts.at(-1);
  const isExhausted = exhausting.length > 0;
  const isLastAborted = isExhausted && last && outlastsItsJob(last);
  const hasExpired = reason !== undefined && !reason.includes(SCRIPTED);
  if (hasExpired && !isLastAborted && !mayExpireUnread(history, last))
    throw new Disturbance(`job ${number} became a dead letter: ${reason}`);
  for (const [index, attempt] of attempts.entries()) {
    const previous = attempts[index - 1];
    if (!previous) continue;
    ensure(mayRepeat(previous), number, `ran again after it ${previous.outcome}`);
    if (!follows(attempt, previous)) {
      const Problem = attempt.deliveryCount > previous.deliveryCount ? Disturbance : Violation;
      throw new Problem(`job ${number} ran twice at once, and no lost lock was reported`);
    }
  }
  if (isExhausted && exhausting[0] !== last) {
    // The broker takes a late failure for a crash, which earns extra deliveries.
    const Problem = history.hasLateOutcome ? Disturbance : Violation;
    throw new Problem(`job ${number} exceeded maxDeliveries`);
  }
  const isDead = isExhausted || hasExpired || last?.outcome === "rejected";
  ensure((reason !== undefined) === isDead, number, `has the wrong dead letter: ${reason}`);
}

/**
 * Returns whether handlers blocked the event loop between two attempts of a job. A response then
 * stays in its socket, and no thread can renew the locks in it.
 */
function mayExpireUnread(history: History, previous?: Attempt, next?: Attempt): boolean {
  if (previous && !mayRepeat(previous)) return false;
  const [from, to] = [previous?.endedAt ?? 0, next?.startedAt ?? Infinity];
  return history.attempts.some((it) => it.step === "block" && from < it.endedAt && it.endedAt < to);
}

function mayRepeat({ outcome }: Attempt): boolean {
  return outcome === "failed" || outcome === "postponed";
}

function outlastsItsJob({ step, outcome }: Attempt): boolean {
  return (step === "hang" || step === "overrun") && outcome === "failed";
}

function follows(attempt: Attempt, previous: Attempt): boolean {
  return previous.isAborted || previous.endedAt <= attempt.startedAt;
}

function ensure(holds: boolean, number: number, violation: string): void {
  if (!holds) throw new Violation(`job ${number} ${violation}`);
}
