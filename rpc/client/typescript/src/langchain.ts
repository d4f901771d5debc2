// A LangChain.js model with `maxConcurrency` starts a waiting call in the asynchronous context of the call that finished.
import { object } from "./json.js";
import { inCurrentSession } from "./session.js";

interface JobQueue {
  add?: (job: () => unknown, ...rest: unknown[]) => unknown;
}

const bound = new Set<JobQueue>();

/**
 * Makes the queued calls of a LangChain.js model keep the session of their caller, and returns the model. It changes the
 * class of the queue, because methods such as `bindTools` create further models.
 */
export function bindLangChain<T extends object>(model: T): T {
  const queues = Object.getPrototypeOf(object(object(object(model).caller).queue)) as JobQueue;
  const { add } = queues;
  if (!add) throw new TypeError("bindLangChain takes a chat or embedding model of LangChain.js, as its constructor returns it");
  if (bound.has(queues)) return model;
  bound.add(queues);
  queues.add = function (job, ...rest) {
    return add.call(this, inCurrentSession(job), ...rest);
  };
  return model;
}

/** Reports whether a request may come from a queue that mixes sessions. ChatAnthropic keeps the user agent of its SDK. */
export function isUnboundLangChain(userAgent = ""): boolean {
  const isLoaded = "lc_block_translators_registry" in globalThis;
  const isLangChain = userAgent.startsWith("langchainjs") || (isLoaded && /^(Anthropic|OpenAI)\/JS/.test(userAgent));
  return isLangChain && bound.size === 0;
}
