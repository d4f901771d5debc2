// Users share a real LangChain.js model whose queue runs one call at a time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ChatOpenAI } from "@langchain/openai";
import { bindLangChain, Client, flush, Recorder, session, wrapFetch } from "llm-memory-graph";
import { apiKey, startModel, startServer } from "./servers.mjs";

test("a queued call has its own user with bindLangChain, and none without", async (t) => {
  const { server, port } = await startServer(process.env.MEMORY_GRAPH_BINARY);
  const provider = await startModel();
  t.after(() => (server.kill("SIGKILL"), provider.close()));
  const graph = new Client(`http://127.0.0.1:${port}`, { apiKey });
  const users = ["ada", "bob", "eve"];
  for (const user of users) await graph.post("/v1/memories", { body: { text: `The code is ${user}`, user } });
  const warnings = [];
  const codes = {};
  const listening = (to, init) => {
    const [user] = JSON.parse(init.body).messages[0].content.split("\n");
    codes[user] = /The code is (\w+)/.exec(init.body)?.[1] ?? "";
    return globalThis.fetch(to, init);
  };
  const fetch = wrapFetch(listening, new Recorder(graph, { warn: (text) => warnings.push(text) }), { memory: true, memoryTimeoutMs: 120_000 });
  const model = new ChatOpenAI({ model: "m", apiKey: "mock", maxConcurrency: 1, maxRetries: 0, configuration: { baseURL: provider.url, fetch } });
  // Without an await, a session stays open, as in Express.
  const ask = (llm, user) => new Promise((resolve) => session({ key: user, metadata: { user_id: user } }, () => resolve(llm.invoke(user))));
  const askAll = (llm) => Promise.all([...users.map((user) => ask(llm, user)), llm.invoke("anonymous")]);

  await askAll(model);
  assert.deepEqual(codes, { ada: "", bob: "", eve: "", anonymous: "" });
  assert.match(warnings[0], /bindLangChain/);

  for (const llm of [bindLangChain(model), model.bindTools([])]) {
    await askAll(llm);
    assert.deepEqual(codes, { ada: "ada", bob: "bob", eve: "eve", anonymous: "" });
  }
  assert.ok(await flush());
  for (const user of users) {
    const { traces } = await graph.get("/v1/traces", { query: { user } });
    assert.deepEqual(new Set(traces.map(({ question }) => question)), new Set([user]));
  }
  assert.throws(() => bindLangChain({}), /takes a chat or embedding model/);
});
