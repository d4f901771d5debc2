// Runs the providers' real clients against a scripted model, and reads what the server in MEMORY_GRAPH_BINARY has recorded.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { readdir, readFile } from "node:fs/promises";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import Anthropic from "@anthropic-ai/sdk";
import OpenAI from "openai";
import { ResponsesWSBase } from "openai/resources/responses/ws-base";
import { Client, flush, Recorder, session, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, listen, startModel, startServer } from "./servers.mjs";

let server, url, graph, model, openai, anthropic;
const newOpenAI = () => new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock", maxRetries: 0 });

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, url, model] = [started.server, `http://127.0.0.1:${started.port}`, await startModel()];
  graph = new Client(url, { apiKey });
  openai = wrap(newOpenAI(), graph);
  anthropic = wrap(new Anthropic({ baseURL: model.url, apiKey: "mock", maxRetries: 0 }), graph);
});
after(() => (server.kill("SIGKILL"), model.close()));

const messages = [{ role: "user", content: "Rain?" }];
const apis = {
  chat: { resource: () => openai.chat.completions, body: { messages } },
  responses: { resource: () => openai.responses, body: { input: "Rain?" } },
  messages: { resource: () => anthropic.messages, body: { messages, max_tokens: 9 } },
  "beta messages": { resource: () => anthropic.beta.messages, body: { messages, max_tokens: 9 } },
};

async function summary(key) {
  assert.ok(await flush());
  const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: key } });
  assert.equal(sessions.length, 1, `the sessions of ${key}`);
  return sessions[0];
}

/** Returns the responses of a session with their contexts, oldest first. */
async function recorded(key) {
  const { nodes } = await graph.post("/v1/nodes:query", { body: { session_id: (await summary(key)).id, node_type: "NODE_TYPE_RESPONSE" } });
  const read = async ({ id, response }) => ({ ...response, ...(await graph.get("/v1/responses/{response_id}/context", { path: { response_id: id } })) });
  return Promise.all(nodes.filter((node) => !node.recording.inferred).reverse().map(read));
}

async function drain(stream, stopAfter = Infinity) {
  const events = [];
  for await (const event of await stream) if (events.push(event) === stopAfter) break;
  return events;
}

for (const [name, { resource, body }] of Object.entries(apis)) {
  const create = (model, more, options) => resource().create({ ...body, model, ...more }, options);

  test(`${name}: whole replies, streams and stream helpers are recorded alike`, async () => {
    await session(name, async () => {
      const { data, response } = await create("m").withResponse();
      assert.deepEqual([data.model, response.headers.get("x-request-id"), response.url.startsWith(model.url)], ["m", "r1", true]);
      await drain(create("m", { stream: true }));
      await resource().stream({ ...body, model: "m" }).done();
    });
    const calls = await recorded(name);
    assert.equal(calls.length, 3);
    for (const { messages: input, output, token_usage: tokens, error } of calls) {
      assert.deepEqual([input, output.content, output.tool_calls[0].function], [messages, "No rain.", { name: "look", arguments: '{"at":"sky"}' }]);
      assert.deepEqual([tokens.prompt_tokens, tokens.completion_tokens, error], ["9", "4", ""]);
    }
  });

  test(`${name}: failures and abandoned calls are recorded as far as they got`, async () => {
    const aborted = async () => {
      const stop = new AbortController();
      let events = 0;
      for await (const event of await create("stalls", { stream: true }, { signal: stop.signal })) if (event && ++events === 3) stop.abort();
    };
    const cases = {
      refused: [() => assert.rejects(create("refuses", {}, { maxRetries: 1 }), { status: 429 }), "", "error", /HTTP 429: .*overloaded/, 2],
      timeout: [() => assert.rejects(create("silent", {}, { timeout: 50 }), /timed out/), "", "error", /timed out/],
      cancelled: [() => assert.rejects(create("silent", {}, { signal: AbortSignal.timeout(100) }), /aborted/), "", "abandoned", /^$/],
      broken: [() => assert.rejects(drain(create("breaks", { stream: true }))), "No ", "error", /terminated/],
      failed: [() => assert.rejects(drain(create("fails", { stream: true })), /overloaded/), "No ", "error", /^overloaded$/],
      left: [() => drain(create("stalls", { stream: true }), 3), "No ", "abandoned", /^$/],
      aborted: [aborted, "No ", "abandoned", /^$/],
    };
    for (const [key, [run, text, reason, error, count = 1]] of Object.entries(cases)) {
      await session(name + key, run);
      const calls = await recorded(name + key);
      assert.deepEqual(calls.map((call) => [call.content, call.metadata.finish_reason]), Array(count).fill([text, reason]), key);
      for (const call of calls) assert.match(call.error, error);
    }
  });
}

