// Parses JSON without rounding the 64-bit integers of other languages.
import { messageOf } from "./checks.ts";
import { invalid } from "./errors.ts";

export const JSON_MEDIA_TYPE = /^[^;]*[/+]json\s*(;|$)/i;
export const ENVELOPE_TYPE = /^\s*application\/cloudevents\+json\s*(;|$)/i;

/**
 * An unsafe integer has at least 16 digits. Most events have none, and skip the slower scan. V8 skips
 * ahead only if the digits are written out, which is four times as fast as `\d{16}`.
 */
const SIXTEEN_DIGITS = new RegExp("\\d".repeat(16));
/** Excludes fractions and quoted IDs, which are common, because a reviver is slow. */
const LONG_INTEGER = /(?:^|[\s:,[])-?\d{16,}(?![\d.eE])/;

/** Like `JSON.parse`, but an integer whose digits a number would change becomes a bigint. */
export function parseJson(text: string): unknown {
  const mayLoseDigits = SIXTEEN_DIGITS.test(text) && LONG_INTEGER.test(text);
  try {
    return JSON.parse(text, mayLoseDigits ? keepDigits : undefined);
  } catch (error) {
    throw invalid(`the event is not valid JSON: ${messageOf(error)}`, error);
  }
}

function keepDigits(_key: string, value: unknown, { source = "" } = {}): unknown {
  // A number that JavaScript has written always keeps its digits, and so stays a number.
  return /^-?\d{16,}$/.test(source) && String(value) !== source ? BigInt(source) : value;
}
