// Runs in a project that has installed the packed package, against the server in MEMORY_GRAPH_BINARY.
/* global Response, URL */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { after, before, test } from "node:test";
import { Client, MemoryGraphError } from "llm-memory-graph";
import { apiKey, startServer } from "./servers.mjs";

const options = { apiKey, timeoutMs: 120_000 };
let server, port, graph;

before(async () => {
  ({ server, port } = await startServer(process.env.MEMORY_GRAPH_BINARY));
  graph = new Client(`http://127.0.0.1:${port}`, options);
});
after(() => server.kill("SIGKILL"));

/** A TCP proxy to the server. It cuts the connection instead of passing on the data for which `cuts` is true. */
async function proxy(t, cuts) {
  const listener = createServer((down) => {
    const up = connect(port, "127.0.0.1");
    for (const socket of [up, down]) socket.on("error", () => {}).on("close", () => (up.destroy(), down.destroy()));
    t.after(() => down.destroy());
    down.pipe(up).on("data", (data) => (cuts(data.toString()) ? down.destroy() : down.write(data)));
  }).listen(0, "127.0.0.1");
  await once(listener, "listening");
  t.after(() => listener.close());
  return `http://127.0.0.1:${listener.address().port}`;
}

test("a call is recorded, read back and counted", async () => {
  const input = [{ role: "user", content: "Is it raining?" }];
  const body = { call_id: "a/b ?#", model: "m", input, output: "No.", session_metadata: { "the user": "a&b" } };
  await graph.post("/v1/calls", { body });
  const context = await graph.get("/v1/responses/{response_id}/context", { path: { response_id: body.call_id } });
  assert.deepEqual(context.messages, input);
  const usage = await graph.get("/v1/usage", { query: { group_by: ["model", "agent"], metadata: body.session_metadata } });
  assert.deepEqual(usage.rows.map((row) => [row.group, row.calls]), [[{ model: "m", agent: "" }, "1"]]);
});

test("documents, labels and traces are recorded and read", async () => {
  const labels = { environment: "staging", release: "7", tags: ["pilot"] };
  const body = { call_id: "rag", input: "In five days?", output: "zebra", documents: [{ text: "five days", score: 0.5 }], ...labels };
  await graph.post("/v1/calls", { body });
  const { documents } = await graph.get("/v1/responses/{response_id}/context", { path: { response_id: "rag" } });
  assert.deepEqual(documents.map((d) => [d.text, d.score, d.in_context]), [["five days", 0.5, true]]);
  assert.equal((await graph.get("/v1/search", { query: { q: "zebra", ...labels } })).hits.length, 1);

  const trace_id = "ab".repeat(16);
  const attributes = [{ key: "openinference.span.kind", value: { stringValue: "CHAIN" } }];
  const span = { traceId: trace_id, spanId: "cd".repeat(8), name: "answer", attributes };
  await graph.post("/v1/traces", { body: { resourceSpans: [{ scopeSpans: [{ spans: [span] }] }] } });
  const { spans } = await graph.get("/v1/traces/{trace_id}", { path: { trace_id } });
  assert.deepEqual(spans.map((s) => [s.name, s.kind]), [["answer", "chain"]]);
});

test("a memory has the time at which it was said", async () => {
  const namespace = ["said"];
  await graph.post("/v1/memories", { body: { namespace, text: "Lives in Ghent", said_at: "2021-04-17T00:00:00Z" } });
  const { text } = await graph.post("/v1/recall", { body: { namespace, q: "Ghent" } });
  assert.match(text, /memory 2021-04-17/);
});

test("extraction is off without a model", async () => {
  await assert.rejects(graph.extractMemories({ session_key: "k", namespace: ["users", "{user}"] }), { reason: "EXTRACTION_OFF" });
});

test("errors have the status and the field", async () => {
  const invalid = graph.post("/v1/calls", { body: { input: "x", model: "m".repeat(300) } });
  await assert.rejects(invalid, { name: "MemoryGraphError", status: "INVALID_ARGUMENT", field: "model" });
  await assert.rejects(new Client(`http://127.0.0.1:${port}`).get("/v1/sessions"), { reason: "MISSING_CREDENTIAL" });
  await assert.rejects(graph.delete("/v1/sessions/{session_id}", { path: { session_id: ".." } }), TypeError);
});

test("a write whose reply is lost moves to the next node and takes effect once", async (t) => {
  let lost = 0;
  const client = new Client([await proxy(t, () => lost++ < 3), await proxy(t, () => lost++ < 3)], options);
  const session = await client.post("/v1/sessions", { body: { metadata: { test: "lost" } } });
  const { sessions } = await graph.get("/v1/session-summaries", { query: { metadata: { test: "lost" } } });
  assert.deepEqual(sessions.map(({ id }) => id), [session.id]);
  assert.ok(lost > 3);
});

test("a write that stays unanswered says that it may have happened", async (t) => {
  const url = await proxy(t, () => true);
  const error = await new Client(url, { apiKey, timeoutMs: 300 }).post("/v1/sessions").catch((error) => error);
  assert.ok(error instanceof MemoryGraphError && error.mayHaveHappened && error.idempotencyKey);
  assert.ok(error.message.includes(url), error.message);
});

