// Reads a topic's partitions with unary fetches.
import { checkInteger, checkKeys, checkPartition, checkText } from "./checks.ts";
import type { Cluster } from "./cluster.ts";
import { hasReason, invalid, MissedEventsError } from "./errors.ts";
import { type Item, ReceivedEvent } from "./received.ts";
import { required, type Response, toNumber } from "./wire.ts";

const FOLLOW_WAIT_MS = 5000;
/** Several idle partitions are polled in turn, and share this wait. */
const ROUND_WAIT_MS = 500;
const WAIT_MS_MIN = 20;
const METADATA_AGE_MS_MAX = 5000;
/** Where a batch's header has the distance from its base offset to its last. */
const LAST_OFFSET_DELTA_AT = 23;

export interface ReadOptions {
  /** Default: all partitions. */
  partition?: number;
  /** The first event to read. A number needs a single partition. Default: `start`. */
  offset?: number | "start" | "end";
  /** Whether to wait for new events, instead of stopping where the partitions ended at first. */
  follow?: boolean;
  /** Makes the broker omit the events that do not match, as in a queue. */
  filter?: string;
  /** Makes the iterator throw the signal's reason. */
  signal?: AbortSignal;
}

interface Partition {
  readonly number: number;
  offset: number | "start";
  readonly end: number;
}

/**
 * One call of `read`.
 * @internal
 */
export class Reader {
  readonly #cluster: Cluster;
  readonly #topic: string;
  readonly #options: ReadOptions;
  #topicId: string | undefined;

  constructor(cluster: Cluster, topic: string, options: ReadOptions) {
    this.#cluster = cluster;
    this.#topic = topic;
    this.#options = options;
  }

  async *items(): AsyncGenerator<Item, void> {
    const options = this.#options;
    checkText("topic", this.#topic);
    checkKeys("the read's options", options, ["partition", "offset", "follow", "filter", "signal"]);
    const { partition, offset = "start", follow = false } = options;
    checkPartition(partition);
    const isNamed = offset === "start" || offset === "end";
    if (!isNamed) checkInteger("offset", offset, 0);

    const count = await this.#partitionCount();
    const numbers = partition === undefined ? Array(count).keys().toArray() : [partition];
    if (!isNamed && numbers.length > 1)
      throw invalid(`topic '${this.#topic}' has ${count} partitions, so an offset needs one`);
    const partitions: Partition[] = [];
    for (const number of numbers) {
      const end = toNumber((await this.#fetch(number, "end")).nextOffset);
      partitions.push({ number, offset: offset === "end" ? end : offset, end: follow ? Infinity : end });
    }
    if (follow) return yield* this.#follow(partitions);
    for (const it of partitions) {
      do yield* this.#page(it);
      while (it.offset === "start" || it.offset < it.end);
    }
  }

  async *#follow(partitions: Partition[]): AsyncGenerator<Item, never> {
    const mayGrow = this.#options.partition === undefined;
    let countedAt = performance.now();
    let waitMs = 0;
    for (;;) {
      let isIdle = true;
      for (const it of partitions) {
        const { offset } = it;
        yield* this.#page(it, waitMs);
        isIdle &&= it.offset === offset;
      }
      if (mayGrow && performance.now() >= countedAt + METADATA_AGE_MS_MAX) {
        const count = await this.#partitionCount();
        while (partitions.length < count)
          partitions.push({ number: partitions.length, offset: 0, end: Infinity });
        countedAt = performance.now();
      }
      if (partitions.length === 1) waitMs = FOLLOW_WAIT_MS;
      else waitMs = isIdle ? Math.max(Math.floor(ROUND_WAIT_MS / partitions.length), WAIT_MS_MIN) : 0;
    }
  }

  async #partitionCount(): Promise<number> {
    const { signal } = this.#options;
    const [known] = (await this.#cluster.metadata(this.#topic, { signal })).topics;
    if (known) return known.partitions.length;
    // This node may not know a new topic yet. Get waits for it, or returns the right error.
    const { topic } = await this.#cluster.call("TopicService/Get", { name: this.#topic }, { signal });
    return required(topic).partitions.length;
  }

  /** Yields a partition's next events and gaps, and moves its offset after them. */
  async *#page(partition: Partition, waitMs = 0): AsyncGenerator<Item, void> {
    const { number, offset, end } = partition;
    const gapUpTo = (next: number) => new MissedEventsError(this.#topic, new Map([[number, next]]));
    let page;
    try {
      page = await this.#fetch(number, offset, waitMs);
    } catch (error) {
      if (!hasReason(error, "OFFSET_OUT_OF_RANGE") || offset === "start") throw error;
      const logStart = Number(error.metadata.log_start_offset ?? 0);
      if (offset >= logStart) throw error;
      partition.offset = logStart;
      return yield gapUpTo(logStart);
    }
    partition.offset = toNumber(page.nextOffset);
    const items = page.records.map((record): [number, Item] => [
      toNumber(record.offset),
      new ReceivedEvent(this.#topic, number, record),
    ]);
    // Beside records, a batch stands for events that were lost to damage.
    for (const batch of page.batches) {
      const base = Number(batch.readBigInt64BE());
      items.push([base, gapUpTo(base + batch.readInt32BE(LAST_OFFSET_DELTA_AT) + 1)]);
    }
    for (const [at, item] of items.sort(([a], [b]) => a - b)) {
      this.#options.signal?.throwIfAborted();
      if (at < end) yield item;
    }
  }

  async #fetch(
    partition: number,
    offset: number | "start" | "end",
    waitMs = 0,
  ): Promise<Response<"ConsumerService/Fetch">> {
    const { filter, signal } = this.#options;
    const position = typeof offset === "number" ? { offset } : { [offset]: {} };
    const fetch = { topic: this.#topic, topicId: this.#topicId, partition, position, waitMsMax: waitMs };
    const response = filter
      ? await this.#cluster.call("FilteredConsumerService/Fetch", { fetch, filter }, { waitMs, signal })
      : await this.#cluster.call("ConsumerService/Fetch", fetch, { waitMs, signal });
    this.#topicId = response.topicId;
    return response;
  }
}
