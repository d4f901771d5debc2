// The option `memory` and the Google client, with the providers' real clients, a scripted model and a real server.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { json } from "node:stream/consumers";
import { after, before, beforeEach, test } from "node:test";
import Anthropic from "@anthropic-ai/sdk";
import { GoogleGenAI } from "@google/genai";
import express from "express";
import OpenAI from "openai";
import { Client, flush, Recorder, session, wrap } from "llm-memory-graph";
import { apiKey, listen, startModel, startServer } from "./servers.mjs";

let server, graph, model, gemini, key, fact;
/** The requests that the models have received. */
const seen = [];
const memory = { memory: true, memoryTimeoutMs: 120_000 };
const user = (content) => ({ role: "user", content });
const inSession = (body) => session({ key, metadata: { user_id: key } }, body);

const listening = (url, init) => (seen.push(JSON.parse(init.body)), fetch(url, init));
const newOpenAI = (options) => new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock", maxRetries: 0, fetch: listening, ...options });
const newAnthropic = () => new Anthropic({ baseURL: model.url, apiKey: "mock", maxRetries: 0, fetch: listening });
const newGoogle = () => new GoogleGenAI({ apiKey: "mock", httpOptions: { baseUrl: gemini.url } });

/** It says "No rain.", and calls the tool "look" if the last message asks for that. The model "blocks" refuses the prompt. */
async function answerAsGemini(request, response) {
  const body = await json(request);
  seen.push(body);
  const head = { responseId: randomUUID(), modelVersion: "m", usageMetadata: { promptTokenCount: 9, candidatesTokenCount: 4 } };
  const reply = (parts, finishReason) => ({ ...head, candidates: [{ content: { role: "model", parts }, finishReason }] });
  const calls = JSON.stringify(body.contents?.at(-1) ?? "").includes("Look!") ? [{ functionCall: { name: "look", args: {} } }] : [];
  if (request.url.includes("stream")) {
    const events = [reply([{ text: "No " }]), reply([{ text: "rain." }, ...calls], "STOP")];
    return response.writeHead(200, { "content-type": "text/event-stream" }).end(events.map((event) => `data: ${JSON.stringify(event)}\r\n\r\n`).join(""));
  }
  response.writeHead(200, { "content-type": "application/json" });
  if (request.url.includes("Embed")) return response.end(JSON.stringify({ embeddings: [{ values: [1] }] }));
  const blocked = { ...head, promptFeedback: { blockReason: "SAFETY" } };
  response.end(JSON.stringify(request.url.includes("blocks") ? blocked : reply([{ text: "No rain." }, ...calls], "STOP")));
}

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  server = started.server;
  graph = new Client(`http://127.0.0.1:${started.port}`, { apiKey });
  model = await startModel();
  gemini = await listen(answerAsGemini);
});
after(async () => (await flush(), server.kill("SIGKILL"), model.close(), gemini.close()));
beforeEach(async () => {
  key = randomUUID();
  seen.length = 0;
  fact = (await graph.post("/v1/memories", { body: { text: "Keeps bees", user: key } })).id;
});

async function drain(stream) {
  for await (const event of await stream) assert.ok(event);
}

function userTexts(request) {
  const messages = request.messages ?? request.contents ?? request.input;
  if (typeof messages === "string") return [messages];
  const contents = messages.filter(({ role }) => role === "user").map(({ content, parts }) => content ?? parts);
  return contents.map((content) => (typeof content === "string" ? content : content.flatMap(({ text }) => text ?? []).join("\n"))).filter(Boolean);
}

async function nodes(kind) {
  assert.ok(await flush());
  const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: key } });
  return (await graph.post("/v1/nodes:query", { body: { session_id: sessions[0].id, node_type: `NODE_TYPE_${kind}` } })).nodes.reverse();
}

const contextOf = ({ id }) => graph.get("/v1/responses/{response_id}/context", { path: { response_id: id } });

/** The conversation has only the questions, each context is what the model saw, and each answer leads to the memory. */
async function assertRecorded(questions) {
  assert.deepEqual((await nodes("PROMPT")).map(({ prompt }) => prompt.content), questions);
  const responses = await nodes("RESPONSE");
  assert.deepEqual((await Promise.all(responses.map(contextOf))).map(userTexts), seen.map(userTexts));
  for (const response of responses) {
    assert.equal(response.response.content, "No rain.");
    const why = await graph.get("/v1/nodes/{node_id}/provenance", { path: { node_id: response.id } });
    assert.ok(why.nodes.some(({ id }) => id === fact));
    const query = { direction: "both", edge_types: ["EDGE_TYPE_RESPONDS_TO", "EDGE_TYPE_INVOKES"], node_types: ["NODE_TYPE_PROMPT"] };
    const walk = await graph.get("/v1/nodes/{node_id}/provenance", { path: { node_id: response.id }, query });
    assert.deepEqual(walk.nodes.map(({ id }) => id), [response.id, response.response.prompt_id]);
  }
}

