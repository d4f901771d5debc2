// The option `memory` of a session, applicationCalls and the scope of a recall, with a provider's real client, a scripted model and a real server.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, beforeEach, test } from "node:test";
import OpenAI from "openai";
import { applicationCalls, Client, flush, session, wrap } from "llm-memory-graph";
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

// It comes first, because the process warns only once.
test("an inner session that makes its chat private warns once", (t) => {
  const { mock } = t.mock.method(globalThis.console, "warn", () => {});
  const within = (outer, inner) => session(outer, () => session({ ...inner, memory: false }, () => {}));
  within({ key, memory: false }, {});
  within({ key }, { key: "other" });
  within({ metadata: { user_id: key } }, { key });
  assert.equal(mock.callCount(), 0);
  within({ key }, {});
  within({ key }, { key });
  assert.equal(mock.callCount(), 1);
  assert.match(mock.calls[0].arguments[0], /applicationCalls/);
});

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

const say = async (client, input) => await client.responses.create({ model: "m", input });
const recalled = async (user) => (await graph.post("/v1/recall", { body: { q: "Berlin bees", user, min_relevance: 0 } })).text;

test("the application's calls get no memory, and stay the user's", async () => {
  const client = newClient();
  await session({ key, metadata: { user_id: key } }, async () => {
    await applicationCalls(() => say(client, "Grade: Berlin"));
    await applicationCalls(() => session({ tags: ["inner"] }, () => say(client, "Title: Berlin")));
    assert.equal(recalls, 0);
    await say(client, "I keep bees");
    assert.equal(recalls, 1);
  });
  assert.equal(await markOf(key), undefined);
  const { sessions } = await graph.get("/v1/session-summaries", { query: { user: key } });
  assert.equal(Number(sessions[0].usage.calls), 3);
  assert.match(await recalled(key), /bees/);
  assert.doesNotMatch(await recalled(key), /Berlin/);
});

test("work that outlives applicationCalls is unmarked for another user", async () => {
  const client = newClient();
  const { promise: ended, resolve: begin } = Promise.withResolvers();
  const serve = (user_id) => session({ key: user_id + "-later", metadata: { user_id } }, () => say(client, "I keep bees"));
  let work;
  await session({ key, metadata: { user_id: key } }, () =>
    applicationCalls(async () => {
      work = ended.then(() => Promise.all([serve(key), serve(key + "-other")]));
    }),
  );
  begin();
  await work;
  assert.ok(await flush());
  assert.doesNotMatch(await recalled(key), /bees/);
  assert.match(await recalled(key + "-other"), /bees/);
});

test("a recall with an unset user needs another scope", async () => {
  for (const fields of [{ user: undefined }, { user: null, namespace: [], metadata: {} }, { metadata: { user_id: undefined, app: "a" } }]) {
    await assert.rejects(graph.post("/v1/recall", { body: { q: "bees", ...fields } }), /user of a recall/);
    await assert.rejects(graph.get("/v1/recall", { query: { q: "bees", ...fields } }), /user of a recall/);
  }
  assert.equal(recalls, 0);
  for (const fields of [{}, { user: undefined, namespace: ["shared"] }, { user: null, metadata: { app: "a" } }]) {
    assert.equal((await graph.post("/v1/recall", { body: { q: "unheard", ...fields } })).text, "");
  }
});

test("the option memory of a session is a boolean", () => {
  assert.throws(() => session({ key, memory: "off" }, () => {}), /true or false/);
});
