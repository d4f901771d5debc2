// Records an OpenAI or Anthropic client at its fetch function, which every method, helper and copy of it goes through,
// and a Google GenAI client at the method that calls fetch.
import { Capture, hostOf, type Kind, type ModelRequest } from "./capture.js";
import { Client } from "./client.js";
import { credentialsOf } from "./credentials.js";
import { recordedFetch } from "./fetch.js";
import { guardQueued, watchLangChain } from "./langchain.js";
import { isGeminiSpeech, isOperation, operations, readForm } from "./media.js";
import { addMemory, type MemoryOptions, recallOptions, type Target } from "./memory.js";
import { active, Queue, type RecorderOptions } from "./queue.js";
import { nodeProcess } from "./runtime.js";
import { currentFields, type Labels, toFields, withoutPrompt } from "./session.js";
import { type GoogleLive, isRealtime, recordLive, recordRealtime } from "./sockets.js";
import { askForUsage } from "./stream-usage.js";
import { observeWebSockets, unrecorded } from "./unrecorded.js";
import { beginToolRuns, watchVercel } from "./vercel.js";

export interface WrapOptions extends Labels {
  sessionKey?: string | number;
  /** The application's name. Calls without a session key join by their history only within one service. */
  service?: string;
  /** Adds the recalled profile of the open `session`'s user to the newest user message of each call. */
  memory?: boolean | MemoryOptions;
  /** After this time a call goes on without memory. The default is 2 s. */
  memoryTimeoutMs?: number;
}

const queues = new WeakMap<Recorder, Queue>();

/** Sends calls in order in the background. A full queue drops the new call, and never blocks. */
export class Recorder {
  constructor(client: Client, options: RecorderOptions = {}) {
    queues.set(this, new Queue(client, options));
  }

  get recorded(): number {
    return queues.get(this)!.recorded;
  }

  get dropped(): number {
    return queues.get(this)!.dropped;
  }

  /** Waits until every queued call is sent or dropped. Resolves to false if the time passes first. */
  flush(timeoutMs = 30_000): Promise<boolean> {
    return queues.get(this)!.flush(timeoutMs);
  }
}

/** Waits until the finished calls of all wrapped clients are sent or dropped. Resolves to false on timeout. */
export async function flush(timeoutMs = 30_000): Promise<boolean> {
  return (await Promise.all([...active].map((queue) => queue.flush(timeoutMs)))).every(Boolean);
}

/** The fetch function that each recording one calls, and its queue. */
const recordings = new WeakMap<object, { original: typeof fetch; queue: Queue }>();
/** The target of each wrapped client. */
const wrapped = new WeakMap<object, Target>();
/** Marks the options of a request that a wrapped client or its copy makes. A framework may borrow the client's `fetch`. */
const ownRequest = Symbol("request of a wrapped client");

/**
 * Records the model calls of an OpenAI, Anthropic or Google GenAI client in the background, and returns the client.
 * OpenAI's realtime connections are not made by a client, so it also takes an OpenAIRealtimeWS, an OpenAIRealtimeWebSocket
 * or the Agents SDK's RealtimeSession.
 *
 * @param to The cluster: its addresses, a Client or a Recorder. The default is MEMORY_GRAPH_ADDRESS.
 * @param options They apply to every call, unless a `session` overrides them. Only a session names the user.
 * Wrapping a client again with other arguments throws; a copy from `withOptions` is a new client.
 */
export function wrap<T extends object>(client: T, to?: string | string[] | Client | Recorder, options: WrapOptions = {}): T {
  const sdk = client as { fetch?: typeof fetch; fetchWithTimeout?: unknown; fetchOptions?: object; apiClient?: GoogleApi };
  if (typeof sdk.apiClient?.apiCall === "function") {
    const target = targetOf(to, options);
    if (claim(client, target)) wrapGoogle(client, sdk.apiClient, target);
    return client;
  }
  if (isRealtime(client)) {
    const target = targetOf(to, options);
    if (claim(client, target)) recordRealtime(client, target);
    return client;
  }
  const inner = sdk.fetch;
  if (typeof inner !== "function" || typeof sdk.fetchWithTimeout !== "function") {
    throw new TypeError("wrap takes a client of the package openai or @anthropic-ai/sdk, or of @google/genai, or a realtime connection; for a framework, use wrapFetch");
  }
  const target = targetOf(to, options);
  claim(client, target);
  sdk.fetch = recording(recordings.get(inner)?.original ?? inner, target);
  sdk.fetchOptions = { ...sdk.fetchOptions, [ownRequest]: true };
  observeWebSockets(client, warnOfWebSocket);
  return client;
}

