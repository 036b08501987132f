// Creates topics and queues, or checks that the existing ones are as declared.
//
// What exists as declared is verified without `admin`. Values that may still differ are compared in
// the form that a dry run of the change returns.
import { checkInteger, checkKeys } from "./checks.ts";
import type { Cluster } from "./cluster.ts";
import {
  AlreadyExistsError,
  hasReason,
  invalid,
  NotFoundError,
  PermissionDeniedError,
} from "./errors.ts";
import { covers } from "./filters.ts";
import type { Queue } from "./generated/protocol.ts";
import { isSame } from "./spelling.ts";
import { required } from "./wire.ts";

export interface TopicOptions {
  /** Default: 1. */
  partitions?: number;
  /** Default: 3, or the number of nodes if that is smaller. */
  replicationFactor?: number;
  /** Topic settings, such as `{ "retention.ms": "30d" }`. */
  config?: Readonly<Record<string, string | number | boolean>>;
}

/** A queue's settings. A duration has a unit, such as `500ms` or `5m`. */
export interface QueueOptions {
  /** Where a new queue begins in its topic. Default: `start`. */
  from?: "start" | "end";
  /** Delivers only the events that match, such as `type=order.placed.v1`. */
  filter?: string;
  /** Allows one job in flight for each key, or for each partition. Default: `none`. */
  order?: "none" | "key" | "partition";
  /** How long the jobs of a crashed worker stay locked. Default: `30s`. */
  lock?: string;
  /** The limit of a lock with all its renewals. Default: `12h`. */
  lockMax?: string;
  /** Deliveries before `onFailure` applies. Default: 10. */
  maxDeliveries?: number;
  /** The delay after the first failure, which then doubles. Default: `1s`. */
  backoff?: string;
  /** Default: `10m`. */
  backoffMax?: string;
  /** Delivered but unfinished jobs in each partition. Default: 10,000. */
  unackedMax?: number;
  /** Default: `dead-letter`. */
  onFailure?: "dead-letter" | "keep" | "drop";
  /** Default: `NAME.dead-letter`. */
  deadLetterTopic?: string;
  /** How the queue affects its topic's retention. Default: `topic`, which is not at all. */
  retention?: "topic" | "hold" | "acknowledged";
  /** Whether events of open and aborted transactions are delivered. Default: `committed`. */
  isolation?: "committed" | "uncommitted";
}

type Settings = Record<string, string>;

/** @internal */
export async function declareTopic(
  cluster: Cluster,
  name: string,
  options: TopicOptions,
): Promise<void> {
  checkKeys("the topic's options", options, ["partitions", "replicationFactor", "config"]);
  const { partitions, replicationFactor } = options;
  checkInteger("partitions", partitions, 1, 2 ** 31 - 1);
  checkInteger("replicationFactor", replicationFactor, 1, 2 ** 31 - 1);
  const config = toSettings(options.config ?? {});
  const deadline = cluster.deadline();
  const get = async () =>
    required((await cluster.call("TopicService/Get", { name }, { deadline })).topic);
  let topic = await get().catch(ignoreMissing);
  if (!topic) {
    try {
      const request = { name, partitions, replicationFactor, config };
      await cluster.call("TopicService/Create", request, { deadline, isWrite: true });
      return;
    } catch (error) {
      if (!hasReason(error, "TOPIC_EXISTS")) throw error;
    }
    topic = await get();
  }
  const actual = toSettings({
    ...topic.config,
    partitions: topic.partitions.length,
    replicationFactor: topic.replicationFactor,
  });
  const check = (declared: Settings) => {
    const all = toSettings({ ...declared, partitions, replicationFactor });
    checkSame("TOPIC_EXISTS", `topic '${name}'`, all, actual);
  };
  let set = differing(config, topic.config);
  if (Object.keys(set).length > 0) {
    try {
      const plan = await cluster.call("TopicService/Plan", { update: { name, set } }, { deadline });
      set = canonical(set, required(plan.topic).config);
    } catch (error) {
      if (error instanceof PermissionDeniedError) check(conflicting(set, topic.config));
      throw error;
    }
  }
  check(set);
}

