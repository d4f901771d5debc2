// Keeps the lazy result of a session in that session, and reports when the result has ended or was cancelled.
import { builtin } from "./runtime.js";

/** What a lazy result needs of its session. */
export interface Lease {
  ended: boolean;
  /** Runs a step in the session. Otherwise it runs in its consumer's, which may be another user's. */
  run<T>(step: () => T): T;
}

/** The content types that `Response.json` and a string body imply. */
const impliedTypes = ["application/json", "text/plain;charset=UTF-8"];

let collected: FinalizationRegistry<Lease> | undefined;

/** Reports whether a result may still make calls: a streamed response, a generator, a stream or a tool runner. */
export function isLazy(value: unknown): value is object {
  if (typeof value !== "object" || value === null) return false;
  return isStreamedResponse(value) || Symbol.asyncIterator in value || (Symbol.iterator in value && "next" in value);
}

function isStreamedResponse(value: object): value is Response {
  if (typeof Response !== "function" || !(value instanceof Response)) return false;
  const isFetched = Boolean(value.url);
  if (isFetched || !value.body || value.body.locked || value.bodyUsed) return false;
  return !(impliedTypes.includes(value.headers.get("content-type") ?? "") && isByteStream(value.body));
}

function isByteStream(stream: ReadableStream): boolean {
  try {
    stream.getReader({ mode: "byob" }).releaseLock();
    return true;
  } catch {
    return false;
  }
}

/** Returns the result, or a copy if it is a response or a web stream, whose reads cannot be observed in place. */
export function bind<T>(value: T, lease: Lease): T {
  if (!isLazy(value)) return value;
  if (isStreamedResponse(value)) return withBody(value, bindStream(value.body!, lease)) as T;
  const isWebStream = typeof ReadableStream === "function" && value instanceof ReadableStream;
  const canCopy = isWebStream && value.constructor === ReadableStream && !value.locked && !isByteStream(value);
  if (canCopy) return bindStream(value, lease) as T;
  if ("next" in value) bindIterator(value, lease);
  else bindIterable(value, lease);
  // The request of an HTTP server ends before its handler does.
  const isNodeStream = "_readableState" in value && !("httpVersion" in value);
  if (isWebStream || isNodeStream) builtin("node:stream")?.finished(value, () => end(lease));
  return value;
}

function end(lease: Lease): void {
  lease.ended = true;
}

function withBody(response: Response, body: ReadableStream): Response {
  const { status, statusText, headers } = response;
  const copy = Reflect.construct(Response, [body, { status, statusText, headers }], response.constructor) as Response;
  if (response.constructor === Response) return copy;
  // The members of a subclass, such as the cookies of Next.js, refer to the original headers.
  const members = { ...Object.getOwnPropertyDescriptors(response), ...Object.getOwnPropertyDescriptors(copy) };
  return Object.defineProperties(copy, { ...members, headers: { value: headers } });
}

function bindStream(stream: ReadableStream<unknown>, lease: Lease): ReadableStream {
  const reader = stream.getReader();
  const finish = (): void => end(lease);
  reader.closed.then(finish, finish);
  const source: UnderlyingDefaultSource<unknown> = {
    async pull(controller) {
      const { done, value } = await lease.run(() => reader.read());
      if (done) controller.close();
      else controller.enqueue(value);
    },
    cancel(reason) {
      finish();
      return lease.run(() => reader.cancel(reason));
    },
  };
  const copy = new ReadableStream(source, { highWaterMark: 0 });
  if (typeof FinalizationRegistry === "function") {
    collected ??= new FinalizationRegistry(end);
    collected.register(copy, lease);
  }
  return copy;
}

/** The members by which the providers' streams and stream helpers end without being iterated. */
interface ProviderStream {
  controller?: Partial<AbortController>;
  ended?: boolean;
  on?(event: "end", listener: () => void): void;
}

function bindIterable(value: ProviderStream, lease: Lease): void {
  const signal = value.controller?.signal;
  if (value.ended === true || signal?.aborted) return end(lease);
  signal?.addEventListener("abort", () => end(lease), { once: true });
  if (value.ended === false) value.on?.("end", () => end(lease));
  // `tee` may bypass the symbol, and a chat stream of openai 7 bypasses `iterator`.
  for (const name of "tee" in value ? ["iterator", Symbol.asyncIterator] : [Symbol.asyncIterator]) {
    intercept(value, name, (call) => (lease.ended ? call() : bindIterator(lease.run(call) as object, lease)));
  }
}

function bindIterator(iterator: object, lease: Lease): object {
  const stepped = (result: unknown): unknown => {
    if ((result as IteratorResult<unknown> | undefined)?.done) end(lease);
    return result;
  };
  const failed = (error: unknown): never => {
    end(lease);
    throw error;
  };
  for (const name of ["next", "return", "throw"]) {
    intercept(iterator, name, (call) => {
      try {
        const result = lease.run(call);
        const isAsync = typeof (result as Partial<Promise<unknown>> | undefined)?.then === "function";
        return isAsync ? Promise.resolve(result).then(stepped, failed) : stepped(result);
      } catch (error) {
        return failed(error);
      }
    });
  }
  return iterator;
}

/** Replaces a method of one object, if it has that method. */
function intercept(owner: object, name: PropertyKey, around: (call: () => unknown) => unknown): void {
  const method: unknown = Reflect.get(owner, name);
  if (typeof method !== "function") return;
  const value = (...args: unknown[]) => around(() => Reflect.apply(method, owner, args));
  Reflect.defineProperty(owner, name, { value, configurable: true, writable: true });
}
