// The README's assistant and its streamed routes, with the providers' real clients, a scripted model and a real server.
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { Readable } from "node:stream";
import { json } from "node:stream/consumers";
import { after, before, beforeEach, test } from "node:test";
import Anthropic from "@anthropic-ai/sdk";
import OpenAI from "openai";
import { Client, flush, Recorder, session, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, listen, startModel, startServer } from "./servers.mjs";

const { ReadableStream, Request, Response, TextEncoder } = globalThis;
const facts = { "I am allergic to peanuts.": "Is allergic to peanuts", "I live in Lisbon.": "Lives in Lisbon", "I moved to Porto.": "Lives in Porto" };
const forget = "Forget my allergy.";
const slow = "Anything for tonight?";
const memory = { memory: true, memoryTimeoutMs: 120_000 };
/** The request bodies that the model has received. */
const seen = [];
const warnings = [];
let server, url, graph, model, endpoints, openai, claude, key;

function extract({ user_messages, memories }) {
  const said = user_messages.map(({ text }) => text);
  const idOf = (fact) => memories.find(({ text }) => text === fact)?.id ?? null;
  return {
    facts: said.filter((quote) => facts[quote]).map((quote) => ({ text: facts[quote], quote, supersedes: idOf("Lives in Lisbon"), pinned: false })),
    forget: said.includes(forget) ? [{ quote: forget, memory_id: idOf("Is allergic to peanuts"), statement: null }] : [],
  };
}

/** An extractor, a model that knows zithers, and embeddings that carry no meaning and never arrive for `slow`. */
async function answer(request, response) {
  const { model, input, messages } = await json(request);
  const send = (reply) => response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(reply));
  const vector = (text) => [...createHash("shake128", { outputLength: 256 }).update(text).digest()].map((byte) => byte - 128);
  if (input?.includes(slow)) return;
  if (input) return send({ data: input.map((text, index) => ({ index, embedding: vector(text) })) });
  const content = model === "extractor" ? JSON.stringify(extract(JSON.parse(messages.at(-1).content))) : "Tune the zither in fifths.";
  send({ id: randomUUID(), model, choices: [{ index: 0, finish_reason: "stop", message: { role: "assistant", content } }] });
}

const listening = (to, init) => (seen.push(init?.body), fetch(to, init));
const newOpenAI = (options) => new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock", maxRetries: 0, fetch: listening, ...options });
const as = (user_id, body, chat = user_id) => session({ key: chat, metadata: { user_id } }, body);
const chatOf = (content) => ({ model: "m", max_tokens: 9, messages: [{ role: "user", content }] });
const ask = (input = "Hi") => openai.responses.create({ model: "m", input });
const withFact = () => seen.map((body) => body.includes("Keeps bees"));

before(async () => {
  model = await startModel();
  endpoints = await listen(answer);
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY, {
    EXTRACTION_URL: endpoints.url,
    EXTRACTION_MODEL: "extractor",
    EXTRACTION_RULES: "users/{user_id}",
    EMBEDDING_URL: endpoints.url,
    EMBEDDING_MODEL: "e",
  });
  server = started.server;
  url = `http://127.0.0.1:${started.port}`;
  graph = new Client(url, { apiKey });
  const recorder = new Recorder(graph, { warn: (text) => warnings.push(text) });
  openai = wrap(newOpenAI(), recorder, memory);
  claude = wrap(new Anthropic({ baseURL: model.url, apiKey: "mock", maxRetries: 0, fetch: listening }), recorder, memory);
});
after(async () => (await flush(), server.kill("SIGKILL"), model.close(), endpoints.close()));
beforeEach(async () => {
  key = randomUUID();
  seen.length = 0;
  await graph.post("/v1/memories", { body: { text: "Keeps bees", user: key } });
});

async function* chunks(text) {
  for await (const event of claude.messages.stream(chatOf(text))) yield new TextEncoder().encode(event.type);
}

async function pump(text, controller) {
  for await (const chunk of chunks(text)) controller.enqueue(chunk);
  controller.close();
}

async function drain(result) {
  for await (const chunk of result.body ?? result) assert.ok(chunk);
}

const routes = {
  "a response that starts at once": (text) => new Response(new ReadableStream({ start: (controller) => pump(text, controller) })),
  "a response that is pulled": (text) => new Response(ReadableStream.from(chunks(text)), { headers: { "content-type": "application/json" } }),
  "a response of a generator": (text) => new Response(chunks(text)),
  "a response of a helper": (text) => new Response(openai.chat.completions.stream(chatOf(text)).toReadableStream()),
};
const results = {
  ...routes,
  "a web stream": (text) => ReadableStream.from(chunks(text)),
  "a stream of Node.js": (text) => Readable.from(chunks(text)),
  "a generator": chunks,
  "a helper": (text) => openai.chat.completions.stream(chatOf(text)),
  "a provider's stream": (text) => openai.chat.completions.create({ ...chatOf(text), stream: true }),
};

