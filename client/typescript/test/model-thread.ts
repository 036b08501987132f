// Runs the seeds that it is sent, and replies with the report of each failure, or `undefined`.
import { inspect } from "node:util";
import { parentPort, workerData } from "node:worker_threads";
import { check, Disturbance } from "./model/checker.ts";
import { type Addresses, Driver } from "./model/driver.ts";
import { generate } from "./model/scenario.ts";

/** A disturbed run is repeated with longer locks. That escapes a busy machine, but not a bug. */
const SLOWDOWNS = [1, 3, 9];

async function runSeed(seed: number): Promise<string | undefined> {
  const scenario = generate(seed);
  for (const slowdown of SLOWDOWNS) {
    const name = `model-${seed}-${slowdown}`;
    const driver = new Driver(workerData as Addresses, name, scenario, scenario.lockMs * slowdown);
    try {
      await driver.run();
      check(scenario, driver.history);
      return undefined;
    } catch (error) {
      if (error instanceof Disturbance && slowdown !== SLOWDOWNS.at(-1)) {
        console.log(`seed ${seed} is repeated with longer locks: ${error.message}`);
        continue;
      }
      const { jobs, ...settings } = scenario;
      const scripts = jobs.map(({ task, script }) => `${task.number} (${task.key}): ${script}`);
      const replay = `HIGHWATER_WORKER_SEEDS=${seed}..${seed + 1}`;
      return [replay, inspect(error), inspect(settings), ...scripts, driver.history].join("\n");
    }
  }
}

parentPort?.on("message", async (seed: number) => parentPort?.postMessage(await runSeed(seed)));
