// Retries and failover. Any node forwards a unary call, so the client uses one until it fails.
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
import { messageOf } from "./checks.ts";
import type { Config, Tls } from "./config.ts";
import { Connection, requestHeaders, urlOf } from "./connection.ts";
import {
  AuthenticationError,
  closed,
  hasReason,
  HighwaterError,
  UnavailableError,
  withWritten,
} from "./errors.ts";
import type { GetMetadataResponse } from "./generated/protocol.ts";
import { ResponseStream } from "./stream.ts";
import {
  decodeResponse,
  encodeRequest,
  type Method,
  type Request,
  required,
  type Response,
} from "./wire.ts";

const ATTEMPT_MS = 5000;
const ATTEMPT_MS_MAX = 60_000;
const BACKOFF_MS = 50;
const BACKOFF_MS_MAX = 1000;

export interface CallOptions {
  /** When to give up, by `performance.now()`. Default: after the client's timeout and `waitMs`. */
  deadline?: number;
  /** How long the request asks the broker to wait. */
  waitMs?: number;
  /** After this long without a response, later calls use the next node. This one keeps waiting. */
  failoverMs?: number;
  /** Whether an error must report that the call may have taken effect. */
  isWrite?: boolean;
  /** Cancels the call. */
  signal?: AbortSignal;
  /** Receives each retriable error, and returns false to give up. */
  shouldRetry?: (error: HighwaterError) => boolean;
  /** Returns additional request headers, for each attempt. */
  metadata?: () => OutgoingHttpHeaders;
  onHeaders?: (headers: IncomingHttpHeaders) => void;
}

/** What another thread needs to call a method. */
export interface Endpoint {
  url: string;
  tls: Tls["pem"] | undefined;
  headers: OutgoingHttpHeaders;
}

/** Yields the milliseconds to wait after each consecutive failure. */
export function* backoffs(): Generator<number, never> {
  for (let ms = BACKOFF_MS; ; ms = Math.min(2 * ms, BACKOFF_MS_MAX))
    yield ms * (1 - Math.random() / 2);
}

export class Cluster {
  /** By queue, for the workers of this client. */
  readonly declaredFilters = new Map<string, string>();
  readonly #connections = new Map<string, Connection>();
  /** The seeds and the discovered nodes. The first is in use, and one that fails moves to the end. */
  #addresses: string[];
  /** The cluster of the discovered nodes, and a topic that the client may describe. */
  #discovery: { clusterId: string | undefined; topic: string } | undefined;
  readonly #verified = new WeakSet<Connection>();
  /** The address that responded last. */
  #responder: string | undefined;
  #isClosed = false;

  constructor(readonly config: Config) {
    this.#addresses = [...new Set(config.seeds)];
  }

  get addresses(): readonly string[] {
    return this.#addresses;
  }

  /** Returns the deadline of a call that starts now. */
  deadline(): number {
    return performance.now() + this.config.timeoutMs;
  }

