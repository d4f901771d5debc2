// Joins the events of a streamed response into the body that the provider returns without streaming.
import { isObject, type Json, object, objects, parse } from "./json.js";
import { contentTypes } from "./turn.js";

export interface Assembled {
  body?: Json;
  /** The provider finished the response. */
  complete: boolean;
  /** The error that the stream reported. */
  error?: string;
}

const done = "[DONE]";
/** The members that a delta repeats instead of continuing. */
const repeated = ["id", "type", "role", "name", "index", "format"];

/** Reads server-sent events, of which the last may be cut off. */
export function eventsOf(stream: string): Json[] {
  return stream.split(/\r\n\r\n|\n\n|\r\r/).flatMap((frame): Json[] => {
    const lines = frame.split(/\r\n|[\r\n]/).filter((line) => line.startsWith("data:"));
    const data = lines.map((line) => line.slice("data:".length).trim()).join("\n");
    return objects([data === done ? { type: done } : parse(data)]);
  });
}

export function errorOf(events: Json[]): string | undefined {
  const failure = events.find((event) => event.error || event.type === "error");
  return failure && describe(failure.error ?? failure);
}

export function assemble(stream: string): Assembled {
  const events = eventsOf(stream);
  const error = errorOf(events);
  for (const { choices, type, candidates, promptFeedback, interaction } of events) {
    if (interaction) return { ...interactions(events), error };
    if (candidates || promptFeedback) return { ...gemini(events), error };
    if (choices) return { ...chat(events), error };
    if (typeof type === "string" && type.startsWith("response.")) return { ...responses(events), error };
    if (type === "message_start") return { ...anthropic(events), error };
  }
  return { complete: false, error };
}

function describe(error: unknown): string {
  const message = object(error).message ?? error;
  return typeof message === "string" ? message : JSON.stringify(message);
}

function extend(whole: Json, delta: Json): void {
  for (const [name, value] of Object.entries(delta)) {
    if (name === "__proto__" || value === null) continue;
    const before = whole[name];
    if (isObject(value)) extend((whole[name] = object(before)), value);
    else if (repeated.includes(name)) whole[name] = before || value;
    else if (typeof value === "string" && typeof before === "string") whole[name] = before + value;
    else if (Array.isArray(value) && Array.isArray(before)) before.push(...(value as unknown[]));
    else whole[name] = value;
  }
}

function stated(value: unknown): Json {
  return Object.fromEntries(Object.entries(object(value)).filter(([, member]) => member !== null));
}

function inOrder<T>(items: Map<number, T>): T[] {
  return [...items].sort(([a], [b]) => a - b).map(([, item]) => item);
}

function chat(events: Json[]): Assembled {
  const body: Json = {};
  const choices = new Map<number, { message: Json & { tool_calls?: Json[] }; finish_reason?: unknown }>();
  const openCalls = new Map<string, Json>();
  for (const event of events) {
    for (const name of ["id", "model", "service_tier"]) if (event[name]) body[name] = event[name];
    // Kimi puts the usage into a choice, and Groq into x_groq.
    for (const holder of [...objects(event.choices), object(event.x_groq), event]) {
      if (holder.usage) body.usage = holder.usage;
    }
    for (const part of objects(event.choices)) {
      const index = Number(part.index ?? 0);
      const choice = choices.get(index) ?? { message: { role: "assistant" } };
      choices.set(index, choice);
      choice.finish_reason = part.finish_reason || choice.finish_reason;
      const { tool_calls: pieces, ...delta } = object(part.delta);
      for (const { index: place, ...piece } of objects(pieces)) {
        const slot = `${index} ${Number(place ?? 0)}`;
        let call = openCalls.get(slot);
        // Some providers give all tool calls the same index.
        if (!call || (piece.id && call.id && piece.id !== call.id)) {
          call = {};
          openCalls.set(slot, call);
          (choice.message.tool_calls ??= []).push(call);
        }
        extend(call, piece);
      }
      extend(choice.message, delta);
    }
  }
  const all = inOrder(choices);
  const finished = all.length > 0 && all.every((choice) => choice.finish_reason);
  return { body: { ...body, choices: all }, complete: finished || events.at(-1)?.type === done };
}

