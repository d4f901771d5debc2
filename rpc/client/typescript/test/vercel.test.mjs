// Runs the tools of Vercel's real AI SDK.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, test } from "node:test";
import { createOpenAI } from "@ai-sdk/openai";
import { generateText, jsonSchema, stepCountIs, streamText } from "ai";
import { Client, Recorder, session, wrapFetch } from "llm-memory-graph";
import { apiKey, startModel, startServer } from "./servers.mjs";

let server, graph, provider, recorder, model;
const warnings = [];

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, provider] = [started.server, await startModel()];
  graph = new Client(`http://127.0.0.1:${started.port}`, { apiKey });
  recorder = new Recorder(graph, { warn: (line) => warnings.push(line) });
  model = createOpenAI({ baseURL: provider.url, apiKey: "mock", fetch: wrapFetch(fetch, recorder) }).chat("m");
});
after(() => (server.kill("SIGKILL"), provider.close()));

const toolsWith = (execute, validate) => ({ look: { inputSchema: jsonSchema({ type: "object" }, { validate }), execute } });
const fail = () => Promise.reject(new RangeError("no sky"));
const runners = { generateText, streamText: (options) => streamText({ ...options, onError() {} }).consumeStream() };

/** Runs `body` in a new session, and returns its invocations, oldest first. The model calls "look" in each step. */
async function invocations(body) {
  const key = randomUUID();
  await session(key, body);
  assert.ok(await recorder.flush());
  assert.deepEqual(warnings, []);
  const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: key } });
  const { nodes } = await graph.post("/v1/nodes:query", { body: { session_id: sessions[0].id, node_type: "NODE_TYPE_TOOL_INVOCATION" } });
  const tools = nodes.reverse().map((node) => node.tool_invocation);
  assert.ok(tools.every((tool) => !tool.retry_count));
  return tools;
}
const statuses = async (body) => (await invocations(body)).map((tool) => tool.status);

for (const [name, run] of Object.entries(runners)) {
  const settings = { default: undefined, "its own integrations": { integrations: [] }, "hidden contents": { recordInputs: false, recordOutputs: false } };
  for (const [setting, telemetry] of Object.entries(settings)) {
    test(`${name} with ${setting}: only the tools that throw have failed`, async () => {
      const outcomes = [fail, () => "Error: only a word", fail];
      const tools = toolsWith(() => outcomes.shift()());
      assert.deepEqual(await statuses(() => run({ model, prompt: "Rain?", tools, telemetry, stopWhen: stepCountIs(3) })), ["failed", "success", "failed"]);
    });
  }

  test(`${name}: a tool that fails after its call is recorded has its error, and is no call`, async () => {
    const before = recorder.recorded;
    const [tool] = await invocations(() => run({ model, prompt: "Rain?", tools: toolsWith(() => recorder.flush().then(fail)) }));
    assert.deepEqual([tool.status, tool.error, recorder.recorded - before], ["failed", "RangeError: no sky", 1]);
  });

  test(`${name}: invalid arguments and an unknown tool are failures`, async () => {
    for (const tools of [toolsWith(fail, () => ({ success: false, error: new Error("invalid") })), { other: toolsWith(fail).look }]) {
      assert.equal((await statuses(() => run({ model, prompt: "Rain?", tools, stopWhen: stepCountIs(2) })))[0], "failed");
    }
  });
}

test("a failure counts once if a later request sends it, wherever the tool ran", async () => {
  for (const execute of [fail, undefined]) {
    const [first] = await statuses(async () => {
      const question = { role: "user", content: "Rain?" };
      const { response, toolCalls } = await generateText({ model, messages: [question], tools: toolsWith(execute) });
      const result = { type: "tool-result", toolCallId: toolCalls[0].toolCallId, toolName: "look", output: { type: "error-text", value: "no sky" } };
      const messages = [question, response.messages[0], { role: "tool", content: [result] }, { role: "user", content: "And now?" }];
      await generateText({ model, messages, tools: toolsWith() });
    });
    assert.equal(first, "failed");
  }
});

test("concurrent runs keep their outcomes", async () => {
  const run = (execute) => statuses(() => runners.streamText({ model, prompt: "Rain?", tools: toolsWith(execute) }));
  assert.deepEqual(await Promise.all([fail, () => "blue", fail].map(run)), [["failed"], ["success"], ["failed"]]);
});