const useSession = "session({ key, metadata: { user_id } }, ...)";

/** Notes the target of a client, and reports whether it is the first. */
function claim(client: object, target: Target): boolean {
  const known = wrapped.get(client);
  if (known && (known.queue !== target.queue || settingsOf(known) !== settingsOf(target))) {
    const remedy = `use ${useSession} for what varies, or wrap a new client, such as client.withOptions({})`;
    throw new TypeError(`this client is already wrapped with other arguments; ${remedy}`);
  }
  wrapped.set(client, target);
  return !known;
}

function settingsOf({ fields, memoryOptions, memoryTimeoutMs }: Target): string {
  const session_metadata = Object.entries(fields.session_metadata ?? {}).sort();
  return JSON.stringify([{ ...fields, session_metadata }, memoryOptions, memoryTimeoutMs]);
}

/**
 * Returns a fetch function that treats model calls as `wrap` does, and passes other requests on. It is for frameworks
 * that take one, such as Vercel's AI SDK and LangChain.js.
 */
export function wrapFetch(inner: typeof fetch, to?: string | string[] | Client | Recorder, options: WrapOptions = {}): typeof fetch {
  if (typeof inner !== "function") throw new TypeError("wrapFetch takes a fetch function as its first argument");
  watchVercel();
  return recordingAnyRequest(inner, targetOf(to, options));
}

/** Is `recording` for callers that may pass a Request. */
function recordingAnyRequest(inner: typeof fetch, target: Target): typeof fetch {
  const record = recording(recordings.get(inner)?.original ?? inner, target);
  const normalized: typeof fetch = async (input, init) => {
    const request = input instanceof Request ? input : undefined;
    const { method = request?.method, signal = request?.signal } = init ?? {};
    if (method?.toUpperCase() !== "POST" || !matchCall(pathOf(input))) return record(input, init);
    const headers: Record<string, string> = {};
    new Headers(init?.headers ?? request?.headers).forEach((value, name) => (headers[name] = value));
    delete headers["content-length"]; // the body may change
    const isForm = headers["content-type"]?.startsWith("multipart/"); // as text, its files would be corrupted
    const body = init?.body ?? (isForm ? undefined : await request?.clone().text());
    return record(input, { ...init, method, signal, headers, body });
  };
  recordings.set(normalized, recordings.get(record)!);
  return normalized;
}

const userName = /^(end[\W_]?)?user([\W_]?id)?$/i;

function targetOf(to: string | string[] | Client | Recorder | undefined, options: WrapOptions): Target {
  const user = Object.keys({ ...options, ...options.metadata }).find((name) => userName.test(name));
  if (user) throw new TypeError(`wrap takes no user ("${user}"), because every later call would be theirs; use ${useSession}`);
  const { memory, memoryTimeoutMs = 2000 } = options;
  if (!(memoryTimeoutMs > 0)) throw new TypeError("memoryTimeoutMs must be positive");
  watchLangChain();
  const fields = toFields({ ...options, key: options.sessionKey });
  const memoryOptions = recallOptions(memory && typeof memory === "object" ? memory : {});
  return { queue: queues.get(recorderOf(to))!, fields, memoryOptions, memoryTimeoutMs: memory ? memoryTimeoutMs : undefined };
}

interface GoogleApi {
  apiCall: (url: RequestInfo | URL, init?: RequestInit, ...rest: unknown[]) => Promise<Response>;
}

