// Runs the providers' real clients against a model whose errors quote the request's credentials.
import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import Anthropic from "@anthropic-ai/sdk";
import { GoogleGenAI } from "@google/genai";
import OpenAI from "openai";
import { Client, flush, session, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, listen, startServer } from "./servers.mjs";

const key = "dummy-key-0001";
const headers = { "x-gateway-token": "dummy-header-0002", "x-team": "ordinary-value" };
const options = { headers, query: { "api-key": "dummy/query+0003" } };
const messages = [{ role: "user", content: "Rain?" }];
let server, address, graph, model, openai, anthropic, google;

/** The name of the model says where the error is. */
async function quote(request, response) {
  response.setHeader("connection", "close"); // on a busy machine, an idle connection may be closed as it is reused
  const body = await text(request);
  const quoted = [request.url, ...Object.values(request.headers)].filter((value) => /dummy|ordinary/.test(value));
  const error = { type: "api_error", message: `Refused: ${quoted.join(" ")}` };
  const failed = { type: "response.failed", response: { id: "r1", object: "response", status: "failed", output: [], error } };
  const [status, reply] = {
    event: [200, `event: error\ndata: ${JSON.stringify({ type: "error", error })}\n\n`],
    failed: [200, `data: ${JSON.stringify(failed)}\n\n`],
    body: [200, JSON.stringify({ error })],
    long: [401, `ordinary-value [credential] ${"x".repeat(4050)}${key}`],
  }[JSON.parse(body).model] ?? [401, JSON.stringify({ error })];
  response.writeHead(status, { "content-type": reply.endsWith("\n") ? "text/event-stream" : "application/json" }).end(reply);
}

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, address, model] = [started.server, `http://127.0.0.1:${started.port}`, await listen(quote)];
  graph = new Client(address, { apiKey });
  openai = wrap(new OpenAI({ baseURL: model.url, apiKey: key, maxRetries: 0 }), graph);
  anthropic = wrap(new Anthropic({ baseURL: model.url, apiKey: key, maxRetries: 0 }), graph);
  google = wrap(new GoogleGenAI({ apiKey: key, httpOptions: { baseUrl: model.url, headers } }), graph);
});
after(() => (server.kill("SIGKILL"), model.close()));

async function drain(stream) {
  for await (const event of await stream) assert.ok(event);
}

const calls = {
  "an HTTP error": () => openai.chat.completions.create({ model: "m", messages }, options),
  "an error that is cut": () => openai.chat.completions.create({ model: "long", messages }, options),
  "an error in a body": () => openai.chat.completions.create({ model: "body", messages }, options),
  "an error in a stream": () => drain(anthropic.messages.create({ model: "event", messages, max_tokens: 9, stream: true }, options)),
  "a failed response": () => drain(openai.responses.create({ model: "failed", input: "Rain?", stream: true }, options)),
  "an embedding's error": () => openai.embeddings.create({ model: "m", input: "Rain?" }, options),
  "Gemini's error": () => google.models.generateContent({ model: "m", contents: "Rain?" }),
  "an interaction's error": () => google.interactions.create({ model: "m", input: "Rain?" }),
  "a failure of fetch": () => {
    const url = `${model.url.replace("//", "//user:dummy-password@")}/chat/completions?team=ordinary-value&key=${key}`;
    return wrapFetch(fetch, graph)(url, { method: "POST", body: JSON.stringify({ model: "m", messages }) });
  },
};

for (const [name, call] of Object.entries(calls)) {
  test(`${name} is recorded without the request's credentials`, async () => {
    await Promise.allSettled([session(name, call)]);
    assert.ok(await flush());
    const request = { method: "POST", headers: { authorization: `Bearer ${apiKey}` }, body: JSON.stringify({ session_keys: [name] }) };
    const stored = await (await fetch(`${address}/v1/export`, request)).text();
    assert.doesNotMatch(stored, /dummy/);
    assert.match(stored, /\[credential\]/);
    assert.match(stored, /ordinary-value/);
  });
}
