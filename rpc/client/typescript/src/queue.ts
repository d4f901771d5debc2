// The bounded queue from which recorded calls are sent, in order and in the background. A backlog goes in batches.
import type { Schemas } from "./api.js";
import { type Client, endpoints } from "./client.js";
import { Continuations, type Prepared } from "./continuation.js";
import { MemoryGraphError } from "./error.js";
import { beforeTermination, sendBlocking } from "./exit.js";
import { backgroundTimer, nodeProcess } from "./runtime.js";
import type { Call } from "./session.js";

export interface RecorderOptions {
  /** The most calls in the queue. The default is 10,000. */
  maxCalls?: number;
  /** The most bytes of their bodies. The default is 128 MiB. */
  maxBytes?: number;
  /** How long a process that is ending waits for the server. The default is 3 s. */
  exitTimeoutMs?: number;
  /** Receives the warnings about calls that are not recorded. The default is console.warn. */
  warn?: (message: string) => void;
}

interface Entry {
  label: string;
  bytes: number;
  build(): Call;
  /** The result of `build`, which would give other ids if it ran again. */
  call?: Call;
  /** It adds to an earlier call, and so does not count as one. */
  isAmendment?: boolean;
  onRecorded?(call: Call, reply: Schemas["RecordCallResponse"]): void;
}

interface Queued extends Entry {
  /** By the wall clock, because the monotonic one stops while the machine is suspended. */
  queuedAt: number;
  /** The server has stored or refused it ahead of its turn. */
  wasAnswered?: boolean;
}

type Built = Entry & { call: Call };

/** For this long, an erasure refuses the earlier calls of its user. An older call could bring her data back. */
const maxAgeMs = 24 * 3_600_000;
/** An outage looks like a call that always times out. After this long, the queue tells them apart with another call. */
const probeMs = 600_000;
/** How long a call is retried once the server has taken that other one, because the outage may just have ended. */
const lastRetryMs = 60_000;
/** An attempt keeps the process alive, and the pause after it does not. So an attempt is short, unless it is large. */
const firstAttemptMs = 2000;
const maxAttemptMs = 8000;
const minBytesPerMs = 1000;
const firstPauseMs = 100;
const maxPauseMs = 2000;
const defaultExitTimeoutMs = 3000;
const warnIntervalMs = 10_000;
const maxBatchCalls = 100;
const maxBatchBytes = 4 << 20;
const batchMsPerCall = 20;

/** The model calls that have not ended. At exit each is recorded as far as it got. */
export const unfinished = new Set<{ finish(): void }>();
/** The queues that have calls, or have lost some. */
export const active = new Set<Queue>();
let hooked = false;
let watchesSignals = false;

export class Queue {
  recorded = 0;
  dropped = 0;
  readonly #entries: Queued[] = []; // an entry stays until it is sent or dropped
  #bytes = 0;
  readonly #continuations = new Continuations();
  readonly #warned = new Map<string, number>();
  readonly #flushes = new Set<() => void>();
  #attempt?: AbortController;
  #closing = false;
  /** It shrinks after a failure, because a proxy or a deadline may not allow a full batch. */
  #batchLimit = maxBatchCalls;

  constructor(
    readonly client: Client,
    private readonly options: RecorderOptions,
  ) {
    if (hooked) return;
    hooked = true;
    nodeProcess()?.on?.("beforeExit", () => {
      for (const call of unfinished) call.finish();
      for (const queue of active) void queue.#close();
    });
    nodeProcess()?.on?.("exit", () => Queue.#atExit());
  }

  static #atExit(): void {
    for (const call of unfinished) call.finish();
    const began = performance.now();
    for (const queue of active) {
      let sent = 0;
      try {
        sent = queue.#sendBlocking(began);
      } catch (error) {
        queue.#warn(`cannot send the queue at exit: ${String(error)}`);
      }
      queue.#reportLosses(sent);
    }
  }