function wrapGoogle(client: { live?: GoogleLive; interactions?: GoogleInteractions }, api: GoogleApi, target: Target): void {
  const inner = api.apiCall.bind(api);
  api.apiCall = (url, init, ...rest) => {
    const signal = init?.signal ?? rest.find((value) => value instanceof AbortSignal);
    return recording((to, sent) => inner(to, sent, ...rest), target)(url, asOwn({ ...init, signal }));
  };
  if (client.live) recordLive(client.live, target);
  wrapInteractions(client, target);
}

interface GoogleInteractions {
  getClient?: (...args: unknown[]) => { _httpClient?: { fetcher: typeof fetch } };
}

/** Interactions have their own HTTP client, and a new one for each call that names an API version. */
function wrapInteractions({ interactions }: { interactions?: GoogleInteractions }, target: Target): void {
  if (!interactions) return;
  const warn = (): void => target.queue.warnUnrecorded("the interactions of this version of @google/genai");
  const getClient = interactions.getClient?.bind(interactions);
  if (!getClient) return warn();
  interactions.getClient = (...args) => {
    const sdk = getClient(...args);
    const http = sdk._httpClient;
    if (!http) {
      warn();
    } else if (claim(http, target)) {
      const record = recordingAnyRequest(http.fetcher, target);
      http.fetcher = (input, init) => record(input, asOwn(init));
    }
    return sdk;
  };
}

function asOwn(init?: RequestInit): RequestInit {
  return { ...init, [ownRequest]: true } as RequestInit;
}

const unbound = "calls get no session and no memory until you pass your LangChain.js model to bindLangChain";

function recording(original: typeof fetch, target: Target): typeof fetch {
  const record: typeof fetch = (url, init) => {
    if (init?.method?.toUpperCase() !== "POST" || !matchCall(pathOf(url))) return send(url, init);
    return guardQueued(init, ownRequest in init, () => send(url, init), () => target.queue.warnRarely("langchain", unbound));
  };
  const send: typeof fetch = async (url, init) => {
    const request = begin(target, url, init);
    if (!request) return original(url, init);
    const start = performance.now();
    if (typeof init?.body !== "string") request.body = await fieldsOfForm(url, init, request.kind);
    const bodies = target.memoryTimeoutMs ? await addMemory(target, request, init) : undefined;
    const capture = new Capture(target.queue, bodies ? { ...request, body: bodies.recorded } : request);
    const asking = askForUsage(request.path, bodies?.sent ?? request.body);
    capture.hidesUsage = asking !== undefined;
    const body = asking ?? bodies?.sent;
    const sent = body ? { ...init, body } : init;
    return await recordedFetch(capture, () => original(url, sent), start, init);
  };
  recordings.set(record, { original, queue: target.queue });
  return record;
}

/** Returns no fields for a body that only the request itself can read, such as a stream. */
async function fieldsOfForm(url: RequestInfo | URL, init: RequestInit | undefined, kind: Kind): Promise<string> {
  try {
    const form = init?.body ?? (url instanceof Request ? await url.clone().formData() : undefined);
    return form instanceof FormData ? await readForm(form, kind) : "{}";
  } catch {
    return "{}"; // the request reports a file that cannot be read
  }
}

function warnOfWebSocket(fetch: object): void {
  recordings.get(fetch)?.queue.warnUnrecorded("WebSocket calls, except on a Realtime connection that you pass to it");
}

// One recorder for each cluster, so that an application may wrap a client for each request.
const byClient = new WeakMap<Client, Recorder>();
const byAddress = new Map<string, Client>();

function recorderOf(to?: string | string[] | Client | Recorder): Recorder {
  if (to instanceof Recorder) return to;
  const client = to instanceof Client ? to : clientOf(to);
  const recorder = byClient.get(client) ?? new Recorder(client);
  byClient.set(client, recorder);
  return recorder;
}

