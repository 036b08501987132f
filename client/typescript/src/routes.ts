// Selects partitions. If the broker did, a retry after partitions were added could go to one that
// does not have its idempotency key.
import { randomInt } from "node:crypto";
import type { Cluster } from "./cluster.ts";
import { UnavailableError, WrongOffsetError } from "./errors.ts";

const ROUTE_AGE_MS_MAX = 30_000;

/** The identity and the partitions of a topic. */
export class Route {
  #cursor: number;
  #isSticky = false;

  constructor(
    readonly topic: string,
    readonly topicId: string,
    readonly partitions: number,
  ) {
    this.#cursor = randomInt(partitions);
  }

  /** Returns the same partition as the broker and Kafka's Java client. */
  partitionOf(key: Buffer): number {
    return (murmur2(key) & 0x7fffffff) % this.partitions;
  }

  /** Rotates once per iteration of the event loop, so that concurrent calls share a batch. */
  anyPartition(): number {
    if (!this.#isSticky && this.partitions > 1) {
      this.#cursor = (this.#cursor + 1) % this.partitions;
      this.#isSticky = true;
      setImmediate(() => (this.#isSticky = false));
    }
    return this.#cursor;
  }
}

/** A cache of the topics that the client publishes to. */
export class Routes {
  readonly #cluster: Cluster;
  readonly #routes = new Map<string, Promise<Route>>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Concurrent callers get the same promise, and so resume in the order of their calls. */
  get(topic: string): Promise<Route> {
    const cached = this.#routes.get(topic);
    if (cached) return cached;
    const route = this.#lookUp(topic);
    const forget = () => this.forget(topic, route);
    route.then(() => setTimeout(forget, ROUTE_AGE_MS_MAX).unref(), forget);
    this.#routes.set(topic, route);
    return route;
  }

  /** Drops a result of `get`, unless a newer one has replaced it. */
  forget(topic: string, route: Promise<Route>): void {
    if (this.#routes.get(topic) === route) this.#routes.delete(topic);
  }

  async #lookUp(topic: string): Promise<Route> {
    const options = { deadline: this.#cluster.deadline() };
    const describe = async () => (await this.#cluster.metadata(topic, options)).topics[0];
    let found = await describe();
    if (!found) {
      // A publish that can never be appended creates the topic, or fails with the reason why not.
      const request = { topic, partition: 0, records: [{ key: Buffer.alloc(0) }] };
      const conditions = { expectedOffset: Number.MAX_SAFE_INTEGER };
      await this.#cluster
        .call("ConditionalProducerService/Produce", { request, conditions }, options)
        .catch((error: unknown) => {
          if (!(error instanceof WrongOffsetError)) throw error;
        });
      found = await describe();
    }
    if (!found)
      throw new UnavailableError("NOT_READY", `topic '${topic}' is not known on every node yet`);
    return new Route(topic, found.id, found.partitions.length);
  }
}

/** Austin Appleby's MurmurHash2, with Kafka's seed. */
function murmur2(data: Buffer): number {
  const mix = (value: number) => Math.imul(value, 0x5bd1e995);
  const tailBytes = data.length % 4;
  const tailStart = data.length - tailBytes;
  let hash = 0x9747b28c ^ data.length;
  for (let at = 0; at < tailStart; at += 4) {
    const word = mix(data.readInt32LE(at));
    hash = mix(hash) ^ mix(word ^ (word >>> 24));
  }
  if (tailBytes > 0) hash = mix(hash ^ data.readUIntLE(tailStart, tailBytes));
  hash = mix(hash ^ (hash >>> 13));
  return hash ^ (hash >>> 15);
}
