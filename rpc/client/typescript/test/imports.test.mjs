// Reads the sources in MEMORY_GRAPH_CHECKOUT, because the compiler removes imports of types.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

const sources = join(process.env.MEMORY_GRAPH_CHECKOUT, "rpc/client/typescript/src");
const relativeImport = /\b(?:from|import)\s*\(?["'](\.[^"']+)\.js["']/g;

function importedBy(file) {
  const matches = readFileSync(join(sources, file), "utf8").matchAll(relativeImport);
  return [...matches].map(([, name]) => join(dirname(file), `${name}.ts`));
}

test("there is no import cycle, even of types", () => {
  const files = readdirSync(sources, { recursive: true }).filter((file) => file.endsWith(".ts"));
  const imports = new Map(files.map((file) => [file, importedBy(file)]));
  assert.ok(imports.get("prompts.ts").includes("api.ts"));
  const visit = (file, path) => {
    assert.ok(!path.includes(file), `import cycle: ${[...path, file].join(" -> ")}`);
    for (const next of imports.get(file) ?? []) visit(next, [...path, file]);
    imports.delete(file);
  };
  for (const file of files) visit(file, []);
});