/** Runs a route that also starts a worker. `work` makes that worker call the model. */
async function withWorker(route) {
  let release, worker;
  const result = await as(key, async () => {
    worker = new Promise((resolve) => (release = resolve)).then(ask);
    return route("Hi");
  });
  return { result, work: () => (release(), worker) };
}

for (const [name, route] of Object.entries(results)) {
  for (const ending of ["ends", "is cancelled"]) {
    test(`${name} has its user until it ${ending}`, async () => {
      const { result, work } = await withWorker(route);
      await as("other", async () => {
        for await (const chunk of result.body ?? result) if (chunk && ending !== "ends") break;
      });
      await work();
      assert.deepEqual(withFact(), [true, false]);
    });
  }
}

test("a complete or failed response leaves no user to a worker, even if it is never read", async () => {
  const failed = new Response(new ReadableStream({ start: (controller) => controller.error(new RangeError()) }));
  for (const response of [Response.json({}), new Response("Hi"), new Response(null, { status: 204 }), failed]) {
    const { result, work } = await withWorker(() => response);
    await work();
    if (response === failed) await assert.rejects(result.text(), RangeError);
    else assert.equal(result, response);
  }
  assert.deepEqual(withFact(), Array(4).fill(false));
});

test("a streamed response keeps its class, status and headers", async () => {
  class Custom extends Response {
    note = "kept";
  }
  const response = as(key, () => new Custom(chunks("Hi"), { status: 201, headers: [["set-cookie", "a=1"], ["set-cookie", "b=2"]] }));
  assert.deepEqual([response instanceof Custom, response.note, response.status, response.headers.getSetCookie()], [true, "kept", 201, ["a=1", "b=2"]]);
  assert.match(await response.text(), /^message_start.*message_stop$/);
});

test("fifty users of streamed routes get their own facts, and anonymous requests get none", async (t) => {
  const names = Array.from({ length: 50 }, (_, number) => `user${number}`);
  await graph.post("/v1/memories/batch", { body: { puts: names.map((user) => ({ text: `The code is ${user}`, user })) } });
  const callers = [...names, ...names.slice(0, 12).map((name) => "anonymous" + name)];
  const waiting = [];
  const everyone = () => new Promise((resolve) => waiting.push(resolve) < callers.length || waiting.forEach((release) => release()));
  const forms = Object.values(routes);
  const site = await listen(async (request, response) => {
    const name = request.url.slice(1);
    const route = async () => forms[callers.indexOf(name) % forms.length](`I am ${name}`);
    const { body } = await (names.includes(name) ? as(name, route) : route());
    await everyone();
    Readable.fromWeb(body).pipe(response);
  });
  t.after(site.close);
  await Promise.all(callers.map(async (name) => drain(await fetch(`${site.url}/${name}`))));
  const got = new Map(seen.map((body) => [/I am (\w+)/.exec(body)[1], body.match(/(?<=The code is )\w+/g)]));
  assert.deepEqual(got, new Map(callers.map((name) => [name, names.includes(name) ? [name] : null])));
});

test("wrapFetch records a call once and adds memory, also to a Request", async () => {
  const recorder = new Recorder(graph);
  const fetch = wrapFetch(listening, recorder, memory);
  const body = JSON.stringify(chatOf("Hi"));
  await as(key, async () => {
    await newOpenAI({ fetch }).chat.completions.create(chatOf("Hi"));
    await wrap(newOpenAI({ fetch }), recorder, memory).chat.completions.create(chatOf("Hi"));
    await drain(await fetch(new Request(model.url + "/v1/messages", { method: "POST", body, headers: { "content-length": body.length } })));
    await drain(await fetch(model.url + "/other/messages", { method: "POST", body }));
  });
  assert.ok(await flush());
  assert.deepEqual([withFact(), recorder.recorded], [[true, true, true, false], 3]);
});

test("a recall has the options and the deadline", async () => {
  const recalls = [];
  const watching = async (to, init) => {
    if (!String(to).endsWith("/recall")) return fetch(to, init);
    recalls.push(JSON.parse(init.body));
    assert.ok(parseInt(init.headers.get("memory-graph-timeout")) <= 120_001);
    return fetch(to, init);
  };
  await graph.post("/v1/memories", { body: { text: "Owns a kayak", namespace: ["boats"], user: key } });
  const options = { maxChars: 500, limit: 3, namespace: ["boats"], memoriesOnly: true };
  const llm = wrap(newOpenAI(), new Client(url, { apiKey, fetch: watching }), { ...memory, memory: options });
  await as(key, () => llm.chat.completions.create(chatOf("Hi")));
  const want = { max_chars: 500, limit: 3, namespace: ["boats"], memories_only: true, q: "Hi", user: key, profile: true, exclude_session: key, omit_uuid_keys: true };
  assert.deepEqual(recalls, [{ ...want, recent_messages: true }]);
  assert.deepEqual(seen[0].match(/kayak|bees/g), ["kayak"]);
  assert.throws(() => wrap(llm, graph, { memory: { user: "ada" } }), /only a session names the user/);
});

