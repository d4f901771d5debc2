// Requests that wrap one client, the ways in which a server stops, and CommonJS.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { Agent, get } from "node:http";
import { createRequire } from "node:module";
import { text } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import OpenAI from "openai";
import { Client, flush, Recorder, wrap } from "llm-memory-graph";
import { apiKey, listen, startModel, startServer } from "./servers.mjs";

let server, url, graph, model;
before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  [server, url, model] = [started.server, `http://127.0.0.1:${started.port}`, await startModel()];
  graph = new Client(url, { apiKey });
});
after(() => (server.kill("SIGKILL"), model.close()));

const users = ["ada", "bob", "cy"];
let calls = 0;

function newApp() {
  const warnings = [];
  const warn = (line) => warnings.push(line);
  const recorder = new Recorder(graph, { warn });
  const client = new OpenAI({ baseURL: model.url + "/v1", apiKey: "mock" });
  const login = (user) => wrap(client, recorder, { sessionKey: user, metadata: { user_id: user } });
  const ask = async (llm = client) => (await llm.responses.create({ model: "m", input: `Question ${++calls}` })).id;
  return { client, warnings, warn, login, ask };
}

async function usersOf(ids) {
  assert.ok(await flush());
  return Promise.all(ids.map(async (response_id) => {
    const { session_id } = await graph.get("/v1/responses/{response_id}/context", { path: { response_id } });
    return (await graph.get("/v1/sessions/{session_id}", { path: { session_id } })).metadata.user_id;
  }));
}

test("concurrent requests and their copies keep their users", async () => {
  for (const awaitsFirst of [false, true]) {
    const { client, warnings, login, ask } = newApp();
    const all = [undefined, ...users];
    const ids = await Promise.all(all.map(async (user) => {
      if (awaitsFirst) await turn();
      assert.equal(login(user), client);
      await turn();
      return [await ask(), await ask(client.withOptions({}))];
    }));
    assert.deepEqual([await usersOf(ids.flat()), warnings], [all.flatMap((user) => [user, user]), []]);
  }
});

test("a request inherits no user from its connection", async (t) => {
  const { login, ask } = newApp();
  let release;
  const released = new Promise((resolve) => (release = resolve));
  const ids = [];
  const web = await listen((request, response) => {
    if (request.url !== "/") login(request.url.slice(1));
    ids.push(released.then(() => ask()));
    response.end();
  });
  t.after(web.close);
  const agent = new Agent({ keepAlive: true, maxSockets: 1 });
  for (const user of [...users, ""]) await text((await once(get(`${web.url}/${user}`, { agent }), "response"))[0]);
  release();
  assert.deepEqual(await usersOf(await Promise.all(ids)), [...users, undefined]);
});

test("a call of any request has no user, and one of any tenant is dropped", async () => {
  const { client, warnings, warn, login, ask } = newApp();
  await Promise.all(users.map((user) => turn().then(() => login(user))));
  assert.deepEqual(await usersOf([await ask()]), [undefined]);
  await turn().then(() => wrap(client, new Recorder(new Client(url, { apiKey, tenant: "other" }), { warn })));
  await ask();
  assert.match(warnings.join("\n"), /has no user.*\n.*dropped a call.*tenant is unknown/);
});

test("wrapping in sequence replaces the user, except in earlier copies", async () => {
  for (const first of [[], [undefined], ["startup"]]) {
    for (const inHelper of [false, true]) {
      const { login, ask } = newApp();
      const copies = first.map((user) => login(user).withOptions({}));
      const ids = [];
      for (const user of users) {
        await (inHelper ? turn().then(() => login(user)) : login(user));
        ids.push(await ask(), await ask());
      }
      for (const copy of copies) ids.push(await ask(copy));
      assert.deepEqual(await usersOf(ids), [...users.flatMap((user) => [user, user]), ...first]);
    }
  }
});

const stops = {
  "no handler": ["", [null, "SIGTERM"]],
  "a handler that exits": [`process.on("SIGTERM", () => ask().then(() => process.exit(7)))`, [7, null]],
  "a handler that raises it again": [`process.once("SIGTERM", () => ask().then(() => process.kill(process.pid)))`, [null, "SIGTERM"]],
  "a handler that counts handlers": [`process.on("SIGTERM", () => ask().then(() => process.exit(10 + process.listenerCount("SIGTERM"))))`, [11, null]],
};
for (const [name, [handler, status]] of Object.entries(stops)) {
  test(`SIGTERM sends the queue of a CommonJS program with ${name}`, async () => {
    const program = `
      const { Client, Recorder, wrap } = require("llm-memory-graph");
      const { OpenAI } = require("openai");
      const recorder = new Recorder(new Client("${url}", { apiKey: "${apiKey}" }), { exitTimeoutMs: 60_000 });
      const client = wrap(new OpenAI({ baseURL: "${model.url}/v1", apiKey: "mock", fetch }), recorder, { sessionKey: "${name}" });
      globalThis.fetch = () => new Promise(() => {}); // the queue makes no progress in this thread
      const ask = () => client.responses.create({ model: "m", input: "Rain?" });
      setTimeout(() => {}, 60_000);
      ask().then(ask).then(() => { ${handler}; console.log("ready"); });`;
    const flags = process.features.require_module ? ["--no-experimental-require-module"] : [];
    const child = spawn(process.execPath, [...flags, "--input-type=commonjs", "-e", program]);
    child.stdout.once("data", () => child.kill("SIGTERM"));
    assert.deepEqual(await Promise.all([once(child, "exit"), text(child.stderr)]), [status, ""]);
    const { sessions } = await graph.get("/v1/session-summaries", { query: { session_key: name } });
    assert.equal(sessions[0].usage.calls, handler ? "3" : "2");
  });
}

test("require and import share their sessions", { skip: !process.features.require_module }, () => {
  assert.equal(createRequire(import.meta.url)("llm-memory-graph").wrap, wrap);
});