function responses(events: Json[]): Assembled {
  let body: Json = {};
  let complete = false;
  const items = new Map<number, Json>();
  for (const event of events) {
    const index = Number(event.output_index ?? 0);
    const item = items.get(index) ?? {};
    if (isObject(event.response)) body = event.response;
    switch (event.type) {
      case "response.completed":
      case "response.incomplete":
      case "response.failed":
        complete = true;
        break;
      case "response.output_item.added":
      case "response.output_item.done":
        items.set(index, object(event.item));
        break;
      case "response.output_text.delta":
        if (objects(item.content).length === 0) item.content = [{ type: "output_text", text: "" }];
        extend(objects(item.content).at(-1)!, { text: event.delta });
        break;
      case "response.function_call_arguments.delta":
        extend(item, { arguments: event.delta });
    }
  }
  return { body: { ...body, output: objects(body.output).length > 0 ? body.output : inOrder(items) }, complete };
}

function anthropic(events: Json[]): Assembled {
  let body: Json = {};
  const blocks = new Map<number, Json>();
  for (const event of events) {
    const index = Number(event.index);
    if (event.type === "message_start") {
      body = object(event.message);
    } else if (event.type === "content_block_start") {
      blocks.set(index, stated(event.content_block));
    } else if (event.type === "content_block_delta" && !object(event.delta).citation) {
      extend(blocks.get(index) ?? {}, object(event.delta));
    } else if (event.type === "message_delta") {
      body = { ...body, ...stated(event.delta), usage: { ...stated(body.usage), ...stated(event.usage) } };
    }
  }
  const content = inOrder(blocks).map((block) => withArguments(block, "input"));
  return { body: { ...body, content: [...objects(body.content), ...content] }, complete: Boolean(body.stop_reason) };
}

function withArguments({ partial_json: text, ...call }: Json, member: string): Json {
  return text && typeof text === "string" ? { ...call, [member]: parse(text) ?? text } : call;
}

function gemini(events: Json[]): Assembled {
  let body: Json = {};
  const candidates = new Map<number, Json & { content: { role: string; parts: Json[] } }>();
  for (const event of events) {
    body = { ...body, ...event };
    for (const { content, ...piece } of objects(event.candidates)) {
      const index = Number(piece.index ?? 0);
      const candidate = { content: { role: "model", parts: [] }, ...candidates.get(index), ...piece };
      candidates.set(index, candidate);
      for (const part of objects(object(content).parts)) addPart(candidate.content.parts, part);
    }
  }
  const all = inOrder(candidates);
  return { body: { ...body, candidates: all }, complete: all.length > 0 && all.every((candidate) => candidate.finishReason) };
}

function addPart(parts: Json[], part: Json): void {
  const last = parts.at(-1);
  if (typeof last?.text === "string" && typeof part.text === "string" && last.thought === part.thought) last.text += part.text;
  else parts.push(part);
}

function interactions(events: Json[]): Assembled {
  let body: Json = { status: "in_progress", steps: [] };
  const steps = new Map<number, Json>();
  for (const event of events) {
    const usage = event.usage ?? object(event.metadata).total_usage ?? body.usage;
    body = { ...body, usage, status: event.status ?? body.status, ...stated(event.interaction) };
    const index = Number(event.index ?? 0);
    if (event.step) steps.set(index, stated(event.step));
    else if (event.delta) steps.set(index, extendStep(steps.get(index) ?? { type: "model_output" }, object(event.delta)));
  }
  if (steps.size > 0) body.steps = inOrder(steps).map((step) => withArguments(step, "arguments"));
  return { body, complete: body.status !== "queued" && body.status !== "in_progress" };
}

function extendStep(step: Json, delta: Json): Json {
  if (delta.type === "thought_signature" || delta.type === step.type) return { ...step, ...delta, type: step.type };
  if (contentTypes.includes(delta.type)) addPart((step.content ??= []) as Json[], delta);
  else if (delta.type === "thought_summary") addPart((step.summary ??= []) as Json[], object(delta.content));
  else if (delta.type === "arguments_delta") extend(step, { partial_json: delta.arguments ?? "" });
  return step;
}