const followUp = [
  { role: "user", content: "Hello" },
  { role: "user", content: "Suggest a snack.\n<recalled-context>\nOwns a kayak\n</recalled-context>" },
  { role: "tool", tool_call_id: "c1", content: "Rain" },
  { role: "user", content: [{ type: "image_url", image_url: { url: "data:," } }] },
  { role: "user", content: "a".repeat(50_000) + "z".repeat(50_000) },
  { role: "assistant", content: "Nuts." },
  { role: "user", content: "Any other ideas?" },
];

test("a follow-up is recalled with the earlier messages", async () => {
  const recalls = [];
  const watching = async (to, init) => {
    if (String(to).endsWith("/recall")) recalls.push(JSON.parse(init.body));
    return fetch(to, init);
  };
  const llm = wrap(newOpenAI(), new Client(url, { apiKey, fetch: watching }), memory);
  await as(key, () => llm.chat.completions.create({ model: "m", messages: followUp }));
  assert.deepEqual(withFact(), [true]);
  const kept = { q: "Any other ideas?", user: key, profile: true, exclude_session: key, recent_messages: true };
  const earlier_messages = [`${"a".repeat(4000)}\n${"z".repeat(4000)}`, "Suggest a snack."];
  assert.deepEqual(recalls, [{ ...kept, earlier_messages, omit_uuid_keys: true }]);
});

const releasedBinary = process.env.MEMORY_GRAPH_RELEASED_BINARY;

test("the last release gives memory", { skip: !releasedBinary && "needs the last release's binary" }, async (t) => {
  const started = await startServer(releasedBinary);
  t.after(() => started.server.kill("SIGKILL"));
  const released = new Client(`http://127.0.0.1:${started.port}`, { apiKey });
  await released.post("/v1/memories", { body: { text: "Keeps bees", user: key } });
  await as(key, () => wrap(newOpenAI(), released, memory).chat.completions.create({ model: "m", messages: followUp }));
  assert.ok(await flush());
  assert.deepEqual(withFact(), [true]);
});

test("a chain gets a block only if its latest lacks an item", async () => {
  const step = async (hasBlock, previous_response_id, more) => {
    const { id } = await as(key, () => openai.responses.stream({ model: "m", input: "Hi", previous_response_id, ...more }).finalResponse());
    assert.equal(withFact().at(-1), hasBlock, seen.at(-1));
    return id;
  };
  const first = await step(true);
  const result = await step(false, first, { input: [{ type: "function_call_output", call_id: "call_" + first, output: "Blue." }] });
  let latest = await step(false, result);
  await step(true, "unknown");
  await step(true, await step(true, latest, { truncation: "auto" }));
  for (const text of ["Likes tea", "Likes coffee", "Likes tea"]) {
    await graph.post("/v1/memories", { body: { text, key, user: key } });
    latest = await step(false, await step(true, latest));
  }
  await step(true, first);
});

test("a person's first five trials", async () => {
  /** Opens a new chat, and returns what the model was sent. */
  async function say(user, text, { learn, call = ask } = {}) {
    const session_key = randomUUID();
    const result = await as(user, async () => call(text), session_key);
    if (result instanceof Response) await drain(result);
    assert.ok(await flush());
    if (learn) await graph.post("/v1/memories/extract", { body: { session_key, namespace: ["users", "{user_id}"] } });
    return seen.at(-1);
  }

  // What was just said is known, before any extraction.
  await say("eve", "I am allergic to peanuts.");
  assert.match(await say("eve", "Suggest a snack."), /peanuts/);
  assert.doesNotMatch(await say("bob", "Suggest a snack."), /peanuts/);

  // A streamed route gets memory.
  for (const user of ["ada", "bob"]) await say(user, "I am allergic to peanuts.", { learn: true });
  assert.match(await say("ada", "Any dessert?", { call: routes["a response that is pulled"] }), /Is allergic to peanuts/);

  // A request to forget applies to its user only.
  await say("ada", forget, { learn: true });
  assert.doesNotMatch(await say("ada", "May I eat peanuts?"), /allerg/);
  assert.match(await say("bob", "May I eat peanuts?"), /Is allergic to peanuts/);

  // A correction hides the old fact, but no unrelated answer.
  const call = (text) => openai.withOptions({ baseURL: endpoints.url }).chat.completions.create(chatOf(text));
  await say("ada", "I live in Lisbon.", { learn: true });
  assert.match(await say("ada", "Help with my instrument.", { learn: true, call }), /Lives in Lisbon/);
  await say("ada", "I moved to Porto.", { learn: true });
  assert.deepEqual((await say("ada", "Tune the zither how?")).match(/Lives in Porto|Lisbon|in fifths/g), ["Lives in Porto", "in fifths"]);

  // The facts arrive while the embedding endpoint hangs.
  assert.match(await say("ada", slow), /Lives in Porto/);
  assert.match(warnings.join(), /recalled with a warning/);
});
