// Compares the values of settings in their usual spellings, such as `90s` and `1m30s`.

type Units = [names: string, factor: bigint][];

const QUEUE_DURATIONS = ["lock", "lock_max", "backoff", "backoff_max"];
const DURATION_UNITS: Units = [
  ["ms|msecs?|millis(econds?)?", 1n],
  ["s|secs?|seconds?", 1000n],
  ["m|mins?|minutes?", 60_000n],
  ["h|hrs?|hours?", 3_600_000n],
  ["d|days?", 86_400_000n],
  ["w|weeks?", 604_800_000n],
];
const SIZE_UNITS: Units = [
  ["b", 1n],
  ...[..."kmgt"].flatMap((prefix, index): Units => [
    [`${prefix}b`, 1000n ** BigInt(index + 1)],
    [`${prefix}ib`, 1024n ** BigInt(index + 1)],
  ]),
];
const TERM = /(\d+)(?:\.(\d+))? *([a-z]+) */g;

/** Returns whether two values of a setting are equal, or `undefined` if only the broker can tell. */
export function isSame(key: string, declared: string, actual?: string): boolean | undefined {
  if (declared === actual) return true;
  if (actual === undefined) return undefined;
  const values = [read(key, declared.trim()), read(key, actual)];
  return values.includes(undefined) ? undefined : values[0] === values[1];
}

function read(key: string, text: string): bigint | string | undefined {
  const needsUnit = QUEUE_DURATIONS.includes(key);
  if (/^-?\d[\d_]*$/.test(text) && key !== "dead_letter_topic")
    return needsUnit && text !== "0" ? undefined : BigInt(text.replaceAll("_", ""));
  if (needsUnit || key.endsWith(".ms")) {
    const iso = /^P(\d+D)?(?:T(.+))?$/.exec(text);
    return addUp(iso ? iso.slice(1).join("").toLowerCase() : text, DURATION_UNITS);
  }
  if (key.endsWith(".bytes")) return addUp(text.toLowerCase(), SIZE_UNITS);
  // Only the settings of topics have a dot, and their words can be in any case.
  if (key.includes("."))
    text = text.toLowerCase().replaceAll(" ", "").replace("uncompressed", "none");
  return /^[\w.,-]*$/.test(text) ? text : undefined;
}

function addUp(text: string, units: Units): bigint | undefined {
  text = text.replaceAll("_", "");
  if (!text || text.replace(TERM, "")) return undefined;
  let total = 0n;
  for (const [, whole = "", fraction = "", unit = ""] of text.matchAll(TERM)) {
    const factor = units.find(([names]) => new RegExp(`^(${names})$`).test(unit))?.[1];
    if (!factor) return undefined;
    const scaled = BigInt(whole + fraction) * factor;
    const scale = 10n ** BigInt(fraction.length);
    // The broker rounds a fraction of a millisecond.
    if (scaled % scale) return undefined;
    total += scaled / scale;
  }
  return total;
}
