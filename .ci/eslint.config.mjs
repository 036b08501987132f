// Run by `.ci/run typescript`, with the packages of .ci/package.json.
import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import globals from "globals";
import typescript from "typescript-eslint";

export default defineConfig(
  js.configs.recommended,
  { files: ["**/*.{ts,mts,cts}"], extends: [typescript.configs.strict] },
  { files: ["broker/**/*.js"], languageOptions: { globals: globals.browser } },
  { files: ["**/*.mjs"], languageOptions: { globals: globals.nodeBuiltin } },
  { files: ["scripts/**/*.js"], languageOptions: { globals: globals.node, sourceType: "commonjs" } },
);
