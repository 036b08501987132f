// Event types, and the encoding of events as CloudEvents in the Kafka binding's binary mode.
import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { types } from "node:util";
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { checkInteger, checkKeys, checkPartition, checkText, messageOf } from "./checks.ts";
import { invalid } from "./errors.ts";
import { ENVELOPE_TYPE, JSON_MEDIA_TYPE, parseJson } from "./json.ts";
import { currentTrace } from "./trace.ts";

/** What a CloudEvents string must not contain. */
const FORBIDDEN = /[\p{Cc}\p{Noncharacter_Code_Point}]/gu;
const JSON_TYPE = "application/json";
/** The headers that describe one event, and that the library writes for each typed one. */
const OWN_HEADERS = [
  "ce_specversion",
  "ce_id",
  "ce_source",
  "ce_type",
  "ce_time",
  "ce_partitionkey",
  "content-type",
];

/** An event to publish. */
export interface NewEvent {
  /** Bytes and strings are sent as they are, `null` is a tombstone, and anything else becomes JSON. */
  value: unknown;
  /** Events with the same key go to one partition, in order. */
  key?: string | Uint8Array | null | undefined;
  /** An event with a type keeps its own attributes, such as its ID, if these are another event's. */
  headers?: Readonly<Record<string, string | Uint8Array | null | undefined>> | undefined;
  /** Overrides the partition that the key selects. */
  partition?: number | undefined;
  /** Makes it a CloudEvent of this type, by which a worker selects the handler. */
  type?: string | undefined;
  /** The CloudEvent's ID. Default: a random one. */
  id?: string | undefined;
  /** The value's media type. Default: derived from the value. */
  contentType?: string | undefined;
  /** Validates the JSON before it is sent. */
  schema?: StandardSchemaV1 | undefined;
}

export interface EventTypeOptions<Input, Output> {
  /** A validator such as Zod's, Valibot's or ArkType's. It is given the event's parsed JSON. */
  schema?: StandardSchemaV1<Input, Output>;
  /** Increment it when existing consumers could not read the new form. Default: 1. */
  version?: number;
  /** The property that holds the key, or a function that returns the key. */
  key?: (keyof Input & string) | ((data: Input) => string | Uint8Array);
}

/** A type of JSON event. Call it to build an event, and pass it to `Worker.on` to handle one. */
export interface EventType<Input, Output = Input> {
  (data: Input): NewEvent;
  /** The CloudEvents type, such as `order.placed.v1`. */
  readonly type: string;
  readonly schema: StandardSchemaV1<Input, Output> | undefined;
}

/** Defines the event type `NAME.vVERSION`. Without a schema, its data is not checked at run time. */
export function defineEvent<Input, Output = Input>(
  name: string,
  options: EventTypeOptions<Input, Output> = {},
): EventType<Input, Output> {
  checkText("an event's name", name);
  checkKeys("the event type's options", options, ["schema", "version", "key"]);
  const { schema, version = 1, key } = options;
  checkInteger("version", version, 1);
  if (schema && !schema["~standard"]) throw invalid("schema must implement Standard Schema");
  const type = `${name}.v${version}`;
  const keyOf = (data: Input) => {
    if (typeof key !== "string") return key?.(data);
    const value = data[key];
    if (typeof value === "string" || typeof value === "number") return String(value);
    throw invalid(`the key '${key}' of ${type} must be a string or a number`);
  };
  const build = (data: Input) => ({
    type,
    schema,
    key: keyOf(data),
    value: toJson(data),
    contentType: JSON_TYPE,
  });
  return Object.assign(build, { type, schema });
}

/** Returns the validator's output, in a promise only if the validator is asynchronous. */
export function validate<T>(schema: StandardSchemaV1<unknown, T>, data: unknown): T | Promise<T> {
  const unwrap = (result: StandardSchemaV1.Result<T>) => {
    if (!result.issues) return result.value;
    const problems = Array.from(result.issues, ({ path = [], message }) => {
      const names = Array.from(path, (segment) =>
        String(typeof segment === "object" ? segment.key : segment),
      );
      return names.length > 0 ? `${names.join(".")}: ${message}` : message;
    });
    throw invalid(`the event does not match its schema: ${problems.join("; ")}`, result.issues);
  };
  const result = schema["~standard"].validate(data);
  return result instanceof Promise ? result.then(unwrap) : unwrap(result);
}

function toJson(value: unknown): string {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (error) {
    throw invalid(`the event cannot be encoded as JSON: ${messageOf(error)}`, error);
  }
  if (text === undefined) throw invalid("the event has no value; use null for a tombstone");
  if (text === "{}") checkPlain("value", value);
  return text;
}