  /** Sends a request, which must be safe to repeat, until it succeeds or cannot succeed in time. */
  async call<M extends Method>(
    method: M,
    request: Request<M>,
    options: CallOptions = {},
  ): Promise<Response<M>> {
    const frame = encodeRequest(method, request);
    return this.#retry(options, (address, timeoutMs) => {
      let connection = this.#connections.get(address);
      if (!connection?.isUsable) {
        connection = new Connection(address, this.config);
        this.#connections.set(address, connection);
      }
      return this.#attempt(connection, timeoutMs, options, async (leftMs) => {
        const { signal } = options;
        const metadata = options.metadata?.();
        const { headers, body } = await connection.call(method, frame, leftMs, signal, metadata);
        this.#responder = address;
        options.onHeaders?.(headers);
        return decodeResponse(method, headers, body);
      });
    });
  }

  /** Opens streams, as `call` sends requests, until `accept` succeeds. The caller closes that one. */
  async openStream<M extends Method, T>(
    method: M,
    request: Request<M>,
    options: CallOptions,
    accept: (stream: ResponseStream<M>, timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const frame = encodeRequest(method, request);
    return this.#retry(options, async (address, timeoutMs) => {
      const connection = new Connection(address, this.config);
      try {
        return await this.#attempt(connection, timeoutMs, options, (leftMs) => {
          options.signal?.throwIfAborted();
          return accept(new ResponseStream(connection, method, frame), leftMs);
        });
      } catch (error) {
        connection.destroy();
        throw error;
      }
    });
  }

  /** Moves to the next node, unless another call has already done so. */
  failOver(failed: string): void {
    if (this.#addresses[0] === failed) this.#addresses = [...this.#addresses.slice(1), failed];
  }

  /** Describes a topic, and discovers the other nodes. */
  async metadata(topic: string, options?: CallOptions): Promise<GetMetadataResponse> {
    const response = await this.call("ClusterService/GetMetadata", { topics: [topic] }, options);
    this.#discovery = { clusterId: response.broker?.clusterId, topic };
    // The only node is already known, and behind a port mapping its advertised address is wrong.
    const discovered = response.nodes.length > 1 ? response.nodes.map((node) => node.address) : [];
    const usable = discovered.filter((address) => address && this.config.mayConnect(address));
    const current = new Set([...this.config.seeds, ...usable]);
    this.#addresses = [
      ...new Set([...this.#addresses.filter((address) => current.has(address)), ...current]),
    ];
    return response;
  }

  /** Returns the method's endpoint on the node that responded last, which is in this cluster. */
  endpoint(method: Method): Endpoint {
    return {
      url: urlOf(required(this.#responder), this.config),
      tls: this.config.tls?.pem,
      headers: requestHeaders(method, this.config),
    };
  }

  close(): void {
    this.#isClosed = true;
    for (const connection of this.#connections.values()) connection.destroy();
  }

  async #retry<T>(
    options: CallOptions,
    attempt: (address: string, timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const { waitMs = 0, deadline = this.deadline() + waitMs, isWrite = false, signal } = options;
    let attemptMs = ATTEMPT_MS;
    let mayHaveBeenWritten = false;
    let reported: HighwaterError | undefined;
    for (const backoffMs of backoffs()) {
      signal?.throwIfAborted();
      const leftMs = deadline - performance.now();
      if (leftMs <= 0) break;
      try {
        if (this.#isClosed) throw closed();
        return await attempt(this.#addresses[0] as string, Math.min(attemptMs + waitMs, leftMs));
      } catch (error) {
        if (!(error instanceof HighwaterError)) throw error;
        mayHaveBeenWritten ||= isWrite && error.mayHaveBeenWritten;
        // A broker's explanation is more useful than that the next node did not respond.
        if (!reported || !hasReason(error, "UNREACHABLE", "TIMEOUT")) reported = error;
        if (!error.retriable || options.shouldRetry?.(error) === false) break;
        if (error.reason === "TIMEOUT") attemptMs = Math.min(2 * attemptMs, ATTEMPT_MS_MAX);
      }
      await sleep(Math.max(0, Math.min(backoffMs, deadline - performance.now())));
    }
    throw withWritten(
      reported ?? new UnavailableError("TIMEOUT", "the call timed out before it could be sent"),
      mayHaveBeenWritten,
    );
  }

  /** Runs `send` once the node is known to be in this cluster, and fails over if it is unavailable. */
  async #attempt<T>(
    connection: Connection,
    timeoutMs: number,
    options: CallOptions,
    send: (timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    const { address } = connection;
    const failOver = () => this.failOver(address);
    const slow = options.failoverMs && setTimeout(failOver, options.failoverMs);
    try {
      if (!this.config.seeds.includes(address) && !this.#verified.has(connection)) {
        const startedAt = performance.now();
        await this.#verify(connection, timeoutMs, options.signal);
        timeoutMs = Math.max(1, timeoutMs - (performance.now() - startedAt));
      }
      return await send(timeoutMs);
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      failOver();
      // Once a handshake has succeeded, a failed one is more likely that node's fault than ours.
      if (!this.#responder && isTlsError(error.cause))
        throw new AuthenticationError("TLS_FAILED", error.message, error);
      throw error;
    } finally {
      clearTimeout(slow);
    }
  }

  /** An advertised address such as `localhost:7420` can lead this client to another cluster. */
  async #verify(connection: Connection, timeoutMs: number, signal?: AbortSignal): Promise<void> {
    const { clusterId, topic } = required(this.#discovery);
    const method = "ClusterService/GetMetadata";
    try {
      const { headers, body } = await connection.call(
        method,
        encodeRequest(method, { topics: [topic] }),
        timeoutMs,
        signal,
      );
      if (decodeResponse(method, headers, body).broker?.clusterId !== clusterId)
        throw new Error("it belongs to another cluster");
      if (!connection.isUsable) throw new Error("it closed the connection");
    } catch (cause) {
      signal?.throwIfAborted();
      throw new UnavailableError(
        "UNREACHABLE",
        `cannot use the node at ${connection.address}: ${messageOf(cause)}`,
        { cause },
      );
    }
    this.#verified.add(connection);
  }
}

function isTlsError(cause: unknown): boolean {
  return /^ERR_(SSL|TLS)_|CERT|SIGNATURE/.test(
    (cause as NodeJS.ErrnoException | undefined)?.code ?? "",
  );
}
