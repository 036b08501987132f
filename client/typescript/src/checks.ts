// Checks of arguments that the compiler cannot make, or does not make for JavaScript callers.
import { inspect } from "node:util";
import { invalid } from "./errors.ts";

/** Node fires a timer with a longer delay at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

/** Rejects unknown properties, so that a misspelled option is not ignored. */
export function checkKeys<T extends object>(
  what: string,
  object: T,
  known: readonly (keyof T & string)[],
): void {
  if (typeof object !== "object" || object === null)
    throw invalid(`${what} must be an object, with any of: ${known.join(", ")}`);
  const unknown = Object.keys(object).find((key) => !(known as readonly string[]).includes(key));
  if (unknown !== undefined)
    throw invalid(`unknown property '${unknown}' in ${what}; use ${known.join(", ")}`);
}

/** Accepts `undefined`, or an integer in an inclusive range. */
export function checkInteger(
  name: string,
  value: number | undefined,
  min: number,
  max = Number.MAX_SAFE_INTEGER,
): void {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return;
  throw invalid(`${name} must be an integer from ${min} to ${max}, not ${inspect(value)}`);
}

/** Rounds a delay up, because one with jitter is rarely whole. */
export function toDelayMs(delayMs: number | undefined, max?: number): number | undefined {
  const rounded = typeof delayMs === "number" ? Math.ceil(delayMs) : delayMs;
  checkInteger("delayMs", rounded, 0, max);
  return rounded;
}

export function checkPartition(partition: number | undefined): void {
  checkInteger("partition", partition, 0, 2 ** 31 - 1);
}

export function checkText(name: string, value: string): void {
  if (typeof value !== "string" || !value.trim() || !value.isWellFormed()) {
    throw invalid(`${name} must be a non-empty string, not ${inspect(value)}`);
  }
}

/** Describes anything that was thrown. */
export function messageOf(thrown: unknown): string {
  if (thrown instanceof Error || Error.isError(thrown)) return String(thrown.message || thrown.name);
  return typeof thrown === "string" ? thrown : inspect(thrown);
}
