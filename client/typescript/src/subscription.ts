// Every event of a topic, from a stream that is resumed at its cursor on any node.
import { setTimeout as sleep } from "node:timers/promises";
import { types } from "node:util";
import { checkKeys, checkText } from "./checks.ts";
import { backoffs, type CallOptions, type Cluster } from "./cluster.ts";
import { Cursor } from "./cursor.ts";
import { closed, HighwaterError, invalid, MissedEventsError, UnavailableError } from "./errors.ts";
import type { pubsub_Delivery, pubsub_SubscribeResponse } from "./generated/protocol.ts";
import { type Item, nextEvent, ReceivedEvent } from "./received.ts";
import type { ResponseStream } from "./stream.ts";
import { required } from "./wire.ts";

const SUBSCRIBE = "PubSubService/Subscribe";
/** A node sends a response every 2 s. */
const SILENCE_MS = 6000;
const REPORT_INTERVAL_MS = 10_000;

export interface SubscribeOptions {
  /** `end`, `start`, a time, or a subscription's `cursor`. Default: `end`. */
  start?: string | Date | undefined;
  /** Makes the broker omit the events that do not match. */
  filter?: string | undefined;
  /** Closes the subscription, and makes the iterator throw the signal's reason. */
  signal?: AbortSignal | undefined;
}

/**
 * The events of all partitions of a topic, for one loop. Leaving the loop closes it. At a gap, it
 * throws `MissedEventsError` once, and another loop can continue.
 */
export class Subscription implements AsyncIterable<ReceivedEvent> {
  readonly #cluster: Cluster;
  readonly #topic: string;
  readonly #filter: string | undefined;
  readonly #signal: AbortSignal | undefined;
  readonly #closed = new AbortController();
  readonly #events = this.#iterate();
  #stream: ResponseStream<typeof SUBSCRIBE> | undefined;
  #cursor: Cursor;
  #reportAt = 0;

  /** @internal */
  constructor(cluster: Cluster, topic: string, options: SubscribeOptions, closing: AbortSignal) {
    checkText("topic", topic);
    checkKeys("the subscription's options", options, ["start", "filter", "signal"]);
    const { start = "end", filter, signal } = options;
    if (!types.isDate(start)) checkText("start", start);
    else if (Number.isNaN(start.getTime())) throw invalid("start is not a valid date");
    signal?.throwIfAborted();
    if (closing.aborted) throw closed();
    this.#cluster = cluster;
    this.#topic = topic;
    this.#filter = filter;
    this.#signal = signal;
    this.#cursor = Cursor.parse(typeof start === "string" ? start : start.toISOString());
    const close = () => this.close();
    for (const source of [signal, closing]) {
      source?.addEventListener("abort", close);
      this.#closed.signal.addEventListener("abort", () =>
        source?.removeEventListener("abort", close),
      );
    }
  }

  /**
   * A `start` that skips no unhandled event. It may repeat the last few. An event or a gap counts as
   * handled once the loop requests the next event.
   */
  get cursor(): string {
    return String(this.#cursor);
  }

  /** Ends the iteration. */
  close(): void {
    this.#closed.abort(closed());
    this.#disconnect();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve(this.close());
  }

  [Symbol.asyncIterator](): AsyncIterator<ReceivedEvent, void> {
    return {
      next: () => nextEvent(this.#events),
      // A generator would only return after the event that it is waiting for.
      return: () => {
        this.close();
        return this.#events.return().then(() => ({ done: true, value: undefined }));
      },
    };
  }

  /** @internal */
  async open(): Promise<this> {
    try {
      const response = await this.#connect({ deadline: this.#cluster.deadline() });
      this.#cursor = this.#cursor.after(response);
      return this;
    } catch (error) {
      this.close();
      this.#signal?.throwIfAborted();
      throw error;
    }
  }

  async *#iterate(): AsyncGenerator<Item, void> {
    const { signal } = this.#closed;
    try {
      for (;;) {
        const response = await this.#receive();
        const gaps = this.#cursor.newGaps(response);
        const after = this.#cursor.after(response);
        if (gaps.length > 0) {
          const next = this.#cursor.afterGaps(response);
          // A loop that ends with this error does not close the subscription.
          this.#disconnect();
          yield new MissedEventsError(this.#topic, new Map(gaps), String(next));
          this.#cursor = next;
        }
        for (const delivery of response.deliveries) {
          signal.throwIfAborted();
          yield toEvent(this.#topic, delivery);
        }
        // Only the next read gets here, so a loop that fails keeps the cursor before its event.
        this.#cursor = after;
      }
    } catch (error) {
      this.#signal?.throwIfAborted();
      if (!signal.aborted) throw error;
    } finally {
      this.close();
    }
  }

  /** Returns the next response, for which it reconnects as often as it takes. */
  async #receive(): Promise<pubsub_SubscribeResponse> {
    const { signal } = this.#closed;
    const delays = backoffs();
    for (;;) {
      signal.throwIfAborted();
      if (!this.#stream)
        await this.#connect({ deadline: Infinity, shouldRetry: (error) => this.#report(error) });
      const stream = required(this.#stream);
      try {
        return await stream.receive(SILENCE_MS);
      } catch (error) {
        if (signal.aborted || !(error instanceof UnavailableError)) throw error;
        this.#disconnect();
        this.#cluster.failOver(stream.address);
        this.#report(error);
      }
      await sleep(delays.next().value, undefined, { signal });
    }
  }

  /** Opens a stream at the cursor, and returns its first response, which has no events. */
  async #connect(retries: CallOptions): Promise<pubsub_SubscribeResponse> {
    const options = { ...retries, signal: this.#closed.signal };
    const open = { topic: this.#topic, start: this.#cursor.start, filter: this.#filter };
    await this.#cluster.metadata(this.#topic, options);
    return this.#cluster.openStream(SUBSCRIBE, { open }, options, (stream, timeoutMs) => {
      this.#stream = stream;
      return stream.receive(timeoutMs);
    });
  }

  #disconnect(): void {
    this.#stream?.close();
    this.#stream = undefined;
  }

  #report(error: HighwaterError): true {
    if (performance.now() >= this.#reportAt) {
      this.#reportAt = performance.now() + REPORT_INTERVAL_MS;
      const message = "highwater: cannot receive events of topic '%s'; retrying: %s";
      console.error(message, this.#topic, String(error));
    }
    return true;
  }
}

function toEvent(topic: string, delivery: pubsub_Delivery): ReceivedEvent {
  const { partition, offset } = required(delivery.position);
  const { key, value, type, headers: received } = required(delivery.event);
  const headers = received.map((header) => ({
    key: header.name,
    // protobufjs decodes empty bytes as an array.
    value: header.nullValue ? null : header.value.length > 0 ? header.value : Buffer.alloc(0),
  }));
  // The broker omits this header if the event was published through PubSubService.
  if (type && !headers.some((header) => header.key === "ce_type"))
    headers.push({ key: "ce_type", value: Buffer.from(type) });
  const { timestampMs } = delivery;
  return new ReceivedEvent(topic, partition, { offset, timestampMs, key, value, headers });
}
