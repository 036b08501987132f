// Batches concurrent publishes. Each partition has one request in flight, which keeps the order, and
// each request has an idempotency key, which makes its retries safe.
import { randomUUID } from "node:crypto";
import { setImmediate as nextIteration } from "node:timers/promises";
import { checkInteger, checkKeys, checkText } from "./checks.ts";
import type { Cluster } from "./cluster.ts";
import {
  hasReason,
  HighwaterError,
  invalid,
  InvalidRequestError,
  UnavailableError,
  withWritten,
} from "./errors.ts";
import type { EncodedEvent } from "./events.ts";
import { fingerprint } from "./fingerprint.ts";
import type { Route, Routes } from "./routes.ts";
import { required, toNumber } from "./wire.ts";

const BATCH_BYTES_MAX = 1 << 20;
/** Above this size of unacknowledged events, further calls fail. */
const PENDING_BYTES_MAX = 256 << 20;
/** Estimates, which also limit the number of small records in a batch. */
const RECORD_OVERHEAD_BYTES = 128;
const HEADER_OVERHEAD_BYTES = 16;
/** A batch has one deadline, so it only merges calls that began at most this far apart. */
const DEADLINE_SPREAD_MS_MAX = 500;

/** The position of a durably stored event. */
export interface Published {
  partition: number;
  offset: number;
  /** Whether the partition already had the caller's idempotency key. */
  duplicate: boolean;
}

/** A writer's claim of a name in one partition. */
export interface Fence {
  name: string;
  partition: number;
  epoch: number;
  /** Every event of an earlier holder is below this offset. */
  nextOffset: number;
}

/** With any condition, a call's events for one partition are written together or not at all. */
export interface Conditions {
  /** The offset that the first event must get, or the call fails with `WrongOffsetError`. */
  expectedOffset?: number | undefined;
  /** A claim that must still be the newest, or the call fails with `FencedError`. */
  fence?: Fence | undefined;
  /**
   * Makes a repeated call, even from another process, return the original positions. If its events
   * differ, it fails with `AlreadyExistsError` and the reason `ID_REUSED`.
   */
  idempotencyKey?: string | undefined;
  /** Makes a call with a used `idempotencyKey` a duplicate even if its events differ. */
  firstWins?: boolean | undefined;
}

/** Events of one call that are sent to one partition in one request. */
interface Chunk {
  partition: number;
  records: EncodedEvent[];
  /** The position of each record in the call. */
  indexes: number[];
  bytes: number;
}

interface Pending {
  chunk: Chunk;
  conditions: Conditions;
  deadline: number;
  resolve(offset: number, duplicate: boolean): void;
  reject(error: unknown): void;
}

type Batch = [Pending, ...Pending[]];

/** @internal */
export class Publisher {
  readonly #cluster: Cluster;
  readonly #routes: Routes;
  /** The chunks that wait for each partition. An entry exists while `#drain` runs for it. */
  readonly #waiting = new Map<string, Pending[]>();
  #pendingBytes = 0;

  constructor(cluster: Cluster, routes: Routes) {
    this.#cluster = cluster;
    this.#routes = routes;
  }

  async publish(
    topic: string,
    records: EncodedEvent[],
    conditions: Conditions,
  ): Promise<Published[]> {
    checkConditions(conditions, records.length);
    conditions = { ...conditions }; // The caller may reuse the object.
    if (this.#pendingBytes > PENDING_BYTES_MAX) {
      throw new UnavailableError(
        "OVERLOADED",
        `over ${PENDING_BYTES_MAX >> 20} MiB of events are unacknowledged: await earlier calls`,
      );
    }
    const deadline = this.#cluster.deadline();
    const bytes = records.reduce((sum, record) => sum + sizeOf(record), 0);
    this.#pendingBytes += bytes;
    try {
      for (let isRetry = false; ; isRetry = true) {
        const lookup = this.#routes.get(topic);
        const route = await lookup;
        try {
          return await this.#publishTo(route, records, conditions, deadline);
        } catch (error) {
          if (!hasReason(error, "TOPIC_ID_MISMATCH", "UNKNOWN_TOPIC")) throw error;
          this.#routes.forget(topic, lookup);
          // An offset or a fence means nothing in a re-created topic.
          if (isRetry || error.mayHaveBeenWritten || needsOnePartition(conditions)) throw error;
        }
      }
    } finally {
      this.#pendingBytes -= bytes;
    }
  }

