// The client's options, and their defaults from the environment.
import { readFileSync } from "node:fs";
import { BlockList, isIPv6 } from "node:net";
import { createSecureContext, type SecureContext } from "node:tls";
import { checkInteger, checkKeys, checkText, messageOf, TIMER_MS_MAX } from "./checks.ts";
import { invalid } from "./errors.ts";

const DEFAULT_PORT = 7420;
/** How often a key file is read again, because identity providers renew tokens in place. */
const KEY_FILE_AGE_MS_MAX = 1000;

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet("127.0.0.0", 8);
LOOPBACK.addAddress("::1", "ipv6");

export interface ClientOptions {
  /** `host:port` addresses, with `https://` for TLS. Default: `HIGHWATER_SERVERS`, or `127.0.0.1:7420`. */
  servers?: string | readonly string[] | undefined;
  /** An API key or a token. Default: `HIGHWATER_API_KEY`. */
  apiKey?: string | undefined;
  /** A file with a key or a token, which may change. Default: `HIGHWATER_API_KEY_FILE`. */
  apiKeyFile?: string | undefined;
  /** Enables TLS, and trusts only the CAs in this PEM file. Default: `HIGHWATER_CA_FILE`. */
  caFile?: string | undefined;
  /** Enables TLS, and presents this certificate. Default: `HIGHWATER_CERT_FILE`. */
  certFile?: string | undefined;
  /** The certificate's private key. Default: `HIGHWATER_KEY_FILE`. */
  keyFile?: string | undefined;
  /** The service's name in quotas, in lists of workers, and as the source of its events. */
  clientId?: string | undefined;
  /** The time for one call with all its retries. Default: 30,000. */
  timeoutMs?: number | undefined;
  /** Where the `HIGHWATER_*` variables are read. Default: `process.env`. */
  env?: Readonly<Record<string, string | undefined>> | undefined;
}

export interface Tls {
  context: SecureContext;
  /** The context's source, because a context cannot be passed to another thread. */
  pem: Record<"ca" | "cert" | "key", string | undefined>;
}

export interface Config {
  seeds: string[];
  tls: Tls | undefined;
  clientId: string;
  timeoutMs: number;
  authorization(): string | undefined;
  /** False if the key would leave this machine unencrypted. */
  mayConnect(address: string): boolean;
}

export function resolveConfig(options: ClientOptions): Config {
  checkKeys("the client's options", options, [
    "servers",
    "apiKey",
    "apiKeyFile",
    "caFile",
    "certFile",
    "keyFile",
    "clientId",
    "timeoutMs",
    "env",
  ]);
  const { clientId = "highwater-node", timeoutMs = 30_000 } = options;
  checkText("clientId", clientId);
  checkInteger("the length of clientId", clientId.length, 1, 255);
  checkInteger("timeoutMs", timeoutMs, 1, TIMER_MS_MAX);
  const { scheme, seeds } = parseServers(
    String(options.servers ?? variable(options, "SERVERS") ?? "127.0.0.1"),
  );
  const tls = loadTls(scheme, options);
  const authorization = loadCredentials(options);
  const isPlainSecret =
    !tls && authorization() !== undefined && variable(options, "PLAIN_SECRETS") !== "accepted";
  const mayConnect = (address: string) => !isPlainSecret || isLoopback(address);
  const refused = seeds.find((seed) => !mayConnect(seed));
  if (refused) {
    throw invalid(
      `credentials are not sent to ${refused} without TLS: use https://, or set HIGHWATER_PLAIN_SECRETS=accepted if the network encrypts the traffic`,
    );
  }
  return { seeds, clientId, timeoutMs, tls, authorization, mayConnect };
}

function isLoopback(address: string): boolean {
  const host = address.slice(0, address.lastIndexOf(":")).replace(/^\[|\]$/g, "");
  return host.toLowerCase() === "localhost" || LOOPBACK.check(host, isIPv6(host) ? "ipv6" : "ipv4");
}

/** Strips whitespace, and the quotes that `docker --env-file` keeps. */
function unquote(text: string): string {
  return text.trim().replace(/^(["'])(.*)\1$/, "$2");
}

function variable({ env = process.env }: ClientOptions, name: string): string | undefined {
  return unquote(env[`HIGHWATER_${name}`] ?? "") || undefined;
}

function parseServers(list: string): { scheme: string; seeds: string[] } {
  if (list.includes("@"))
    throw invalid("an address in servers must not contain a user name or password");
  let scheme = "";
  const seeds = list
    .trim()
    .replace(/,$/, "")
    .split(",")
    .map((part) => {
      const match = /^(?:(highwater|https?):\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?\/*$/.exec(
        part.trim().toLowerCase(),
      );
      const [, explicit, host, port = DEFAULT_PORT] = match ?? [];
      if (!host || Number(port) === 0 || !URL.canParse(`http://${host}:${port}`)) {
        throw invalid(
          `'${part}' is not a valid address in servers; use host:port, or https://host:port for TLS`,
        );
      }
      scheme ||= explicit ?? "highwater";
      if (explicit && explicit !== scheme)
        throw invalid("all addresses in servers must use the same scheme");
      return `${host}:${port}`;
    });
  return { scheme, seeds };
}

function readText(what: string, path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch (error) {
    throw invalid(`cannot read ${what}: ${messageOf(error)}`, error);
  }
}

function readPem(what: string, path: string | undefined): string | undefined {
  const text = path === undefined ? undefined : readText(what, path);
  if (text?.includes("-----BEGIN ") === false)
    throw invalid(`${what} '${path}' is not in PEM format`);
  return text;
}

function loadTls(scheme: string, options: ClientOptions): Tls | undefined {
  const ca = readPem("the CA file", options.caFile ?? variable(options, "CA_FILE"));
  const cert = readPem("the certificate file", options.certFile ?? variable(options, "CERT_FILE"));
  const key = readPem("the key file", options.keyFile ?? variable(options, "KEY_FILE"));
  if (!cert !== !key) throw invalid("a client certificate needs both certFile and keyFile");
  if (!ca && !cert && scheme !== "https") return undefined;
  if (scheme === "http")
    throw invalid("TLS files are configured, but http:// disables TLS; use https://");
  try {
    const pem = { ca, cert, key };
    return { context: createSecureContext(pem), pem };
  } catch (error) {
    throw invalid(`the TLS files are not valid: ${messageOf(error)}`, error);
  }
}

function bearer(text: string): string {
  const key = unquote(text);
  if (!/^[!-~]+$/.test(key)) throw invalid("the API key is empty or contains invalid characters");
  return `Bearer ${key}`;
}

function loadCredentials(options: ClientOptions): () => string | undefined {
  const { apiKey, apiKeyFile } = options;
  if (apiKey !== undefined && apiKeyFile !== undefined)
    throw invalid("set either apiKey or apiKeyFile");
  const key = apiKeyFile === undefined ? (apiKey ?? variable(options, "API_KEY")) : undefined;
  if (key !== undefined) {
    const header = bearer(key);
    return () => header;
  }
  const path = apiKeyFile ?? variable(options, "API_KEY_FILE");
  if (path === undefined) return () => undefined;
  const read = () => bearer(readText("the API key file", path));
  let header = read();
  let readAt = performance.now();
  return () => {
    if (performance.now() - readAt > KEY_FILE_AGE_MS_MAX) {
      readAt = performance.now();
      try {
        header = read();
      } catch {
        // The file is being replaced. The broker reports it if the previous key has expired.
      }
    }
    return header;
  };
}
