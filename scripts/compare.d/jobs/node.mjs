// The Node side of the comparison of job queues. Prints the jobs and the seconds as JSON.
//
//   node node.mjs highwater|bullmq publish HOST:PORT NAME CONCURRENCY SECONDS
//   node node.mjs highwater|bullmq work HOST:PORT NAME CONCURRENCY COUNT
//   node node.mjs highwater fail HOST:PORT NAME CONCURRENCY COUNT
const [system, phase, address, name, ...numbers] = process.argv.slice(2);
const [concurrency, limit] = numbers.map(Number);
const data = { payload: "x".repeat(1010) };

// Each side loads only its own library, because the process's memory is measured.
const systems = {
  async highwater() {
    const library = await import("../../../client/typescript/dist/index.js");
    const { Client, Worker } = library;
    const client = new Client(address);
    return {
      library,
      publish: () => client.publish(name, { type: "job.v1", value: data }),
      worker: (handler) => new Worker(client, name, { concurrency }).on("job.v1", handler),
      close: () => client.close(),
    };
  },
  async bullmq() {
    const { Queue, Worker } = await import("bullmq");
    const [host, port] = address.split(":");
    const connection = { host, port: Number(port) };
    const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
    await queue.waitUntilReady();
    return {
      publish: () => queue.add("job.v1", data),
      worker(handler) {
        const worker = new Worker(name, handler, { connection, concurrency, autorun: false });
        return { run: () => worker.run(), stop: () => worker.close() };
      },
      close: () => queue.close(),
    };
  },
};

const secondsSince = (time) => (performance.now() - time) / 1000;

const phases = {
  async publish(side) {
    const startedAt = performance.now();
    let jobs = 0;
    const publishUntilDone = async () => {
      for (; secondsSince(startedAt) < limit; jobs++) await side.publish();
    };
    await Promise.all(Array.from({ length: concurrency }, publishUntilDone));
    return { jobs, seconds: secondsSince(startedAt) };
  },
  // Timed from the first handler call to the last, without the start and the shutdown.
  async work(side) {
    let jobs = 0;
    let startedAt, seconds, stopped;
    const worker = side.worker(async () => {
      startedAt ??= performance.now();
      if (++jobs !== limit) return;
      seconds = secondsSince(startedAt);
      stopped = worker.stop();
    });
    await worker.run();
    await stopped;
    return { jobs: limit, seconds };
  },
  async fail(side) {
    const { Postpone, Reject, Retry } = side.library;
    const startedAt = performance.now();
    const residentMib = [];
    let [calls, jobs] = [0, 0];
    const worker = side.worker(async () => {
      const turn = calls++ % 20;
      if (turn === 0) throw new Error("failed");
      if (turn === 1) throw new Retry("failed", { delayMs: 10 });
      if (turn === 2) throw new Postpone({ delayMs: 10 });
      if (++jobs === Math.floor(limit / 5) || jobs === limit)
        residentMib.push(process.memoryUsage.rss() / 2 ** 20);
      if (jobs === limit) void worker.stop();
      if (turn === 3) throw new Reject("failed");
    });
    await worker.run();
    return { jobs, seconds: secondsSince(startedAt), resident_mib: residentMib };
  },
};

const side = await systems[system]();
console.log(JSON.stringify(await phases[phase](side)));
await side.close();
