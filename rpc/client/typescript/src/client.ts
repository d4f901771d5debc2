import type { AnyInput, Arguments, Call, CallOptions, ListRoute, Method, Reply, Schemas } from "./api.js";
import { fromReply, MemoryGraphError } from "./error.js";
import { type Page, pages } from "./pages.js";
import { erase, type EraseOptions, type Erasure, type Export, type ExportOptions, exportSelected, getErasure } from "./privacy.js";
import { type Prompt, PromptCache, type PromptOptions } from "./prompts.js";
import { refuseUnsetUser, withTaskTrace } from "./recall.js";
import { Attempts, Exchange, type Nodes } from "./retry.js";
import { readRoutes, writeRoutes } from "./routes.js";
import type { paths } from "./schema.js";
import { frames } from "./sse.js";

export interface ClientOptions {
  /** An API key or an OIDC token. */
  apiKey?: string;
  /** The tenant that an operator acts for. */
  tenant?: string;
  /** The time for a call with all its retries. The default is 30 s. */
  timeoutMs?: number;
  /** A node that has not answered after this time is left for the next one. The default is 5 s, doubled each round. */
  attemptTimeoutMs?: number;
  /** Replaces the global fetch, for example to present a client certificate. */
  fetch?: typeof fetch;
}

export type EventOptions = NonNullable<paths["/v1/events"]["get"]["parameters"]["query"]> & {
  /** The stream fails if no node has served it for this long. The default is 5 minutes. */
  retryTimeoutMs?: number;
  signal?: AbortSignal;
};

// Every GET is a read too. Other writes administer the cluster, and are repeated only if they surely did not happen.
const read = pattern(readRoutes);
const repeatableWrite = pattern(writeRoutes);
const promptRoute = /^\/v1\/prompts?(\/[^/]+)?(\/labels)?(\?|$)/;
const maxServerTimeoutMs = 600_000;
const silenceMs = 40_000; // the server sends a comment every 15 s
const stableMs = 1000;

/** What another thread needs to post as a client does. */
export interface Endpoint {
  nodes: Nodes;
  headers: Record<string, string>;
  /** The application has replaced `fetch` or `post`, which another thread cannot call and must not bypass. */
  customized: boolean;
}

export const endpoints = new WeakMap<Client, () => Endpoint>();

/** A client for a cluster. Its methods take the routes of /openapi.json, and throw a MemoryGraphError. */
export class Client {
  readonly get = this.#method("get");
  readonly post = this.#method("post");
  readonly put = this.#method("put");
  readonly patch = this.#method("patch");
  readonly delete = this.#method("delete");
  readonly #nodes: Nodes;
  readonly #options: ClientOptions;
  readonly #prompts: PromptCache = new PromptCache(this);