  async #publishTo(
    route: Route,
    records: EncodedEvent[],
    conditions: Conditions,
    deadline: number,
  ): Promise<Published[]> {
    const published = new Array<Published>(records.length);
    const errors: unknown[] = [];
    const chunks = split(route, records, conditions);
    const send = (chunk: Chunk) =>
      new Promise<void>((done) => {
        const resolve = (offset: number, duplicate: boolean) => {
          for (const index of chunk.indexes)
            published[index] = { partition: chunk.partition, offset: offset++, duplicate };
          done();
        };
        const reject = (error: unknown) => {
          errors.push(error);
          done();
        };
        this.#enqueue(route, { chunk, conditions, deadline, resolve, reject });
      });
    for (const sent of chunks.map(send)) await sent;
    if (errors.length === 0) return published;
    const unwritten = errors.filter(
      (error) => error instanceof HighwaterError && !error.mayHaveBeenWritten,
    );
    throw errors[0] instanceof HighwaterError
      ? withWritten(errors[0], unwritten.length < chunks.length)
      : errors[0];
  }

  #enqueue(route: Route, pending: Pending): void {
    const key = `${route.topicId}/${pending.chunk.partition}`;
    const waiting = this.#waiting.get(key);
    if (waiting) waiting.push(pending);
    else void this.#drain(route, key, [pending]);
  }

  async #drain(route: Route, key: string, waiting: Pending[]): Promise<void> {
    this.#waiting.set(key, waiting);
    while (waiting.length > 0) {
      await nextIteration();
      await this.#send(route, takeBatch(waiting as Batch));
    }
    this.#waiting.delete(key);
  }

  async #send(route: Route, batch: Batch): Promise<void> {
    const { topic, topicId } = route;
    const [{ chunk, conditions, deadline }] = batch;
    const { expectedOffset, fence, idempotencyKey, firstWins } = conditions;
    const records = batch.flatMap((pending) => pending.chunk.records);
    const request = {
      topicId,
      request: { topic, partition: chunk.partition, records },
      conditions: {
        expectedOffset,
        fence,
        idempotencyKey: idempotencyKey ?? randomUUID(),
        fingerprint: idempotencyKey === undefined || firstWins ? undefined : fingerprint(records),
      },
    };
    try {
      const { acks } = await this.#cluster.call("ConditionalProducerService/Produce", request, {
        deadline,
        isWrite: true,
      });
      const { baseOffset, duplicate } = required(acks[0]);
      let offset = toNumber(baseOffset);
      for (const pending of batch) {
        pending.resolve(offset, duplicate && idempotencyKey !== undefined);
        offset += pending.chunk.records.length;
      }
    } catch (error) {
      if (batch.length > 1 && error instanceof InvalidRequestError && !error.mayHaveBeenWritten) {
        // Bisect, so that an invalid event fails only its own call.
        await this.#send(route, batch.slice(0, batch.length >> 1) as Batch);
        await this.#send(route, batch.slice(batch.length >> 1) as Batch);
      } else {
        for (const pending of batch) pending.reject(error);
      }
    }
  }
}

function checkConditions(conditions: Conditions, events: number): void {
  checkKeys("the conditions", conditions, ["expectedOffset", "fence", "idempotencyKey", "firstWins"]);
  checkInteger("expectedOffset", conditions.expectedOffset, 0);
  if (conditions.idempotencyKey !== undefined)
    checkText("idempotencyKey", conditions.idempotencyKey);
  else if (conditions.firstWins) throw invalid("firstWins needs an idempotencyKey");
  if (conditions.fence !== undefined && typeof conditions.fence?.epoch !== "number")
    throw invalid("fence must be a result of claimFence");
  if (events === 0 && needsOnePartition(conditions))
    throw invalid("an expected offset or a fence needs at least one event");
}

function needsOnePartition({ expectedOffset, fence }: Conditions): boolean {
  return expectedOffset !== undefined || fence !== undefined;
}

function isConditional(conditions: Conditions): boolean {
  return needsOnePartition(conditions) || conditions.idempotencyKey !== undefined;
}

function sizeOf({ key, value, headers }: EncodedEvent): number {
  let bytes = RECORD_OVERHEAD_BYTES + (key?.length ?? 0) + (value?.length ?? 0);
  for (const header of headers)
    bytes += HEADER_OVERHEAD_BYTES + header.key.length + (header.value?.length ?? 0);
  return bytes;
}

/** Returns the partition for events that have neither a key nor a partition. */
function defaultPartition(
  route: Route,
  selected: (number | undefined)[],
  conditions: Conditions,
): number {
  if (needsOnePartition(conditions)) {
    const [only, other] = new Set(
      [conditions.fence?.partition, ...selected].filter((partition) => partition !== undefined),
    );
    if (other !== undefined) {
      throw new InvalidRequestError(
        "SEVERAL_PARTITIONS",
        `an expected offset or a fence applies to one partition, not to ${only} and ${other}`,
      );
    }
    if (only !== undefined) return only;
    if (route.partitions > 1) {
      throw invalid(
        `topic '${route.topic}' has ${route.partitions} partitions, so an expected offset needs a partition or a key`,
      );
    }
  }
  return conditions.idempotencyKey === undefined
    ? route.anyPartition()
    : route.partitionOf(Buffer.from(conditions.idempotencyKey));
}

function split(route: Route, records: EncodedEvent[], conditions: Conditions): Chunk[] {
  const selected = records.map(
    ({ partition, key }) => partition ?? (key ? route.partitionOf(key) : undefined),
  );
  const fallback = defaultPartition(route, selected, conditions);
  const bytesMax = isConditional(conditions) ? Infinity : BATCH_BYTES_MAX;
  const chunks: Chunk[] = [];
  const open = new Map<number, Chunk>();
  records.forEach((record, index) => {
    const partition = selected[index] ?? fallback;
    const bytes = sizeOf(record);
    let chunk = open.get(partition);
    if (!chunk || chunk.bytes + bytes > bytesMax) {
      chunk = { partition, records: [], indexes: [], bytes: 0 };
      open.set(partition, chunk);
      chunks.push(chunk);
    }
    chunk.records.push(record);
    chunk.indexes.push(index);
    chunk.bytes += bytes;
  });
  return chunks;
}

/** Removes the first chunk, and those after it that can share its request. */
function takeBatch(waiting: Batch): Batch {
  let bytes = 0;
  const end = waiting.findIndex(({ chunk, conditions, deadline }) => {
    bytes += chunk.bytes;
    return (
      isConditional(conditions) ||
      bytes > BATCH_BYTES_MAX ||
      deadline > waiting[0].deadline + DEADLINE_SPREAD_MS_MAX
    );
  });
  return waiting.splice(0, end < 0 ? waiting.length : Math.max(end, 1)) as Batch;
}
