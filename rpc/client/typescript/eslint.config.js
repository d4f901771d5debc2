import js from "@eslint/js";
import ts from "typescript-eslint";

const testGlobals = ["AbortController", "AbortSignal", "fetch", "process"];

export default [
  { ignores: ["dist", "src/schema.ts"] },
  js.configs.recommended,
  ...ts.configs.recommendedTypeChecked.map((config) => ({ ...config, files: ["src/**/*.ts"] })),
  { files: ["src/**/*.ts"], languageOptions: { parserOptions: { projectService: true } } },
  ...ts.configs.recommended.map((config) => ({ ...config, files: ["test/*.ts"] })),
  { files: ["test/*.mjs"], languageOptions: { globals: Object.fromEntries(testGlobals.map((name) => [name, "readonly"])) } },
];
