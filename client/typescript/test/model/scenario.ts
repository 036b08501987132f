// What a run of the model does, and how a seed selects it.
import { createHash } from "node:crypto";
import { range } from "../support.ts";

/** Durations, in locks. A slow handler that waits for all blocking ones stays below the time limit. */
export const LOCKS = { slow: 1.2, block: 0.4, timeLimit: 3.5, overrun: 4, shutdown: 4, lockMax: 6 };
const BLOCKING_JOBS = 4;
/** One seed in this many hangs every slot, which the worker reports after 30 s. */
const STUCK_INTERVAL = 50;

export type Step =
  | "succeed"
  | "throw"
  | "retry"
  | "reject"
  | "postpone"
  | "slow"
  | "block"
  | "overrun"
  | "hang"
  | "fork";

export interface Task {
  number: number;
  key: string;
  id: bigint;
  text: string;
}

export interface Scenario {
  lockMs: number;
  hasLockMax: boolean;
  order: "none" | "key" | "partition";
  maxDeliveries: number;
  partitions: number;
  concurrency: number;
  prefetch: number;
  hasTimeLimit: boolean;
  isStuck: boolean;
  /** The numbers of started handlers at which the worker is replaced. */
  restarts: number[];
  /** Whether the next worker starts while the previous one is stopping. */
  isRolling: boolean;
  /** A script is what the task's handler does each time. Its last step repeats. */
  jobs: { task: Task; script: Step[] }[];
}

class Random {
  readonly seed: number;
  #draws = 0;

  constructor(seed: number) {
    this.seed = seed;
  }

  below(bound: number): number {
    const digest = createHash("sha256").update(`${this.seed}/${this.#draws++}`).digest();
    return digest.readUInt32BE() % bound;
  }

  chance(percent: number): boolean {
    return this.below(100) < percent;
  }

  choose<const T>(values: readonly T[]): T {
    return values[this.below(values.length)] as T;
  }
}

export function generate(seed: number): Scenario {
  const random = new Random(seed);
  const count = 20 + random.below(21);
  const scenario: Scenario = {
    lockMs: random.choose([500, 700]),
    hasLockMax: random.chance(50),
    order: random.choose(["none", "none", "key", "partition"]),
    maxDeliveries: random.choose([2, 3, 5]),
    partitions: 1 + random.below(3),
    concurrency: random.choose([1, 2, 4, 4, 10]),
    prefetch: random.choose([0, 5, 100]),
    hasTimeLimit: random.chance(40),
    isStuck: seed % STUCK_INTERVAL === STUCK_INTERVAL - 1,
    restarts: range(random.choose([0, 0, 1, 2]))
      .map(() => 1 + random.below(count - 1))
      .sort((a, b) => a - b),
    isRolling: random.chance(50),
    jobs: range(count).map((number) => ({ task: task(random, number), script: script(random) })),
  };
  const scripts = scenario.jobs.map((job) => job.script);
  const adjacent = (length: number) => scripts.slice(random.below(count - length)).slice(0, length);
  if (scenario.isStuck) {
    for (const script of adjacent(scenario.concurrency)) script.unshift("hang");
    const hasLockMax = scenario.hasLockMax || !scenario.hasTimeLimit;
    return { ...scenario, hasLockMax, order: "none", maxDeliveries: 10, restarts: [] };
  }

  for (const step of ["slow", "slow", "fork"] as const) random.choose(scripts).splice(-1, 1, step);
  // Adjacent jobs run together, so that their blocks add up to more than the slow one's lock.
  if (random.chance(40)) {
    for (const [index, script] of adjacent(1 + BLOCKING_JOBS).entries())
      script.splice(0, Infinity, index === 0 ? "slow" : "block");
    // A job that expires unread may have to run alone, which an endless hang would prevent.
    scenario.hasLockMax ||= !scenario.hasTimeLimit;
  }
  if (scenario.hasTimeLimit) random.choose(scripts).unshift("overrun");
  // One slot stays free. A job that hangs twice has lost two workers, and must run alone.
  const hanging = [random.choose(scripts), random.choose(scripts)];
  for (let hangs = random.below(Math.min(scenario.concurrency, 4)); hangs > 0; hangs--)
    random.choose(hanging).unshift("hang");
  return scenario;
}

function task(random: Random, number: number): Task {
  const text = range(random.below(21)).map(() => random.choose([...'a"\\\n\0é😀']));
  // A number cannot hold an odd integer of this size.
  const id = 2n ** 62n + 1000n * BigInt(random.below(2 ** 32)) + 1n;
  return { number, key: `key-${random.below(6)}`, id, text: text.join("") };
}

function script(random: Random): Step[] {
  const steps = range(random.choose([0, 0, 0, 1, 2, 4])).map(() =>
    random.choose(["throw", "retry", "postpone"]),
  );
  return [...steps, random.chance(80) ? "succeed" : random.choose(["reject", "throw"])];
}
