// Managed prompts, and the cache that keeps them available while the server is down.
import type { Call, Schemas } from "./api.js";
import { MemoryGraphError } from "./error.js";
import { isObject } from "./json.js";
import { remember } from "./variables.js";

/** A message, or `{ type: "placeholder", name }`. */
export type PromptMessage = Record<string, unknown>;

export interface PromptOptions {
  version?: number;
  /** The default is `production`. */
  label?: string;
  /** After this time, 60 s by default, the cached version is refreshed in the background. With 0 every call asks the server first. */
  cacheTtlMs?: number;
  /** Used if the prompt is neither cached nor available. */
  fallback?: string | PromptMessage[];
  /** With `local` a node answers from its own state, even without a quorum. Each level is cached separately. */
  consistency?: "linearizable" | "bounded" | "local";
}

const maxCached = 1000;
const fetchMs = 2000; // if a cached version or a fallback can be served instead

/** One version of a prompt. `session({ prompt }, ...)` links calls to it. */
export class Prompt {
  readonly name: string;
  /** 0 for a fallback. */
  readonly version: number;
  readonly content: string | PromptMessage[];
  readonly config: Record<string, unknown>;
  readonly labels: string[];
  readonly tags: string[];
  readonly variables: string[];

  constructor({ name = "", version = 0, type, text = "", config_json, labels = [], tags = [], variables = [] }: Schemas["Prompt"]) {
    this.name = name;
    this.version = version;
    this.content = type === "chat" ? (JSON.parse(text) as PromptMessage[]) : text;
    this.config = JSON.parse(config_json || "{}") as Record<string, unknown>;
    this.labels = [...labels];
    this.tags = [...tags];
    this.variables = [...variables];
  }

  get isFallback(): boolean {
    return this.version === 0;
  }

  /** The field of POST /v1/calls that links a call to this version. */
  get template(): Schemas["CallTemplate"] | undefined {
    return this.isFallback ? undefined : { name: this.name, version: String(this.version) };
  }

  /** Returns the text of a text prompt with its variables replaced. Values are not searched for variables. */
  compile(values: Record<string, unknown> = {}): string {
    if (typeof this.content !== "string") throw this.#error("is a chat prompt: call compileMessages");
    return substitute(this, this.content, this.#checked(values)) as string;
  }

  /** Returns the messages of a chat prompt. A placeholder takes a list of messages. `M` is the provider's message type. */
  compileMessages<M = PromptMessage>(values: Record<string, unknown> = {}): M[] {
    if (typeof this.content === "string") throw this.#error("is a text prompt: call compile");
    const given = this.#checked(values);
    return this.content.flatMap((message) => {
      if (message.type !== "placeholder") return [substitute(this, message, given) as M];
      const inserted = given.get(String(message.name));
      if (!Array.isArray(inserted)) throw this.#error(`needs a list of messages for ${String(message.name)}`);
      return inserted as M[];
    });
  }

  #checked(values: Record<string, unknown>): Map<string, unknown> {
    const given = new Map(Object.entries(values).filter(([, value]) => value !== undefined));
    const missing = this.variables.filter((name) => !given.has(name));
    if (missing.length > 0) throw this.#error(`needs a value for ${missing.join(", ")}`);
    return given;
  }

  #error(problem: string): TypeError {
    return new TypeError(`prompt ${JSON.stringify(this.name)} version ${this.version} ${problem}`);
  }
}

function substitute(prompt: Prompt, part: unknown, values: Map<string, unknown>): unknown {
  if (Array.isArray(part)) return part.map((item) => substitute(prompt, item, values));
  if (isObject(part)) return Object.fromEntries(Object.entries(part).map(([name, item]) => [name, substitute(prompt, item, values)]));
  if (typeof part !== "string") return part;
  const used = new Map<string, string>();
  const text = part.replace(/\{\{ *([^{}\s]{1,64}) *\}\}/gu, (whole, name: string) => {
    if (!values.has(name)) return whole;
    const value = values.get(name) ?? "";
    const inserted = typeof value === "string" || typeof value === "bigint" ? String(value) : JSON.stringify(value);
    if (typeof inserted === "string") used.set(name, inserted); // a function has no JSON
    return inserted;
  });
  if (used.size > 1 && prompt.template) remember(prompt.template, text, [...used]);
  return text;
}

interface Entry {
  reply?: Schemas["Prompt"];
  /** When the last fetch ended. Without it, the next reader waits for a fetch. */
  checked?: number;
  refreshing?: boolean;
}

export class PromptCache {
  readonly #entries = new Map<string, Entry>();

  constructor(private readonly client: { get: Call<"get"> }) {}

  /** Replaces the entries, so that a fetch that began before a write cannot store its reply. */
  invalidate(): void {
    for (const [key, { reply }] of this.#entries) this.#entries.set(key, { reply });
  }

  async get(name: string, { version, label, cacheTtlMs = 60_000, fallback, consistency }: PromptOptions): Promise<Prompt> {
    const query = { name, version, label: label ?? (version === undefined ? "production" : undefined), resolve: true };
    const entry = this.#entry(JSON.stringify([query, consistency]));
    const headers = consistency && { "memory-graph-consistency": consistency };
    const canServe = () => entry.reply !== undefined || fallback !== undefined;
    const load = async (waits: boolean) => {
      try {
        entry.reply = await this.client.get("/v1/prompt", { query, headers, timeoutMs: canServe() ? fetchMs : undefined });
      } catch (error) {
        const status = error instanceof MemoryGraphError ? error.status : "";
        if (status === "NOT_FOUND") entry.reply = undefined;
        if (waits && (status === "INVALID_ARGUMENT" || !canServe())) throw error;
        console.warn(`llm-memory-graph: cannot fetch the prompt ${JSON.stringify(name)}: ${String(error)}`);
      }
      entry.checked = performance.now();
      entry.refreshing = false;
    };
    if (!canServe() || entry.checked === undefined || cacheTtlMs <= 0) {
      await load(true);
    } else if (!entry.refreshing && performance.now() >= entry.checked + cacheTtlMs) {
      entry.refreshing = true;
      void load(false);
    }
    if (entry.reply) return new Prompt(entry.reply);
    return new Prompt(typeof fallback === "string" ? { name, text: fallback } : { name, type: "chat", text: JSON.stringify(fallback) });
  }

  /** Returns the entry of a key, and evicts the least recently used one if there are too many. */
  #entry(key: string): Entry {
    const entry = this.#entries.get(key) ?? {};
    this.#entries.delete(key);
    this.#entries.set(key, entry);
    if (this.#entries.size > maxCached) this.#entries.delete(this.#entries.keys().next().value ?? "");
    return entry;
  }
}
