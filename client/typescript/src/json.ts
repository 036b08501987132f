// JSON that has the same meaning in other languages: no rounded integers, and no lone surrogates.
import { randomUUID } from "node:crypto";
import { messageOf } from "./checks";
import { invalid } from "./errors";

/** An unsafe integer has at least 16 digits. Most events have none, and skip the slower scan. */
const MAY_HAVE_UNSAFE_INTEGER = /(?:^|[\s:,[])-?\d{16}/;
/** An escape, a quote, or a long integer that is not part of a fraction or an exponent. */
const TOKEN = /\\.|"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;
/** `JSON.stringify` escapes a surrogate only if it is not in a pair. */
const LONE_SURROGATE = /(?<!\\)(?:\\\\)*\\ud[89a-f]/;

/** Like `JSON.parse`, but an integer that a number cannot hold safely becomes a bigint. */
export function parseJson(text: string): unknown {
  try {
    const parsed: unknown = JSON.parse(text);
    // Node 20 does not give a reviver the source text, so the digits travel in a marked string.
    let mark = "";
    const marked = replaceUnsafeIntegers(text, (digits) => `"${(mark ||= randomUUID())}${digits}"`);
    if (!mark) return parsed;
    return JSON.parse(marked, (_, value: unknown) =>
      typeof value === "string" && value.startsWith(mark)
        ? BigInt(value.slice(mark.length))
        : value,
    );
  } catch (error) {
    throw invalid(`the event is not valid JSON: ${messageOf(error)}`, error);
  }
}

/** Like `JSON.stringify`, but rejects what a consumer would read differently. */
export function stringifyJson(value: unknown): string | undefined {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (error) {
    throw invalid(`the event cannot be encoded as JSON: ${messageOf(error)}`, error);
  }
  if (text === undefined) return undefined;
  if (text.includes("\\ud") && LONE_SURROGATE.test(text)) {
    throw invalid(
      "the event has a lone surrogate, such as half of an emoji; call toWellFormed() on the string",
    );
  }
  return replaceUnsafeIntegers(text, (digits) => {
    // Beyond 64 bits it is a measurement, and an exponent keeps it a float for every consumer.
    if (Math.abs(Number(digits)) > 2 ** 64) return Number(digits).toExponential();
    throw invalid(`the event's number ${digits} may have been rounded; send it as a string`);
  });
}

/** Replaces the unsafe integers in valid JSON, outside its strings. */
function replaceUnsafeIntegers(text: string, replace: (digits: string) => string): string {
  if (!MAY_HAVE_UNSAFE_INTEGER.test(text)) return text;
  let isInString = false;
  return text.replace(TOKEN, (token) => {
    if (token === '"') isInString = !isInString;
    else if (!isInString && !Number.isSafeInteger(Number(token))) return replace(token);
    return token;
  });
}
