// The option `memory` of a session, with a provider's real client, a scripted model and a real server.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, beforeEach, test } from "node:test";
import OpenAI from "openai";
import { Client, flush, session, wrap } from "llm-memory-graph";
import { apiKey, startModel, startServer } from "./servers.mjs";

let server, graph, model, key, recalls;

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  server = started.server;
  const counting = (url, init) => ((recalls += String(url).includes("/v1/recall")), fetch(url, init));
  graph = new Client(`http://127.0.0.1:${started.port}`, { apiKey, fetch: counting });
  model = await startModel();
});
after(async () => (await flush(), server.kill("SIGKILL"), model.close()));
beforeEach(() => {
  key = randomUUID();
  recalls = 0;
});

function newClient(options) {
  const client = new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock", maxRetries: 0 });
  return wrap(client, graph, { memory: true, memoryTimeoutMs: 120_000, ...options });
}

const ask = async (client) => await client.responses.create({ model: "m", input: randomUUID() });

async function markOf(session_key) {
  assert.ok(await flush());
  const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key } });
  return (await graph.get("/v1/sessions/{session_id}", { path: { session_id: sessions[0].id } })).metadata.memory;
}

test("a private chat and its nested sessions are marked, and send no recall", async () => {
  const client = newClient();
  const nested = { "-key": {}, "-on": { memory: true, metadata: { memory: "on" } }, "-user": { metadata: { user_id: "other" } } };
  await session({ key, metadata: { user_id: key }, memory: false }, async () => {
    await ask(client);
    for (const [suffix, options] of Object.entries(nested)) await session({ key: key + suffix, ...options }, () => ask(client));
  });
  assert.equal(recalls, 0);
  for (const suffix of ["", ...Object.keys(nested)]) assert.equal(await markOf(key + suffix), "off");
  await session({ key: key + "-later", metadata: { user_id: key } }, () => ask(client));
  assert.equal(recalls, 1);
  assert.equal(await markOf(key + "-later"), undefined);
});

test("the metadata entry marks a chat too, and the option memory of wrap does not", async () => {
  await session({ key, metadata: { user_id: key, memory: false } }, () => ask(newClient()));
  await session({ key, metadata: { user_id: key } }, () => ask(newClient({ metadata: { memory: "OFF" } })));
  assert.equal(recalls, 0);
  await session(key + "-plain", () => ask(newClient({ memory: false })));
  assert.equal(await markOf(key + "-plain"), undefined);
});

test("work that outlives a private session stays private for its user", async () => {
  const client = newClient();
  let begin, work;
  const ended = new Promise((resolve) => (begin = resolve));
  const serve = (user_id) => session({ key: user_id + "-later", metadata: { user_id } }, () => ask(client));
  await session({ key, metadata: { user_id: key }, memory: false }, async () => {
    work = ended.then(() => Promise.all([serve(key), serve(key + "-other")]));
  });
  begin();
  await work;
  assert.equal(await markOf(key + "-later"), "off");
  assert.equal(await markOf(key + "-other-later"), undefined);
});

test("the option memory of a session is a boolean", () => {
  assert.throws(() => session({ key, memory: "off" }, () => {}), /true or false/);
});