const chat = Object.freeze({ model: "m", messages: Object.freeze([Object.freeze(user("Rain?"))]) });
const respond = { model: "m", input: "Rain?" };
const message = { ...chat, max_tokens: 9 };
const generate = { model: "m", contents: "Rain?" };
const calls = {
  "chat": [newOpenAI, (llm) => llm.chat.completions.create(chat)],
  "chat parse": [newOpenAI, (llm) => llm.chat.completions.parse(chat)],
  "chat stream helper": [newOpenAI, (llm) => drain(llm.chat.completions.stream(chat))],
  "raw response of a copy": [newOpenAI, async (llm) => (await llm.withOptions({}).chat.completions.create(chat).asResponse()).json()],
  "responses": [newOpenAI, (llm) => llm.responses.create(respond)],
  "responses stream": [newOpenAI, (llm) => drain(llm.responses.create({ ...respond, stream: true }))],
  "messages": [newAnthropic, (llm) => llm.messages.create(message)],
  "messages stream helper": [newAnthropic, (llm) => drain(llm.beta.messages.stream(message))],
  "generateContent": [newGoogle, (llm) => llm.models.generateContent(generate)],
  "generateContentStream": [newGoogle, (llm) => drain(llm.models.generateContentStream(generate))],
};

for (const [name, [create, call]] of Object.entries(calls)) {
  test(`${name}: the call gets the profile`, async () => {
    const llm = wrap(create(), graph, memory);
    await inSession(() => call(llm));
    assert.match(userTexts(seen[0])[0], /^Rain\?\n<recalled-context>\n.*Keeps bees\n<\/recalled-context>$/);
    await assertRecorded(["Rain?"]);
  });
}

async function look() {
  await graph.post("/v1/memories", { body: { text: "Owns a kayak", user: key } });
  return "Blue.";
}

// Each makes a call, another with a tool's result, and a third with the next question.
const talks = {
  async chat() {
    const { completions } = wrap(newOpenAI(), graph, memory).chat;
    const messages = [user("Look!")];
    const ask = async () => messages.push((await completions.create({ model: "m", messages })).choices[0].message);
    await ask();
    messages.push({ role: "tool", tool_call_id: messages[1].tool_calls[0].id, content: await look() });
    await ask();
    messages.push(user("Thanks."));
    await ask();
  },
  async responses() {
    const { responses } = wrap(newOpenAI(), graph, memory);
    const input = [user("Look!")];
    const ask = async () => input.push(...(await responses.create({ model: "m", input })).output);
    await ask();
    input.push({ type: "function_call_output", call_id: input.at(-1).call_id, output: await look() });
    await ask();
    input.push(user([{ type: "input_text", text: "Thanks." }]));
    await ask();
  },
  async messages() {
    const llm = wrap(newAnthropic(), graph, memory);
    const messages = [user("Look!")];
    const ask = async () => messages.push({ role: "assistant", content: (await llm.messages.create({ ...message, messages })).content });
    await ask();
    messages.push(user([{ type: "tool_result", tool_use_id: messages[1].content[1].id, content: await look() }]));
    await ask();
    messages.push(user("Thanks."));
    await ask();
  },
  async "Google's chat"() {
    const tool = {
      tool: async () => ({ functionDeclarations: [{ name: "look" }] }),
      callTool: async () => [{ functionResponse: { name: "look", response: { result: await look() } } }],
    };
    const conversation = wrap(newGoogle(), graph, memory).chats.create({ model: "m", config: { tools: [tool] } });
    await conversation.sendMessage({ message: "Look!" });
    await conversation.sendMessage({ message: "Thanks." });
    assert.doesNotMatch(JSON.stringify(conversation.getHistory()), /bees/);
  },
};

for (const [name, talk] of Object.entries(talks)) {
  test(`${name}: a tool loop keeps its block, and the next turn has a new one`, async () => {
    await inSession(talk);
    const [[first], [again], [earlier, newest]] = seen.map(userTexts);
    assert.deepEqual([again, /bees/.test(first), /kayak/.test(first)], [first, true, false]);
    assert.deepEqual([earlier, /bees/.test(newest), /kayak/.test(newest)], ["Look!", true, true]);
    await assertRecorded(["Look!", "Thanks."]);
  });
}

