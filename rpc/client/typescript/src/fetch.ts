// Copies the response of a model call for its capture, and leaves it as it is for the SDK.
import type { Capture } from "./capture.js";
import { backgroundTimer } from "./runtime.js";
import { hideUsage, type Read } from "./stream-usage.js";

/** How long a body that the SDK has cancelled is still read. It does that to an error before it retries. */
const drainMs = 1000;
/** A timer may fire slightly early by another clock. */
const timerSlackMs = 20;

let collected: FinalizationRegistry<Capture> | undefined;

/** @param start When the SDK called fetch, and so started its timeout. */
export async function recordedFetch(capture: Capture, send: () => Promise<Response>, start: number, init?: RequestInit): Promise<Response> {
  let response: Response;
  try {
    response = await send();
  } catch (failure) {
    if (init?.signal?.aborted) capture.abort(init.signal, timeoutOf(init, performance.now() - start));
    else capture.finish(failure);
    throw failure;
  }
  capture.status = response.status;
  capture.isEventStream = response.headers.get("content-type")?.includes("event-stream") ?? false;
  if (!(response.body instanceof ReadableStream) || response.body.locked) {
    capture.finish("the response has no body that can be recorded");
    return response;
  }
  init?.signal?.addEventListener("abort", capture.abort.bind(capture, init.signal, undefined), { once: true });
  const { url, redirected, type, headers } = response;
  const isStream = response.ok && !headers.get("content-type")?.includes("json");
  const body = (isStream ? copyOnDemand : copyAtOnce)(response.body.getReader(), capture);
  if (isStream && typeof FinalizationRegistry === "function") {
    collected ??= new FinalizationRegistry(abandon);
    collected.register(body, capture);
  }
  const kept = Object.entries({ url, redirected, type, headers }).map(([name, value]) => [name, { value }] as const);
  return Object.defineProperties(new Response(body, response), Object.fromEntries(kept));
}

function abandon(capture: Capture): void {
  capture.finish();
}

/** The SDKs abort a request in the same way for their timeout, which they state in a header, and for the application. */
function timeoutOf(init: RequestInit, elapsedMs: number): string | undefined {
  const seconds = parseFloat(new Headers(init.headers).get("x-stainless-timeout") ?? "");
  return elapsedMs + timerSlackMs >= seconds * 1000 ? "the request timed out" : undefined;
}

type Reader = ReadableStreamDefaultReader<Uint8Array>;

/** Returns the next chunk, or undefined at the end. */
async function next(reader: Reader, capture: Capture): Promise<Uint8Array | undefined> {
  try {
    const { done, value } = await reader.read();
    if (done) capture.complete();
    else capture.add(value);
    return value;
  } catch (failure) {
    capture.finish(failure);
    throw failure;
  }
}

/** Reads no faster than the application, so that an abandoned stream is recorded as far as it was seen. */
function copyOnDemand(reader: Reader, capture: Capture): ReadableStream<Uint8Array> {
  const copy: Read = () => next(reader, capture);
  const read = capture.hidesUsage ? hideUsage(copy) : copy;
  const source: UnderlyingDefaultSource<Uint8Array> = {
    async pull(controller) {
      const chunk = await read();
      if (chunk) controller.enqueue(chunk);
      else controller.close();
    },
    cancel(reason) {
      capture.finish();
      return reader.cancel(reason);
    },
  };
  return new ReadableStream(source, { highWaterMark: 0 });
}

/** Reads the whole body, because an SDK does so only if the application awaits the result. */
function copyAtOnce(reader: Reader, capture: Capture): ReadableStream<Uint8Array> {
  let cancelled = false;
  const copy = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    for (let chunk = await next(reader, capture); chunk; chunk = await next(reader, capture)) {
      if (!cancelled) controller.enqueue(chunk);
    }
    if (!cancelled) controller.close();
  };
  const stop = (): void => {
    capture.finish();
    reader.cancel().catch(() => {});
  };
  return new ReadableStream({
    start: (controller) => void copy(controller).catch((failure: unknown) => controller.error(failure)),
    cancel() {
      cancelled = true;
      backgroundTimer(stop, drainMs);
    },
  });
}
