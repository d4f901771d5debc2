// One model call in progress. The application's call only collects bytes; they are parsed when the call is sent.
import { assemble, type Assembled } from "./assemble.js";
import { redact, redactErrors } from "./credentials.js";
import { isObject, type Json, object, objects, parse, randomHex, wellFormed } from "./json.js";
import { assembleOperation, dropGeminiAudio, isOperation, type Operation, outputOf, speechTailBytes, withoutAudio } from "./media.js";
import { type Queue, unfinished } from "./queue.js";
import type { Call } from "./session.js";
import type { ToolRuns } from "./tools.js";
import { withVariables } from "./variables.js";

export type Kind = "chat" | "compaction" | "embedding" | Operation;

export interface ModelRequest {
  kind: Kind;
  /** The URL without its query. */
  path: string;
  body: string;
  /** They are masked where an error quotes them. */
  credentials: string[];
  /** The model that the URL names. */
  model?: string;
  fields: Call;
  toolRuns?: ToolRuns;
  /** It gets the first id in the response, before the application can continue from that id. */
  onId?: (id: string) => void;
}

const maxResponseBytes = 64 << 20;
const maxErrorChars = 4096;
const maxIdOffsetBytes = 4096;
const hourMs = 3_600_000;

/** Submits its call once: when the response ends, fails, is cancelled or garbage-collected, or at exit. */
export class Capture {
  status = 200;
  isEventStream = false;
  /** The response has a report of its usage that the application did not ask for. */
  hidesUsage = false;
  readonly #start = new Date();
  #end = this.#start;
  #chunks: Uint8Array[] = [];
  #bytes = 0;
  #head = "";
  #error = "";
  #exhausted = false;

  constructor(
    private readonly queue: Queue,
    private readonly request: ModelRequest,
  ) {
    unfinished.add(this);
  }

