// Starts a real broker for tests, on free ports and in a temporary directory.
import { type ChildProcess, type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Readable } from "node:stream";
import { checkKeys } from "./checks.ts";
import { Client } from "./client.ts";

const START_TIMEOUT_MS = 60_000;
const LOG_LENGTH_MAX = 64 << 10;
const LISTENERS = [
  "listen.client",
  "listen.internal",
  "listen.http",
  "kafka.listen",
  "web.listen",
  "schemas.listen",
];

export interface BrokerOptions {
  /** The broker's executable. Default: `HIGHWATER_BROKER`, or `broker` in the `PATH`. */
  program?: string;
  /** Configuration keys, as for `broker --set`. */
  config?: Readonly<Record<string, string | number | boolean>>;
}

export interface TestBroker {
  /** The address for `Client`, or for `HIGHWATER_SERVERS`. */
  readonly servers: string;
  /** The address for Kafka clients. */
  readonly kafkaServers: string | undefined;
  /** The console and the HTTP API. */
  readonly url: string | undefined;
  /** A client without TLS or credentials. */
  readonly client: Client;
  readonly dataDir: string;
  readonly pid: number;
  /** Returns the end of the broker's log. */
  log(): string;
  /** Closes `client`, kills the broker and deletes its data. */
  stop(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** Resolves once the broker is ready. It ignores the `HIGHWATER_*` settings of this process. */
export async function startBroker(options: BrokerOptions = {}): Promise<TestBroker> {
  checkKeys("the broker's options", options, ["program", "config"]);
  const program = options.program ?? (process.env.HIGHWATER_BROKER || "broker");
  const dataDir = mkdtempSync(join(tmpdir(), "highwater-"));
  const config = {
    ...Object.fromEntries(LISTENERS.map((key) => [key, "127.0.0.1:0"])),
    ...options.config,
  };
  const settings = Object.entries(config).flatMap(([key, value]) => ["--set", `${key}=${value}`]);
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(HIGHWATER_|RUST_LOG$)/.test(name)),
  );
  const child = spawn(program, ["--data-dir", dataDir, ...settings], {
    env,
    stdio: ["ignore", "ignore", "pipe"],
  });
  const kill = supervise(child, dataDir);
  let log = "";
  child.stderr
    .setEncoding("utf8")
    .on("data", (text: string) => (log = (log + text).slice(-LOG_LENGTH_MAX)));

  const ready = await readyLine(child, () => log).catch(async (error: unknown) => {
    await kill();
    throw error;
  });
  // A broker that a test has left running must not keep the process alive.
  child.unref();
  (child.stderr as Socket).unref();

  const addressOf = (listener: string) => new RegExp(`${listener} on ([^\\s,"]+)`).exec(ready)?.[1];
  const servers = addressOf("clients") as string;
  const client = new Client({ servers, env: {} });
  const stop = async () => {
    await client.close();
    await kill();
  };
  return {
    servers,
    kafkaServers: addressOf("Kafka"),
    url: addressOf("console"),
    client,
    dataDir,
    pid: child.pid as number,
    log: () => log,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * Deletes the data once the broker exits, and returns a function that kills it and waits for that.
 * Test runners kill their workers, so a shell does the cleanup: its input closes with this process.
 */
function supervise(child: ChildProcess, dataDir: string): () => Promise<void> {
  const script = 'read -r exited || { kill -9 "$1"; sleep 1; }; rm -rf "$2"';
  const shell = spawn("/bin/sh", ["-c", script, "sh", String(child.pid), dataDir], {
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  const cleanedUp = once(shell, "exit");
  shell.unref();
  child.once("close", () => shell.stdin.end("\n"));
  return async () => {
    shell.ref();
    if (child.pid !== undefined) child.kill("SIGKILL");
    await cleanedUp;
  };
}

function readyLine(
  child: ChildProcessByStdio<null, null, Readable>,
  log: () => string,
): Promise<string> {
  return new Promise((resolve, reject) => {
    const fail = (problem: string) => {
      clearTimeout(timer);
      reject(new Error(`the broker '${child.spawnfile}' ${problem}\n${log()}`.trim()));
    };
    const timer = setTimeout(fail, START_TIMEOUT_MS, `was not ready after ${START_TIMEOUT_MS} ms`);
    child.on("error", (error) =>
      fail(`cannot be started (${error.message}): set HIGHWATER_BROKER to its path`),
    );
    child.on("close", (code, signal) => fail(`exited with ${signal ?? `code ${code}`}`));
    child.stderr.on("data", function findLine() {
      const line = /ready: node .*\n/.exec(log());
      if (!line) return;
      clearTimeout(timer);
      child.stderr.off("data", findLine);
      resolve(line[0]);
    });
  });
}
