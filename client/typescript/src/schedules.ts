// The requests that create and cancel schedules.
import { randomInt } from "node:crypto";
import { types } from "node:util";
import { checkInteger, checkKeys, checkText, toDelayMs } from "./checks.ts";
import { invalid } from "./errors.ts";
import { type EncodedEvent, randomId } from "./events.ts";
import type * as protocol from "./generated/protocol.ts";
import { type Request, toNumber } from "./wire.ts";

/** When to publish an event. A schedule with the same `id` is replaced; the default is random. */
export type ScheduleOptions = { id?: string } & (
  { at: Date; delayMs?: never } | { delayMs: number; at?: never }
);

/** An interval of whole seconds, or a cron expression in an IANA time zone (default: UTC). */
export type RecurringOptions = {
  id: string;
  /** After an outage, an occurrence this late is skipped if the next is due too. Default: 60,000. */
  catchUpMs?: number;
} & (
  | { everyMs: number; cron?: never; timeZone?: never }
  | { cron: string; timeZone?: string; everyMs?: never }
);

/** A durably stored schedule. */
export interface Schedule {
  id: string;
  /** When it is next due. */
  at: Date;
}

/** Returns the number by which the broker recognizes the retries of a request. */
export function newRequestId(): number {
  return randomInt(1, 2 ** 48);
}

/** @internal */
export function scheduleRequest(
  topic: string,
  record: EncodedEvent,
  options: ScheduleOptions,
): Request<"ScheduleService/Create"> {
  checkKeys("the schedule's options", options, ["id", "at", "delayMs"]);
  const { id = randomId(), at } = options;
  checkText("id", id);
  const delayMs = toDelayMs(options.delayMs);
  if ((at === undefined) === (delayMs === undefined))
    throw invalid("a schedule needs either at or delayMs");
  if (at !== undefined && (!types.isDate(at) || Number.isNaN(at.getTime())))
    throw invalid("at must be a valid Date");
  return {
    topic,
    requestId: newRequestId(),
    schedules: [{ id, atMs: at?.getTime(), delayMs, record, partition: record.partition }],
  };
}

/** @internal */
export function recurringRequest(
  topic: string,
  record: EncodedEvent,
  options: RecurringOptions,
): Request<"RecurringScheduleService/Declare"> {
  checkKeys("the schedule's options", options, ["id", "everyMs", "cron", "timeZone", "catchUpMs"]);
  const { id, ...recurrence } = options;
  checkText("id", id);
  checkInteger("everyMs", recurrence.everyMs, 1000);
  checkInteger("catchUpMs", recurrence.catchUpMs, 0);
  if ((recurrence.everyMs === undefined) === (recurrence.cron === undefined))
    throw invalid("a recurring schedule needs either everyMs or cron");
  return { topic, id, recurrence, record, partition: record.partition, requestId: newRequestId() };
}

/** @internal */
export function toSchedule({ id, atMs }: protocol.Schedule): Schedule {
  return { id, at: new Date(toNumber(atMs)) };
}
