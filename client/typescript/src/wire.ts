// Encodes gRPC's requests, and decodes its responses and statuses.
import type { IncomingHttpHeaders } from "node:http2";
import { unescape } from "node:querystring";
import protobuf from "protobufjs/light.js";
import { messageOf } from "./checks.ts";
import { Code, HighwaterError, invalid, InvalidRequestError, toError } from "./errors.ts";
import { descriptors, type Int64, type Methods, methods } from "./generated/protocol.ts";

export const MESSAGE_BYTES_MAX = 24 << 20;
/** A message follows a compression flag and its 32-bit length. */
export const PREFIX_BYTES = 5;

/** A message to encode, in which every field is optional. */
export type Init<T> = T extends Int64 | Buffer
  ? T
  : T extends (infer E)[]
    ? Init<E>[]
    : { [K in keyof T]?: Init<T[K]> };
export type Method = keyof Methods;
export type Request<M extends Method> = Init<Methods[M][0]>;
export type Response<M extends Method> = Methods[M][1];

const protocol = protobuf.Root.fromJSON(descriptors);

// The parts of google.rpc that carry an error's reason.
const richStatus = {
  Status: { fields: { details: { id: 3, type: "Any", rule: "repeated" } } },
  Any: { fields: { typeUrl: { id: 1, type: "string" }, value: { id: 2, type: "bytes" } } },
  ErrorInfo: {
    fields: {
      reason: { id: 1, type: "string" },
      metadata: { id: 3, keyType: "string", type: "string" },
    },
  },
};
protocol.addJSON(richStatus);

interface ErrorInfo {
  reason: string;
  metadata: Record<string, string>;
}

/** The reasons of transient statuses that come from a proxy or a gRPC library, without details. */
const TRANSIENT_REASONS: Record<number, string> = {
  [Code.Cancelled]: "TIMEOUT",
  [Code.DeadlineExceeded]: "TIMEOUT",
  [Code.Unknown]: "UNREACHABLE",
  [Code.Unavailable]: "UNREACHABLE",
};

export function pathOf(method: Method): string {
  return methods[method][2];
}

export function toNumber(value: Int64): number {
  return typeof value === "number" ? value : value.toNumber();
}

/** Returns a field that the broker always sets. */
export function required<T>(field: T | null | undefined): T {
  if (field === null || field === undefined) throw malformed();
  return field;
}

function malformed(cause?: unknown): HighwaterError {
  return new HighwaterError("INTERNAL", "the broker's response is malformed", {
    mayHaveBeenWritten: true,
    cause,
  });
}

export function encodeRequest<M extends Method>(method: M, request: Request<M>): Buffer {
  let frame;
  try {
    const afterPrefix = protobuf.Writer.create().bool(false).fixed32(0);
    frame = protocol.lookupType(methods[method][0]).encode(request, afterPrefix).finish() as Buffer;
  } catch (error) {
    throw invalid(`an argument has the wrong type: ${messageOf(error)}`, error);
  }
  if (frame.length > MESSAGE_BYTES_MAX) {
    throw new InvalidRequestError(
      "TOO_LARGE",
      `the request has ${frame.length} bytes, and the limit is ${MESSAGE_BYTES_MAX}`,
    );
  }
  frame.writeUInt32BE(frame.length - PREFIX_BYTES, 1);
  return frame;
}

/** Returns the response, or throws its status. `headers` includes the trailers. */
export function decodeResponse<M extends Method>(
  method: M,
  headers: IncomingHttpHeaders,
  body: Buffer,
): Response<M> {
  if (Number(headers["grpc-status"]) !== Code.Ok) throw decodeStatus(method, headers);
  if (
    body.length < PREFIX_BYTES ||
    body[0] !== 0 ||
    body.readUInt32BE(1) !== body.length - PREFIX_BYTES
  )
    throw malformed();
  return decodeMessage(method, body.subarray(PREFIX_BYTES));
}

export function decodeMessage<M extends Method>(method: M, message: Buffer): Response<M> {
  return decode(methods[method][1], message) as Response<M>;
}

function decode(type: string, bytes: Buffer): unknown {
  try {
    return protocol.lookupType(type).decode(bytes);
  } catch (error) {
    throw malformed(error);
  }
}

export function decodeStatus(method: Method, headers: IncomingHttpHeaders): HighwaterError {
  const code = Number(headers["grpc-status"]);
  const message = unescape(String(headers["grpc-message"] ?? `gRPC status ${code}`));
  const status = Buffer.from(String(headers["grpc-status-details-bin"] ?? ""), "base64");
  const { details } = decode("Status", status) as { details: { typeUrl: string; value: Buffer }[] };
  const detail = details.find(({ typeUrl }) => typeUrl.endsWith("/google.rpc.ErrorInfo"));
  if (detail) {
    const info = decode("ErrorInfo", detail.value) as ErrorInfo;
    const { retriable, may_have_been_written: written, ...metadata } = info.metadata;
    return toError({
      code,
      message,
      metadata,
      reason: info.reason,
      retriable: retriable === "true",
      mayHaveBeenWritten: written === "true",
    });
  }
  if (code === Code.Unimplemented)
    return new HighwaterError(
      "UNIMPLEMENTED",
      `the node does not support ${method}: upgrade the cluster`,
    );
  if (code === Code.OutOfRange) return new InvalidRequestError("TOO_LARGE", message);
  const reason = TRANSIENT_REASONS[code];
  return toError({
    code,
    message,
    reason: reason ?? "INTERNAL",
    retriable: reason !== undefined,
    mayHaveBeenWritten: true,
  });
}