test("embeddings count in usage without their texts", async () => {
  const { data } = await session("embedded", () => openai.embeddings.create({ model: "embed", input: "zebra" }));
  assert.deepEqual([...data[0].embedding], [1]);
  const { rows } = await graph.get("/v1/usage", { query: { metadata: (await summary("embedded")).metadata } });
  assert.deepEqual(rows.map((row) => [row.calls, row.embedding_calls, row.embedding_tokens]), [["0", "1", "5"]]);
  assert.deepEqual((await graph.get("/v1/search", { query: { q: "zebra" } })).hits, []);
});

test("concurrent sessions, their generators and copies of a client keep their calls apart", async () => {
  const client = wrap(newOpenAI(), graph, { sessionKey: "default", tags: ["a"] });
  const ask = (content) => client.withOptions({}).chat.completions.create({ model: "m", messages: [{ role: "user", content }] });
  const streamFor = (user) =>
    session({ key: user, metadata: { user_id: user }, tags: ["b"] }, async function* () {
      yield await ask(user + 1);
      yield await ask(user + 2);
    });
  const [ada, bob] = [streamFor("ada"), streamFor("bob")];
  await Promise.all([ada.next(), bob.next(), ask("outside \ud83d")]);
  await session("eve", () => Promise.all([bob.next(), ada.next(), ask("eve")]));
  for (const [key, want] of Object.entries({ ada: ["ada1", "ada2"], bob: ["bob1", "bob2"], eve: ["eve"], default: ["outside \ufffd"] })) {
    assert.deepEqual((await recorded(key)).map((call) => call.messages[0].content), want);
  }
  assert.equal((await summary("ada")).metadata.user_id, "ada");
  assert.equal((await graph.get("/v1/session-summaries", { query: { tags: ["a", "b"] } })).sessions.length, 2);
  assert.throws(() => wrap({}, graph), TypeError);
});

test("an iterator keeps the session that returns it or resolves to it", async () => {
  const ask = () => openai.chat.completions.create({ model: "m", messages });
  async function* generate() {
    yield await ask();
  }
  const iterator = () => ({ next: async () => ({ value: await ask() }), [Symbol.asyncIterator]() { return this; } });
  for (const body of [async () => generate(), () => Promise.resolve().then(generate), iterator, async () => iterator()]) {
    const stream = await session("producer", body);
    await session("consumer", () => drain(stream, 1));
  }
  assert.equal((await recorded("producer")).length, 4);
  assert.equal((await (await session("raw", ask).asResponse()).json()).model, "m");
  assert.equal(session("own", () => Object.assign(Promise.resolve(), { child: 1 })).child, 1);
  await assert.rejects(session("rejected", () => Promise.reject(new RangeError())), RangeError);
});

test("a session inside one with another key inherits its user unless it names one, and no documents", async () => {
  const ask = () => openai.chat.completions.create({ model: "m", messages });
  await session({ key: "outer", metadata: { user: "ada" }, documents: ["Diary"], tags: ["nested"] }, async () => {
    await session({ agent: "clerk" }, ask);
    await session({ key: "inner", metadata: { user_id: "bob" } }, ask);
    await session("aside", ask);
  });
  const [outer, inner] = [await summary("outer"), await summary("inner")];
  assert.deepEqual([outer.metadata.user, inner.metadata, inner.tags], ["ada", { session_key: "inner", user_id: "bob" }, ["nested"]]);
  assert.deepEqual([(await summary("aside")).metadata.user, (await recorded("aside"))[0].documents.length], ["ada", 0]);
  assert.deepEqual([(await recorded("outer"))[0].documents.length, (await recorded("inner"))[0].documents.length], [1, 0]);
});

