// Gemini's Interactions API, with Google's real client, a scripted model and a real server.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { json } from "node:stream/consumers";
import { after, before, beforeEach, test } from "node:test";
import { GoogleGenAI } from "@google/genai";
import { Client, flush, session, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, listen, startServer } from "./servers.mjs";

const script = await readFile(`${process.env.MEMORY_GRAPH_CHECKOUT}/rpc/client/testdata/interaction.json`, "utf8");
const memory = { memory: true, memoryTimeoutMs: 120_000 };
const question = { type: "text", text: "Rain?" };
const step = { type: "user_input", content: [question] };
const result = { type: "function_result", call_id: "c1", name: "look", result: "Blue." };
const seen = [];
let server, graph, model, llm, key;

/** The name of the model is the script: silent, or a stream that stalls or fails after its first word. */
async function answer(request, response) {
  const body = await json(request).catch(() => ({ model: "silent" }));
  if (body.model === "silent") return;
  seen.push(body);
  const { whole, events } = JSON.parse(script.replaceAll("ID", randomUUID()));
  response.writeHead(200, { "content-type": body.stream ? "text/event-stream" : "application/json" });
  if (!body.stream) return response.end(JSON.stringify(whole));
  const rest = { stalls: [], fails: [{ event_type: "error", error: { message: "overloaded" } }] }[body.model] ?? events.slice(3);
  for (const event of [...events.slice(0, 3), ...rest]) response.write(`data: ${JSON.stringify(event)}\n\n`);
  if (body.model !== "stalls") response.end();
}

const newGoogle = (fetch) => new GoogleGenAI({ apiKey: "mock", vertexai: false, httpOptions: { baseUrl: model.url, fetch } });
const inSession = (body) => session({ key, metadata: { user_id: key } }, body);
const create = (more, options) => inSession(() => llm.interactions.create({ model: "m", input: "Rain?", ...more }, options));
const withFact = () => seen.map((body) => JSON.stringify(body).includes("Keeps bees"));

async function drain(stream, stopAfter) {
  const events = [];
  for await (const event of await stream) if (events.push(event) === stopAfter) break;
  return events;
}

async function recorded() {
  assert.ok(await flush());
  const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: key } });
  const { nodes } = await graph.post("/v1/nodes:query", { body: { session_id: sessions[0].id, node_type: "NODE_TYPE_RESPONSE" } });
  const read = async ({ id, response }) => ({ ...response, ...(await graph.get("/v1/responses/{response_id}/context", { path: { response_id: id } })) });
  return Promise.all(nodes.reverse().map(read));
}

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  server = started.server;
  graph = new Client(`http://127.0.0.1:${started.port}`, { apiKey });
  model = await listen(answer);
});
after(() => (server.kill("SIGKILL"), model.close()));
beforeEach(async () => {
  key = randomUUID();
  seen.length = 0;
  llm = wrap(newGoogle(), graph, memory);
  await graph.post("/v1/memories", { body: { text: "Keeps bees", user: key } });
});

test("interactions are recorded alike, with memory, in each form", async () => {
  await drain(create({ stream: true }));
  await create({ api_version: "v1" });
  for (const input of [question, [question], [step]]) await create({ input });
  llm = newGoogle(wrapFetch(fetch, graph, memory));
  await create();
  const calls = await recorded();
  assert.deepEqual([calls.length, withFact()], [6, Array(6).fill(true)]);
  for (const { messages, content, output, token_usage: tokens } of calls) {
    assert.match(messages[0].content, /^Rain\?\n.*Keeps bees/s);
    assert.deepEqual([content, output, tokens.prompt_tokens, tokens.completion_tokens], ["No rain.\nLooking.", calls[1].output, "100", "10"]);
  }
});

test("a chain of interactions has its whole context and one block", async () => {
  const [{ interaction }] = await drain(create({ stream: true }));
  const { id } = await create({ input: [result], previous_interaction_id: interaction.id });
  await create({ input: "Thanks.", previous_interaction_id: id });
  assert.deepEqual(withFact(), [true, false, false]);
  assert.deepEqual((await recorded())[2].messages.map(({ role }) => role), ["user", "assistant", "tool", "assistant", "user"]);
});

test("resent steps keep their block and are stored once", async () => {
  const { steps } = await create({ input: [step] });
  await graph.post("/v1/memories", { body: { text: "Likes tea", user: key } });
  await create({ input: [step, ...steps, result] });
  assert.deepEqual([seen[1].input[0], (await recorded()).length], [seen[0].input[0], 2]);
});

test("an interaction that fails, times out or is left is recorded as far as it got", async () => {
  await drain(create({ model: "fails", stream: true }));
  await assert.rejects(create({ model: "silent", automatic_continuation: false }, { timeout: 50, maxRetries: 0 }));
  await drain(create({ model: "stalls", stream: true }), 3);
  const outcomes = (await recorded()).map((call) => [call.content, call.metadata.finish_reason, call.error]);
  assert.deepEqual(outcomes, [["No ", "error", "overloaded"], ["", "error", "the request timed out"], ["No ", "abandoned", ""]]);
});

test("wrapFetch passes on another service's /interactions", async () => {
  await inSession(() => wrapFetch(fetch, graph, memory)(`${model.url}/interactions`, { method: "POST", body: '{"input":"click"}' }));
  assert.deepEqual(seen, [{ input: "click" }]);
});
