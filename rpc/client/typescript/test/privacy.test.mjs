// Export and erasure, against a real server with a vault, and against scripted replies.
/* global Response */
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { Client } from "llm-memory-graph";
import { apiKey, startServer } from "./servers.mjs";

const binary = process.env.MEMORY_GRAPH_BINARY;
let home, server, port, graph;

before(async () => {
  home = mkdtempSync(`${tmpdir()}/privacy-`);
  mkdirSync(`${home}/vault`);
  execFileSync(binary, ["secrets", "create", `${home}/key`], { stdio: "ignore" });
  const flags = ["--data-dir", `${home}/data`, "--vault-url", `file://${home}/vault`, "--archive-key-file", `${home}/key`];
  ({ server, port } = await startServer(binary, {}, flags));
  graph = new Client(`http://127.0.0.1:${port}`, { apiKey, timeoutMs: 120_000 });
});
after(async () => {
  server.kill("SIGKILL");
  await once(server, "exit");
  rmSync(home, { recursive: true });
});

/** Records a session for each of a user's questions, and returns the id of the last. */
async function record(user_id, length = 1) {
  const calls = Array.from({ length }, (_, n) => ({ session_key: `${user_id}-${n}`, session_metadata: { user_id }, input: `Ask ${user_id}-${n}`, output: "A" }));
  let results;
  while (calls.length > 0) ({ results } = await graph.post("/v1/calls:batch", { body: { calls: calls.splice(0, 100) } }));
  return results.at(-1).call.session_id;
}

const questions = (reply) => [...new Set(JSON.stringify(reply).match(/(?<=Ask )[\w-]+/g))].sort();

test("a long export is whole, and only the user's", async () => {
  await record("long", 300);
  await record("other");
  assert.deepEqual(questions(await graph.export({ user: "long" })), Array.from({ length: 300 }, (_, n) => `long-${n}`).sort());
  assert.deepEqual((await graph.export({ user: "nobody" })).nodes, []);
});

test("a missing user selects nobody", async () => {
  for (const body of [{}, { user: undefined }, { user: "" }, { session_ids: [] }]) await assert.rejects(graph.export(body), /export needs/);
  for (const body of [{}, { user: "" }]) await assert.rejects(graph.erase(body), { status: "INVALID_ARGUMENT" });
});

test("an export does not silently lack archived sessions", async () => {
  await graph.post("/v1/sessions/{session_id}/archive", { path: { session_id: await record("old", 2) }, body: {} });
  await assert.rejects(graph.export({ user: "old" }), { status: "FAILED_PRECONDITION", message: /includeArchives/ });
  const partial = await graph.export({ user: "old" }, { omitArchives: true });
  assert.deepEqual([partial.sessions_archived, questions(partial)], [1, ["old-0"]]);
  assert.deepEqual(questions(await graph.export({ user: "old" }, { includeArchives: true })), ["old-0", "old-1"]);
});

test("an export leaves out the sessions with other users", async () => {
  let session_id;
  for (const user_id of ["sharer", "colleague"]) {
    ({ session_id } = await graph.post("/v1/calls", { body: { session_key: "channel", session_metadata: { user_id }, input: user_id, output: "A" } }));
  }
  await assert.rejects(graph.export({ user: "sharer" }), { status: "FAILED_PRECONDITION", message: new RegExp(session_id) });
  const accepted = await graph.export({ user: "sharer" }, { omitShared: true });
  assert.deepEqual(accepted.shared_session_ids, [session_id]);
  assert.doesNotMatch(JSON.stringify(accepted), /colleague/);
});

test("an erasure is finished only with a decision", async () => {
  const question = "My landlord in Coimbra kept the deposit, can I sue him for it?";
  await graph.post("/v1/calls", { body: { session_metadata: { user_id: "lodger" }, input: question, output: "A" } });
  await graph.post("/v1/calls", { body: { input: `Write a title for: ${question}`, output: "Deposit" } });
  const { erasure_id, state } = await graph.erase({ user: "lodger" });
  assert.equal(state, "incomplete");
  await assert.rejects(graph.erase({ finish: { erasure_id } }), { status: "INVALID_ARGUMENT", reason: "UNDECIDED" });
  assert.equal((await graph.erase({ finish: { erasure_id, erase_unnamed: true } })).state, "done");
});

test("an erasure is awaited, and has a valid receipt", async () => {
  await record("ada");
  const erasure = await graph.erase({ user: "ada" });
  assert.deepEqual([erasure.state, erasure.sessions, (await graph.export({ user: "ada" })).nodes], ["done", 1, []]);
  assert.deepEqual(await graph.getErasure(erasure.erasure_id), erasure);
  writeFileSync(`${home}/receipt.json`, erasure.receipt);
  const verify = ["erase", "verify", `${home}/receipt.json`, "--user", "ada", "--address", `127.0.0.1:${port}`];
  assert.match(execFileSync(binary, verify, { env: { MEMORY_GRAPH_API_KEY: apiKey }, encoding: "utf8" }), /receipt +valid/);
  await assert.rejects(graph.erase({ user: "nobody" }), { status: "NOT_FOUND" });
});

/** Returns a client that gets the replies in turn, and then the last one again. */
function replying(type, ...replies) {
  const fetch = async () => new Response(replies.length > 1 ? replies.shift() : replies[0], { headers: { "content-type": type } });
  return new Client("http://127.0.0.1:1", { fetch });
}

test("a failed stream is no export, and a cut one is repeated", async () => {
  const first = ' {"nodes": [{"id": "1"}]}\n';
  const failure = JSON.stringify({ error: { status: "ABORTED", reason: "SCRIPTED", message: "it failed" } });
  await assert.rejects(replying("application/x-ndjson", `${first}${failure}\n`).export({ user: "ada" }), { status: "ABORTED" });
  const repeated = await replying("application/x-ndjson", first + '{"nod', first + first + " ").export({ user: "ada" });
  assert.equal(repeated.nodes.length, 2);
});

test("an erasure ends with its time, whatever its state", async () => {
  const running = { erasure_id: "e", state: "purging", problem: "a member is down" };
  const ended = { ...running, state: "incomplete", finished_at: "2026-01-01T00:00:00Z", receipt: Buffer.from('"é"').toString("base64") };
  const client = (...replies) => replying("application/json", ...replies.map((reply) => JSON.stringify(reply)));
  assert.deepEqual(await client(running, running, ended).erase({ user: "ada" }), { ...ended, receipt: '"é"' });
  assert.equal((await client(running, ended).erase({ user: "ada" }, { wait: false })).state, "purging");
  const late = { status: "DEADLINE_EXCEEDED", message: /a member is down/, metadata: { erasure_id: "e" } };
  await assert.rejects(client(running).erase({ user: "ada" }, { waitTimeoutMs: 10 }), late);
});
