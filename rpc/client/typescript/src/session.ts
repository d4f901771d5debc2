import type { Schemas } from "./api.js";
import { repair } from "./json.js";
import type { Prompt } from "./prompts.js";
import { newStorage, type Storage } from "./runtime.js";
import { bind, isLazy, type Lease } from "./streams.js";

/** The fields of RecordCall. */
export type Call = Schemas["RecordCallRequest"];

/** What the calls of a wrapped client or of a session are recorded with. */
export interface Labels {
  /** Added to the session. `user_id`, which only `session` takes, lets an erasure find it. */
  metadata?: Record<string, string | number | bigint | boolean | null | undefined>;
  agent?: string;
  environment?: string;
  release?: string;
  /** Those of nested sessions add up. */
  tags?: string[];
}

export interface SessionOptions extends Labels {
  key?: string | number;
  /** The recalled items that the prompt has in a format of its own. A recall block needs none. */
  memoryIds?: string[];
  /** The documents that were retrieved for the calls. */
  documents?: (string | Schemas["Document"])[];
  /** Links the calls to a version of a managed prompt. */
  prompt?: Prompt;
  /** `false` marks a private chat, for good: its calls are recorded, but get no memory and add none. Nested sessions are private too. For single calls, see `applicationCalls`. */
  memory?: boolean;
}

let storage: Storage<Call> | undefined;
/** For the fields of each session, the state of the session that named their user. */
const owners = new WeakMap<Call, Lease>();
/** For the fields of each session, its own state. */
const states = new WeakMap<Call, Lease>();
let prepare: (() => void) | undefined;

/** Sets the function that runs before each session. */
export function beforeSessions(run: () => void): void {
  prepare = run;
}

/**
 * Runs `body` and returns its result. The calls of wrapped clients that begin in it, or in asynchronous work that it
 * starts, are recorded in the session. Sessions nest. A streamed Response, a stream or an iterator that `body`
 * returns or resolves to stays in the session, and keeps its user's memory until it ends or is cancelled.
 */
export function session<T>(options: string | number | SessionOptions, body: () => T): T {
  const given: SessionOptions = typeof options === "object" ? options : { key: options };
  const { memory = true } = given;
  if (typeof memory !== "boolean") throw new TypeError("the option memory of a session is true or false");
  const fields = memory ? toFields(given) : merge(toFields(given), privateChat);
  if (isPrivate(fields)) warnIfInOpenChat(fields);
  return withFields(fields, body);
}

let hasWarnedOfPrivateChat = false;

function warnIfInOpenChat(inner: Call): void {
  const outer = storage?.getStore() ?? {};
  const isSameChat = outer.session_key !== undefined && (inner.session_key ?? outer.session_key) === outer.session_key;
  if (hasWarnedOfPrivateChat || !isSameChat || isPrivate(outer)) return;
  hasWarnedOfPrivateChat = true;
  console.warn(
    "llm-memory-graph: a session with memory: false inside a chat makes that whole chat private, for good; " +
      "to keep single calls out of memory, use applicationCalls",
  );
}

/**
 * Runs `body` as `session` does, and marks its calls as the application's own, such as a grader's or a title's. They get
 * no memory, and their prompts and answers are neither learned from nor recalled. They keep the session and the user
 * around them, for erasure and cost.
 */
export function applicationCalls<T>(body: () => T): T {
  return withFields({ metadata: { [roleKey]: applicationRole } }, body);
}

export const roleKey = "memory_graph.role";
export const applicationRole = "application";

export function isApplications(call: Call): boolean {
  return call.metadata?.[roleKey] === applicationRole;
}

/** Returns the fields for a call beside the chat, such as a transcription, which has seen none of its documents. */
export function withoutPrompt(call: Call): Call {
  return { ...call, documents: undefined, memory_ids: undefined, template: undefined };
}

