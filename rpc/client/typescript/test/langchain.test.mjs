// Concurrent users share real LangChain.js models. Each case is a process, because binding changes the class of the queue.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { resolve } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { build } from "esbuild";
import { bindLangChain, Client } from "llm-memory-graph";
import { apiKey, listen, startServer } from "./servers.mjs";

const users = 50;
let server, address, graph, provider;

/** Answers with the codes that a request contains, in the formats of three providers. It refuses a first "retried". */
function startProvider() {
  const refused = new Set();
  let calls = 0;
  return listen(async (request, response) => {
    response.setHeader("connection", "close"); // on a busy machine, an idle connection may be closed as it is reused
    const body = await text(request);
    const [question] = /\w+ asks[^"\\]*/.exec(body.replace(/<[^]*>/, "")) ?? [""];
    if (question.endsWith("retried") && !refused.has(question)) {
      refused.add(question);
      return response.writeHead(500).end();
    }
    const answer = `codes=${[...new Set(body.match(/(?<=The code is )\w+/g))]}`;
    const head = { id: `id${++calls}`, model: "m" };
    const replies = {
      completions: { ...head, object: "chat.completion", choices: [{ index: 0, finish_reason: "stop", message: { role: "assistant", content: answer } }] },
      messages: { ...head, type: "message", role: "assistant", content: [{ type: "text", text: answer }], usage: { input_tokens: 9, output_tokens: 4 } },
      generateContent: { candidates: [{ finishReason: "STOP", content: { role: "model", parts: [{ text: answer }] } }] },
    };
    response.setHeader("content-type", "application/json").end(JSON.stringify(replies[/\w+(?=\?|$)/.exec(request.url)[0]]));
  });
}

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, address, provider] = [started.server, `http://127.0.0.1:${started.port}`, await startProvider()];
  graph = new Client(address, { apiKey });
  for (let n = 0; n < users; n++) await graph.post("/v1/memories", { body: { text: `The code is user${n}`, user: `user${n}` } });
  const entryPoints = ["langchain-app.mjs", "langchain-models.mjs"];
  await build({ entryPoints, bundle: true, minify: true, platform: "node", outdir: "bundles", outExtension: { ".js": ".cjs" }, logLevel: "error" });
});
after(() => (server.kill("SIGKILL"), provider.close()));

/** Runs the application. `expected` says for a label whether its users have their "own" memory, "none", or "either". */
async function check(file, options, expected) {
  const { stdout } = await promisify(execFile)(process.execPath, [file, address, provider.url, JSON.stringify({ users: 5, apiKey, ...options })]);
  const { results, warnings } = JSON.parse(stdout);
  assert.equal(Object.keys(results).length, options.copy ? 32 : 18);
  for (const [label, codes] of Object.entries(results)) {
    assert.equal(codes.pop(), "", `${label}: a call outside sessions`);
    const own = codes.map((code, n) => ({ own: `user${n}`, none: "", either: code && `user${n}` })[expected(label)]);
    assert.deepEqual(codes, own, label);
  }
  const isGuarded = Object.keys(results).some((label) => expected(label) === "none");
  assert.equal(warnings.some((warning) => warning.includes("bindLangChain")), isGuarded);
  for (let n = 0; n < 3; n++) {
    const { traces } = await graph.get("/v1/traces", { query: { session_key: `${options.name}-user${n}` } });
    const askers = new Set(traces.map(({ question }) => question.split(" ")[0]).filter((asker) => asker !== "anyone"));
    assert.deepEqual([...askers], [`user${n}`]);
  }
}

test("50 users have their own memory without bindLangChain", () => check("langchain-app.mjs", { name: "unbound", users }, () => "own"));

test("50 users have their own memory with bindLangChain", () => check("langchain-app.mjs", { name: "bound", users, binds: true }, () => "own"));

test("in a bundle, bindLangChain gives each user their own memory", () =>
  check("bundles/langchain-app.cjs", { name: "bound bundle", binds: true }, () => "own"));

test("in a bundle without bindLangChain, only wrapped clients have memory", () =>
  check("bundles/langchain-app.cjs", { name: "bundle" }, (label) => (label.startsWith("client") ? "own" : "none")));

test("a second copy of LangChain that cannot be bound gets no other user's memory", () => {
  const copy = pathToFileURL(resolve("bundles/langchain-models.cjs")).href;
  const expected = (label) => (label.startsWith("second") ? "none" : label.startsWith("nested") ? "either" : "own");
  return check("langchain-app.mjs", { name: "two copies", copy }, expected);
});

test("bindLangChain refuses what is no model", () => {
  assert.throws(() => bindLangChain({}), /takes a chat or embedding model/);
});
