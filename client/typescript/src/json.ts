// Parses JSON without rounding the 64-bit integers of other languages.
import { randomUUID } from "node:crypto";
import { messageOf } from "./checks";
import { invalid } from "./errors";

/**
 * An unsafe integer has at least 16 digits. Most events have none, and skip the slower scan. V8 skips
 * ahead only if the digits are written out, which is four times as fast as `\d{16}`.
 */
const MAY_HAVE_UNSAFE_INTEGER = new RegExp("\\d".repeat(16));
/** An escape, a quote, or a long integer that is not part of a fraction or an exponent. */
const TOKEN = /\\.|"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

/** Like `JSON.parse`, but an integer whose digits a number would change becomes a bigint. */
export function parseJson(text: string): unknown {
  try {
    const parsed: unknown = JSON.parse(text);
    // Node 20 does not give a reviver the source text, so the digits travel in a marked string.
    let mark = "";
    const quote = (digits: string): string => `"${(mark ||= randomUUID())}${digits}"`;
    const marked = replaceInexactIntegers(text, quote);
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

/** Replaces the integers whose digits a number would change, in valid JSON outside its strings. */
function replaceInexactIntegers(text: string, replace: (digits: string) => string): string {
  if (!MAY_HAVE_UNSAFE_INTEGER.test(text)) return text;
  let isInString = false;
  return text.replace(TOKEN, (token) => {
    if (token === '"') isInString = !isInString;
    // A number that JavaScript has written always keeps its digits, and so stays a number.
    else if (!isInString && String(Number(token)) !== token) return replace(token);
    return token;
  });
}
