// gRPC calls on one HTTP/2 connection.
//
// Node's HTTP/2 is used directly because a failed call must report whether it can have reached the
// broker, and a gRPC status does not show that.
//
// Streams and sessions are closed only from `setImmediate`. Node runs listeners, and the code that
// awaits a call, while nghttp2 is parsing. Closing there frees a stream twice and corrupts the heap.
import * as http2 from "node:http2";
import * as net from "node:net";
import * as tls from "node:tls";
import type { Config } from "./config.ts";
import { UnavailableError } from "./errors.ts";
import { MESSAGE_BYTES_MAX, type Method, pathOf } from "./wire.ts";

const WINDOW_BYTES = 4 << 20;
/** Node resets streams above this limit, and its default is less than one large event. */
const SESSION_MEGABYTES_MAX = 1024;

interface RawResponse {
  /** The headers and the trailers. */
  headers: http2.IncomingHttpHeaders;
  body: Buffer;
}

export function urlOf(address: string, config: Config): string {
  return `${config.tls ? "https" : "http"}://${address}`;
}

export function requestHeaders(method: Method, config: Config): http2.OutgoingHttpHeaders {
  return {
    ":method": "POST",
    ":path": pathOf(method),
    "content-type": "application/grpc",
    te: "trailers",
    "highwater-client-id": encodeURIComponent(config.clientId),
    authorization: config.authorization(),
  };
}

export class Connection {
  readonly address: string;
  readonly #config: Config;
  readonly #socket: net.Socket;
  readonly #session: http2.ClientHttp2Session;
  #hasConnected = false;
  #isRetired = false;
  #calls = 0;
  #error: NodeJS.ErrnoException | undefined;

  constructor(address: string, config: Config) {
    this.address = address;
    this.#config = config;
    const colon = address.lastIndexOf(":");
    const host = address.slice(0, colon).replace(/^\[|\]$/g, "");
    const port = Number(address.slice(colon + 1));
    const servername = net.isIP(host) ? undefined : host;
    const secureContext = config.tls?.context;
    this.#socket = secureContext
      ? tls.connect({ host, port, servername, secureContext, ALPNProtocols: ["h2"] })
      : net.connect({ host, port });
    this.#socket.on("error", (error) => (this.#error ??= error));
    // The timer of each call keeps the process alive, so an idle client does not.
    this.#socket.unref();
    this.#session = http2.connect(urlOf(address, config), {
      createConnection: () => this.#socket,
      maxSessionMemory: SESSION_MEGABYTES_MAX,
      settings: { enablePush: false, initialWindowSize: WINDOW_BYTES },
    });
    this.#session.on("error", (error: Error) => (this.#error ??= error));
    this.#session.on("connect", () => {
      this.#hasConnected = true;
      if (!this.#session.destroyed) this.#session.setLocalWindowSize(WINDOW_BYTES);
    });
  }

  get isUsable(): boolean {
    return !this.#isRetired && !this.#session.closed && !this.#session.destroyed;
  }

  /** Returns any response that has a gRPC status. Without one, the connection is not used again. */
  async call(
    method: Method,
    frame: Buffer,
    timeoutMs: number,
    signal?: AbortSignal,
    metadata?: http2.OutgoingHttpHeaders,
  ): Promise<RawResponse> {
    signal?.throwIfAborted();
    this.#calls++;
    try {
      return await this.#exchange(method, frame, Math.ceil(timeoutMs), signal, metadata);
    } catch (error) {
      signal?.throwIfAborted();
      this.#isRetired = true;
      throw error;
    } finally {
      if (--this.#calls === 0 && this.#isRetired) this.destroy();
    }
  }

  /** Starts a call, to which the caller sends the request. */
  request(method: Method, headers?: http2.OutgoingHttpHeaders): http2.ClientHttp2Stream {
    return this.#session.request({ ...requestHeaders(method, this.#config), ...headers });
  }

  /** Returns the error of a call that has no gRPC status. */
  failure(reason: string, problem: string): UnavailableError {
    const cause = this.#error;
    const why = cause?.message || cause?.code || problem;
    return new UnavailableError(reason, `no response from ${this.address}: ${why}`, {
      cause,
      mayHaveBeenWritten: this.#hasConnected,
    });
  }

  destroy(): void {
    this.#isRetired = true;
    setImmediate(() => {
      this.#session.destroy();
      this.#socket.destroy();
    });
  }

  #exchange(
    method: Method,
    frame: Buffer,
    timeoutMs: number,
    signal?: AbortSignal,
    metadata?: http2.OutgoingHttpHeaders,
  ): Promise<RawResponse> {
    const stream = this.request(method, { ...metadata, "grpc-timeout": `${timeoutMs}m` });
    return new Promise((resolve, reject) => {
      const headers: http2.IncomingHttpHeaders = {};
      const chunks: Buffer[] = [];
      let bytes = 0;
      let isSettled = false;
      const settle = (reason = "UNREACHABLE", problem?: string) => {
        if (isSettled) return;
        isSettled = true;
        clearTimeout(timer);
        signal?.removeEventListener("abort", cancel);
        if (!problem && "grpc-status" in headers)
          return resolve({ headers, body: Buffer.concat(chunks, bytes) });
        // nghttp2 does not know a pending stream yet, and its request must never be sent.
        if (stream.pending) stream.destroy();
        else setImmediate(() => stream.close(http2.constants.NGHTTP2_CANCEL));
        reject(this.failure(reason, problem ?? "the stream ended without a gRPC status"));
      };
      const cancel = () => settle("UNREACHABLE", "the call was cancelled");
      signal?.addEventListener("abort", cancel);
      // After the event loop was blocked, timers run before the responses that arrived meanwhile.
      const timer = setTimeout(
        () => setImmediate(settle, "TIMEOUT", `timed out after ${timeoutMs} ms`),
        timeoutMs,
      );
      stream.on("response", (received) => Object.assign(headers, received));
      stream.on("trailers", (received) => Object.assign(headers, received));
      stream.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
        if (bytes <= MESSAGE_BYTES_MAX) chunks.push(chunk);
        else settle("UNREACHABLE", `the message exceeds ${MESSAGE_BYTES_MAX} bytes`);
      });
      stream.on("end", () => "grpc-status" in headers && settle());
      stream.on("error", (error) => settle("UNREACHABLE", error.message));
      stream.on("close", () => settle());
      stream.end(frame);
    });
  }
}
