// A LangChain.js model with `maxConcurrency` starts a waiting call in the asynchronous context of the call that finished.
// A bound queue restores the caller's session and marks the job. A request without a mark may have another user's session.
import { object } from "./json.js";
import { builtin, newStorage, nodeProcess, type Storage } from "./runtime.js";
import { beforeSessions, inCurrentSession, outsideSessions } from "./session.js";

interface JobQueue {
  add?: (job: () => unknown, ...rest: unknown[]) => unknown;
}

/** A job may use an unbound queue, whose later jobs inherit its mark. So a mark covers one request and its retries. */
interface Mark {
  ended: boolean;
  body?: unknown;
}

const bound = new Set<JobQueue>();
let marks: Storage<Mark> | undefined;
let hasFoundQueue = false;

const isLoaded = (): boolean => "lc_block_translators_registry" in globalThis;

/**
 * Makes the queued calls of a LangChain.js model keep the session of their caller, and returns the model. It is needed
 * where `wrap` and `wrapFetch` cannot find the model's queue, as in a bundle.
 */
export function bindLangChain<T extends object>(model: T): T {
  const queues = Object.getPrototypeOf(object(object(object(model).caller).queue)) as JobQueue;
  if (!queues.add) throw new TypeError("bindLangChain takes a chat or embedding model of LangChain.js, as its constructor returns it");
  bind(queues);
  return model;
}

/** Changes the class of a queue, because methods such as `bindTools` create further models. */
function bind(queues: JobQueue): void {
  const { add } = queues;
  if (!add || bound.has(queues)) return;
  bound.add(queues);
  marks ??= newStorage<Mark>();
  queues.add = function (job, ...rest) {
    return add.call(this, inCurrentSession(marked(job)), ...rest);
  };
}

function marked(job: (...args: unknown[]) => unknown): typeof job {
  return async (...args) => {
    const mark: Mark = { ended: false };
    try {
      return await (marks ? marks.run(mark, job, ...args) : job(...args));
    } finally {
      mark.ended = true;
    }
  };
}

/** Binds LangChain's queues now, or at the first session after the application has loaded them. */
export function watchLangChain(): void {
  beforeSessions(watchLangChain);
  if (isLoaded() && !hasFoundQueue) bindLoadedQueues();
}

/** LangChain's `p-queue` is CommonJS, so the cache of `require` has each copy outside a bundle, even an imported one. */
function bindLoadedQueues(): void {
  const modules = builtin("node:module")?.createRequire(nodeProcess()!.execPath).cache ?? {};
  for (const path of Object.keys(modules).filter((path) => /[\\/]p-queue[\\/]dist[\\/]index\.js$/.test(path))) {
    const Class = modules[path]?.exports?.default;
    if (typeof Class !== "function") continue;
    bind(Class.prototype as JobQueue);
    hasFoundQueue = true;
  }
}

/** Sends a model call, but outside all sessions and with a warning if it may come from an unbound queue. */
export async function guardQueued(init: RequestInit, isOwn: boolean, send: () => Promise<Response>, warn: () => void): Promise<Response> {
  const mark = marks?.getStore();
  if (mark) mark.body ??= init.body;
  if (mark?.ended === false && mark.body === init.body) {
    const response = await send();
    mark.ended ||= response.ok;
    return response;
  }
  const hasNoMarks = bound.size > 0 && !marks; // such a runtime has no sessions either
  if (hasNoMarks || !mayBeLangChain(new Headers(init.headers), isOwn)) return send();
  bindLoadedQueues(); // for the next calls of a copy that was loaded late
  warn();
  return outsideSessions(send);
}

/** Most models do not name LangChain in a request, so a request counts unless it shows another origin. */
function mayBeLangChain(headers: Headers, isOwn: boolean): boolean {
  const userAgent = headers.get("user-agent") ?? "";
  if (userAgent.startsWith("langchainjs")) return true;
  if (!isLoaded() || userAgent.includes("ai-sdk/")) return false;
  const isLikeChatAnthropic = headers.has("anthropic-dangerous-direct-browser-access");
  if (isOwn) return isLikeChatAnthropic && bound.size === 0; // its option `createClient` may wrap a client
  if (isLikeChatAnthropic || bound.size === 0) return true; // a model may keep the user agent of its provider's SDK
  // A minifier changes the name before "/JS". SDKs that resemble OpenAI's, such as Groq's, have versions below 4.
  const isOpenAI = /\/JS ([4-9]|\d\d)\./.test(userAgent);
  const isAnthropic = userAgent.includes("/JS ") && headers.has("anthropic-version");
  return !(isOpenAI || isAnthropic || userAgent.startsWith("google-genai-sdk"));
}
