import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  AuthenticationError,
  Client,
  PermissionDeniedError,
  type ReceivedEvent,
  Worker,
} from "highwater-client";
import { startBroker } from "highwater-client/testing";
import { cli, fillQueue, freeAddress, range, readAll, run, texts, until } from "./support.ts";

/** Starts one node for each configuration. */
async function startCluster(...configs: Record<string, string>[]) {
  const seeds = await Promise.all(configs.map(freeAddress));
  return Promise.all(
    seeds.map((seed, index) =>
      startBroker({
        config: {
          "node.id": index + 1,
          "listen.internal": seed,
          "node.seeds": seeds.join(),
          ...configs[index],
        },
      }),
    ),
  );
}

test("failover", async (t) => {
  const nodes = await startCluster({}, {}, {});
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  const [first] = nodes;
  assert(first);
  await cli(first.servers, ["cluster", "health", "--wait", "--timeout", "60s"]);
  await using publisher = new Client(first.servers);
  await fillQueue(publisher, "jobs", 0, { lock: "1s", backoff: "1ms" });
  const handled = new Set<unknown>();
  const worker = new Worker(first.client, "jobs", { onError: () => undefined }).on("job", (value) =>
    handled.add(value),
  );
  const publish = async () => {
    for (const value of range(40)) {
      if (value === 20) {
        await until(() => handled.size > 0);
        setTimeout(() => process.kill(first.pid, "SIGKILL"));
      }
      await publisher.publish("jobs", { type: "job", value });
    }
    await until(() => handled.size === 40);
  };
  await Promise.all([worker.run(), publish().finally(() => worker.stop())]);
  assert.deepEqual(texts(await readAll(publisher, "jobs")), range(40).map(String));
});

test("subscribe leaves a frozen and a killed node", async (t) => {
  const log = t.mock.method(console, "error", () => undefined);
  const nodes = await startCluster({}, {}, {});
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  const [first, second, third] = nodes;
  assert(first && second && third);
  await cli(first.servers, ["cluster", "health", "--wait", "--timeout", "60s"]);
  await using client = new Client(nodes.map((node) => node.servers).join());
  await third.client.declareTopic("feed", { partitions: 3 });
  const events = (await client.subscribe("feed"))[Symbol.asyncIterator]();
  const batch = range(9).map((value) => ({ key: String(value), value }));
  // The sort is stable, so this also checks the order in each partition.
  const sorted = (positions: { partition: number; offset: number }[]) =>
    positions.sort((a, b) => a.partition - b.partition).map((it) => [it.partition, it.offset]);
  for (const [node, fault] of [
    [first, "SIGSTOP"],
    [second, "SIGKILL"],
  ] as const) {
    const published = await third.client.publishMany("feed", batch);
    const received = [(await events.next()).value as ReceivedEvent];
    process.kill(node.pid, fault);
    const publishing = third.client.publishMany("feed", batch);
    while (received.length < 18) received.push((await events.next()).value as ReceivedEvent);
    assert.deepEqual(sorted(received), sorted([...published, ...(await publishing)]));
    if (fault === "SIGSTOP") process.kill(node.pid, "SIGCONT");
  }
  assert(log.mock.callCount() > 0);
});

test("an advertised address that leads to another cluster is not used", async (t) => {
  await using stranger = await startBroker();
  const nodes = await startCluster({ "listen.advertise": stranger.servers }, {}, {});
  t.after(() => Promise.all(nodes.map((node) => node.stop())));
  const [first, second] = nodes;
  assert(first && second);
  await using client = new Client(first.servers);
  await client.declareTopic("known", { replicationFactor: 3 });
  await client.publish("known", { value: "" });
  await first.stop();
  await client.publish("known", { value: "" });
  assert.equal((await readAll(second.client, "known")).length, 2);
});

test("tls_and_api_key", async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "highwater-tls-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const cert = join(directory, "cert.pem");
  const key = join(directory, "key.pem");
  const keyFile = join(directory, "api.key");
  const request = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=shop";
  const extensions = "-addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE";
  await run("openssl", [...`${request} ${extensions}`.split(" "), "-out", cert, "-keyout", key]);
  await using broker = await startBroker({
    config: { "auth.initial": "on", "tls.cert_file": cert, "tls.key_file": key },
  });
  const admin = (...args: string[]) => cli(`unix:${broker.dataDir}/admin.sock`, args);
  await admin("topic", "create", "orders");
  await admin("user", "add", "shop", "--may", "publish topic orders");
  writeFileSync(keyFile, "wrong");

  const env = {
    HIGHWATER_SERVERS: broker.servers,
    HIGHWATER_CA_FILE: cert,
    HIGHWATER_API_KEY_FILE: keyFile,
  };
  await using client = new Client({ env });
  const publish = (through: Client) => through.publish("orders", { value: "" });
  await assert.rejects(publish(client), AuthenticationError);
  const apiKey = await admin("user", "key", "add", "shop");
  await publish(new Client({ env: { ...env, HIGHWATER_API_KEY: apiKey } }));
  writeFileSync(keyFile, apiKey);
  await until(() => publish(client).catch(() => false));
  await assert.rejects(readAll(client, "orders"), PermissionDeniedError);
  await assert.rejects(publish(new Client(`https://${broker.servers}`)), {
    reason: "TLS_FAILED",
    retriable: false,
  });

  await using mutual = await startBroker({
    config: { "tls.cert_file": cert, "tls.key_file": key, "tls.client_ca_file": cert },
  });
  const identity = { HIGHWATER_CA_FILE: cert, HIGHWATER_CERT_FILE: cert, HIGHWATER_KEY_FILE: key };
  await new Client({ servers: mutual.servers, env: identity }).declareTopic("orders");
});

test("a key leaves the machine only over TLS", () => {
  const create = (servers: string, env = {}) => new Client({ servers, apiKey: "key", env });
  for (const remote of ["broker.invalid", "127.0.0.1,192.0.2.1", "localhost.invalid"]) {
    assert.throws(() => create(remote), /without TLS/);
    create(remote, { HIGHWATER_PLAIN_SECRETS: "accepted" });
  }
  for (const servers of ["localhost", "127.8.0.1", "[::1]:7420", "https://broker.invalid"]) {
    create(servers);
  }
});
