// Version 3 of the JavaScript SDK, which sends events, and the newest, which sends OTLP.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { after, describe, test } from "node:test";

import { LangfuseClient } from "@langfuse/client";
import { LangfuseSpanProcessor } from "@langfuse/otel";
import { propagateAttributes, startObservation } from "@langfuse/tracing";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { Langfuse } from "langfuse";

const baseUrl = process.env.LANGFUSE_HOST;
assert.ok(baseUrl, "LANGFUSE_HOST must name the server");
const unique = (name) => `${name}-${randomUUID()}`;
const question = [{ role: "user", content: "Capital of France?" }];
const answer = { output: "Paris", usageDetails: { input: 11, output: 2 } };
const item = { input: { country: "France" }, expectedOutput: "Paris" };

function imageMessage() {
  const url = `data:image/png;base64,${randomBytes(20_000).toString("base64")}`;
  return [{ role: "user", content: [{ type: "image_url", image_url: { url } }] }];
}

async function checkSession(key) {
  const headers = { authorization: `Bearer ${process.env.LANGFUSE_SECRET_KEY}` };
  const { sessions } = await (await fetch(`${baseUrl}/v1/session-summaries?session_key=${key}`, { headers })).json();
  assert.deepEqual(sessions.map((s) => [s.metadata.user_id, s.turns, s.usage.total_tokens]), [["ada", "1", "13"]]);
}

async function checkPrompts(create, update, get) {
  const name = unique("support/greeting");
  await create({ name, prompt: "Hello {{who}}", labels: ["production"] });
  await create({ name, prompt: "Hi {{who}}" });
  assert.equal((await get(name)).compile({ who: "Ada" }), "Hello Ada");
  await update({ name, version: 2, newLabels: ["production"] });
  assert.equal((await get(name)).compile({ who: "Ada" }), "Hi Ada");
  const chat = unique("chat");
  await create({ name: chat, type: "chat", prompt: [{ type: "placeholder", name: "history" }], labels: ["production"] });
  assert.deepEqual((await get(chat)).compile({}, { history: question }), question);
}

describe("JavaScript 3", () => {
  const client = new Langfuse({ baseUrl });
  after(() => client.shutdownAsync());

  test("authentication", async () => {
    assert.equal((await client.api.projectsGet()).data[0].id, "default");
    await assert.rejects(new Langfuse({ baseUrl, secretKey: "wrong" }).api.projectsGet(), { status: 401 });
  });

  test("tracing and scores", async () => {
    const sessionId = unique("session");
    const trace = client.trace({ name: "answer", sessionId, userId: "ada" });
    const generation = trace.span({ name: "step" }).generation({ model: "gpt-4o", input: question });
    await client.flushAsync();
    generation.end(answer).score({ name: sessionId, value: 0.5 });
    trace.update({ output: "Paris" });
    await client.flushAsync();
    await checkSession(sessionId);
    const { data } = await client.fetchTrace(trace.id);
    assert.deepEqual([data.name, data.output, data.observations.length], ["answer", "Paris", 2]);
    const scores = await client.api.scoreV2Get({ name: sessionId });
    assert.deepEqual(scores.data.map((s) => [s.value, s.observationId]), [[0.5, generation.id]]);
  });

  test("prompts", () =>
    checkPrompts(
      (body) => client.createPrompt(body),
      (body) => client.updatePrompt(body),
      (name) => client.getPrompt(name, undefined, { cacheTtlSeconds: 0 }),
    ));

  test("media", async () => {
    const input = imageMessage();
    const { id } = client.trace().generation({ name: "early", input }).end({ ...answer, name: "late" });
    await client.flushAsync();
    const { data } = await client.fetchObservation(id);
    assert.deepEqual([data.name, data.output], ["late", "Paris"]);
    assert.match(JSON.stringify(data.input), /@@@langfuseMedia:/);
    assert.deepEqual(await client.resolveMediaReferences({ obj: data.input, resolveWith: "base64DataUri" }), input);
  });

  test("datasets", async () => {
    const datasetName = unique("geography/capital cities");
    await client.createDataset(datasetName);
    await client.createDatasetItem({ datasetName, ...item });
    const trace = client.trace({ output: "Paris" });
    await (await client.getDataset(datasetName)).items[0].link(trace, "first run");
    const run = await client.getDatasetRun({ datasetName, runName: "first run" });
    assert.deepEqual(run.datasetRunItems.map((i) => i.traceId), [trace.id]);
  });
});

describe("the newest JavaScript SDK", () => {
  const client = new LangfuseClient({ baseUrl });
  const provider = new NodeTracerProvider({ spanProcessors: [new LangfuseSpanProcessor({ baseUrl })] });
  provider.register();
  after(() => provider.shutdown());

  async function generate(input) {
    const generation = startObservation("chat", { model: "gpt-4o", input, ...answer }, { asType: "generation" });
    generation.end();
    await provider.forceFlush();
    return (await client.api.observations.getMany({ traceId: generation.traceId, fields: "core,io" })).data[0];
  }

  test("authentication", async () => {
    assert.equal((await client.api.projects.get()).data[0].id, "default");
    await assert.rejects(new LangfuseClient({ baseUrl, secretKey: "wrong" }).api.projects.get(), { statusCode: 401 });
  });

  test("tracing and scores", async () => {
    const sessionId = unique("session");
    const got = await propagateAttributes({ sessionId, userId: "ada" }, () => generate(question));
    assert.deepEqual([JSON.parse(got.input), got.output], [question, "Paris"]);
    await checkSession(sessionId);
    client.score.create({ name: sessionId, value: "polite", traceId: got.traceId });
    await client.flush();
    const scores = await client.api.scores.getMany({ name: sessionId, fields: "subject" });
    assert.deepEqual(scores.data.map((s) => [s.value, s.subject]), [["polite", { kind: "trace", id: got.traceId }]]);
  });

  test("prompts", () =>
    checkPrompts(
      (body) => client.prompt.create(body),
      (body) => client.prompt.update(body),
      (name) => client.prompt.get(name, { cacheTtlSeconds: 0 }),
    ));

  test("media", async () => {
    const input = imageMessage();
    const stored = (await generate(input)).input;
    assert.match(stored, /@@@langfuseMedia:/);
    assert.deepEqual(await client.media.resolveReferences({ obj: JSON.parse(stored), resolveWith: "base64DataUri" }), input);
  });

  test("datasets", async () => {
    const datasetName = unique("geography/capital cities");
    await client.api.datasets.create({ name: datasetName });
    await client.api.datasetItems.create({ datasetName, ...item });
    const dataset = await client.dataset.get(datasetName);
    const result = await dataset.runExperiment({ name: "first", task: async () => "Paris" });
    await provider.forceFlush();
    const fromStartTime = new Date(Date.now() - 3_600_000).toISOString();
    const { data } = await client.api.experiments.listItems({ fromStartTime, datasetId: dataset.id });
    assert.deepEqual(data.map((i) => i.traceId), [result.itemResults[0].traceId]);
  });
});
