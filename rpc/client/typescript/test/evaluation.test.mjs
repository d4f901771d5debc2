// Prompts, scores and experiments, against the server in MEMORY_GRAPH_BINARY and a scripted model.
import assert from "node:assert/strict";
import console from "node:console";
import { after, before, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import OpenAI from "openai";
import { Client, flush, runExperiment, session, wrap } from "llm-memory-graph";
import { apiKey, startModel, startServer } from "./servers.mjs";

let started, url, graph, model, ask;
const history = [{ role: "user", content: "Rain, {{tone}}?" }];
const labels = ["production"];

before(async () => {
  [started, model] = await Promise.all([startServer(process.env.MEMORY_GRAPH_BINARY), startModel()]);
  url = `http://127.0.0.1:${started.port}`;
  graph = new Client(url, { apiKey });
  const openai = wrap(new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock" }), graph);
  ask = (messages) => openai.chat.completions.create({ model: "m", messages });
});
after(() => (started.server.kill("SIGKILL"), model.close()));

test("a prompt read sends its consistency, and is cached by it", async () => {
  await graph.createPrompt({ name: "local", text: "Hello", labels });
  assert.equal((await graph.getPrompt("local", { consistency: "local" })).content, "Hello");
  await assert.rejects(graph.getPrompt("local", { consistency: "nearby" }), /memory-graph-consistency/);
});

test("a chat prompt compiles in one pass, and its calls and scores count for it", async () => {
  const messages = [{ role: "system", content: "Be {{ tone }}." }, { type: "placeholder", name: "history" }];
  await graph.createPrompt({ name: "team/chat", messages, labels, config: { z: 1, a: 2 } });
  const prompt = await graph.getPrompt("team/chat");
  assert.deepEqual(Object.keys(prompt.config), ["z", "a"]);
  assert.throws(() => prompt.compileMessages({ history }), /needs a value for tone/);
  const compiled = prompt.compileMessages({ tone: "$& {{history}}", history });
  assert.deepEqual(compiled, [{ role: "system", content: "Be $& {{history}}." }, ...history]);
  const reply = await session({ key: "linked", prompt }, () => ask(compiled));
  await graph.score({ name: "helpful", value: 0.5, call_id: reply.id });
  assert.ok(await flush());
  const { rows } = await graph.get("/v1/usage", { query: { template: "team/chat", group_by: ["template_version"] } });
  assert.deepEqual(rows.map((row) => [row.group.template_version, row.calls, row.scores.helpful.mean]), [["1", "1", 0.5]]);
});

test("the cache follows labels and outlasts the server", { timeout: 60_000 }, async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  let down = false;
  const app = new Client(url, { apiKey, fetch: (...args) => (down ? Promise.reject(new TypeError("fetch failed")) : fetch(...args)) });
  const text = async (options, name = "p") => (await app.getPrompt(name, options)).compile();
  for (const version of ["one", "two"]) {
    await graph.createPrompt({ name: "p", text: version, labels });
    assert.equal(await text({ cacheTtlMs: 1e-6 }), "one");
  }
  while ((await text()) !== "two") await setImmediate(undefined, { signal: t.signal });
  await app.post("/v1/prompt/labels", { body: { name: "p", version: 1, labels } });
  assert.equal(await text(), "one");
  down = true;
  assert.deepEqual(await Promise.all([text({ cacheTtlMs: 0 }), text({ fallback: "spare" }, "other")]), ["one", "spare"]);
  assert.equal(warn.mock.callCount(), 2);
  down = false;
  await app.delete("/v1/prompts/{name}", { path: { name: "p" } });
  await assert.rejects(text(), { status: "NOT_FOUND" });
});

const include = (name) => `@@@langfusePrompt:name=${name}|label=production@@@`;

test("a prompt follows the prompts that it includes", async (t) => {
  const warn = t.mock.method(console, "warn", () => {});
  const app = new Client(url, { apiKey });
  const content = async (options) => (await app.getPrompt("help", options)).compileMessages({ who: "Ada" })[0].content;
  await graph.createPrompt({ name: "policy", text: 'Say "no" to {{who}}.', labels });
  await graph.createPrompt({ name: "help", messages: [{ role: "system", content: `Help. ${include("policy")}` }], labels });
  assert.equal(await content(), 'Help. Say "no" to Ada.');
  await app.createPrompt({ name: "policy", text: "Agree.", labels });
  assert.equal(await content(), "Help. Agree.");
  assert.equal(await content({ version: 1 }), "Help. Agree.");
  await graph.post("/v1/prompt/labels", { body: { name: "help", version: 1, remove_labels: labels } });
  await graph.delete("/v1/prompts/{name}", { path: { name: "policy" } });
  assert.equal(await content({ version: 1, cacheTtlMs: 0 }), "Help. Agree.");
  await assert.rejects(graph.getPrompt("help", { version: 1 }), { status: "FAILED_PRECONDITION" });
  assert.ok((await graph.getPrompt("help", { version: 1, fallback: "Help." })).isFallback);
  assert.deepEqual(warn.mock.calls.map((call) => call.arguments[0].includes('includes "policy"')), [true, true]);
});

test("an experiment keeps every result", async (t) => {
  t.mock.method(console, "warn", () => {});
  await graph.post("/v1/datasets", { body: { name: "cases" } });
  for (const id of ["right", "wrong", "throws", "huge"]) {
    await graph.post("/v1/dataset-items", { body: { dataset: "cases", id, input: id, expected_output: "right" } });
  }
  const experiment = {
    dataset: "cases",
    name: "v/1",
    async task({ input }) {
      await ask(history);
      if (input === "throws") throw new Error("no answer");
      return input === "huge" ? "x".repeat(1_100_000) : input;
    },
    evaluators: {
      judge: (output) => ask(history).then(() => (output === "wrong" ? NaN : null)),
      exact: (output, item) => output === item.expected_output,
    },
  };
  const { run, items } = await runExperiment(graph, experiment);
  assert.deepEqual(Object.fromEntries(items.map((result) => [result.item_id, [result.error.split(":")[0], result.scores]])), {
    right: ["", { exact: true }],
    wrong: ["evaluator judge", { exact: false }],
    throws: ["task", {}],
    huge: ["storing the result", { exact: false }],
  });
  assert.equal(run.summary.calls, 4);
  await assert.rejects(runExperiment(graph, experiment), { status: "ALREADY_EXISTS" });
});

test("each repetition has a number and its own copy of the item", async () => {
  await graph.post("/v1/datasets", { body: { name: "noisy" } });
  await graph.post("/v1/dataset-items", { body: { dataset: "noisy", input: ["q"] } });
  const experiment = { dataset: "noisy", name: "a", task: (item) => item.input.pop() };
  await assert.rejects(runExperiment(graph, { ...experiment, repetitions: 1.5 }), /repetitions/);
  const { items } = await runExperiment(graph, { ...experiment, repetitions: 3 });
  assert.deepEqual(items.map((result) => result.output + result.repetition).sort(), ["q1", "q2", "q3"]);
});

test("an item can be compiled again in an experiment", async () => {
  await graph.createPrompt({ name: "rag", messages: [{ role: "user", content: "{{context}} {{question}}" }], labels });
  const prompt = await graph.getPrompt("rag");
  const values = { context: "a long text ".repeat(1000), question: "Is it so?" };
  const answer = (variables) => session({ prompt }, () => ask(prompt.compileMessages(variables))).then(() => variables);
  await answer(values);
  assert.ok(await flush());
  await graph.post("/v1/datasets", { body: { name: "rag" } });
  await graph.post("/v1/datasets/{dataset}/items", { path: { dataset: "rag" }, body: { calls: { template: "rag" } } });
  const { items } = await runExperiment(graph, { dataset: "rag", name: "a", task: (item) => answer(item.variables) });
  assert.deepEqual(items[0].output, values);
  const { calls } = await graph.get("/v1/calls", { query: { template: "rag" } });
  assert.deepEqual(calls.map((call) => call.environment), ["experiment", ""]);
});

test("concurrent tasks recall only their own turns", { timeout: 120_000 }, async () => {
  const dataset = "boats";
  const query = { q: "boat", user: "sailor" };
  const boats = ({ text }) => text.match(/(?<=My boat is )\w+/g).sort().join(" ");
  const recall = async (client) => boats(await client.post("/v1/recall", { body: query }));
  const outputs = ({ items }) => items.map((result) => result.error || result.output).sort();
  const say = async (boat) => {
    await session({ key: "sailor", metadata: { user_id: "sailor" } }, () => ask([{ role: "user", content: `My boat is ${boat}.` }]));
    assert.ok(await flush());
  };
  await say("Real");
  await graph.post("/v1/datasets", { body: { name: dataset } });
  for (const input of ["Heron", "Otter"]) await graph.post("/v1/dataset-items", { body: { dataset, input } });
  const task = (item) => say(item.input).then(() => recall(graph));
  const agrees = async (output) => output === boats(await graph.get("/v1/recall", { query }));
  const page = await runExperiment(graph, { dataset, name: "a", task, evaluators: { agrees } });
  assert.deepEqual(outputs(page), ["Heron Real", "Otter Real"]);
  assert.equal(page.run.summary.scores.agrees.mean, 1);
  assert.equal(await recall(graph), "Real");
});
