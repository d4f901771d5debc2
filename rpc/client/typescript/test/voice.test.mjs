// Runs the real SDKs against a WebSocket server that plays the scripts of voice.json, which Python's tests use too,
// and against a scripted model for transcription, speech and images.
import assert from "node:assert/strict";
import { Buffer, File } from "node:buffer";
import { randomUUID } from "node:crypto";
import { EventEmitter, on, once } from "node:events";
import { readFileSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { GoogleGenAI } from "@google/genai";
import { RealtimeAgent, RealtimeSession } from "@openai/agents-realtime";
import OpenAI from "openai";
import { OpenAIRealtimeWebSocket } from "openai/realtime/websocket";
import { OpenAIRealtimeWS } from "openai/realtime/ws";
import { LiveWS } from "openai/resources/live/ws";
import { WebSocketServer } from "ws";
import { Client, Recorder, session, wrap, wrapFetch } from "llm-memory-graph";
import { apiKey, listen, startServer } from "./servers.mjs";

const scripts = JSON.parse(readFileSync(`${process.env.MEMORY_GRAPH_CHECKOUT}/rpc/client/testdata/voice.json`, "utf8"));
const conversation = scripts.realtime["a tool call, a late transcript and an interruption"];
const audio = "U0VDUkVUQVVESU8h";
const warnings = [];
let server, graph, recorder, media;

before(async () => {
  const started = await startServer(process.env.MEMORY_GRAPH_BINARY);
  server = started.server;
  graph = new Client(`http://127.0.0.1:${started.port}`, { apiKey });
  recorder = new Recorder(graph, { warn: (line) => warnings.push(line) });
  media = await listen(answer);
  const price = { model: "imagen-4.0-generate-001", input: 0, output: 0, media: { per_image: 0.04 } }; // it has no list price
  await graph.post("/v1/prices", { body: { prices: [price] } });
});
after(() => (server.kill("SIGKILL"), media.close()));

/** Returns a URL. The server waits for the client's steps, and ignores their content. Its ids begin with the key. */
async function play(t, script, key, waits = true) {
  const sockets = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  let connections = 0;
  t.after(() => sockets.close());
  let now = Date.now();
  t.mock.method(Date, "now", () => ++now); // a first token after 0 ms would count as unknown
  sockets.on("connection", async (peer, request) => {
    const frames = on(peer, "message");
    const prefix = key + ++connections;
    const isLive = request.url.includes("BidiGenerateContent");
    const send = (event) => new Promise((sent) => peer.send(JSON.stringify(event).replace(/"r(\d)"/g, `"${prefix}$1"`), { binary: isLive }, sent));
    for (const { server } of [...(isLive ? [{}, { server: { setupComplete: {} } }] : []), ...script.steps]) {
      if (server) await send(isLive ? server : { event_id: "e", ...server });
      else if (waits) await frames.next();
    }
    if (script.drops && connections === 1) request.socket.end();
  });
  await once(sockets, "listening");
  return `ws://127.0.0.1:${sockets.address().port}`;
}

async function follow(script, events, send) {
  for (const { client } of script.steps) await (client ? send(client) : events.next());
}

function line({ role, content, tool_calls = [] }) {
  const words = Array.isArray(content) ? content.map((part) => part.text ?? part.transcript ?? "").join("") : (content ?? "");
  return `${role}: ${words}${tool_calls.map((call) => `${call.function.name}()`).join("")}`;
}

const contextOf = ({ response_id }) => graph.get("/v1/responses/{response_id}/context", { path: { response_id } });

/** Returns the calls of a session in the order of their arrival. */
async function callsOf(key) {
  assert.ok(await recorder.flush(120_000));
  assert.deepEqual(warnings.splice(0), []);
  const [{ id }] = (await graph.get("/v1/session-summaries", { query: { session_key: key } })).sessions;
  assert.ok(!JSON.stringify(await graph.export({ session_ids: [id] })).includes(audio));
  const { calls } = await graph.post("/v1/calls:query", { body: { session_id: id } });
  return calls.sort((a, b) => a.response_id.localeCompare(b.response_id));
}

async function check(key, script) {
  const calls = await callsOf(key);
  const responses = calls.filter((call) => call.model !== "whisper-1");
  const contexts = await Promise.all(responses.map(contextOf));
  const got = responses.map((call, i) => ({
    input: contexts[i].messages.filter(({ role }) => role !== "system").map(line),
    output: contexts[i].output ? line(contexts[i].output).replace(/^assistant: $/, "") : "",
    finish: call.finish_reason,
    tokens: Number(call.prompt_tokens),
    timed: (call.time_to_first_token_ms ?? null) !== null,
    ...(call.call_metadata["memory_graph.role"] === "application" && { application: true }),
  }));
  assert.deepEqual(got, script.calls);
  assert.deepEqual(contexts[0].messages[0], { role: "system", content: "Be brief." });
  assert.ok(calls.every((call) => call.cost > 0 || (Number(call.prompt_tokens) === 0 && call.model !== "whisper-1")));
  assert.equal(calls.length - responses.length, script.transcriptions ?? 0);
  assert.equal(responses.at(-1).error.includes("before the response was complete"), Boolean(script.drops));
  return responses;
}

/** `events.on` would also throw for the scripts' error events. */
function eventsOf(emitter, type) {
  const copy = new EventEmitter();
  emitter.on(type, (event) => copy.emit("event", event)).on("error", () => {});
  return on(copy, "event");
}

for (const Socket of [OpenAIRealtimeWS, OpenAIRealtimeWebSocket]) {
  for (const [name, script] of Object.entries(scripts.realtime)) {
    test(`${Socket.name}: ${name}`, async (t) => {
      const key = randomUUID();
      const client = new OpenAI({ apiKey: "mock", baseURL: await play(t, script, key) });
      const realtime = session(key, () => wrap(wrap(new Socket({ model: "gpt-realtime" }, client), recorder), recorder));
      const closed = new Promise((resolve) => realtime.socket.addEventListener("close", resolve));
      await follow(script, eventsOf(realtime, "event"), (event) => realtime.send(event));
      if (!script.drops) realtime.close();
      await closed;
      await check(key, script);
    });
  }
}

for (const Socket of [OpenAIRealtimeWS, OpenAIRealtimeWebSocket]) {
  test(`${Socket.name}: a connection of a wrapped client is logged unless it is wrapped too`, async (t) => {
    const logged = [];
    const own = new Recorder(graph, { warn: (line) => logged.push(line) });
    const plain = new OpenAI({ apiKey: "mock", baseURL: await play(t, { steps: [{ server: { type: "info" } }] }, "") });
    const client = wrap(plain.withOptions({}), own);
    const talk = async (realtime) => {
      const timersHaveRun = new Promise((resolve) => globalThis.setTimeout(resolve));
      await Promise.all([eventsOf(realtime, "event").next(), timersHaveRun]);
      realtime.close();
    };
    await talk(new Socket({ model: "m" }, plain));
    await talk(wrap(new Socket({ model: "m" }, client), own));
    await talk(wrap(await Socket.create(client, { model: "m" }), own));
    assert.deepEqual(logged, []);
    await talk(new Socket({ model: "m" }, client.withOptions({})));
    assert.match(logged.join(), /except on a Realtime connection that you pass to it/);
  });
}

test("a reconnection is recorded too, and a listener may close the connection at the end of a response", async (t) => {
  const key = randomUUID();
  const own = new Recorder(graph, { warn: (line) => warnings.push(line) });
  const client = wrap(new OpenAI({ apiKey: "mock", baseURL: await play(t, { ...conversation, drops: true }, key, false) }), own);
  const realtime = wrap(new OpenAIRealtimeWS({ model: "m", reconnect: true, reconnectInitialDelay: 1 }, client), recorder, { sessionKey: key });
  let responses = 0;
  await new Promise((resolve) => realtime.on("error", () => {}).on("response.done", () => ++responses === 6 && resolve(realtime.close())));
  const reasons = (await callsOf(key)).filter((call) => call.model !== "whisper-1").map((call) => call.finish_reason);
  assert.deepEqual(reasons, ["tool_calls", "cancelled", "stop", "tool_calls", "cancelled", "stop"]);
});

test("a realtime agent", async (t) => {
  const key = randomUUID();
  const url = await play(t, conversation, key, false);
  const agent = new RealtimeAgent({ name: "forecaster" });
  const realtime = wrap(new RealtimeSession(agent, { transport: "websocket", tracingDisabled: true }), recorder);
  realtime.on("error", () => {}); // it lacks the tool
  const ends = eventsOf(realtime.transport, "turn_done");
  await session(key, () => realtime.connect({ apiKey: "mock", url }));
  for (let turn = 0; turn < 3; turn++) await ends.next();
  realtime.close();
  assert.ok((await check(key, conversation)).every((call) => call.agent === "forecaster"));
});

for (const [name, script] of Object.entries(scripts.live)) {
  test(`Live: ${name}`, async (t) => {
    const key = randomUUID();
    const baseUrl = (await play(t, script, key)).replace("ws:", "http:");
    const google = wrap(new GoogleGenAI({ apiKey: "mock", httpOptions: { baseUrl } }), recorder);
    const emitter = new EventEmitter();
    const [events, closed] = [on(emitter, "message"), once(emitter, "close")];
    const callbacks = { onmessage: (message) => message.setupComplete || emitter.emit("message"), onclose: () => emitter.emit("close") };
    const config = { systemInstruction: "Be brief.", inputAudioTranscription: {} };
    const live = await session(key, () => google.live.connect({ model: "gemini-2.5-flash-native-audio-preview-12-2025", config, callbacks }));
    const methods = { realtimeInput: "sendRealtimeInput", clientContent: "sendClientContent", toolResponse: "sendToolResponse" };
    await follow(script, events, (message) => Object.entries(message).map(([kind, body]) => live[methods[kind]](body)));
    if (!script.drops) live.close();
    await closed;
    await check(key, script);
  });
}

test("OpenAI's Live API is logged", async (t) => {
  const live = new LiveWS(wrap(new OpenAI({ apiKey: "mock", baseURL: await play(t, { steps: [{ server: { type: "info" } }] }, "") }), recorder));
  await eventsOf(live, "event").next();
  live.close();
  assert.match(warnings.splice(0).join(), /does not record WebSocket calls/);
});

const words = "Grüß Gott";
const sound = Buffer.from(audio.repeat(1000), "base64");
const [photo, picture] = ["photo", "picture"].map((name) => Buffer.from(`\x89PNG\r\n\x1a\n${name}`, "latin1").toString("base64"));
const usage = { input_tokens: 11, output_tokens: 7, total_tokens: 18 };
let lastRequest;

function replyTo(path, body) {
  const streams = /"stream(_format)?"/.test(body);
  if (path.endsWith("/speech")) return streams ? [...Array(3).fill({ type: "speech.audio.delta", audio: audio.repeat(500) }), { type: "speech.audio.done", usage }] : sound;
  if (path.includes("/audio/") && streams) return [{ type: "transcript.text.delta", delta: "Grüß" }, { type: "transcript.text.done", text: words, usage: { ...usage, type: "tokens" } }];
  if (path.includes("/audio/")) return body.includes("srt") ? Buffer.from(words) : { text: words, usage: { type: "duration", seconds: 9 } };
  if (path.includes("/images/") && streams) return [{ type: "image_generation.partial_image", b64_json: audio }, { type: "image_generation.completed", b64_json: picture, usage }];
  if (path.includes("/images/")) return { created: 1, data: [{ b64_json: picture }], usage };
  if (path.endsWith(":predict")) return { predictions: [{ bytesBase64Encoded: picture, mimeType: "image/png" }] };
  const content = { role: "model", parts: [{ inlineData: { mimeType: "audio/L16", data: audio } }] };
  const usageMetadata = { promptTokenCount: 11, candidatesTokenCount: 7, candidatesTokensDetails: [{ modality: "AUDIO", tokenCount: 7 }] };
  return { candidates: [{ content, finishReason: "STOP" }], usageMetadata };
}

/** It does not validate requests, and refuses one that has `refuse`. */
async function answer(request, response) {
  lastRequest = await buffer(request);
  const refuses = lastRequest.includes("refuse");
  const reply = refuses ? { error: { message: "scripted failure" } } : replyTo(request.url, lastRequest.toString());
  const type = Array.isArray(reply) ? "text/event-stream" : Buffer.isBuffer(reply) ? "text/plain" : "application/json";
  response.writeHead(refuses ? 400 : 200, { "content-type": type });
  if (Array.isArray(reply)) response.end(reply.map((event) => `data: ${JSON.stringify(event)}\n\n`).join(""));
  else response.end(Buffer.isBuffer(reply) ? reply : JSON.stringify(reply));
}

const file = new File([sound], "note.m4a");
const speak = async (llm, options) => (await llm.audio.speech.create({ model: "tts-1", input: words, voice: "alloy", ...options })).arrayBuffer();
const transcribe = (llm, options) => llm.audio.transcriptions.create({ model: "whisper-1", file, ...options });
const drawing = { model: "gpt-image-1", prompt: words };
// Each call, and what its context has besides the words.
const mediaCalls = {
  transcription: [(llm) => transcribe(llm, { known_speaker_references: [`data:audio/wav;base64,${audio}`] })],
  "transcription stream": [async (llm) => Array.fromAsync(await transcribe(llm, { model: "gpt-4o-transcribe", stream: true }))],
  "unpriced subtitles": [(llm) => transcribe(llm, { response_format: "srt" })],
  speech: [speak],
  "speech events": [(llm) => speak(llm, { model: "gpt-4o-mini-tts", stream_format: "sse" })],
  image: [(llm) => llm.images.generate(drawing), picture],
  "image stream": [async (llm) => Array.fromAsync(await llm.images.generate({ ...drawing, stream: true })), picture],
  edit: [(llm) => llm.images.edit({ ...drawing, image: [new File([Buffer.from(photo, "base64")], "a.png", { type: "image/png" })] }), picture, photo],
  "google image": [(llm) => llm.models.generateImages({ model: "imagen-4.0-generate-001", prompt: words }), picture],
  "google speech": [(llm) => llm.models.generateContent({ model: "gemini-2.5-flash-preview-tts", contents: words, config: { responseModalities: ["AUDIO"] } })],
};

for (const [name, [send, ...files]] of Object.entries(mediaCalls)) {
  test(`a call is the application's own and has no audio: ${name}`, async () => {
    const key = randomUUID();
    const llm = name.includes("google")
      ? new GoogleGenAI({ vertexai: true, apiKey: "mock", httpOptions: { baseUrl: media.url } })
      : new OpenAI({ apiKey: "mock", baseURL: media.url });
    await graph.post("/v1/memories", { body: { text: "She is allergic to nuts.", user: key } });
    await session({ key, metadata: { user_id: key } }, async () => void (await send(wrap(llm, recorder, { memory: true, memoryTimeoutMs: 120_000 }))));
    const [call, ...others] = await callsOf(key);
    const context = JSON.stringify(await contextOf(call));
    assert.ok([words, ...files].every((text) => context.includes(text)), context);
    assert.deepEqual([call.call_metadata["memory_graph.role"], call.outcome, others], ["application", "succeeded", []]);
    assert.equal(Boolean(call.cost), !name.includes("unpriced"));
    assert.ok(!lastRequest.includes("nuts"));
  });
}

test("wrapFetch passes on the form of a Request whole, and a refused call has failed", async () => {
  const key = randomUUID();
  const body = new globalThis.FormData();
  const binary = Buffer.from([0xff, 0xfe, 0x80, 0]);
  body.append("model", "whisper-1");
  body.append("file", new File([binary], "refuse.m4a"));
  const request = new globalThis.Request(`${media.url}/audio/transcriptions`, { method: "POST", body });
  await (await wrapFetch(fetch, recorder, { sessionKey: key })(request)).text();
  assert.ok(lastRequest.includes(binary));
  const [call] = await callsOf(key);
  assert.deepEqual([call.model, call.error.includes("scripted failure")], ["whisper-1", true]);
});