/** @internal */
export async function declareQueue(
  cluster: Cluster,
  name: string,
  topic: string,
  options: QueueOptions,
): Promise<void> {
  // The broker rejects unknown settings.
  const { from = "start", ...rest } = options;
  if (from !== "start" && from !== "end") throw invalid("from must be 'start' or 'end'");
  const all = toSettings(rest, (key) =>
    key.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
  );
  const { filter, ...settings } = all;
  const deadline = cluster.deadline();
  const found = await cluster
    .call("QueueService/Get", { name, definitionOnly: true }, { deadline })
    .catch(ignoreMissing);
  let queue = found?.queue;
  let isDeclared = false;
  if (queue?.topic === topic && !queue.isTopicDeleted) {
    if (filter && filter !== filterOf(queue)) {
      // The broker parses the filter, in a call that needs only `consume`.
      const fetch = { topic, position: { end: {} } };
      await cluster.call("FilteredConsumerService/Fetch", { fetch, filter }, { deadline });
    }
    const isCovered = filter === undefined || covers(filterOf(queue), filter);
    isDeclared = isCovered && Object.keys(differing(settings, queue.settings)).length === 0;
  }

  // Create also waits until a queue that another instance has just created has fixed its start.
  if (!isDeclared || from === "end") {
    const request = { name, topic, settings: all, start: { [from]: {} }, ifNotExists: true };
    const created = await cluster
      .call("QueueService/Create", request, { deadline, isWrite: true })
      .catch((error: unknown) => {
        if (!(error instanceof PermissionDeniedError && queue)) throw error;
        checkQueue(queue, topic, filter, conflicting(settings, queue.settings));
        if (!isDeclared) throw error;
      });
    if (created?.isNew) return;
    if (created) {
      // Unlike the response of Get, this one includes every earlier change.
      queue = required(created.queue);
      checkQueue(queue, topic, filter, await planQueue(cluster, queue, settings, deadline));
    }
  }
  if (filter !== undefined) await reconcileFilter(cluster, required(queue), filter, deadline);
}

/** Also ignores a denial, because an ACL can allow creating a resource, but not describing it. */
function ignoreMissing(error: unknown): undefined {
  if (error instanceof NotFoundError || error instanceof PermissionDeniedError) return undefined;
  throw error;
}

function filterOf(queue: Queue): string {
  return queue.settings.filter ?? "";
}

/** Returns the settings that may differ from the queue's, in the broker's spelling. */
async function planQueue(
  cluster: Cluster,
  { name, settings: actual }: Queue,
  settings: Settings,
  deadline: number,
): Promise<Settings> {
  const set = differing(settings, actual);
  if (Object.keys(set).length === 0) return set;
  try {
    const request = { name, set, validateOnly: true };
    const plan = await cluster.call("QueueService/Update", request, { deadline });
    return canonical(set, required(plan.queue).settings);
  } catch (error) {
    // Create has validated the values, so one of them differs and cannot be changed.
    if (!hasReason(error, "INVALID_ARGUMENT")) throw error;
    return set;
  }
}

function checkQueue(queue: Queue, topic: string, filter: string | undefined, set: Settings): void {
  const current = filterOf(queue);
  const declared: Settings = { ...set, topic };
  let advice = "";
  if (filter !== undefined && !covers(current, filter) && !covers(filter, current)) {
    declared.filter = filter;
    advice = `; to widen the filter, declare: ${current} OR ${filter.trim()}`;
  }
  const actualTopic = queue.isTopicDeleted ? `${queue.topic} (deleted)` : queue.topic;
  const actual = { ...queue.settings, topic: actualTopic };
  checkSame("QUEUE_EXISTS", `queue '${queue.name}'`, declared, actual, advice);
}

/** Leaves the queue with the wider of two filters, of which one covers the other. */
async function reconcileFilter(
  cluster: Cluster,
  queue: Queue,
  filter: string,
  deadline: number,
): Promise<void> {
  const { name } = queue;
  const current = filterOf(queue);
  if (!covers(current, filter)) {
    const update = { name, set: { filter } };
    const options = { deadline, isWrite: true };
    await cluster.call("QueueFilterService/Update", { update }, options);
    const message = "highwater: widened the filter of queue '%s' from '%s' to '%s'";
    console.warn(message, name, current, filter);
  } else if (!covers(filter, current)) {
    const message =
      "highwater: queue '%s' keeps its filter '%s', which is wider than the declared '%s'";
    console.warn(message, name, current, filter);
  }
}

function toSettings(values: object, rename = (key: string) => key): Settings {
  const given = Object.entries(values).filter(([, value]) => value !== undefined);
  return Object.fromEntries(given.map(([key, value]) => [rename(key), String(value)]));
}

/** Returns the declared values that may differ. */
function differing(declared: Settings, actual: Settings): Settings {
  return Object.fromEntries(
    Object.entries(declared).filter(([key, value]) => !isSame(key, value, actual[key])),
  );
}

/** Returns the declared values that are certain to differ. */
function conflicting(declared: Settings, actual: Settings): Settings {
  return Object.fromEntries(
    Object.entries(declared).filter(([key, value]) => isSame(key, value, actual[key]) === false),
  );
}

/** Takes the broker's spelling of each value, because `60s` and `1m` do not conflict. */
function canonical(declared: Settings, planned: Settings): Settings {
  return Object.fromEntries(
    Object.entries(declared).map(([key, value]) => [key, planned[key] ?? value]),
  );
}

function checkSame(
  reason: string,
  what: string,
  declared: Settings,
  actual: Settings,
  advice = "",
): void {
  const conflicts = Object.entries(declared)
    .filter(([key, value]) => value !== (actual[key] ?? ""))
    .map(([key, value]) => `${key} is '${actual[key] ?? ""}', not '${value}'`);
  if (conflicts.length > 0)
    throw new AlreadyExistsError(reason, `${what} exists, but ${conflicts.join("; ")}${advice}`);
}