  /** @param urls The URLs of one or more nodes, in a list or separated by commas. */
  constructor(urls: string | string[], options: ClientOptions = {}) {
    const list = (typeof urls === "string" ? urls.split(",") : urls).map(baseURL);
    if (list.length === 0) throw new TypeError("urls names no node");
    this.#nodes = { urls: list, current: Math.floor(Math.random() * list.length) };
    this.#options = options;
    const { post } = this;
    endpoints.set(this, () => ({
      nodes: this.#nodes,
      headers: { "Content-Type": "application/json", ...this.#credentials() },
      customized: options.fetch !== undefined || this.post !== post,
    }));
  }

  /** Yields the pages of any list. It takes the arguments of `get` or `post`; `limit` and `timeoutMs` apply to each page. */
  pages<M extends "get" | "post", P extends ListRoute<M>>(
    method: M,
    route: P,
    ...input: Arguments<M, P>
  ): AsyncGenerator<Reply<paths[P][M]>, void>;
  pages(method: string, route: string, input: object = {}): AsyncGenerator<unknown, void> {
    if (method !== "get" && method !== "post") throw new TypeError(`the method of a list is "get" or "post", not "${method}"`);
    const part = method === "get" ? "query" : "body";
    const fields = (input as { query?: object; body?: object })[part];
    return pages((cursor) => {
      const next = { ...input, [part]: { ...fields, ...cursor } };
      return this.#call(method.toUpperCase(), route, next) as Promise<Page>;
    });
  }

  /** Yields the events after `after_event_id`, or from the first iteration on, whichever nodes fail meanwhile. */
  async *events({ retryTimeoutMs = 300_000, signal, ...query }: EventOptions = {}): AsyncGenerator<Schemas["Event"], void> {
    const attempts = new Attempts(this.#nodes, retryTimeoutMs, true, signal);
    const headers = this.#headers({ Accept: "text/event-stream" });
    const target = "/v1/events" + queryString(query);
    for (;;) {
      const exchange = new Exchange(signal);
      const connected = performance.now();
      let received = 0;
      try {
        const response = await exchange.within(silenceMs, this.#fetch(attempts.next() + target, exchange, { headers }));
        if (!response.body || !response.headers.get("content-type")?.startsWith("text/event-stream")) {
          throw fromReply(response.status, await exchange.within(silenceMs, response.text()));
        }
        const reader = response.body.getReader();
        for await (const frame of frames(() => exchange.within(silenceMs, reader.read()))) {
          const [name, id, data] = [frame.get("event"), frame.get("id"), frame.get("data")];
          if (name === "error") throw fromReply(200, data ?? "");
          received++;
          if (id) headers.set("Last-Event-ID", id);
          if (data && !name) yield JSON.parse(data) as Schemas["Event"];
          signal?.throwIfAborted();
        }
        throw new MemoryGraphError("UNAVAILABLE", "the node ended the event stream");
      } catch (failure) {
        // A connection that brought more than the greeting, or lasted, has worked: the outage begins now.
        if (received > 1 || (received && performance.now() - connected > stableMs)) attempts.restart(retryTimeoutMs);
        const error = await attempts.failed(failure);
        if (error) throw error;
      } finally {
        exchange.close();
      }
    }
  }

  /** Stores the facts in a session's new user messages, within at least 5 minutes. Call it again while the reply says `more`. */
  extractMemories(body: Schemas["ExtractMemoriesRequest"], options: CallOptions = {}): Promise<Schemas["ExtractMemoriesResponse"]> {
    return this.#call("POST", "/v1/memories/extract", { ...options, body }, 300_000) as Promise<Schemas["ExtractMemoriesResponse"]>;
  }

  /**
   * Returns the nodes and edges of a user, or of the other selection in `body`, within at least 5 minutes. If sessions are
   * archived, it throws FAILED_PRECONDITION, unless an option says what to do with them.
   */
  export(body: Schemas["ExportRequest"], options: ExportOptions = {}): Promise<Export> {
    return exportSelected(this.#call.bind(this), body, options);
  }

  /**
   * Irreversibly erases a user or a session, and waits until the erasure has `finished_at`. Check its `state`, and keep its `receipt`.
   * `finish` decides the list of an incomplete erasure. It must decide every record, or the call throws INVALID_ARGUMENT.
   */
  erase(body: Schemas["EraseRequest"], options: EraseOptions = {}): Promise<Erasure> {
    return erase(this.#call.bind(this), body, options);
  }

  /** Returns an erasure, which has ended if it has `finished_at`. */
  getErasure(id: string, options: CallOptions = {}): Promise<Erasure> {
    return getErasure(this.#call.bind(this), id, options);
  }

  /** Returns a prompt from the cache or the server. A cached version is also served while the server is down. */
  getPrompt(name: string, options: PromptOptions = {}): Promise<Prompt> {
    return this.#prompts.get(name, options);
  }

  /** Adds the next version of a prompt. Unlike `post`, it keeps the order of the keys in `config`. */
  createPrompt({ config, ...body }: Schemas["Prompt"], options: CallOptions = {}): Promise<Schemas["Prompt"]> {
    if (config !== undefined) body.config_json = JSON.stringify(config);
    return this.post("/v1/prompts", { ...options, body });
  }

  /** Stores a score, or replaces the one with the same `id`. Its target may arrive later. */
  score(body: Schemas["Score"], options: CallOptions = {}): Promise<Schemas["Score"]> {
    return this.post("/v1/scores", { ...options, body });
  }

  #method<M extends Method>(method: M): Call<M> {
    return ((route: string, input?: AnyInput) => {
      const given = input ?? {};
      return this.#call(method.toUpperCase(), route, route === "/v1/recall" ? withTaskTrace(method, given) : given);
    }) as Call<M>;
  }

  async #call(method: string, route: string, input: AnyInput, minTimeoutMs = 0): Promise<unknown> {
    if (route.startsWith("/v1/recall")) refuseUnsetUser(method, input);
    const { timeoutMs = 30_000, attemptTimeoutMs = 5000 } = this.#options;
    const target = route.replace(/\{(.+?)\}/g, (_, name: string) => segment(name, input.path?.[name]));
    const query = queryString(input.query ?? {});
    const body = input.body === undefined ? undefined : JSON.stringify(input.body);
    const writes = method !== "GET" && !read.test(`${method} ${target}`);
    const repeatable = !writes || repeatableWrite.test(`${method} ${target}`);
    const headers = this.#headers({ "Content-Type": "application/json", ...input.headers });
    if (input.idempotencyKey) {
      headers.set("Idempotency-Key", input.idempotencyKey);
    } else if (writes && !headers.has("Idempotency-Key")) {
      headers.set("Idempotency-Key", crypto.getRandomValues(new Uint32Array(4)).join("-"));
      headers.set("memory-graph-key-life", "retry");
    }
    const signalsFailover = !writes && this.#nodes.urls.length > 1 && !headers.has("memory-graph-failover");
    const attempts = new Attempts(this.#nodes, input.timeoutMs ?? Math.max(timeoutMs, minTimeoutMs), repeatable, input.signal);
    for (;;) {
      const limitMs = repeatable && this.#nodes.urls.length > 1 ? attemptTimeoutMs * 2 ** attempts.rounds : Infinity;
      const ms = Math.min(attempts.remainingMs, Math.max(limitMs, minTimeoutMs), maxServerTimeoutMs);
      headers.set("memory-graph-timeout", `${ms}ms`);
      if (signalsFailover) headers.set("memory-graph-failover", String(attempts.canFailOver));
      const exchange = new Exchange(input.signal);
      try {
        const sent = this.#fetch(attempts.next() + target + query, exchange, { method, headers, body });
        return await exchange.within(ms, sent.then(reply));
      } catch (failure) {
        const error = await attempts.failed(failure);
        if (error) {
          error.mayHaveHappened = writes && attempts.uncertain;
          error.idempotencyKey = headers.get("Idempotency-Key") ?? undefined;
          throw error;
        }
      } finally {
        exchange.close();
        if (writes && promptRoute.test(target)) this.#prompts.invalidate();
      }
    }
  }

  #headers(initial: Record<string, string>): Headers {
    const headers = new Headers(initial);
    for (const [name, value] of Object.entries(this.#credentials())) headers.set(name, value);
    return headers;
  }

  #credentials(): Record<string, string> {
    const headers: Record<string, string> = {};
    if (this.#options.apiKey) headers.Authorization = `Bearer ${this.#options.apiKey}`;
    if (this.#options.tenant) headers["memory-graph-tenant"] = this.#options.tenant;
    return headers;
  }

  #fetch(url: string, exchange: Exchange, init: RequestInit): Promise<Response> {
    return (this.#options.fetch ?? fetch)(url, { ...init, signal: exchange.signal, redirect: "manual" });
  }
}

/** Matches `METHOD /path` for any of the routes. A {variable} is one path segment. */
function pattern(routes: string[]): RegExp {
  return new RegExp(`^(${routes.join("|").replace(/\{\w+\}/g, "[^/]+")})(\\?|$)`);
}

async function reply(response: Response): Promise<unknown> {
  const text = await response.text();
  const type = response.ok ? response.headers.get("content-type") : undefined;
  if (type?.startsWith("application/json")) return JSON.parse(text);
  if (type?.startsWith("application/x-ndjson")) return { messages: messagesOf(text) };
  throw fromReply(response.status, text);
}

/** A stream has one message to a line, and its error as the last line. A heartbeat is a space. */
function messagesOf(text: string): object[] {
  const lines = text.split("\n");
  if (lines.pop()?.trim()) throw new MemoryGraphError("UNAVAILABLE", "the stream ended inside a message");
  const messages = lines.map((line) => JSON.parse(line) as { error?: object });
  const last = messages.at(-1) ?? {};
  if (Object.keys(last).join() === "error") throw fromReply(200, JSON.stringify(last.error));
  return messages;
}

function baseURL(address: string): string {
  const url = /^\s*https?:\/\//.test(address) ? new URL(address) : undefined;
  if (!url || url.username || url.password || url.search || url.hash) {
    throw new TypeError("an address must be an http or https URL without credentials or a query");
  }
  return url.href.replace(/\/+$/, "");
}

function segment(name: string, value?: string): string {
  // fetch would resolve `.` and `..` to another route, even percent-encoded.
  if (!value || value === "." || value === "..") throw new TypeError(`path.${name} must be an id`);
  return encodeURIComponent(value);
}

/** Lists repeat their name, and maps are `name[key]`. */
function queryString(query: object): string {
  const params = new URLSearchParams();
  for (const [name, value] of Object.entries(query) as [string, string | object | null | undefined][]) {
    if (value === undefined || value === null) continue;
    if (typeof value !== "object") params.append(name, value);
    else if (Array.isArray(value)) for (const item of value) params.append(name, String(item));
    else for (const [key, item] of Object.entries(value)) params.append(`${name}[${key}]`, String(item));
  }
  const text = params.toString();
  return text && "?" + text;
}
