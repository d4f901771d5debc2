// The server under test, and a scripted model. Both listen on loopback.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";

export const apiKey = "0123456789abcdef0123456789abcdef";

export async function startServer(binary, env, flags = ["--in-memory"]) {
  const server = spawn(binary, ["dev", ...flags, "--grpc-port", "0", "--metrics-port", "0"], {
    env: { API_KEYS: apiKey, HTTP_BASE_PATH: "/tools/graph", ...env },
    stdio: ["ignore", "pipe", "ignore"],
  });
  let port;
  for await (const line of createInterface(server.stdout)) if ((port = /^ready .*grpc=\S+:(\d+)/.exec(line)?.[1])) break;
  server.stdout.resume();
  assert.ok(port, "the server did not start");
  return { server, port };
}

export async function listen(handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  server.keepAliveTimeout = 0; // on a busy machine, closing an idle connection would reset a client that reuses it
  await once(server, "listening");
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close().closeAllConnections() };
}

// Each API returns "No rain." and a call of the tool "look", as a whole body and as events. The first three events end with "No ".
const apis = {
  completions(id) {
    const usage = { prompt_tokens: 9, completion_tokens: 4, total_tokens: 13 };
    const call = { id: "call_" + id, type: "function", function: { name: "look", arguments: '{"at":"sky"}' } };
    const chunk = (delta, finish_reason = null) => ({ id, object: "chat.completion.chunk", model: "m", choices: [{ index: 0, delta, finish_reason }] });
    const message = { role: "assistant", content: "No rain.", tool_calls: [call] };
    return {
      whole: { id, object: "chat.completion", model: "m", usage, choices: [{ index: 0, finish_reason: "tool_calls", message }] },
      events: [
        chunk({ role: "assistant", content: "" }), chunk({ content: "No" }), chunk({ content: " " }), chunk({ content: "rain." }),
        chunk({ tool_calls: [{ index: 0, ...call, function: { name: "look", arguments: '{"at":' } }] }),
        chunk({ tool_calls: [{ index: 0, function: { arguments: '"sky"}' } }] }), chunk({}, "tool_calls"),
        { ...chunk({}), choices: [], usage }, "[DONE]",
      ],
      error: { error: { message: "overloaded" } },
    };
  },
  responses(id) {
    const part = { type: "output_text", text: "No rain.", annotations: [] };
    const item = { type: "message", id: "msg_" + id, role: "assistant", status: "completed", content: [part] };
    const call = { type: "function_call", call_id: "call_" + id, name: "look", arguments: '{"at":"sky"}' };
    const usage = { input_tokens: 9, output_tokens: 4, total_tokens: 13 };
    const whole = { id, object: "response", model: "m", status: "completed", output: [item, call], usage };
    const delta = (delta) => ({ type: "response.output_text.delta", item_id: item.id, output_index: 0, content_index: 0, delta });
    return {
      whole,
      events: [
        { type: "response.created", response: { ...whole, status: "in_progress", output: [], usage: null } },
        { type: "response.output_item.added", output_index: 0, item: { ...item, content: [{ ...part, text: "" }] } },
        delta("No "), delta("rain."), { type: "response.completed", response: whole },
      ],
      error: { type: "error", error: { message: "overloaded" } },
    };
  },
  messages(id) {
    const call = { type: "tool_use", id: "call_" + id, name: "look", input: { at: "sky" } };
    const content = [{ type: "text", text: "No rain." }, call];
    const whole = { id, type: "message", role: "assistant", model: "m", content, stop_reason: "tool_use", usage: { input_tokens: 9, output_tokens: 4 } };
    const delta = (index, delta) => ({ type: "content_block_delta", index, delta });
    return {
      whole,
      events: [
        { type: "message_start", message: { ...whole, content: [], stop_reason: null, usage: { input_tokens: 9, output_tokens: 1 } } },
        { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } },
        delta(0, { type: "text_delta", text: "No " }), delta(0, { type: "text_delta", text: "rain." }), { type: "content_block_stop", index: 0 },
        { type: "content_block_start", index: 1, content_block: { ...call, input: {} } },
        delta(1, { type: "input_json_delta", partial_json: '{"at":' }), delta(1, { type: "input_json_delta", partial_json: '"sky"}' }),
        { type: "content_block_stop", index: 1 },
        { type: "message_delta", delta: { stop_reason: "tool_use" }, usage: { output_tokens: 4 } }, { type: "message_stop" },
      ],
      error: { type: "error", error: { type: "overloaded_error", message: "overloaded" } },
    };
  },
  embeddings: () => ({ whole: { object: "list", model: "embed", data: [{ index: 0, embedding: "AACAPw==" }], usage: { prompt_tokens: 5 } } }),
};

/** The name of the model is the script: refuses, silent, or a stream that stalls, breaks or fails after three events. */
export function startModel() {
  let calls = 0;
  return listen(async (request, response) => {
    const { model, stream } = await json(request);
    const { whole, events, error } = apis[request.url.split("?")[0].split("/").at(-1)](`id${++calls}`);
    const frame = (event) => `${event.type ? `event: ${event.type}\n` : ""}data: ${event === "[DONE]" ? event : JSON.stringify(event)}\n\n`;
    if (model === "silent") return;
    if (model === "refuses" || !stream) {
      response.writeHead(model === "refuses" ? 429 : 200, { "content-type": "application/json", "retry-after-ms": "1", "x-request-id": "r1" });
      return response.end(JSON.stringify(model === "refuses" ? error : whole));
    }
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.write(events.slice(0, 3).map(frame).join(""), () => model === "breaks" && response.socket.end());
    if (model !== "stalls" && model !== "breaks") response.end((model === "fails" ? [error] : events.slice(3)).map(frame).join(""));
  });
}
