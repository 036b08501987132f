// Hashes a batch, so that the broker can distinguish a repeat from another use of its key.
// Fingerprints are stored, and every client computes the same one, so the input must never change.
import { createHash } from "node:crypto";
import type { EncodedEvent } from "./events.ts";

const TRACE_HEADERS = ["traceparent", "tracestate", "baggage", "ce_traceparent", "ce_tracestate"];

/** Returns a number from 1 to 2^30. It omits what differs between the attempts of a call. */
export function fingerprint(events: readonly EncodedEvent[]): number {
  const hash = createHash("sha256");
  const length = Buffer.alloc(8);
  const add = (bytes: Buffer | null) => {
    length.writeBigInt64BE(BigInt(bytes?.length ?? -1));
    hash.update(length).update(bytes ?? "");
  };
  for (const { key, value, headers, generated } of events) {
    add(key);
    add(value);
    const compared = headers
      .filter((header) => !TRACE_HEADERS.includes(header.key) && !generated.includes(header.key))
      .map((header) => ({ name: Buffer.from(header.key), value: header.value }))
      .sort((a, b) => a.name.compare(b.name));
    for (const header of compared) {
      add(header.name);
      add(header.value);
    }
    // The end of the headers, and the timestamp, which the broker assigns.
    add(null);
    add(null);
  }
  return (hash.digest().readUInt32BE() >>> 2) + 1;
}
