// The public API. `highwater-client/testing` is the only other entry point.
export { Client } from "./client.ts";
export type { ClientOptions } from "./config.ts";
export type { QueueOptions, TopicOptions } from "./declarations.ts";
export {
  AlreadyExistsError,
  AuthenticationError,
  FencedError,
  HighwaterError,
  InvalidRequestError,
  MissedEventsError,
  NotFoundError,
  PermissionDeniedError,
  UnavailableError,
  WrongOffsetError,
} from "./errors.ts";
export { defineEvent, type EventType, type EventTypeOptions, type NewEvent } from "./events.ts";
export type { WorkerHealth } from "./health.ts";
export { type Job, Postpone, Reject, Retry } from "./job.ts";
export type { Middleware } from "./middleware.ts";
export type { Conditions, Fence, Published } from "./publisher.ts";
export type { ReadOptions } from "./reader.ts";
export type { ReceivedEvent } from "./received.ts";
export type { RecurringOptions, Schedule, ScheduleOptions } from "./schedules.ts";
export type { SubscribeOptions, Subscription } from "./subscription.ts";
export { type Handler, type HandlerOptions, Worker, type WorkerOptions } from "./worker.ts";