/** Rejects a promise, a `Map`, `Headers` and the like, whose contents are not properties. */
function checkPlain(what: string, value: unknown): void {
  const kind = Object.prototype.toString.call(value).slice("[object ".length, -1);
  if (kind !== "Object") throw invalid(`${kind} cannot be an event's ${what}; use a plain object`);
}

/** A record as it is sent. It shares no memory with the caller's event. */
export interface EncodedEvent {
  key: Buffer | null;
  value: Buffer | null;
  headers: { key: string; value: Buffer | null }[];
  partition: number | undefined;
  /** The headers that the library has given a new value for this call. */
  generated: string[];
}

/** Encodes and validates an event. Only an asynchronous validator makes the result a promise. */
export function encodeEvent(event: NewEvent, source: string): EncodedEvent | Promise<EncodedEvent> {
  checkKeys("an event", event, [
    "value",
    "key",
    "headers",
    "partition",
    "type",
    "id",
    "contentType",
    "schema",
  ]);
  checkPartition(event.partition);
  const isJson = event.value !== null && typeof event.value !== "string" && !isBinary(event.value);
  const value = toBytes("value", isJson ? toJson(event.value) : event.value);
  const key = toBytes("key", event.key ?? null);
  if (event.headers) checkPlain("headers", event.headers);
  const given = new Map<string, Buffer | null>();
  for (const [name, text] of Object.entries(event.headers ?? {}))
    if (text !== undefined) given.set(name.toWellFormed(), toBytes(`header '${name}'`, text));
  let contentType = event.contentType ?? (isJson ? JSON_TYPE : undefined);
  if (event.type !== undefined) {
    dropForeignAttributes(given, event, contentType);
  } else if (given.has("ce_type") && event.value !== null && !isBinary(event.value)) {
    throw invalid(
      "the header ce_type would give this event the type and ID of another; set type, remove the ce_ headers, or publish the other event's bytes to copy it",
    );
  }
  const headers = Array.from(given, ([name, bytes]) => ({ key: name, value: bytes }));
  const add = (name: string, text: string | undefined) => {
    if (text && !given.has(name)) headers.push({ key: name, value: Buffer.from(text) });
  };

  const generated: string[] = [];
  if (event.type !== undefined) {
    if (event.id === undefined && !given.has("ce_id")) generated.push("ce_id");
    if (!given.has("ce_time")) generated.push("ce_time");
    add("ce_specversion", "1.0");
    add("ce_id", event.id === undefined ? randomId() : toAttribute("id", event.id));
    add("ce_source", source);
    add("ce_type", toAttribute("type", event.type));
    add("ce_time", new Date().toISOString());
    if (key && isUtf8(key) && key.toString().search(FORBIDDEN) < 0)
      add("ce_partitionkey", key.toString());
    contentType ??= typeof event.value === "string" ? "text/plain" : "application/octet-stream";
  } else if (event.id !== undefined) {
    throw invalid("an event with an id needs a type");
  }
  add("content-type", contentType);
  const trace = given.has("traceparent") ? undefined : currentTrace();
  add("traceparent", trace?.traceparent);
  add("tracestate", trace?.tracestate);

  const encoded = { key, value, headers, partition: event.partition, generated };
  // Validate what a consumer will parse: JSON changes dates, maps and NaN.
  const checked = event.schema && validate(event.schema, parseJson(String(value)));
  return checked instanceof Promise ? checked.then(() => encoded) : encoded;
}

/** Drops what describes the event that `headers` were copied from, or contradicts `event`. */
function dropForeignAttributes(
  headers: Map<string, Buffer | null>,
  event: NewEvent,
  contentType: string | undefined,
): void {
  // Other readers would take the event for a redriven copy, and skip it.
  for (const name of headers.keys()) if (name.startsWith("dead-letter-")) headers.delete(name);
  const givenType = String(headers.get("content-type"));
  if (headers.has("ce_type") || headers.has("ce_specversion") || ENVELOPE_TYPE.test(givenType))
    for (const name of OWN_HEADERS) headers.delete(name);
  if (event.id !== undefined) headers.delete("ce_id");
  const isRefinement = contentType === JSON_TYPE && JSON_MEDIA_TYPE.test(givenType);
  if (contentType !== undefined && !isRefinement) headers.delete("content-type");
}

export function randomId(): string {
  return randomUUID().replaceAll("-", "");
}

function toAttribute(name: string, text: string): string {
  checkText(name, text);
  return text.replace(FORBIDDEN, encodeURIComponent);
}

function isBinary(value: unknown): boolean {
  return ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);
}

function toBytes(what: string, value: unknown): Buffer | null {
  if (value === null) return null;
  if (typeof value === "string" || types.isUint8Array(value)) return Buffer.from(value);
  throw invalid(`an event's ${what} must be a string or a Uint8Array`);
}