  add(chunk: Uint8Array): void {
    if (this.request.onId && this.#bytes < maxIdOffsetBytes) this.#findId(chunk);
    this.#bytes += chunk.length;
    if (this.#bytes <= maxResponseBytes) this.#chunks.push(chunk);
    if (this.status < 300 && this.request.path.endsWith("/audio/speech")) this.#keepOnlyTail();
  }

  #keepOnlyTail(): void {
    while (this.#bytes - (this.#chunks[0]?.length ?? 0) >= speechTailBytes) {
      this.#bytes -= this.#chunks.shift()!.length;
    }
  }

  #findId(chunk: Uint8Array): void {
    this.#head += new TextDecoder().decode(chunk);
    const id = /"id"\s*:\s*("[\w.:=+/-]+")/.exec(this.#head)?.[1];
    if (!id) return;
    this.request.onId?.(JSON.parse(id) as string); // a copy, because a substring would retain the whole response
    this.request.onId = undefined;
  }

  /** The whole response has been read. */
  complete(): void {
    if (unfinished.has(this)) this.#exhausted = true;
    this.finish();
  }

  /** The request was aborted. Google's SDK states the timeout of an interaction as the signal's reason. */
  abort(signal: AbortSignal, failure?: string): void {
    const isTimeout = signal.reason instanceof DOMException && signal.reason.name === "TimeoutError";
    this.finish(isTimeout && this.request.path.endsWith("/interactions") ? "the request timed out" : failure);
  }

  /** Without a failure, the application has abandoned the call. */
  finish(failure?: unknown): void {
    if (!unfinished.delete(this)) return;
    this.#end = new Date(Math.max(Date.now(), this.#start.getTime()));
    if (failure !== undefined) this.#error = describe(failure);
    const label = `begun at ${this.#start.toISOString()}`;
    if (this.#bytes > maxResponseBytes) this.queue.drop(label, `the response is larger than ${maxResponseBytes >> 20} MiB`);
    else this.#submit(label);
  }

  #submit(label: string): void {
    const { body, toolRuns } = this.request;
    const build = (): Call => ({ ...this.#call(), tool_executions: toolRuns?.take() });
    this.queue.submit({ label, bytes: body.length + this.#bytes, build, onRecorded: toolRuns?.recorded.bind(toolRuns, this.queue) });
  }

  #call(): Call {
    const { kind, fields, model } = this.request;
    const decoder = new TextDecoder();
    const text = this.#chunks.map((chunk) => decoder.decode(chunk, { stream: true })).join("");
    const input: Json = { model, ...object(parse(this.request.body)) };
    const call: Call = kind === "embedding" ? this.#embedding(input, text) : { ...fields, input };
    call.template &&= withVariables(call.template, input);
    call.start_time = this.#start.toISOString();
    call.end_time = this.#end.toISOString();
    if (isOperation(kind) && !input.contents) return this.#operation({ ...call, input: withoutAudio(input) }, text);
    if (isObject(input.prompt)) {
      // It names a prompt that OpenAI stores, with its variables.
      call.parameters = { prompt: input.prompt };
      delete input.prompt;
    }
    // Anthropic keeps the earlier messages of a thread.
    const { previous_message_id } = object(input.thread);
    if (typeof previous_message_id === "string") call.previous_call_id = previous_message_id;
    if (!input.messages && !input.contents) input.input ??= []; // it is optional in the Responses API
    if (this.status >= 300) return { ...call, error: this.#errorText(`HTTP ${this.status}: ${text}`) };
    if (kind === "embedding") return { ...call, error: this.#errorText(this.#error) };
    const whole = parse(text);
    const reply = isObject(whole) ? { body: whole, complete: true, error: "" } : assemble(text);
    const { body, complete, error } = redactErrors(reply, this.request.credentials);
    if (input.background && (body?.status === "queued" || body?.status === "in_progress")) {
      this.queue.warnUnrecorded("the results of background responses");
    }
    if (kind === "speech") dropGeminiAudio(body);
    if (kind === "compaction" && body) {
      // The other items repeat the user's messages.
      body.output = objects(body.output).filter((item) => item.type === "compaction");
    }
    const { blockReason } = object(body?.promptFeedback);
    if (typeof blockReason === "string") {
      return { ...call, output: { candidates: [], ...body }, error: this.#errorText(`the prompt was blocked: ${blockReason}`), finish_reason: "error" };
    }
    return this.#ended(call, body, { complete, error });
  }

  /** Returns a transcription, speech or image call. */
  #operation(call: Call, text: string): Call {
    if (this.status >= 300) return { ...call, error: this.#errorText(`HTTP ${this.status}: ${text}`) };
    if (this.isEventStream) {
      const reply = assembleOperation(text);
      return this.#ended(call, reply.body, reply);
    }
    const hasOutput = this.#exhausted && this.request.kind !== "speech";
    return this.#ended(call, hasOutput ? outputOf(text) : undefined, { complete: this.#exhausted });
  }

  #ended(call: Call, body: unknown, { complete, error }: Assembled): Call {
    if (error || (!complete && (this.#error || this.#exhausted))) {
      const cause = error || this.#error || "the response ended before it was complete";
      return { ...call, output: body, error: this.#errorText(cause), finish_reason: "error" };
    }
    return complete ? { ...call, output: body } : { ...call, output: body ?? "", finish_reason: "abandoned" };
  }

  #errorText(text: string): string {
    return wellFormed(redact(text, this.request.credentials).slice(0, maxErrorChars));
  }

  /** Returns an embedding call, without its texts and vectors. */
  #embedding(input: Json, response: string): Call {
    const { session_key, session_metadata, agent, environment, release, tags, host } = this.request.fields;
    const reply = object(parse(response));
    const { prompt_tokens, total_tokens } = object(reply.usage);
    const tokens = prompt_tokens || total_tokens || object(reply.usageMetadata).promptTokenCount;
    const model = reply.model || input.model;
    return {
      ...{ session_key, session_metadata, agent, environment, release, tags, host },
      embedding: true,
      model: typeof model === "string" ? model : undefined,
      usage: tokens ? { prompt_tokens: tokens } : undefined,
      trace_id: this.request.fields.trace_id ?? (session_key ? randomHex(16) : sharedTrace(this.#start, session_metadata)),
      span_id: randomHex(8),
    };
  }
}

const sharedTraces = { hour: 0, ids: new Map<string, string>() };
const maxSharedTraces = 1000;

/** Embedding calls without a session key, as of an indexing job, share a trace and so a session for an hour. */
function sharedTrace(start: Date, metadata: unknown): string {
  const hour = Math.floor(start.getTime() / hourMs);
  if (hour > sharedTraces.hour || sharedTraces.ids.size >= maxSharedTraces) {
    sharedTraces.hour = hour;
    sharedTraces.ids.clear();
  }
  const name = JSON.stringify(metadata);
  const id = sharedTraces.ids.get(name) ?? randomHex(16);
  sharedTraces.ids.set(name, id);
  return id;
}

/** Node.js gives the reason of a failed fetch as its cause. */
function describe(failure: unknown): string {
  const cause = failure instanceof Error && failure.cause instanceof Error ? ` (${failure.cause.message})` : "";
  return String(failure) + cause;
}

const defaultHosts = ["api.openai.com", "api.anthropic.com", "generativelanguage.googleapis.com"];

/** Returns the host name of a URL, unless it is one that the server assumes. */
export function hostOf(address: string): string | undefined {
  const host = /^\w+:\/\/(?:[^/?#]*@)?([^/?#]+)/.exec(address)?.[1];
  return defaultHosts.includes(host ?? "") ? undefined : host;
}
