// The public API. `highwater-client/testing` is the only other entry point.
export { Client, type ReadOptions } from "./client";
export type { ClientOptions } from "./config";
export type { QueueOptions, TopicOptions } from "./declarations";
export {
  AlreadyExistsError,
  AuthenticationError,
  FencedError,
  HighwaterError,
  InvalidRequestError,
  NotFoundError,
  PermissionDeniedError,
  UnavailableError,
  WrongOffsetError,
} from "./errors";
export { defineEvent, type EventType, type EventTypeOptions, type NewEvent } from "./events";
export type { WorkerHealth } from "./health";
export { type Job, Postpone, Reject, Retry } from "./job";
export type { Middleware } from "./middleware";
export type { Conditions, Fence, Published } from "./publisher";
export type { ReceivedEvent } from "./received";
export type { RecurringOptions, Schedule, ScheduleOptions } from "./schedules";
export type { SubscribeOptions, Subscription } from "./subscription";
export { type Handler, type HandlerOptions, Worker, type WorkerOptions } from "./worker";