const withdrawals = {
  deletion: () => graph.delete("/v1/memories/{id}", { path: { id: fact } }),
  erasure: () => graph.erase({ user: key }),
};
const thought = { type: "thinking", thinking: "Hm.", signature: "s" };
const step = [
  { role: "assistant", content: [thought, { type: "tool_use", id: "c1", name: "look", input: {} }] },
  user([{ type: "tool_result", tool_use_id: "c1", content: "Blue." }]),
];
const takeStep = (llm, number) => inSession(() => llm.messages.create({ ...message, messages: [user("Look!"), ...Array(number).fill(step).flat()] }));
const countsOf = (word) => seen.map((request) => JSON.stringify(request).split(word).length - 1);

for (const [name, withdraw] of Object.entries(withdrawals)) {
  test(`a tool loop loses a memory at its ${name}`, async () => {
    await look();
    const llm = wrap(newAnthropic(), graph, memory);
    for (const number of [0, 1]) await takeStep(llm, number);
    assert.ok(await flush());
    await withdraw();
    for (const number of [2, 3]) await takeStep(llm, number);
    assert.deepEqual(countsOf("bees"), [1, 1, 0, 0]);
    assert.deepEqual(countsOf("kayak"), name === "deletion" ? [1, 1, 1, 1] : [1, 1, 0, 0]);
    assert.deepEqual(countsOf("signature"), [0, 1, 0, 1]);
  });
}

test("Claude gets the thinking of the current turn only, because earlier turns lack their blocks", async () => {
  const answer = { role: "assistant", content: [thought, { type: "text", text: "Blue." }] };
  const messages = [user("Look!"), ...step, answer, user("Again!"), ...step];
  await inSession(() => wrap(newAnthropic(), graph, memory).messages.create({ ...message, messages }));
  const answers = seen[0].messages.filter(({ role }) => role === "assistant");
  assert.deepEqual(answers.map(({ content }) => content.map(({ type }) => type)), [["tool_use"], ["text"], ["thinking", "tool_use"]]);
  assert.equal(messages[1].content[0], thought);
});

test("a tool loop keeps a block with a namespace and turns, also if its check fails", async (t) => {
  const warnings = [];
  await graph.post("/v1/calls", { body: { session_key: key + 2, session_metadata: { user_id: key }, input: "Look! A zither", output: "Yes." } });
  await graph.post("/v1/memories", { body: { text: "Opens at nine", namespace: [key] } });
  const recorder = new Recorder(graph, { warn: (text) => warnings.push(text) });
  const llm = wrap(newAnthropic(), recorder, { ...memory, memory: { namespace: [key] } });
  for (const number of [0, 1]) await takeStep(llm, number);
  assert.ok(await flush());
  const post = graph.post.bind(graph);
  t.mock.method(graph, "post", (route, input) => (route === "/v1/recall/check" ? Promise.reject(new Error("down")) : post(route, input)));
  await takeStep(llm, 2);
  assert.deepEqual([countsOf("at nine"), countsOf("zither"), countsOf("signature")], [[1, 1, 1], [1, 1, 1], [0, 1, 2]]);
  assert.match(warnings.join(), /without checking/);
});

test("a call in an Anthropic thread has the earlier messages and their block in its context", async () => {
  const { messages } = wrap(newAnthropic(), graph, memory).beta;
  const reply = await inSession(async () => {
    const { id, content } = await messages.create({ ...message, thread: { type: "create" } });
    const result = user([{ type: "tool_result", tool_use_id: content[1].id, content: "Blue." }]);
    return messages.create({ ...message, messages: [result], thread: { type: "continue", previous_message_id: id } });
  });
  assert.ok(await flush());
  assert.deepEqual([userTexts(await contextOf(reply)), userTexts(seen[1])], [userTexts(seen[0]), []]);
});

test("only other sessions give turns", async () => {
  const llm = wrap(newOpenAI(), graph, memory);
  for (const [name, input] of [[key, "My zither is out of tune"], [key, "zither tune"], [key + 2, "zither tune"]]) {
    await session({ key: name, metadata: { user: key } }, () => llm.responses.create({ model: "m", input }));
    assert.ok(await flush());
  }
  assert.deepEqual(seen.slice(1).map(({ input }) => input.includes("out of tune")), [false, true]);
});

test("a cache breakpoint precedes the block", async () => {
  const cache_control = { type: "ephemeral" };
  await inSession(() => wrap(newAnthropic(), graph, memory).messages.create({ ...message, cache_control }));
  assert.deepEqual(seen[0].messages[0].content.map((part) => part.cache_control), [cache_control, undefined]);
});

