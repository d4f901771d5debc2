// A chat stream of OpenAI has its tokens, and the application gets the stream that it would get without wrap.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { randomUUID } from "node:crypto";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import OpenAI from "openai";
import { Client, flush, session, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, listen, startServer } from "./servers.mjs";

let server, graph, model, lastOptions;

function eventsOf(id, includesUsage) {
  const head = { id, object: "chat.completion.chunk", model: "gpt-4o" };
  const chunk = (delta, finish_reason = null) => ({ ...head, choices: [{ index: 0, delta, finish_reason }], ...(includesUsage && { usage: null }) });
  const chunks = [chunk({ role: "assistant", content: "Grüß " }), chunk({ content: ',"usage":null "choices":[] "usage":{' }), chunk({}, "stop")];
  if (includesUsage) chunks.push({ ...head, choices: [], usage: { prompt_tokens: 100000, completion_tokens: 1000, total_tokens: 101000 } });
  return [...chunks.map((chunk) => JSON.stringify(chunk)), "[DONE]"].map((event) => `data: ${event}\n\n`);
}

/** It reports the usage only on request, as OpenAI does. The model "breaks" loses the connection before that report. */
async function answer(request, response) {
  const body = await json(request);
  lastOptions = body.stream_options;
  const events = eventsOf(body.messages[0].content, lastOptions?.include_usage);
  response.writeHead(200, { "content-type": "text/event-stream" });
  if (body.model === "breaks") response.write(events.slice(0, 3).join(""), () => response.socket.end());
  else response.end(events.join(""));
}

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  server = started.server;
  graph = new Client(`http://127.0.0.1:${started.port}`, { apiKey });
  model = await listen(answer);
});
after(async () => (await flush(), server.kill("SIGKILL"), model.close()));

/** Sends the requests for any host to the scripted model, and yields its response byte by byte. */
async function loopback(_url, init) {
  const response = await fetch(model.url, init);
  async function* bytes() {
    for await (const piece of response.body) for (const byte of piece) yield Buffer.of(byte);
  }
  return new globalThis.Response(globalThis.ReadableStream.from(bytes()), response);
}

const newOpenAI = (host = "api.openai.com", fetch = loopback) => new OpenAI({ baseURL: `https://${host}/v1`, apiKey: "mock", maxRetries: 0, fetch });
const chat = (content) => ({ model: "gpt-4o", messages: [{ role: "user", content }], stream: true });

async function cost(key) {
  assert.ok(await flush());
  return (await graph.get("/v1/session-summaries", { query: { session_key: key } })).sessions[0].usage.cost;
}

const ways = {
  chunks: async (completions, body) => Array.fromAsync(await completions.create(body)),
  tee: async (completions, body) => Promise.all((await completions.create(body)).tee().map((stream) => Array.fromAsync(stream))),
  "raw response": async (completions, body) => (await completions.create(body).asResponse()).text(),
  async helper(completions, body) {
    const stream = completions.stream(body);
    return [await Array.fromAsync(stream), await stream.finalChatCompletion()];
  },
  async "until the finish reason"(completions, body) {
    for await (const chunk of await completions.create(body)) if (chunk.choices[0].finish_reason) return chunk;
  },
};

for (const [name, read] of Object.entries(ways)) {
  test(`${name}: a stream has its cost and the same chunks`, async () => {
    const key = randomUUID();
    const got = await session(key, () => read(wrap(newOpenAI(), graph).chat.completions, chat(key)));
    assert.deepEqual(got, await read(newOpenAI().chat.completions, chat(key)));
    assert.equal(await cost(key), 0.26);
  });
}

test("so has a stream through wrapFetch, from a regional host", async () => {
  const key = randomUUID();
  const { completions } = newOpenAI("eu.api.openai.com", wrapFetch(loopback, graph)).chat;
  assert.equal(await session(key, () => ways["raw response"](completions, chat(key))), eventsOf(key).join(""));
  assert.equal(await cost(key), 0.26);
});

test("the last chunk precedes a failure", async () => {
  const reasons = [];
  const stream = await wrap(newOpenAI(), graph).chat.completions.create({ ...chat(randomUUID()), model: "breaks" });
  await assert.rejects(Array.fromAsync(stream, (chunk) => reasons.push(chunk.choices[0].finish_reason)));
  assert.deepEqual(reasons, [null, null, "stop"]);
});

test("stated options and other hosts are respected", async () => {
  const cases = [
    ["api.openai.com", { include_usage: true }, { include_usage: true }, 4],
    ["api.openai.com", { include_usage: false }, { include_usage: false }, 3],
    ["api.openai.com", { include_obfuscation: false }, { include_obfuscation: false, include_usage: true }, 3],
    ["api.openai.com", null, { include_usage: true }, 3],
    ["api.openai.com.example", undefined, undefined, 3],
    ["127.0.0.1", undefined, undefined, 3],
  ];
  for (const [host, stream_options, sent, count] of cases) {
    const chunks = await ways.chunks(wrap(newOpenAI(host), graph).chat.completions, { ...chat(randomUUID()), stream_options });
    assert.deepEqual([lastOptions, chunks.length], [sent, count]);
  }
});