function clientOf(to?: string | string[]): Client {
  const env = nodeProcess()?.env ?? {};
  const { MEMORY_GRAPH_API_KEY: apiKey, MEMORY_GRAPH_TENANT: tenant } = env;
  const addresses = to ?? (env.MEMORY_GRAPH_ADDRESS || "127.0.0.1:50051");
  if (typeof addresses !== "string" && !Array.isArray(addresses)) {
    throw new TypeError("wrap records to addresses, a Client or a Recorder");
  }
  // The commands take host:port. Client refuses that where plain HTTP could expose the key, or may not be meant.
  const mayBePlain = (address: string): boolean =>
    !address.includes("://") &&
    !(env.MEMORY_GRAPH_TLS || env.MEMORY_GRAPH_TLS_CA || env.MEMORY_GRAPH_TLS_CERT) &&
    (!apiKey || /^(localhost|127\.0\.0\.1|\[::1\]):\d+$/.test(address));
  const listed = (typeof addresses === "string" ? addresses.split(",") : addresses).map((address) => address.trim());
  const urls = listed.map((address) => (mayBePlain(address) ? `http://${address}` : address));
  const name = JSON.stringify([urls, apiKey, tenant]);
  const client = byAddress.get(name) ?? new Client(urls, { apiKey, tenant });
  byAddress.set(name, client);
  return client;
}

const modelCall =
  /(?:\/chat\/completions|\/responses|\/v1\/messages|(?<embedding>\/embeddings)|(?<compaction>\/responses\/compact)|\/models\/(?!count-tokens)(?<model>[^/:]+):(?:streamR|r)awPredict)$/;
const googleCall = /\/interactions$|\/(?<model>[^/:]+):(?:(?:streamG|g)enerateContent|(?<embedding>embedContent|batchEmbedContents))$/;
const mediaCall = /(?:(?<transcription>\/audio\/(?:transcriptions|translations))|(?<speech>\/audio\/speech)|(?<image>\/images\/(?:generations|edits|variations)))$/;
const imagenCall = /\/(?<image>(?<model>(?:imagen|imagegeneration|image-segmentation|virtual-try-on)[^/:]*):predict)$/;
const kinds = ["embedding", "compaction", ...operations] as const;

const matchCall = (path: string): RegExpExecArray | null => modelCall.exec(path) ?? googleCall.exec(path) ?? mediaCall.exec(path) ?? imagenCall.exec(path);

/** Other services have the path /interactions too. */
function isInteraction(body: unknown): boolean {
  return typeof body === "string" && /"(model|agent)"\s*:/.test(body) && /"(input|previous_interaction_id)"\s*:/.test(body);
}

function addressOf(url: RequestInfo | URL): string {
  return typeof url === "object" && "url" in url ? url.url : String(url);
}

/** Returns a URL without its query. */
function pathOf(url: RequestInfo | URL): string {
  return addressOf(url).replace(/[?#].*/s, "");
}

function begin(target: Target, url: RequestInfo | URL, init?: RequestInit): ModelRequest | undefined {
  const { queue } = target;
  if (init?.method?.toUpperCase() !== "POST") return undefined;
  const path = pathOf(url);
  const match = matchCall(path);
  if (!match) {
    const [what] = unrecorded.find(([, pattern]) => pattern.test(path)) ?? [];
    if (what) queue.warnUnrecorded(what);
    return undefined;
  }
  if (match[0] === "/interactions" && !isInteraction(init.body)) return undefined;
  const body = typeof init.body === "string" ? init.body : undefined;
  const asksGeminiForSpeech = body && /Content$/.test(path) && isGeminiSpeech(body);
  const kind = kinds.find((name) => match.groups?.[name]) ?? (asksGeminiForSpeech ? "speech" : "chat");
  if (body === undefined && !isOperation(kind)) {
    queue.drop(`to ${match[0]}`, "its request body is not a string");
    return undefined;
  }
  const current = { ...currentFields(target.fields), host: hostOf(path) };
  const fields = isOperation(kind) ? { ...withoutPrompt(current), operation: kind } : current;
  Queue.watchSignals();
  const credentials = credentialsOf(addressOf(url), init.headers);
  const toolRuns = kind === "chat" ? beginToolRuns() : undefined;
  return { kind, path, body: body ?? "", credentials, model: match.groups?.model, toolRuns, fields };
}