  /** It is called when a model call begins. By then the application has usually set up its own signal handling. */
  static watchSignals(): void {
    if (watchesSignals) return;
    watchesSignals = true;
    beforeTermination(() => Queue.#atExit());
  }

  submit(entry: Entry): void {
    const { maxCalls = 10_000, maxBytes = 128 << 20 } = this.options;
    if (this.#entries.length >= maxCalls || this.#bytes + entry.bytes > maxBytes) {
      this.drop(entry.label, "the queue is full");
      return;
    }
    active.add(this);
    this.#bytes += entry.bytes;
    // The timer lets the application's call return before anything is parsed.
    if (this.#entries.push({ ...entry, queuedAt: Date.now() }) === 1) setTimeout(() => void this.#run());
  }

  drop(label: string, cause: string, detail = cause): void {
    active.add(this);
    this.dropped++;
    this.warnRarely(cause, `dropped a call (${label}): ${detail}; ${this.dropped} dropped so far`);
  }

  warnUnrecorded(what: string): void {
    this.warnRarely(what, `wrap does not record ${what}, so usage and cost lack them`);
  }

  flush(timeoutMs: number): Promise<boolean> {
    return new Promise((resolve) => {
      const end = (): void => {
        clearTimeout(timer);
        this.#flushes.delete(end);
        resolve(this.#entries.length === 0);
      };
      const timer = setTimeout(end, Math.min(timeoutMs, 2 ** 31 - 1));
      if (this.#entries.length === 0) end();
      else this.#flushes.add(end);
    });
  }

  async #run(): Promise<void> {
    this.#batchLimit = maxBatchCalls;
    let alone = false; // the first entry failed in a batch, and #deliver retries, corrects or drops it
    for (let entry = this.#entries[0]; entry; entry = this.#entries[0]) {
      const batch: Built[] = alone ? [] : this.#nextBatch();
      let done = 1;
      try {
        if (batch.length > 1) done = await this.#deliverBatch(batch);
        else await this.#deliver(entry);
      } catch (error) {
        const cause = error instanceof MemoryGraphError ? error.status : "failure";
        if (entry === this.#entries[0]) this.drop(entry.label, cause, String(error));
      }
      if (entry !== this.#entries[0]) return; // #close has given up
      for (const { bytes } of this.#entries.splice(0, done)) this.#bytes -= bytes;
      alone = done < batch.length;
    }
    if (this.dropped === 0) active.delete(this);
    for (const end of this.#flushes) end();
  }

  /** Builds and returns the first entries, as far as they can be sent together. */
  #nextBatch(): Built[] {
    const batch = [];
    let bytes = 0;
    for (const entry of this.#entries.slice(0, this.#batchLimit)) {
      bytes += entry.bytes;
      if (bytes > maxBatchBytes || hasExpired(entry)) break;
      try {
        entry.call ??= entry.build();
      } catch {
        break; // #deliver reports it when the entry is the first
      }
      batch.push({ ...entry, call: entry.call });
    }
    return batch;
  }

  /** Returns how many entries are recorded. The server stops at the first call that it refuses. */
  async #deliverBatch(batch: Built[]): Promise<number> {
    let done = 0;
    this.#attempt = new AbortController();
    const { signal } = this.#attempt;
    const timeoutMs = batch.reduce((ms, { bytes }) => ms + batchMsPerCall + Math.floor(bytes / minBytesPerMs), firstAttemptMs);
    try {
      const prepared: (Prepared | undefined)[] = [];
      for (const { call } of batch) prepared.push(await this.#continuations.prepare(call));
      const body = { calls: batch.map(({ call }, i) => prepared[i]?.shortened ?? call), stop_on_error: true };
      const { results } = await this.client.post("/v1/calls:batch", { body, timeoutMs, signal });
      for (const entry of batch) {
        const reply = results?.[done]?.call;
        if (!reply) break;
        this.#acknowledge(entry, reply, prepared[done]);
        done++;
      }
    } catch (error) {
      if (error instanceof MemoryGraphError && isTransient(error)) await this.#pause(error, 0);
    }
    const limit = done < batch.length ? batch.length / 2 : this.#batchLimit * 1.25 + 1;
    this.#batchLimit = Math.min(Math.max(Math.floor(limit), 2), maxBatchCalls);
    return done;
  }

  #acknowledge(entry: Entry, reply: Schemas["RecordCallResponse"], prepared?: Prepared): void {
    if (!entry.isAmendment) this.recorded++;
    entry.onRecorded?.(entry.call!, reply);
    prepared?.remember(reply.continuation_token);
    for (const { field, reason } of reply.refused ?? []) {
      this.warnRarely("refused", `dropped ${field} of a call (${entry.label}): ${reason}`);
    }
    for (const { reason, message } of reply.warnings ?? []) {
      this.warnRarely(reason ?? "", `recorded a call (${entry.label}) with a warning: ${message}`);
    }
  }

  async #deliver(entry: Queued): Promise<void> {
    entry.call ??= entry.build();
    const { call } = entry;
    const prepared = await this.#continuations.prepare(call);
    let shortened = prepared?.shortened;
    for (;;) {
      try {
        this.#acknowledge(entry, await this.#send(entry, shortened ?? call), prepared);
        return;
      } catch (error) {
        if (!(error instanceof MemoryGraphError) || isTransient(error)) throw error;
        if (shortened) {
          // The server does not know the earlier call.
          prepared?.forget();
          shortened = undefined;
        } else if (error.field.startsWith("output") && call.output !== undefined) {
          this.warnRarely("output", `dropped the output of a call (${entry.label}): ${error.message}`);
          call.output = undefined;
        } else if (error.field === "host" && call.host !== undefined) {
          this.warnRarely("host", `dropped the host of a call (${entry.label}): ${error.message}`);
          call.host = undefined;
        } else {
          throw error;
        }
      }
    }
  }

  /** Sends a request until it is answered, its entry expires, or the server takes another call but not this one. */
  async #send(entry: Queued, body: Call): Promise<Schemas["RecordCallResponse"]> {
    let probeAt = performance.now() + probeMs;
    let giveUp = Infinity;
    let attemptMs = firstAttemptMs;
    for (let round = 0; !hasExpired(entry); round++) {
      try {
        return await this.#post(entry, body, attemptMs);
      } catch (error) {
        if (!(error instanceof MemoryGraphError) || !isTransient(error) || performance.now() > giveUp) throw error;
        if (error.status === "DEADLINE_EXCEEDED") attemptMs = Math.min(2 * attemptMs, maxAttemptMs);
        if (entry === this.#entries[0] && performance.now() > probeAt) {
          if (await this.#serverTakesAnother()) giveUp = performance.now() + lastRetryMs;
          probeAt = performance.now() + probeMs;
        }
        await this.#pause(error, round);
        if (entry !== this.#entries[0]) throw error;
      }
    }
    throw new Error("it could not be sent within 24 hours");
  }

  /** A call has its times, so the server recognizes a repeat. */
  #post(entry: Entry, body: Call, attemptMs: number): Promise<Schemas["RecordCallResponse"]> {
    this.#attempt = new AbortController();
    const timeoutMs = attemptMs + Math.floor(entry.bytes / minBytesPerMs);
    return this.client.post("/v1/calls", { body, timeoutMs, signal: this.#attempt.signal });
  }

  /** Sends the smallest other call, which stays in the queue. */
  async #serverTakesAnother(): Promise<boolean> {
    const others = this.#entries.slice(1).filter((entry) => !entry.isAmendment && !entry.wasAnswered && !hasExpired(entry));
    const [other] = others.sort((a, b) => a.bytes - b.bytes);
    if (!other) return false;
    try {
      other.call ??= other.build();
      await this.#post(other, other.call, maxAttemptMs);
    } catch (error) {
      other.wasAnswered = !(error instanceof MemoryGraphError && isTransient(error));
      return false; // a refusal proves nothing: a node without a leader also refuses invalid calls
    }
    other.wasAnswered = true;
    return true;
  }

  async #pause(error: MemoryGraphError, round: number): Promise<void> {
    this.warnRarely("retry", `cannot record yet, ${this.#entries.length} calls are queued: ${error.message}`);
    const pauseMs = Math.max(Math.min(firstPauseMs * 2 ** round, maxPauseMs), error.retryAfterMs ?? 0);
    await new Promise<void>((resolve) => backgroundTimer(resolve, pauseMs));
  }

  /** The process has nothing else to do. It lives on for as long as calls are sent, and then gives up the rest. */
  async #close(): Promise<void> {
    if (this.#closing || this.#entries.length === 0) return;
    this.#closing = true;
    let before;
    do before = this.recorded;
    while (!(await this.flush(this.options.exitTimeoutMs ?? defaultExitTimeoutMs)) && this.recorded > before);
    this.#closing = false;
    this.#reportLosses();
    this.dropped += this.#entries.splice(0).length;
    this.#bytes = 0;
    this.#attempt?.abort();
  }

  /** Returns how many calls it has recorded. They stay queued in case the process survives; the server recognizes repeats. */
  #sendBlocking(began: number): number {
    const endpoint = endpoints.get(this.client)?.();
    if (!endpoint || endpoint.customized || this.#entries.length === 0) return 0;
    const batches: Call[][] = [];
    let bytes = Infinity;
    for (const entry of this.#entries) {
      if (hasExpired(entry)) continue;
      if (bytes + entry.bytes > maxBatchBytes || batches.at(-1)?.length === maxBatchCalls) {
        batches.push([]);
        bytes = 0;
      }
      batches.at(-1)?.push(entry.call ?? entry.build());
      bytes += entry.bytes;
    }
    const deadline = began + (this.options.exitTimeoutMs ?? defaultExitTimeoutMs);
    return sendBlocking(endpoint, batches, deadline - performance.now());
  }

  #reportLosses(sent = 0): void {
    active.delete(this);
    const unsent = this.#entries.length - sent;
    const detail = unsent > 0 ? `, ${unsent} of them unsent at exit, the first ${this.#entries[sent]?.label}` : "";
    if (this.dropped + unsent > 0) this.#warn(`dropped ${this.dropped + unsent} calls in all${detail}`);
  }

  /** Warns at most once in `intervalMs` for each cause. */
  warnRarely(cause: string, message: string, intervalMs = warnIntervalMs): void {
    const now = performance.now();
    if (now < (this.#warned.get(cause) ?? 0)) return;
    this.#warned.set(cause, now + intervalMs);
    this.#warn(message);
  }

  #warn(message: string): void {
    try {
      (this.options.warn ?? console.warn)(`llm-memory-graph: ${message}`);
    } catch {
      // Recording must not fail the application, even through its logger.
    }
  }
}

function hasExpired(entry: Queued): boolean {
  return Date.now() - entry.queuedAt >= maxAgeMs;
}

function isTransient(error: MemoryGraphError): boolean {
  return error.status === "UNAVAILABLE" || error.status === "DEADLINE_EXCEEDED" || error.retryAfterMs !== undefined;
}
