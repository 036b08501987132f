// Handlers that follow a scenario's scripts, and record what they do.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { HighwaterError, type Job, Postpone, Reject, Retry } from "highwater-client";
import { type Attempt, type History, SCRIPTED } from "./history.ts";
import { LOCKS, type Scenario, type Step, type Task } from "./scenario.ts";

export const POLL_MS = 50;
const CHILD_LIFETIME_S = 600;

export class Handlers {
  readonly scenario: Scenario;
  readonly lockMs: number;
  readonly history: History;
  areHangsReleased = false;
  readonly #attempts = new Map<Job | undefined, Attempt>();

  constructor(scenario: Scenario, lockMs: number, history: History) {
    this.scenario = scenario;
    this.lockMs = lockMs;
    this.history = history;
  }

  async handle(worker: number, task: Task, job: Job): Promise<void> {
    const script = this.scenario.jobs[task.number]?.script ?? [];
    const step = (script[this.history.attemptsOf(task.number).length] ?? script.at(-1)) as Step;
    const attempt: Attempt = {
      task,
      key: job.key?.toString(),
      position: { partition: job.partition, offset: job.offset },
      worker,
      deliveryCount: job.deliveryCount,
      step,
      startedAt: performance.now(),
      endedAt: Infinity,
      isAborted: false,
    };
    this.history.attempts.push(attempt);
    this.#attempts.set(job, attempt);
    try {
      await this.#perform(attempt, job);
      // The worker must ignore that an overrunning handler returns.
      attempt.outcome = step === "overrun" ? "failed" : "succeeded";
    } catch (error) {
      attempt.outcome =
        error instanceof Reject ? "rejected" : error instanceof Postpone ? "postponed" : "failed";
      throw error;
    } finally {
      attempt.isAborted ||= job.signal.aborted;
      attempt.endedAt = performance.now();
    }
  }

  onError(error: unknown, job?: Job): void {
    if (!(error instanceof HighwaterError)) return;
    const attempt = this.#attempts.get(job);
    if (attempt)
      attempt.isAborted ||= error.reason === "LOCK_LOST" || error.reason === "TIME_LIMIT";
    this.history.hasLateOutcome ||= error.reason === "STALE_RECEIPT";
  }

  async #perform({ step, task }: Attempt, job: Job): Promise<void> {
    switch (step) {
      case "succeed":
        if (task.number % 3) await sleep((task.number % 3) * 5);
        return;
      case "throw":
        throw new Error(SCRIPTED);
      case "retry":
        throw new Retry(SCRIPTED, { delayMs: 20 });
      case "reject":
        throw new Reject(SCRIPTED);
      case "postpone":
        throw new Postpone({ delayMs: 20 });
      case "slow":
      case "overrun":
        return sleep(LOCKS[step] * this.lockMs);
      case "block":
        await sleep(POLL_MS);
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LOCKS.block * this.lockMs);
        return;
      case "hang":
        while (!this.areHangsReleased) await sleep(POLL_MS);
        if (job.signal.aborted) throw new Error(SCRIPTED);
        return;
      case "fork": {
        const child = spawn("sleep", [String(CHILD_LIFETIME_S)], { stdio: "ignore" });
        child.kill();
        await once(child, "exit");
      }
    }
  }
}