test("only an open session names the user", async () => {
  const warnings = [];
  const recorder = new Recorder(graph, { warn: (text) => warnings.push(text) });
  const llm = wrap(newOpenAI(), recorder, memory);
  const ask = () => llm.responses.create(respond);
  await ask();
  await session(key, ask);
  let release, outliving;
  await inSession(async () => void (outliving = new Promise((resolve) => (release = resolve)).then(() => session({ tags: ["late"] }, ask))));
  release();
  await outliving;
  await session({ key, metadata: { user_id: key, user: "another" } }, ask);
  const signed = newOpenAI({ defaultHeaders: { Authorization: "AWS4-HMAC-SHA256 Signature=0" } });
  await inSession(() => wrap(signed, recorder, memory).responses.create(respond));
  await inSession(() => wrap(llm.withOptions({}), recorder).responses.create(respond));
  assert.deepEqual(seen.map(({ input }) => input), Array(6).fill("Rain?"));
  assert.deepEqual(warnings.flatMap((text) => /no open session|different users|signed/.exec(text) ?? []), ["no open session", "different users", "signed"]);
});

test("a stream helper that an async session returns gets the profile", async () => {
  const llm = wrap(newAnthropic(), graph, memory);
  await drain(inSession(async () => llm.messages.stream(message)));
  assert.match(userTexts(seen[0])[0], /bees/);
});

test("a call goes on if the server is silent or down", async () => {
  const silent = await listen(() => {});
  const down = new Client(silent.url, { fetch: () => Promise.reject(new TypeError("fetch failed")) });
  for (const client of [new Client(silent.url), down]) {
    const warnings = [];
    const recorder = new Recorder(client, { maxCalls: 0, warn: (text) => warnings.push(text) });
    await inSession(() => wrap(newOpenAI(), recorder, { memory: true, memoryTimeoutMs: 50 }).responses.create(respond));
    assert.match(warnings[0], /without memory/);
  }
  assert.deepEqual(seen.map(({ input }) => input), Array(2).fill("Rain?"));
  silent.close();
});

test("fifty users of an Express server get their own facts, and anonymous requests get none", async (t) => {
  const names = Array.from({ length: 50 }, (_, number) => `${key}x${number}x`);
  await graph.post("/v1/memories/batch", { body: { puts: names.map((name) => ({ text: `The code is ${name}`, user: name })) } });
  const llm = wrap(newOpenAI(), new Recorder(graph, { warn() {} }), memory);
  const waiting = [];
  const everyone = () => new Promise((resolve) => waiting.push(resolve) % names.length || waiting.forEach((release) => release()));
  const sockets = { named: new Set(), anonymous: new Set() };
  const app = express();
  app.use(({ query: { name } }, _, next) => (name ? session({ key: name, metadata: { user_id: name } }, next) : next()));
  app.post("/", express.json(), async (request, response) => {
    sockets[request.query.name ? "named" : "anonymous"].add(request.socket);
    await everyone();
    response.json(await llm.responses.create({ model: request.query.name || "anonymous", input: request.body.input }));
  });
  const site = await listen(app);
  t.after(site.close);
  const init = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ input: "Who am I?" }) };
  const ask = async (name) => assert.ok((await (await fetch(`${site.url}/?name=${name}`, init)).json()).id);
  await Promise.all(names.map(ask));
  await Promise.all(names.map((name, index) => ask(index % 2 ? name : "")));
  await Promise.all(names.map(() => ask("")));
  assert.equal(seen.length, 150);
  assert.ok([...sockets.anonymous].some((socket) => sockets.named.has(socket)));
  for (const { model, input } of seen) assert.deepEqual(input.match(/(?<=The code is )\S+/g), model === "anonymous" ? null : [model]);
});

test("without memory, a Google client is only recorded", async () => {
  const warnings = [];
  const recorder = new Recorder(graph, { warn: (text) => warnings.push(text) });
  const llm = wrap(wrap(newGoogle(), recorder), recorder);
  await inSession(async () => {
    await drain(llm.models.generateContentStream({ ...generate, config: { systemInstruction: "Be brief." } }));
    await llm.models.generateContent({ ...generate, model: "blocks" });
    await llm.models.embedContent({ model: "embed", contents: "Rain?" });
  });
  const [streamed, blocked] = await Promise.all((await nodes("RESPONSE")).map(contextOf));
  assert.deepEqual([streamed.messages, streamed.output.content], [[{ role: "system", content: "Be brief." }, user("Rain?")], "No rain."]);
  assert.equal(blocked.error, "the prompt was blocked: SAFETY");
  assert.deepEqual([recorder.recorded, warnings], [3, []]);
});
