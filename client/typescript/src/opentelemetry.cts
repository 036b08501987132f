// Loads OpenTelemetry if it is installed. This file is CommonJS in both builds, because bundlers do
// not follow `createRequire`.
import type * as OpenTelemetry from "@opentelemetry/api";

export function loadOpenTelemetry(): typeof OpenTelemetry | undefined {
  try {
    // eslint-disable-next-line @typescript-eslint/no-require-imports -- an optional peer dependency
    return require("@opentelemetry/api") as typeof OpenTelemetry;
  } catch {
    return undefined;
  }
}