test("events resume without a gap or a duplicate, and end with their signal", async (t) => {
  const path = { session_id: (await graph.post("/v1/sessions")).id };
  const query = { ...path, from_beginning: true, event_types: ["EVENT_TYPE_NODE_CREATED"] };
  let cut = false;
  const cutsOnce = (data) => cut && data.includes("data:") && !(cut = false);
  const stop = new AbortController();
  const events = new Client([await proxy(t, cutsOnce), await proxy(t, cutsOnce)], options).events({ ...query, signal: stop.signal });
  for (const content of ["one", "two\u2028é", "three"]) {
    const { id } = await graph.post("/v1/sessions/{session_id}/prompts", { path, body: { content } });
    const { value } = await events.next();
    assert.ok(value.payload.includes(id), value.payload);
    cut = true;
  }
  const waiting = events.next();
  stop.abort();
  await assert.rejects(waiting, { name: "AbortError" });
  await assert.rejects(graph.events({ after_event_id: "nonsense" }).next(), { field: "after_event_id" });
});

test("a URL may have a path", async () => {
  const whoami = (path) => new Client(`http://127.0.0.1:${port}${path}`, options).get("/v1/whoami");
  assert.equal((await whoami("/tools/graph/")).role, "operator");
  await assert.rejects(whoami("/other"), /\/other\/v1\/whoami/);
});

async function collect(pages, member) {
  const lists = [];
  for await (const page of pages) lists.push(page[member]);
  return lists;
}

test("every kind of list is paged", async () => {
  for (const text of "abcde") {
    await graph.post("/v1/calls", { body: { input: text, output: text, environment: "paged" } });
    await graph.post("/v1/memories", { body: { text, namespace: ["paged", text] } });
  }
  for (const [member, method, route, part, fields] of [
    ["calls", "get", "/v1/calls", "query", { environment: "paged", after: "1h" }],
    ["memories", "post", "/v1/memories/search", "body", { namespace: ["paged"] }],
    ["namespaces", "get", "/v1/namespaces", "query", { prefix: ["paged"] }],
  ]) {
    const whole = (await graph[method](route, { [part]: fields }))[member];
    assert.equal(whole.length, 5);
    const pages = graph.pages(method, route, { [part]: Object.freeze({ ...fields, limit: 2 }) });
    assert.deepEqual(await collect(pages, member), [whole.slice(0, 2), whole.slice(2, 4), whole.slice(4)]);
  }
  await assert.rejects(graph.pages("get", "/v1/calls", { query: { page_token: "wrong" } }).next(), { status: "INVALID_ARGUMENT" });
  await assert.rejects(graph.pages("get", "/v1/calls", { signal: AbortSignal.abort() }).next(), { name: "AbortError" });
  assert.throws(() => graph.pages("/v1/calls"), /"get" or "post"/);
});

test("pages are lazy, and fail if the token repeats", async () => {
  const tokens = ["a", "b", "b"];
  const fetch = async () => globalThis.Response.json({ calls: [], next_page_token: tokens.shift() });
  const pages = new Client(`http://127.0.0.1:${port}`, { fetch }).pages("get", "/v1/calls");
  for (const left of [2, 1]) {
    assert.deepEqual((await pages.next()).value.calls, []);
    assert.equal(tokens.length, left);
  }
  await assert.rejects(pages.next(), /position that it was sent/);
});

test("traces and calls are selected by user and by session key", async () => {
  for (const [input, name, owner] of [["first", "user_id", "grace"], ["second", "user", "grace"], ["third", "user_id", "alan"]]) {
    const body = { input, output: "Yes.", session_key: owner, session_metadata: { [name]: owner } };
    const { session_id } = await graph.post("/v1/calls", { body });
    await graph.post("/v1/sessions/{session_id}/close", { path: { session_id } });
  }
  for (const query of [{ user: "grace" }, { session_key: "grace" }]) {
    const traces = await collect(graph.pages("get", "/v1/traces", { query: { ...query, limit: 1 } }), "traces");
    assert.deepEqual(traces.flat().map((trace) => trace.question), ["second", "first"]);
    assert.equal((await graph.get("/v1/calls", { query })).calls.length, 2);
  }
});

test("a read leaves a node that builds an index, and waits there only if no other node answers", async (t) => {
  t.mock.method(Math, "random", () => 0); // begins at the first address
  const building = { status: "UNAVAILABLE", reason: "INDEX_BUILDING", message: "try another node" };
  for (const [hosts, want] of [
    ["building", "building"],
    ["building ready", "building+ ready"],
    ["building down down", "building+ down+ down building"],
    ["building building building", "building+ building+ building"],
  ]) {
    const attempts = [];
    const fetch = async (url, { headers }) => {
      const [state] = new URL(url).hostname.split(".");
      const signaled = headers.get("memory-graph-failover") === "true";
      attempts.push(signaled ? state + "+" : state);
      if (state === "down") throw new TypeError("fetch failed");
      return state === "building" && signaled ? Response.json(building, { status: 503 }) : Response.json({});
    };
    const client = new Client(hosts.split(" ").map((host) => `http://${host}.invalid`), { fetch });
    await client.get("/v1/search", { query: { q: "peanuts" } });
    assert.deepEqual(attempts.splice(0), want.split(" "));
    await client.post("/v1/calls", { body: { input: "Hello" } });
    assert.deepEqual(attempts, want.split(" ").slice(-1));
  }
});
