// Typed errors, and their mapping from gRPC statuses.

/** The gRPC status codes that the library distinguishes. */
export enum Code {
  Ok = 0,
  Cancelled = 1,
  Unknown = 2,
  InvalidArgument = 3,
  DeadlineExceeded = 4,
  NotFound = 5,
  AlreadyExists = 6,
  PermissionDenied = 7,
  OutOfRange = 11,
  Unimplemented = 12,
  Unavailable = 14,
  Unauthenticated = 16,
}

interface Details {
  metadata?: Record<string, string>;
  mayHaveBeenWritten?: boolean;
  cause?: unknown;
}

/** The base class of the library's errors. */
export class HighwaterError extends Error {
  /** The cause in a stable form, such as `UNKNOWN_TOPIC`. Branch on this, not on the message. */
  readonly reason: string;
  /** Whether repeating the call may succeed. */
  readonly retriable: boolean = false;
  /** Whether any attempt of the call may have taken effect. */
  readonly mayHaveBeenWritten: boolean;
  /** Details that depend on the reason. */
  readonly metadata: Readonly<Record<string, string>>;

  constructor(reason: string, message: string, details: Details = {}) {
    super(message, details.cause === undefined ? {} : { cause: details.cause });
    this.name = new.target.name;
    this.reason = reason;
    this.mayHaveBeenWritten = details.mayHaveBeenWritten ?? false;
    this.metadata = details.metadata ?? {};
  }
}

/** The cluster could not serve the call in time. */
export class UnavailableError extends HighwaterError {
  override readonly retriable = true;
}
/** A topic, partition, queue or schedule does not exist. */
export class NotFoundError extends HighwaterError {}
/** A name or an idempotency key is in use for something different. */
export class AlreadyExistsError extends HighwaterError {}
/** An option or an event is not valid. */
export class InvalidRequestError extends HighwaterError {}
/** The credentials are missing or wrong, or the TLS handshake failed. */
export class AuthenticationError extends HighwaterError {}
/** The user lacks a permission. */
export class PermissionDeniedError extends HighwaterError {}
/** The writer no longer holds its fence. */
export class FencedError extends HighwaterError {}
/** The partition does not end at the expected offset. */
export class WrongOffsetError extends HighwaterError {
  /** The offset at which it ends. */
  readonly nextOffset = Number(this.metadata.next_offset);
}

/** Events that a reader had not read are gone. Iterating further continues after the gap. */
export class MissedEventsError extends HighwaterError {
  /** The offset at which reading continues, for each partition with a gap. */
  readonly nextOffsets: ReadonlyMap<number, number>;
  /** A `start` for `subscribe` that continues after the gap. `read` has none. */
  readonly cursor: string | undefined;

  constructor(topic: string, nextOffsets: ReadonlyMap<number, number>, cursor?: string) {
    const gaps = Array.from(nextOffsets, ([it, at]) => `partition ${it} continues at offset ${at}`);
    super("EVENTS_MISSED", `unread events of topic '${topic}' are gone; ${gaps.join(", ")}`);
    this.nextOffsets = nextOffsets;
    this.cursor = cursor;
  }
}

// A minifier renames classes, but not the keys of an object.
for (const [value, ErrorClass] of Object.entries({
  HighwaterError,
  UnavailableError,
  NotFoundError,
  AlreadyExistsError,
  InvalidRequestError,
  AuthenticationError,
  PermissionDeniedError,
  FencedError,
  WrongOffsetError,
  MissedEventsError,
}))
  Object.defineProperty(ErrorClass, "name", { value });

const CLASSES: Record<string | number, typeof HighwaterError> = {
  WRONG_OFFSET: WrongOffsetError,
  WRITER_FENCED: FencedError,
  UNKNOWN_FENCE: FencedError,
  [Code.InvalidArgument]: InvalidRequestError,
  [Code.OutOfRange]: InvalidRequestError,
  [Code.NotFound]: NotFoundError,
  [Code.AlreadyExists]: AlreadyExistsError,
  [Code.PermissionDenied]: PermissionDeniedError,
  [Code.Unauthenticated]: AuthenticationError,
};

/** Converts the failure of a call, or of one item in it. */
export function toError(
  failure: Details & { code: number; reason: string; message: string; retriable: boolean },
): HighwaterError {
  const { code, reason, message, retriable } = failure;
  const ErrorClass = retriable
    ? UnavailableError
    : (CLASSES[reason] ?? CLASSES[code] ?? HighwaterError);
  return new ErrorClass(reason, message, failure);
}

/** Returns a copy if the flag differs, because the calls of a batch share one error. */
export function withWritten(error: HighwaterError, mayHaveBeenWritten: boolean): HighwaterError {
  if (error.mayHaveBeenWritten === mayHaveBeenWritten) return error;
  const { reason, message, metadata, cause } = error;
  return new (error.constructor as typeof HighwaterError)(reason, message, {
    metadata,
    cause,
    mayHaveBeenWritten,
  });
}

export function invalid(message: string, cause?: unknown): InvalidRequestError {
  return new InvalidRequestError("INVALID_ARGUMENT", message, { cause });
}

export function closed(): HighwaterError {
  return new HighwaterError("CLOSED", "the client is closed");
}

export function hasReason(error: unknown, ...reasons: string[]): error is HighwaterError {
  return error instanceof HighwaterError && reasons.includes(error.reason);
}
