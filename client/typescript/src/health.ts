// What a worker reports to liveness and readiness probes.
import { messageOf } from "./checks.ts";
import { HighwaterError } from "./errors.ts";

/** A worker's condition at one moment. */
export interface WorkerHealth {
  /**
   * `starting` until the cluster first responds, `disconnected` while requests fail and are retried,
   * and `stuck` while every slot holds a handler that is past its time limit or without its lock.
   * After `stopping`, it is `failed` if `run` rejects.
   */
  readonly state:
    "starting" | "running" | "disconnected" | "stuck" | "stopping" | "stopped" | "failed";
  /** The number of handlers that have not returned. */
  readonly running: number;
  /** The text of the fatal error, or of the last retried one while `starting` or `disconnected`. */
  readonly error: string | null;
  /** For a liveness probe. It stays true in an outage, which a restart would not fix. */
  readonly isAlive: boolean;
  /** For a readiness probe. */
  readonly isReady: boolean;
}

export function toHealth(
  state: WorkerHealth["state"],
  running: number,
  cause?: Error,
): WorkerHealth {
  const prefix = cause instanceof HighwaterError ? `${cause.reason}: ` : "";
  const error = cause ? prefix + messageOf(cause) : null;
  const isAlive = state !== "stopped" && state !== "failed";
  return Object.freeze({ state, running, error, isAlive, isReady: state === "running" });
}
