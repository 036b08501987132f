// A worker process whose jobs end only after SIGTERM: node child-worker.ts SERVERS QUEUE
import { once } from "node:events";
import { Client, Worker } from "highwater-client";

const [servers, queue = ""] = process.argv.slice(2);
const terminated = once(process, "SIGTERM");
void new Worker(new Client(servers), queue, { concurrency: 2 })
  .otherwise(async () => {
    console.log("started");
    await terminated;
  })
  .run();
// Like signal-exit, or a launcher that forwards the signal.
process.once("SIGTERM", () => process.kill(process.pid, "SIGTERM"));