test("a continued call sends only what is new, and everything if the server does not know the rest", async () => {
  const sent = [];
  let loseReply = false;
  const spy = async (address, init) => {
    const { continuation } = JSON.parse(init.body);
    const response = await fetch(address, init);
    sent.push([continuation?.input.messages.length ?? "whole", response.status].join(" "));
    if (loseReply) throw ((loseReply = false), new TypeError("lost"));
    return response;
  };
  const client = wrap(newOpenAI(), new Client(url, { apiKey, fetch: spy }), { sessionKey: "long" });
  const tools = [{ type: "function", function: { name: "look" } }];
  const history = [{ role: "system", content: "Be brief." }, ...messages];
  const turn = async (edit = {}) => {
    const { id, choices: [{ message }] } = await client.chat.completions.create({ model: "m", messages: history, tools });
    assert.ok(await flush());
    const context = await graph.get("/v1/responses/{response_id}/context", { path: { response_id: id } });
    assert.deepEqual([context.messages, context.tools, context.complete], [history, tools, true]);
    history.push({ ...message, ...edit }, { role: "tool", tool_call_id: message.tool_calls[0].id, content: "Clear." });
  };
  await turn();
  await turn({ content: "Edited." });
  await turn();
  history[0] = { role: "system", content: "Be kind." };
  await turn();
  await graph.delete("/v1/sessions/{session_id}", { path: { session_id: (await summary("long")).id } });
  await turn();
  loseReply = true;
  await turn();
  await turn();
  history[1] = { role: "user", content: "Snow?" };
  await turn();
  assert.deepEqual(sent, ["whole 200", "2 200", "2 200", "3 200", "2 400", "whole 200", "2 200", "2 200", "4 200", "whole 200"]);
  assert.equal((await recorded("long")).length, 4);
});

test("a call that is refused or does not fit into the queue is dropped with a warning", async () => {
  const warnings = [];
  for (const recorder of [new Recorder(new Client(url), { warn: (text) => warnings.push(text) }), new Recorder(graph, { maxBytes: 9, warn: (text) => warnings.push(text) })]) {
    await wrap(newOpenAI(), recorder).chat.completions.create({ model: "m", messages });
    assert.deepEqual([await recorder.flush(), recorder.recorded, recorder.dropped], [true, 0, 1]);
  }
  assert.match(warnings.join("\n"), /dropped a call .*authorization.*\n.*the queue is full/i);
});

test("a process sends its calls before it exits, or says which it could not", async (t) => {
  const [silent, down] = [await listen(() => {}), await listen(() => {})];
  t.after(silent.close);
  down.close();
  const run = async (address, end = "") => {
    const program = `
      import OpenAI from "openai";
      import { Client, Recorder, wrap } from "llm-memory-graph";
      const recorder = new Recorder(new Client("${address}", { apiKey: "${apiKey}" }), { exitTimeoutMs: 200 });
      const client = wrap(new OpenAI({ baseURL: "${model.url}/v1", apiKey: "mock" }), recorder, { sessionKey: "exit" });
      for (const input of ["one", "two"]) await client.responses.create({ model: "m", input });
      ${end}`;
    return (await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { timeout: 30_000 })).stderr;
  };
  const [sent, ...lost] = await Promise.all([run(url), run(down.url), run(silent.url), run(silent.url, "process.exit()")]);
  assert.deepEqual([sent, (await recorded("exit")).length], ["", 2]);
  for (const stderr of lost) assert.equal(stderr.match(/dropped 2 calls in all, 2 of them unsent at exit/g)?.length, 1, stderr);
});

