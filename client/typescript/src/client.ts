// The client: publishing, scheduling, reading and declarations.
import { setMaxListeners } from "node:events";
import { checkPartition, checkText } from "./checks.ts";
import { Cluster } from "./cluster.ts";
import { type ClientOptions, resolveConfig } from "./config.ts";
import { declareQueue, declareTopic, type QueueOptions, type TopicOptions } from "./declarations.ts";
import { closed } from "./errors.ts";
import { type EncodedEvent, encodeEvent, type NewEvent } from "./events.ts";
import { type Conditions, type Fence, type Published, Publisher } from "./publisher.ts";
import { Reader, type ReadOptions } from "./reader.ts";
import { nextEvent, type ReceivedEvent } from "./received.ts";
import { Routes } from "./routes.ts";
import {
  newRequestId,
  type RecurringOptions,
  recurringRequest,
  type Schedule,
  type ScheduleOptions,
  scheduleRequest,
  toSchedule,
} from "./schedules.ts";
import { type SubscribeOptions, Subscription } from "./subscription.ts";
import { type Method, type Request, required, type Response, toNumber } from "./wire.ts";

/** A client of one cluster. It connects on first use; share it within a process. */
export class Client {
  /** @internal */
  readonly cluster: Cluster;
  readonly #routes: Routes;
  readonly #publisher: Publisher;
  readonly #source: string;
  readonly #writes = new Set<Promise<unknown>>();
  readonly #closing = new AbortController();

  /** Takes options, or only the addresses. */
  constructor(options: ClientOptions | string = {}) {
    const config = resolveConfig(typeof options === "string" ? { servers: options } : options);
    this.cluster = new Cluster(config);
    this.#routes = new Routes(this.cluster);
    this.#publisher = new Publisher(this.cluster, this.#routes);
    this.#source = `/${config.clientId.split("/").filter(Boolean).map(encodeURIComponent).join("/")}`;
    setMaxListeners(0, this.#closing.signal);
  }

  /**
   * Resolves once a majority of the replicas has synced the event. Retries never duplicate it.
   * Concurrent calls are batched, and keep their order in a partition unless a validator is asynchronous.
   */
  async publish(topic: string, event: NewEvent, conditions: Conditions = {}): Promise<Published> {
    const [published] = await this.publishMany(topic, [event], conditions);
    return required(published);
  }

  /** Publishes events in order, and returns their positions. After an error, some may be stored. */
  publishMany(
    topic: string,
    events: Iterable<NewEvent>,
    conditions: Conditions = {},
  ): Promise<Published[]> {
    return this.#write(async () => {
      checkText("topic", topic);
      const records: EncodedEvent[] = [];
      for (const event of events) {
        const record = encodeEvent(event, this.#source);
        // Awaiting every record would let a later call overtake this one.
        records.push(record instanceof Promise ? await record : record);
      }
      return this.#publisher.publish(topic, records, conditions);
    });
  }

  /** Takes over a name in a partition, so that publishing with an earlier claim fails. */
  claimFence(topic: string, name: string, partition = 0): Promise<Fence> {
    return this.#write(async () => {
      checkPartition(partition);
      const claim = await this.#callFor(topic, "ConditionalProducerService/ClaimFence", {
        topic,
        name,
        partition,
      });
      return {
        name,
        partition,
        epoch: toNumber(claim.epoch),
        nextOffset: toNumber(claim.nextOffset),
      };
    });
  }

  /** Stores an event that the broker publishes once, at a time or after a delay. */
  schedule(topic: string, event: NewEvent, options: ScheduleOptions): Promise<Schedule> {
    return this.#write(async () => {
      const request = scheduleRequest(topic, await encodeEvent(event, this.#source), options);
      const { schedules } = await this.#callFor(topic, "ScheduleService/Create", request);
      return toSchedule(required(schedules[0]));
    });
  }

  /** Creates or replaces a recurring schedule. Every instance of a service may call this at its start. */
  scheduleRecurring(topic: string, event: NewEvent, options: RecurringOptions): Promise<Schedule> {
    return this.#write(async () => {
      const request = recurringRequest(topic, await encodeEvent(event, this.#source), options);
      const { schedule } = await this.#callFor(topic, "RecurringScheduleService/Declare", request);
      return toSchedule(required(schedule));
    });
  }

  /**
   * Cancels a schedule of either kind, or fails with the reason `TOO_LATE` or `UNKNOWN_SCHEDULE`.
   * Give the `topic` if several topics have a schedule with this ID.
   */
  async cancelSchedule(id: string, { topic }: { topic?: string } = {}): Promise<void> {
    checkText("id", id);
    if (topic !== undefined) checkText("topic", topic);
    await this.#write(() =>
      this.cluster.call(
        "ScheduleService/Cancel",
        { id, topic: topic ?? "", requestId: newRequestId() },
        { isWrite: true },
      ),
    );
  }

  /**
   * Reads all partitions, or only one. Each partition's events are in order. At a gap, it throws
   * `MissedEventsError` once, and another loop can continue. It fails if the topic is re-created.
   */
  read(topic: string, options: ReadOptions = {}): AsyncIterableIterator<ReceivedEvent, void> {
    const items = new Reader(this.cluster, topic, options).items();
    return {
      next: () => nextEvent(items),
      return: () => items.return().then(() => ({ done: true, value: undefined })),
      [Symbol.asyncIterator]() {
        return this;
      },
    };
  }

  /**
   * Receives the events of all partitions, and resumes by itself after any outage.
   * Resolves once the stream is open, so every event that is published afterwards is received, or
   * reported by a `MissedEventsError`.
   */
  async subscribe(topic: string, options: SubscribeOptions = {}): Promise<Subscription> {
    return new Subscription(this.cluster, topic, options, this.#closing.signal).open();
  }

  /** Creates a topic. If it exists and a given option differs, this fails with `AlreadyExistsError`. */
  declareTopic(name: string, options: TopicOptions = {}): Promise<void> {
    return this.#write(() => declareTopic(this.cluster, name, options));
  }

  /**
   * Creates a queue. If it exists and a given setting differs, this fails with `AlreadyExistsError`.
   * A `filter` may differ: a wider one replaces the queue's, and a narrower one leaves it.
   */
  declareQueue(name: string, topic: string, options: QueueOptions = {}): Promise<void> {
    return this.#write(async () => {
      await declareQueue(this.cluster, name, topic, options);
      if (options.filter !== undefined) this.cluster.declaredFilters.set(name, options.filter);
    });
  }

  /** Ends the subscriptions, waits for pending writes, and disconnects. Stop the client's workers first. */
  async close(): Promise<void> {
    this.#closing.abort();
    await Promise.allSettled(this.#writes);
    this.cluster.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Runs an operation that `close` must wait for. */
  async #write<T>(operation: () => Promise<T>): Promise<T> {
    if (this.#closing.signal.aborted) throw closed();
    const result = operation();
    this.#writes.add(result);
    try {
      return await result;
    } finally {
      this.#writes.delete(result);
    }
  }

  /** Looks up the topic before the call, which discovers the nodes to fail over to. */
  async #callFor<M extends Method>(
    topic: string,
    method: M,
    request: Request<M>,
  ): Promise<Response<M>> {
    checkText("topic", topic);
    const deadline = this.cluster.deadline();
    await this.#routes.get(topic);
    return this.cluster.call(method, request, { deadline, isWrite: true });
  }
}