/** Is `session` for any fields. */
export function withFields<T>(inner: Call, body: () => T): T {
  const current = (storage ??= newStorage<Call>());
  if (!current) throw new TypeError("session needs AsyncLocalStorage, which this runtime lacks; pass sessionKey to wrap");
  prepare?.();
  const outer = current.getStore() ?? {};
  const nested = nest(outer, inner);
  // Work that outlives a private session may serve another user's chat, which `nest` has left unmarked.
  const fields = states.get(outer)?.ended ? nested : keepPrivate(nested, outer);
  const servesOtherUser = states.get(outer)?.ended && users(inner).some((user) => !users(outer).includes(user));
  if (servesOtherUser) fields.metadata = inner.metadata; // it does not inherit the mark of `applicationCalls` either
  const state: Lease = { ended: false, run: (step) => current.run(fields, step) };
  states.set(fields, state);
  owners.set(fields, users(inner).length > 0 ? state : (owners.get(outer) ?? state));
  const result = current.run(fields, body);
  // Not a subclass: `then` makes the promise of a provider's SDK read its response.
  if (!(result instanceof Promise) || result.constructor !== Promise) return bind(result, state);
  const resolved = (value: unknown): unknown => {
    state.ended = !isLazy(value);
    return bind(value, state);
  };
  const rejected = (error: unknown): never => {
    state.ended = true;
    throw error;
  };
  return Object.assign(result.then(resolved, rejected), Object.fromEntries(Object.entries(result))) as T;
}

/** Returns a function that runs `job` in the session that is current now, or in none if there is none. */
export function inCurrentSession(job: (...args: unknown[]) => unknown): typeof job {
  const fields = storage?.getStore() ?? {};
  return (...args) => (storage ? storage.run(fields, () => job(...args)) : job(...args));
}

export function outsideSessions<T>(body: () => T): T {
  return storage ? storage.run({}, body) : body();
}

/** Returns the users of the current session, unless it has ended: work that outlives it may serve others. */
export function openSessionUsers(): unknown[] {
  const fields = storage?.getStore();
  return fields && !owners.get(fields)?.ended ? [...new Set(users(fields))] : [];
}

/** Returns the fields for a call that begins now. */
export function currentFields(defaults: Call): Call {
  return merge(defaults, storage?.getStore() ?? {});
}

/** Returns a copy of the options that are set, as fields. */
export function toFields(options: Omit<SessionOptions, "memory"> & { service?: string }): Call {
  const { key, metadata, agent, service, environment, release, tags, memoryIds, documents } = options;
  const entries = Object.entries(metadata ?? {}).filter(([, value]) => value !== null && value !== undefined);
  const fields: Call = {
    session_key: key?.toString(),
    session_metadata: Object.fromEntries(entries.map(([name, value]) => [name, String(value)])),
    memory_ids: memoryIds,
    documents: documents?.map((document) => (typeof document === "string" ? { text: document } : document)),
    ...{ agent, service, environment, release, tags },
  };
  const copy = JSON.parse(JSON.stringify(fields, repair)) as Call;
  return options.prompt ? { ...copy, template: options.prompt.template } : copy; // a fallback hides the prompt of an outer session
}

const userKeys = ["user_id", "user"];

export function users(call: Call): unknown[] {
  return userKeys.map((key) => call.session_metadata?.[key]).filter(Boolean);
}

const privateChat: Call = { session_metadata: { memory: "off" } };

export function isPrivate(call: Call): boolean {
  return /^(off|false)$/i.test(call.session_metadata?.memory ?? "");
}

/** Returns fields that mark a private chat if they or the outer ones do. */
function keepPrivate(inner: Call, outer: Call): Call {
  return !isPrivate(inner) && isPrivate(outer) ? merge(inner, privateChat) : inner;
}

/** Returns the fields of a session inside another. It is the outer user's, unless it names its own. */
function nest(outer: Call, inner: Call): Call {
  if ((inner.session_key ?? outer.session_key) === outer.session_key) return merge(outer, inner);
  const changesKey = outer.session_key !== undefined;
  const inherited: Call = changesKey ? { ...outer, documents: undefined, memory_ids: undefined } : { ...outer };
  if (users(inner).some((user) => !users(outer).includes(user))) {
    const others = Object.entries(outer.session_metadata ?? {}).filter(([key]) => !userKeys.includes(key));
    inherited.session_metadata = changesKey ? {} : Object.fromEntries(others);
  }
  return merge(inherited, inner);
}

function merge(outer: Call, inner: Call): Call {
  const tags = [...new Set([...(outer.tags ?? []), ...(inner.tags ?? [])])];
  const merged = {
    ...outer,
    ...inner,
    session_metadata: { ...outer.session_metadata, ...inner.session_metadata },
    tags: tags.length > 0 ? tags : undefined,
  };
  return keepPrivate(merged, outer);
}
