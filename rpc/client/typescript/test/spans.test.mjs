// What a session gives to the spans of OpenTelemetry's real SDK.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { BasicTracerProvider, InMemorySpanExporter, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-base";
import { applicationCalls, session, sessionSpanProcessor } from "llm-memory-graph";

const chat = { "gen_ai.operation.name": "chat" };
const key = "gen_ai.conversation.id";

async function exported(attributes) {
  const exporter = new InMemorySpanExporter();
  const provider = new BasicTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter), sessionSpanProcessor] });
  await turn();
  provider.getTracer("test").startSpan("span", { attributes }).end();
  await provider.forceFlush();
  const [span] = exporter.getFinishedSpans();
  await provider.shutdown();
  return span.attributes;
}

test("only the GenAI spans of a session get its names", async () => {
  await session({ key: "chat", metadata: { user: "ada", plan: "gold" } }, async () => {
    assert.deepEqual(await exported({ ...chat, [key]: "invented" }), { ...chat, [key]: "chat", "user.id": "ada" });
    assert.deepEqual(await exported({ ...chat, "user.id": "own" }), { ...chat, [key]: "chat", "user.id": "own" });
    for (const other of [{}, { "http.request.method": "GET", "gen_ai.agent.name": "a" }]) assert.deepEqual(await exported(other), other);
    const secret = await session({ key: "secret", memory: false }, () => exported(chat));
    assert.deepEqual(secret, { ...chat, [key]: "secret", "user.id": "ada", "metadata.memory": "off" });
    const marked = await applicationCalls(() => exported(chat));
    assert.deepEqual(marked, { ...chat, [key]: "chat", "user.id": "ada", "metadata.memory_graph.role": "application" });
  });
  assert.deepEqual(await session({ tags: ["unnamed"] }, () => exported({ ...chat, [key]: "own" })), { ...chat, [key]: "own" });
  assert.deepEqual(await exported(chat), chat);
});
