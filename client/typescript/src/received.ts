// Events that were read from a topic or a queue, in either CloudEvents mode or in none.
import { isUtf8 } from "node:buffer";
import { invalid, MissedEventsError } from "./errors.ts";
import { type EventType, validate } from "./events.ts";
import type { FetchedRecord } from "./generated/protocol.ts";
import { ENVELOPE_TYPE, JSON_MEDIA_TYPE, parseJson } from "./json.ts";
import { toNumber } from "./wire.ts";

/** The schema registry's wire format starts with a zero byte and a 32-bit ID. */
const SCHEMA_ID_BYTES = 5;

/** An event in a topic. */
export class ReceivedEvent {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: Date;
  readonly key: Buffer | null;
  /** `null` is a tombstone. */
  readonly value: Buffer | null;
  /** In their original order. Names may repeat. */
  readonly headers: readonly { readonly key: string; readonly value: Buffer | null }[];
  readonly #envelope: Record<string, unknown> | undefined;

  /** @internal */
  constructor(topic: string, partition: number, record: FetchedRecord) {
    this.topic = topic;
    this.partition = partition;
    this.offset = toNumber(record.offset);
    this.timestamp = new Date(toNumber(record.timestampMs));
    this.key = record.key;
    this.value = record.value;
    this.headers = record.headers;
    if (ENVELOPE_TYPE.test(this.header("content-type") ?? "")) {
      try {
        this.#envelope = Object(decodeJson(this.value)) as Record<string, unknown>;
      } catch {
        // The event then has no type, and `data` throws this error.
      }
    }
  }

  /** The CloudEvents type. */
  get type(): string | undefined {
    return this.attribute("type");
  }

  /** The CloudEvents ID, which is the same in every delivery. */
  get id(): string | undefined {
    return this.attribute("id");
  }

  /** Returns the first header with this name, as text. */
  header(name: string): string | undefined {
    return this.headers.find((header) => header.key === name)?.value?.toString();
  }

  /** Returns a CloudEvents attribute, such as `source`. */
  attribute(name: string): string | undefined {
    const value = this.#envelope ? this.#envelope[name] : this.header(`ce_${name}`);
    return typeof value === "string" ? value : undefined;
  }

  /** Returns the data as parsed JSON or, if it has another content type, as a string or a Buffer. */
  data(): unknown {
    const contentType = this.#envelope
      ? this.attribute("datacontenttype")
      : this.header("content-type");
    if (contentType === undefined || JSON_MEDIA_TYPE.test(contentType)) return this.json();
    return this.#payload((bytes) =>
      bytes && /^text\//i.test(contentType) ? bytes.toString() : bytes,
    );
  }

  /** Returns the data as parsed JSON, whatever its content type. No integer is rounded. */
  json(): unknown {
    return this.#payload(decodeJson);
  }

  /** Returns the validated data. An event without a type is assumed to have this one. */
  async decode<Input, Output>({ type, schema }: EventType<Input, Output>): Promise<Output> {
    if ((this.type ?? type) !== type)
      throw invalid(`the event has the type ${this.type}, not ${type}`);
    return schema ? validate(schema, this.json()) : (this.json() as Output);
  }

  #payload(decode: (bytes: Buffer | null) => unknown): unknown {
    if (!this.#envelope) return decode(this.value);
    const { data, data_base64: base64 } = this.#envelope;
    if (typeof base64 === "string") return decode(Buffer.from(base64, "base64"));
    return data === undefined ? decode(null) : data;
  }
}

/** A gap is an item, because a generator cannot continue after it has thrown. */
export type Item = ReceivedEvent | MissedEventsError;

/** Returns the next event, or throws the gap before it. */
export async function nextEvent(
  items: AsyncGenerator<Item, void>,
): Promise<IteratorResult<ReceivedEvent, void>> {
  const next = await items.next();
  if (next.value instanceof MissedEventsError) throw next.value;
  return next as IteratorResult<ReceivedEvent, void>;
}

function decodeJson(value: Buffer | null): unknown {
  if (!value) throw invalid("the event has no value");
  const json = value[0] === 0 ? value.subarray(SCHEMA_ID_BYTES) : value;
  if (!isUtf8(json)) throw invalid("the event is not valid UTF-8");
  return parseJson(json.toString());
}
