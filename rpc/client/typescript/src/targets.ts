// Decides which `wrap` of a client applies to a call. The client is one object, but each request may have wrapped it.
//
// A call uses the wrap in its own asynchronous context. Without one it uses the latest, as long as the wraps have come in
// sequence. Where several could be meant, it gets only the fields on which they agree.
import type { Schemas } from "./api.js";
import type { Queue } from "./queue.js";
import { builtin, newStorage, nodeProcess, type Storage } from "./runtime.js";
import { type Call, keepPrivate, users } from "./session.js";

/** Where the calls of a wrapped client go, and their default fields. */
export interface Target {
  queue: Queue;
  fields: Call;
  /** It stands for several wraps that differ in this respect. */
  unknownFields?: boolean;
  unknownTenant?: boolean;
  /** The time for the recall before each call. Undefined if the calls get no memory. */
  memoryTimeoutMs?: number;
  /** The fields of that recall which the application has chosen. */
  memoryOptions?: Schemas["RecallRequest"];
  /** The calls that wait for their response. Undefined before the first. */
  waiting?: number;
}

interface Wrap {
  target: Target;
  asyncId?: number;
  /** Whether the synchronous code that made it still runs, or else the microtasks after that. */
  phase: "synchronous" | "microtasks" | "past";
  /** What it shares with the wraps that have replaced it in work that it started. */
  shared?: Target;
  /** The code that started it has made a call directly after it, and so has awaited it. */
  awaited?: boolean;
}

/** The most clients that one context remembers. */
const maxClients = 64;
let storage: Storage<Map<Targets, Wrap>> | undefined;

/** The wraps of one client. */
export class Targets {
  #latest: Wrap;
  /** Undefined until two wraps overlap; from then on, what all of them share. */
  #shared?: Target;

  constructor(target: Target) {
    this.#latest = this.#bind(target);
  }

  add(target: Target): void {
    const own = storage?.getStore()?.get(this);
    if (own && !isSibling(own)) own.shared = intersect(own.shared ?? own.target, target);
    const { waiting } = this.#latest.target;
    const inSequence = own === this.#latest ? !waiting : waiting === 0;
    if (this.#shared || !inSequence) this.#shared = intersect(this.#shared ?? this.#latest.target, target);
    this.#latest = this.#bind(target);
  }

  /** Returns the target of a call that begins now. */
  current(): Target {
    const own = storage?.getStore()?.get(this);
    const latest = this.#latest;
    if (!own) return this.#shared ?? latest.target;
    if (!own.shared) {
      if (own !== latest) this.#shared ??= intersect(own.target, latest.target);
      return own.target;
    }
    if (this.#shared) return own.shared;
    latest.awaited ||= own.phase === "past" && latest.phase !== "past";
    const isAnonymous = users(own.target.fields).length === 0 && own.target.fields.session_key === undefined;
    return isAnonymous || latest.awaited ? latest.target : own.shared;
  }

  #bind(target: Target): Wrap {
    const wrap: Wrap = { target, asyncId: asyncId(), phase: "synchronous" };
    void Promise.resolve().then(() => {
      wrap.phase = "microtasks";
      nodeProcess()?.nextTick?.(() => (wrap.phase = "past"));
    });
    const others = [...(storage?.getStore() ?? [])].filter(([targets]) => targets !== this);
    enter(new Map(others.slice(1 - maxClients)).set(this, wrap));
    return wrap;
  }
}

function enter(wraps: Map<Targets, Wrap>): void {
  try {
    if (!storage) {
      storage = newStorage();
      // The requests of one connection share a context, and behind a proxy they are different users'.
      if (storage) builtin("node:diagnostics_channel")?.subscribe("http.server.request.start", () => enter(new Map()));
    }
    storage?.enterWith(wraps);
  } catch {
    // Some runtimes lack enterWith. No call has a wrap of its own there.
  }
}

function asyncId(): number | undefined {
  return builtin("node:async_hooks")?.executionAsyncId?.();
}

/** A wrap before a handler's first `await` stays in the context of the loop or event source that starts the next handler. */
function isSibling(wrap: Wrap): boolean {
  return wrap.phase === "synchronous" || (Boolean(wrap.asyncId) && wrap.asyncId === asyncId());
}

function intersect(earlier: Target, later: Target): Target {
  const fields = equalEntries(earlier.fields, later.fields);
  fields.session_metadata = equalEntries(earlier.fields.session_metadata ?? {}, later.fields.session_metadata ?? {});
  if (!equal(users(earlier.fields), users(later.fields))) delete fields.session_key; // that session belongs to one of them
  return {
    queue: later.queue,
    fields: keepPrivate(fields, earlier.fields, later.fields),
    unknownFields: earlier.unknownFields || !equal(earlier.fields, later.fields),
    unknownTenant: earlier.unknownTenant || earlier.queue.destination !== later.queue.destination,
    memoryTimeoutMs: equal(earlier.memoryOptions, later.memoryOptions) ? earlier.memoryTimeoutMs && later.memoryTimeoutMs : undefined,
    memoryOptions: later.memoryOptions,
  };
}

function equalEntries<T extends object>(first: T, second: T): T {
  return Object.fromEntries(Object.entries(first).filter(([name, value]) => equal(value, second[name as keyof T]))) as T;
}

function equal(first: unknown, second: unknown): boolean {
  return JSON.stringify(first) === JSON.stringify(second);
}
