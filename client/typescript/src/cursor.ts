// A subscription's position, which also records the gaps that its program has been told of.
//
// One response can report a gap and deliver the events after it. The broker then has no cursor between
// the two, so the library appends the gap to the cursor before it, and does not report that gap again.
import type { pubsub_SubscribeResponse } from "./generated/protocol.ts";
import { required, toNumber } from "./wire.ts";

const GAP = /~(\d+)\.(\d+)/g;

type Gap = readonly [partition: number, nextOffset: number];

/** A `start` for the broker, and the reported gaps that lie after it. */
export class Cursor {
  readonly start: string;
  readonly #reported: readonly Gap[];

  private constructor(start: string, reported: readonly Gap[]) {
    this.start = start;
    this.#reported = reported;
  }

  static parse(text: string): Cursor {
    const gaps = Array.from(text.matchAll(GAP), (it): Gap => [Number(it[1]), Number(it[2])]);
    return new Cursor(text.replace(GAP, ""), gaps);
  }

  toString(): string {
    return this.start + this.#reported.map((gap) => `~${gap.join(".")}`).join("");
  }

  newGaps(response: pubsub_SubscribeResponse): Gap[] {
    return gapsOf(response).filter((gap) => !includes(this.#reported, gap));
  }

  /** Returns the position between a response's gaps and its events. */
  afterGaps(response: pubsub_SubscribeResponse): Cursor {
    if (response.deliveries.length === 0) return this.after(response);
    return new Cursor(this.start, [...this.#reported, ...this.newGaps(response)]);
  }

  after(response: pubsub_SubscribeResponse): Cursor {
    if (this.#reported.length === 0) return new Cursor(response.cursor, []);
    const gaps = gapsOf(response);
    // These partitions have passed their reported gaps, even if one has since grown.
    const passed = new Set([
      ...response.deliveries.map(({ position }) => required(position).partition),
      ...this.newGaps(response).map(([partition]) => partition),
    ]);
    const ahead = this.#reported.filter((gap) => !includes(gaps, gap) && !passed.has(gap[0]));
    return new Cursor(response.cursor, ahead);
  }
}

function gapsOf({ resets }: pubsub_SubscribeResponse): Gap[] {
  return resets.map(({ partition, offset }) => [partition, toNumber(offset)]);
}

function includes(gaps: readonly Gap[], [partition, offset]: Gap): boolean {
  return gaps.some((gap) => gap[0] === partition && gap[1] === offset);
}