test("the package imports only its own files, so it loads outside Node.js", async () => {
  const dist = "node_modules/llm-memory-graph/dist/";
  for (const file of (await readdir(dist)).filter((name) => name.endsWith(".js"))) {
    assert.doesNotMatch(await readFile(dist + file, "utf8"), /from "[^.]|\bimport\(|\brequire\(/, file);
  }
});

test("a call names its host", async () => {
  await session("host", () => openai.chat.completions.create({ messages, model: "m" }));
  const body = { session_id: (await summary("host")).id, node_type: "NODE_TYPE_RESPONSE" };
  const { nodes } = await graph.post("/v1/nodes:query", { body });
  assert.equal(nodes[0].recording.call.host, "127.0.0.1");
});

test("a call that wrap does not record is logged", async () => {
  const logged = [];
  const recorder = new Recorder(graph, { warn: (line) => logged.push(...(/(?<=does not record ).+(?=, so usage)/.exec(line) ?? [])) });
  const fetch = async () => globalThis.Response.json({ object: "response", status: "queued", output: [] });
  const client = wrap(newOpenAI().withOptions({ fetch }), recorder);
  await client.batches.list();
  await client.batches.cancel("b");
  await drain(wrap(newOpenAI(), recorder).responses.create({ model: "m", input: "q", background: true, stream: true }));
  assert.ok(await recorder.flush());
  assert.deepEqual(logged, []);
  await client.batches.create({});
  await client.completions.create({ model: "m", prompt: "q" });
  await client.responses.create({ model: "m", input: "q", background: true });
  assert.ok(await recorder.flush());
  assert.deepEqual(logged, ["batches", "legacy completions", "the results of background responses"]);
  await client.post("/videos");
  await client.beta.threads.runs.create("t", { assistant_id: "a" });
  await client.post("/model/m/invoke");
  assert.deepEqual(logged.slice(3), ["video calls", "the runs of hosted agents", "Bedrock calls"]);
});

test("decisions and the sessions of hosted agents are logged", async () => {
  const logged = [];
  const recorder = new Recorder(graph, { warn: (line) => logged.push(/does not record (.+), so usage/.exec(line)[1]) });
  const client = wrap(newOpenAI().withOptions({ fetch: async () => globalThis.Response.json({}) }), recorder);
  // The methods are new in openai 7.
  await (client.decisions?.create({}) ?? client.post("/decisions"));
  await (client.beta.agents?.sessions.create({}) ?? client.post("/agents/sessions"));
  assert.deepEqual(logged, ["decisions", "the runs of hosted agents"]);
});

test("wrapFetch logs the calls of Vercel's AI SDK that it does not record", async () => {
  const bedrock = "https://bedrock-runtime.us-east-1.amazonaws.com/model/us.amazon.nova-pro-v1%3A0";
  const gateway = "https://ai-gateway.vercel.sh/v3/ai";
  const cases = {
    [`${bedrock}/converse`]: ["Bedrock calls"],
    [`${bedrock}/converse-stream`]: ["Bedrock calls"],
    [`${gateway}/language-model`]: ["calls through Vercel's AI Gateway"],
    [`${gateway}/embedding-model`]: ["calls through Vercel's AI Gateway"],
    "https://shop.example/brands/converse": [],
  };
  for (const [address, expected] of Object.entries(cases)) {
    const logged = [];
    const recorder = new Recorder(graph, { warn: (line) => logged.push(/does not record (.+), so usage/.exec(line)[1]) });
    assert.equal(await wrapFetch(async () => "passed on", recorder)(address, { method: "POST", body: "{}" }), "passed on");
    assert.deepEqual(logged, expected, address);
  }
});

test("a WebSocket is logged only if its client is wrapped", async () => {
  // ResponsesWS with a socket that never connects, because the real one needs the package ws.
  class Connection extends ResponsesWSBase {
    _createSocket = () => ({ on() {}, once() {} });
  }
  const logged = [];
  const client = wrap(wrap(newOpenAI(), graph).withOptions({}), new Recorder(graph, { warn: (line) => logged.push(line) }));
  await client.responses.create({ model: "m", input: "q" }, { query: {} });
  new Connection(newOpenAI())._connectInitial();
  assert.ok(await flush());
  assert.deepEqual(logged, []);
  new Connection(client.withOptions({}))._connectInitial();
  assert.match(logged.join(), /wrap does not record WebSocket calls/);
});

test("a stream has its tokens where Kimi and Groq put them", async () => {
  const usage = { prompt_tokens: 100000, completion_tokens: 1000, total_tokens: 101000 };
  const choice = { index: 0, delta: { content: "Hello." }, finish_reason: "stop" };
  const chunks = { kimi: { choices: [{ ...choice, usage }] }, groq: { choices: [choice], x_groq: { usage } } };
  for (const [key, chunk] of Object.entries(chunks)) {
    const text = `data: ${JSON.stringify({ id: key, model: "gpt-4o", ...chunk })}\n\ndata: [DONE]\n\n`;
    const fetch = async () => new globalThis.Response(text, { headers: { "content-type": "text/event-stream" } });
    const client = wrap(new OpenAI({ baseURL: model.url, apiKey: "mock", fetch }), graph);
    await session(key, () => drain(client.chat.completions.create({ model: "gpt-4o", messages, stream: true })));
    assert.equal((await summary(key)).usage.cost, 0.26);
  }
});

test("a streamed compaction in fast mode costs what Anthropic bills", async () => {
  const counts = { input_tokens: 20000, output_tokens: 1000 };
  const iterations = [{ type: "compaction", input_tokens: 160000, output_tokens: 2000 }, { type: "message", ...counts }];
  const usage = { ...counts, service_tier: "standard", speed: "fast" };
  const events = [
    { type: "message_start", message: { id: "msg_billed", type: "message", role: "assistant", model: "claude-opus-5", content: [], usage } },
    { type: "content_block_start", index: 0, content_block: { type: "text", text: "Compacted." } },
    { type: "message_delta", delta: { stop_reason: "end_turn" }, usage: { output_tokens: 1000, iterations } },
    { type: "message_stop" },
  ];
  const text = events.map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`).join("");
  const fetch = async () => new globalThis.Response(text, { headers: { "content-type": "text/event-stream" } });
  const client = wrap(new Anthropic({ baseURL: model.url, apiKey: "mock", fetch }), graph);
  await session("billed", () => drain(client.beta.messages.create({ model: "claude-opus-5", max_tokens: 9, messages, stream: true })));
  assert.equal((await summary("billed")).usage.cost, 1.95);
});
