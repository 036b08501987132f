// Runs a scenario against a broker, and checks that it makes progress.
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Client, HighwaterError, Worker } from "highwater-client";
import { readAll } from "../support.ts";
import { Disturbance, laneOf, Violation } from "./checker.ts";
import { Handlers, POLL_MS } from "./handlers.ts";
import { History } from "./history.ts";
import { LOCKS, type Scenario, type Task } from "./scenario.ts";

const TIMEOUT_MS = 60_000;
const TYPE = "task.v1";

export interface Addresses {
  servers: string;
  url: string | undefined;
}

interface Instance {
  worker: Worker;
  hasEnded: boolean;
  error?: unknown;
}

/** One run, with its own topic and queue called `name`. */
export class Driver {
  readonly broker: Addresses;
  readonly name: string;
  readonly scenario: Scenario;
  readonly lockMs: number;
  readonly history = new History();
  readonly #client: Client;
  readonly #handlers: Handlers;
  readonly #instances: Instance[] = [];

  constructor(broker: Addresses, name: string, scenario: Scenario, lockMs: number) {
    this.broker = broker;
    this.name = name;
    this.scenario = scenario;
    this.lockMs = lockMs;
    this.#client = new Client({ servers: broker.servers, env: {} });
    this.#handlers = new Handlers(scenario, lockMs, this.history);
  }

  async run(): Promise<void> {
    try {
      await this.#publish();
      const last = await this.#replaceWorkers(this.#startWorker());
      await this.#waitDuringHangs();
      this.#handlers.areHangsReleased = true;
      await this.#until("the queue is drained", () => this.#isDrained());
      void last.worker.stop();
      await this.#until("every worker and handler has returned", () => this.#hasEnded());
      await this.#readDeadLetters();
      const failed = this.#instances.slice(this.scenario.isStuck ? 1 : 0).find((it) => it.error);
      if (failed) throw new Violation("a worker has failed", { cause: failed.error });
    } finally {
      this.#handlers.areHangsReleased = true;
      for (const { worker } of this.#instances) void worker.stop();
      await this.#client.close();
    }
  }

  async #publish(): Promise<void> {
    const { partitions, order, hasLockMax, maxDeliveries, jobs } = this.scenario;
    await this.#client.declareTopic(this.name, { partitions });
    await this.#client.declareQueue(this.name, this.name, {
      order,
      lock: `${this.lockMs}ms`,
      lockMax: hasLockMax ? `${LOCKS.lockMax * this.lockMs}ms` : "12h",
      maxDeliveries,
      backoff: "10ms",
      backoffMax: "40ms",
    });
    const events = jobs.map(({ task: { id, ...rest } }) => ({
      type: TYPE,
      key: rest.key,
      // As another language would write a 64-bit ID.
      value: `{"id":${id},${JSON.stringify(rest).slice(1)}`,
      contentType: "application/json",
    }));
    const published = await this.#client.publishMany(this.name, events);
    this.history.positions = published.map(({ partition, offset }) => ({ partition, offset }));
  }

  #startWorker(): Instance {
    const { concurrency, prefetch, hasTimeLimit } = this.scenario;
    const number = this.#instances.length;
    const worker = new Worker(this.#client, this.name, {
      concurrency,
      prefetch,
      shutdownTimeoutMs: LOCKS.shutdown * this.lockMs,
      timeLimitMs: hasTimeLimit ? LOCKS.timeLimit * this.lockMs : undefined,
      onError: (error, job) => this.#handlers.onError(error, job),
    }).on(TYPE, (task, job) => this.#handlers.handle(number, task as Task, job));
    const instance: Instance = { worker, hasEnded: false };
    this.#instances.push(instance);
    void worker
      .run()
      .catch((error: unknown) => (instance.error = error))
      .finally(() => (instance.hasEnded = true));
    return instance;
  }

  /** Returns the last worker. */
  async #replaceWorkers(current: Instance): Promise<Instance> {
    if (this.scenario.isStuck) {
      await this.#until("the stuck worker fails", () => current.hasEnded);
      const { error } = current;
      if (!(error instanceof HighwaterError && error.reason === "WORKER_STUCK"))
        throw new Violation(`the stuck worker has ended with ${inspect(error)}`);
      current = this.#startWorker();
    }
    for (const attempts of this.scenario.restarts) {
      await this.#waitDuringHangs(attempts);
      void current.worker.stop();
      if (!this.scenario.isRolling)
        await this.#until("the stopped worker returns", () => current.hasEnded);
      current = this.#startWorker();
    }
    return current;
  }

  /** Waits until the jobs that no hang holds up have ended, or `attempts` have started. */
  async #waitDuringHangs(attempts = Infinity): Promise<void> {
    const { scenario, history } = this;
    const limitsHangs = scenario.hasTimeLimit || scenario.hasLockMax;
    const free: number[] = [];
    const heldLanes = new Set();
    for (const [number, { script }] of scenario.jobs.entries()) {
      const lane = laneOf(scenario, history, number);
      if (script.includes("hang") && !limitsHangs) heldLanes.add(lane);
      if (!heldLanes.has(lane)) free.push(number);
    }
    const haveEnded = async () => {
      if (history.attempts.length >= attempts) return true;
      await this.#readDeadLetters();
      return free.every((it) => history.hasSucceeded(it) || history.reasonsOf(it).length > 0);
    };
    const areHangsReported = () =>
      history.attempts
        .filter((it) => it.worker === this.#instances.length - 1 && it.step === "hang")
        .every((it) => it.isAborted);

    // A job that has lost its lock by accident may have to run alone, which a hang prevents.
    const Problem = heldLanes.size > 0 ? Disturbance : Violation;
    await this.#until("the jobs that no hang holds up have ended", haveEnded, Problem);
    if (limitsHangs && attempts === Infinity)
      await this.#until("every hang is reported", areHangsReported);
  }

  async #isDrained(): Promise<boolean> {
    const response = await fetch(`${this.broker.url}/v1/queues/${this.name}`);
    const { totals } = (await response.json()) as { totals: { finished: number } };
    return totals.finished === this.scenario.jobs.length;
  }

  #hasEnded(): boolean {
    const haveReturned = this.history.attempts.every((it) => it.endedAt < Infinity);
    return haveReturned && this.#instances.every((it) => it.hasEnded);
  }

  async #readDeadLetters(): Promise<void> {
    const letters = await readAll(this.#client, `${this.name}.dead-letter`);
    this.history.deadLetters = letters.map((letter) => ({
      number: (letter.json() as Task).number,
      reason: letter.header("dead-letter-reason") ?? "",
    }));
  }

  /** Polls for as long as handlers keep starting, up to a number that no script reaches. */
  async #until(what: string, condition: () => unknown, Problem = Violation): Promise<void> {
    let [attempts, deadline] = [-1, 0];
    while (!(await condition())) {
      const started = this.history.attempts.length;
      if (attempts < started && started < 20 * this.scenario.jobs.length) {
        attempts = started;
        deadline = performance.now() + TIMEOUT_MS + LOCKS.lockMax * this.lockMs;
      }
      if (performance.now() > deadline) {
        const results = this.#instances.filter((it) => it.hasEnded).map((it) => it.error);
        throw new Problem(`no progress until ${what}; workers have ended with ${inspect(results)}`);
      }
      await sleep(2 * POLL_MS);
    }
  }
}
