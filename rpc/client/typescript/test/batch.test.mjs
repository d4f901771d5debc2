// A recorder sends its backlog in batches.
/* global Headers, Response, performance, setTimeout */
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import OpenAI from "openai";
import { Client, MemoryGraphError, Recorder, session, wrap } from "llm-memory-graph";
import { apiKey, startModel, startServer } from "./servers.mjs";

let server, url, model;
before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, url, model] = [started.server, `http://127.0.0.1:${started.port}`, await startModel()];
});
after(() => (server.kill("SIGKILL"), model.close()));

/** Records a conversation whose first request is held until the other calls are queued. The call `bad` is invalid. */
async function backlog(key, count, { sendBatch = fetch, bad } = {}) {
  const sent = [];
  const warnings = [];
  let release, onHeld;
  const released = new Promise((resolve) => (release = resolve));
  const held = new Promise((resolve) => (onHeld = resolve));
  const spy = async (address, { body, method, headers }) => {
    const { calls } = JSON.parse(body);
    sent.push(calls);
    onHeld();
    await released;
    const untimed = new Headers(headers); // a slow machine must cause no retry
    untimed.delete("memory-graph-timeout");
    return (calls ? sendBatch : fetch)(address, { body, method, headers: untimed });
  };
  const recorder = new Recorder(new Client(url, { apiKey, fetch: spy }), { warn: (text) => warnings.push(text) });
  const client = wrap(new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock" }), recorder);
  const messages = [];
  for (let i = 0; i < count; i++) {
    messages.push({ role: "user", content: `Question ${i}` });
    await session(i === bad ? "k".repeat(5000) : key, () => client.chat.completions.create({ model: "m", messages }));
    await held;
  }
  release();
  assert.ok(await recorder.flush(120_000));
  const { calls } = await new Client(url, { apiKey }).get("/v1/calls", { query: { session_key: key, limit: 200 } });
  const dropped = bad ? 1 : 0;
  assert.deepEqual([calls.length, recorder.recorded, recorder.dropped], [count - dropped, count - dropped, dropped]);
  return { sent, warnings, sizes: sent.map((calls) => calls?.length ?? "alone").join(" ") };
}

test("one session goes in bounded batches of shortened calls", async () => {
  const { sent, sizes } = await backlog("long", 104);
  assert.equal(sizes, "alone 100 3");
  assert.deepEqual(sent[2].map((call) => call.continuation.input.messages.length), [1, 2, 3]);
});

test("a bad call loses no other", async () => {
  assert.equal((await backlog("bad", 7, { bad: 3 })).sizes, "alone 6 alone 3");
});

test("a batch that a proxy refuses shrinks", async () => {
  const sendBatch = (address, init) => (JSON.parse(init.body).calls.length > 4 ? new Response("", { status: 413 }) : fetch(address, init));
  assert.equal((await backlog("proxy", 9, { sendBatch })).sizes, "alone 8 alone 4 3");
});

test("an overloaded server gets its pause", async (t) => {
  const realTimeout = setTimeout;
  const timers = t.mock.method(globalThis, "setTimeout", (run, ms, ...rest) => realTimeout(run, ms === 77_000 ? 0 : ms, ...rest));
  const refusal = { status: "RESOURCE_EXHAUSTED", reason: "OVERLOADED", details: [{ retry_delay: "77s" }] };
  const { warnings } = await backlog("busy", 3, { sendBatch: () => Response.json(refusal, { status: 429 }) });
  assert.match(warnings[0], /cannot record yet/);
  assert.ok(timers.mock.calls.some((call) => call.arguments[1] === 77_000));
});

/**
 * Queues a call in each session, and returns the sessions that get one. Each failed request takes two minutes.
 * `fails` gets the hours so far and a session key.
 */
async function outage(t, keys, fails) {
  let hours = 0;
  const warnings = [];
  const { promise: queued, resolve: release } = Promise.withResolvers();
  const [graph, failing] = [new Client(url, { apiKey }), new Client(url, { apiKey })];
  failing.post = async (path, { body }) => {
    await queued;
    if (!(body.calls ?? [body]).some((call) => fails(hours, call.session_key))) return graph.post(path, { body, timeoutMs: 120_000 });
    hours += 1 / 30;
    throw new MemoryGraphError("UNAVAILABLE", "no leader");
  };
  const recorder = new Recorder(failing, { warn: (text) => warnings.push(text) });
  const client = wrap(new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock" }), recorder);
  for (const key of keys) await session(key, () => client.chat.completions.create({ model: "m", messages: [{ role: "user", content: key }] }));
  const flushed = recorder.flush(120_000);
  const [realTimeout, realNow, realDate] = [setTimeout, performance.now.bind(performance), Date.now];
  t.mock.method(globalThis, "setTimeout", (run, ms, ...rest) => realTimeout(run, ms <= 2000 && hours > 0 ? 0 : ms, ...rest));
  t.mock.method(performance, "now", () => realNow() + hours * 3_600_000);
  t.mock.method(Date, "now", () => realDate() + hours * 3_600_000);
  release();
  assert.ok(await flushed);
  t.mock.restoreAll();
  const stored = [];
  for (const key of keys) {
    const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: key } });
    if (sessions.length > 0) stored.push(key);
  }
  assert.deepEqual([recorder.recorded, recorder.dropped], [stored.length, keys.length - stored.length]);
  return { stored, hours, warnings };
}

test("an outage drops no call", async (t) => {
  const { stored, hours } = await outage(t, ["a", "b", "c"], (hours) => hours < 23);
  assert.deepEqual([stored, hours >= 23], [["a", "b", "c"], true]);
});

test("a call that fails alone is dropped", async (t) => {
  const { stored, hours } = await outage(t, ["slow 1", "slow 2", "d", "e"], (_, key) => key.startsWith("slow"));
  assert.deepEqual([stored, hours < 1], [["d", "e"], true]);
});

test("no call is sent after a day", async (t) => {
  const { stored, warnings } = await outage(t, ["f", "g", "h"], (hours) => hours < 24);
  assert.deepEqual(stored, []);
  assert.match(warnings.join(), /within 24 hours/);
});

test("a warning of the server is logged", async () => {
  const body = { session_key: "shared", session_metadata: { user_id: "ada" }, input: "Hi", output: "Hello." };
  await new Client(url, { apiKey }).post("/v1/calls", { body });
  const warnings = [];
  const recorder = new Recorder(new Client(url, { apiKey }), { warn: (text) => warnings.push(text) });
  const client = wrap(new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock" }), recorder);
  const request = { model: "m", messages: [{ role: "user", content: "Who am I?" }] };
  await session({ key: "shared", metadata: { user_id: "bob" } }, () => client.chat.completions.create(request));
  assert.ok(await recorder.flush(120_000));
  assert.match(warnings.join(), /another user_id/);
});
