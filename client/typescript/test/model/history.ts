// What a run of the model has observed.
import type { Step, Task } from "./scenario.ts";

/** Starts every reason that a handler gives. */
export const SCRIPTED = "scripted";

export interface Position {
  partition: number;
  offset: number;
}

/** One call of a handler. Times are those of `performance.now()`. */
export interface Attempt {
  task: Task;
  key: string | undefined;
  position: Position;
  worker: number;
  deliveryCount: number;
  step: Step;
  startedAt: number;
  endedAt: number;
  outcome?: "succeeded" | "failed" | "rejected" | "postponed";
  /** Whether the worker has reported a lost lock or the time limit. */
  isAborted: boolean;
}

export class History {
  /** By task number. */
  positions: Position[] = [];
  /** In the order of their starts. */
  readonly attempts: Attempt[] = [];
  deadLetters: { number: number; reason: string }[] = [];
  /** Whether a worker has reported that its lock expired before the broker had the outcome. */
  hasLateOutcome = false;

  attemptsOf(number: number): Attempt[] {
    return this.attempts.filter((it) => it.task.number === number);
  }

  reasonsOf(number: number): string[] {
    return this.deadLetters.filter((it) => it.number === number).map((it) => it.reason);
  }

  hasSucceeded(number: number): boolean {
    return this.attemptsOf(number).some((it) => it.outcome === "succeeded");
  }

  toString(): string {
    const lines = this.attempts.map(
      (it) =>
        `${it.startedAt.toFixed()} to ${it.endedAt.toFixed()}  worker ${it.worker}  ` +
        `job ${it.task.number}  delivery ${it.deliveryCount}  ${it.step}: ` +
        `${it.outcome}${it.isAborted ? ", aborted" : ""}`,
    );
    return [...lines, `dead letters: ${JSON.stringify(this.deadLetters)}`].join("\n");
  }
}
