// What wrap refuses, the ways in which a server stops, and CommonJS.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { GoogleGenAI } from "@google/genai";
import OpenAI from "openai";
import { Client, flush, Recorder, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, startModel, startServer } from "./servers.mjs";

let server, url, graph, model;
before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, url, model] = [started.server, `http://127.0.0.1:${started.port}`, await startModel()];
  graph = new Client(url, { apiKey });
});
after(() => (server.kill("SIGKILL"), model.close()));

const newOpenAI = () => new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock" });

async function metadataOfCall(llm, input) {
  const response_id = (await llm.responses.create({ model: "m", input })).id;
  assert.ok(await flush());
  const { session_id } = await graph.get("/v1/responses/{response_id}/context", { path: { response_id } });
  return (await graph.get("/v1/sessions/{session_id}", { path: { session_id } })).metadata;
}

test("a user is refused", () => {
  const client = newOpenAI();
  for (const name of ["user", "user_id", "userId", "User-ID", "user.id", "enduser.id", "end_user"]) {
    for (const options of [{ [name]: "ada" }, { metadata: { [name]: "ada" } }, { metadata: { [name]: undefined } }]) {
      assert.throws(() => wrap(client, graph, options), /takes no user.*session\(/);
      assert.throws(() => wrapFetch(fetch, graph, options), /takes no user.*session\(/);
    }
  }
  wrap(client, graph, { metadata: { user_agent: "cli", superuser: false } });
});

test("wrapping again needs the same arguments", async () => {
  const first = { sessionKey: "first", metadata: { a: 1, b: 2 }, memory: { limit: 3 } };
  const changes = [
    ...["sessionKey", "agent", "service", "environment", "release"].map((name) => ({ [name]: "other" })),
    ...[false, true, { limit: 4 }].map((memory) => ({ memory })),
    ...[{ sessionKey: undefined }, { metadata: { a: 1 } }, { tags: ["t"] }, { memoryTimeoutMs: 9 }],
  ];
  const recorder = new Recorder(graph, { warn() {} });
  const openai = newOpenAI();
  for (const client of [openai, new GoogleGenAI({ apiKey: "mock", httpOptions: { baseUrl: model.url } })]) {
    wrap(client, recorder, first);
    assert.equal(wrap(client, recorder, { ...first, metadata: { b: 2, a: 1 } }), client);
    for (const change of changes) assert.throws(() => wrap(client, recorder, { ...first, ...change }), /already wrapped/);
    assert.throws(() => wrap(client, graph, first), /already wrapped/);
  }
  assert.deepEqual(await metadataOfCall(openai, "Again?"), { session_key: "first", a: "1", b: "2" });
  assert.equal(recorder.recorded, 1);
});

test("a copy is a new client", async () => {
  const recorder = new Recorder(graph);
  const client = wrap(newOpenAI(), recorder, { sessionKey: "original", metadata: { app: "shop" } });
  assert.deepEqual(await metadataOfCall(wrap(client.withOptions({}), recorder, { sessionKey: "own" }), "Own?"), { session_key: "own" });
  assert.deepEqual(await metadataOfCall(client.withOptions({}), "Plain?"), { session_key: "original", app: "shop" });
  assert.deepEqual(await metadataOfCall(client, "Original?"), { session_key: "original", app: "shop" });
  assert.equal(recorder.recorded, 3);
});

const stops = {
  "no handler": ["", [null, "SIGTERM"]],
  "a handler that exits": [`process.on("SIGTERM", () => ask().then(() => process.exit(7)))`, [7, null]],
  "a handler that raises it again": [`process.once("SIGTERM", () => ask().then(() => process.kill(process.pid)))`, [null, "SIGTERM"]],
  "a handler that counts handlers": [`process.on("SIGTERM", () => ask().then(() => process.exit(10 + process.listenerCount("SIGTERM"))))`, [11, null]],
};
for (const [name, [handler, status]] of Object.entries(stops)) {
  test(`SIGTERM sends the queue of a CommonJS program with ${name}`, async () => {
    const program = `
      const { Client, Recorder, wrap, wrapFetch } = require("llm-memory-graph");
      const { OpenAI } = require("openai");
      const recorder = new Recorder(new Client("${url}", { apiKey: "${apiKey}" }), { exitTimeoutMs: 60_000 });
      const client = wrap(new OpenAI({ baseURL: "${model.url}/v1", apiKey: "mock", fetch }), recorder, { sessionKey: "${name}" });
      globalThis.fetch = () => new Promise(() => {}); // the queue makes no progress in this thread
      const ask = () => client.responses.create({ model: "m", input: "Rain?" });
      setTimeout(() => {}, 60_000);
      ask().then(ask).then(() => { ${handler}; console.log("ready"); });`;
    const flags = process.features.require_module ? ["--no-experimental-require-module"] : [];
    const child = spawn(process.execPath, [...flags, "--input-type=commonjs", "-e", program]);
    child.stdout.once("data", () => child.kill("SIGTERM"));
    assert.deepEqual(await Promise.all([once(child, "exit"), text(child.stderr)]), [status, ""]);
    const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: name } });
    assert.equal(sessions[0].usage.calls, handler ? "3" : "2");
  });
}

test("require and import share their sessions", { skip: !process.features.require_module }, () => {
  assert.equal(createRequire(import.meta.url)("llm-memory-graph").wrap, wrap);
});
