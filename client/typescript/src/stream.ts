// A call with one request and many responses. It reads only while the caller waits, so HTTP/2's flow
// control holds back the node for a slow caller, which never looks like a silent node.
//
// It has its own connection. A node serves 200 calls on each, so streams could block all other calls.
import type { ClientHttp2Stream, IncomingHttpHeaders } from "node:http2";
import type { Connection } from "./connection.ts";
import { Code } from "./errors.ts";
import {
  decodeMessage,
  decodeStatus,
  MESSAGE_BYTES_MAX,
  type Method,
  PREFIX_BYTES,
  type Response,
} from "./wire.ts";

export class ResponseStream<M extends Method> {
  readonly #connection: Connection;
  readonly #method: M;
  readonly #stream: ClientHttp2Stream;
  /** The headers and the trailers. */
  readonly #headers: IncomingHttpHeaders = {};
  #chunks: Buffer[] = [];
  #bytes = 0;
  /** Why no more data will arrive. */
  #end: string | undefined;
  #wake: (() => void) | undefined;

  constructor(connection: Connection, method: M, frame: Buffer) {
    this.#connection = connection;
    this.#method = method;
    const end = (error?: Error) => {
      this.#end ??= error?.message ?? "the stream has ended";
      this.#wake?.();
    };
    this.#stream = connection
      .request(method)
      .on("response", (received) => Object.assign(this.#headers, received))
      .on("trailers", (received) => Object.assign(this.#headers, received))
      .on("readable", () => this.#wake?.())
      .on("end", end)
      .on("error", end)
      .on("close", end);
    // No half-close, at which a proxy such as Envoy starts its response timeout.
    this.#stream.write(frame);
  }

  get address(): string {
    return this.#connection.address;
  }

  /** Returns the next response. It fails if the node sends nothing at all for `silenceMs`. */
  async receive(silenceMs: number): Promise<Response<M>> {
    const bytes = (await this.#read(PREFIX_BYTES, silenceMs)).readUInt32BE(1);
    if (bytes > MESSAGE_BYTES_MAX)
      throw this.#connection.failure(
        "UNREACHABLE",
        `the message exceeds ${MESSAGE_BYTES_MAX} bytes`,
      );
    return decodeMessage(this.#method, await this.#read(bytes, silenceMs));
  }

  async #read(bytes: number, silenceMs: number): Promise<Buffer> {
    while (this.#bytes < bytes) {
      const chunk = this.#stream.read() as Buffer | null;
      if (chunk) {
        this.#chunks.push(chunk);
        this.#bytes += chunk.length;
      } else if (!this.#end) await this.#wait(silenceMs);
      else if (Number(this.#headers["grpc-status"] ?? Code.Ok) !== Code.Ok)
        throw decodeStatus(this.#method, this.#headers);
      else throw this.#connection.failure("UNREACHABLE", this.#end);
    }
    const [first, second] = this.#chunks;
    const all = first && !second ? first : Buffer.concat(this.#chunks);
    this.#chunks = [all.subarray(bytes)];
    this.#bytes -= bytes;
    return all.subarray(0, bytes);
  }

  #wait(silenceMs: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const fail = () =>
        reject(this.#connection.failure("TIMEOUT", `timed out after ${Math.ceil(silenceMs)} ms`));
      // After the event loop was blocked, timers run before the data that arrived meanwhile.
      const timer = setTimeout(() => setImmediate(fail), silenceMs);
      this.#wake = () => {
        clearTimeout(timer);
        resolve();
      };
    });
  }

  close(): void {
    this.#connection.destroy();
  }
}
