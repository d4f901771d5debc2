import { fromTransport, type MemoryGraphError } from "./error.js";

const firstPauseMs = 20;
const maxPauseMs = 1000;

/** The base URLs of a cluster. Calls stay on one node until it fails, and then move to the next. */
export interface Nodes {
  readonly urls: string[];
  current: number;
}

/** The attempts of one call: which node is next, and whether and when the call is repeated. */
export class Attempts {
  /** An attempt has ended without a definite result. */
  uncertain = false;
  /** How often every node has been tried. */
  rounds = 0;
  #deadline: number;
  #count = 0;
  #index = 0;
  /** A node that builds an index has refused the call, and other nodes were untried. */
  #declined = false;
  readonly #errors = new Map<string, string>();

  constructor(
    private readonly nodes: Nodes,
    timeoutMs: number,
    private readonly repeatable: boolean,
    private readonly signal?: AbortSignal,
  ) {
    this.#deadline = performance.now() + timeoutMs;
  }

  /** The time for the next attempt. Half is kept for the return to a node that declined, in case the others do not answer. */
  get remainingMs(): number {
    const share = this.#declined && this.rounds === 0 ? 0.5 : 1;
    return Math.max(Math.ceil((this.#deadline - performance.now()) * share), 10);
  }

  /** There is an untried node after the current one. */
  get canFailOver(): boolean {
    return this.#count < this.nodes.urls.length - 1;
  }

  /** Returns the base URL for the next attempt. */
  next(): string {
    this.#index = this.nodes.current;
    return this.nodes.urls[this.#index]!;
  }

  /** Forgets the failures so far. */
  restart(timeoutMs: number): void {
    this.#deadline = performance.now() + timeoutMs;
    this.#count = 0;
    this.#errors.clear();
  }

  /** Waits until the next attempt is due, or returns the error of the call. */
  async failed(failure: unknown): Promise<MemoryGraphError | undefined> {
    this.signal?.throwIfAborted();
    const error = fromTransport(failure);
    const lost = error.status === "UNAVAILABLE" || error.status === "DEADLINE_EXCEEDED";
    this.uncertain ||= lost && error.metadata.not_proposed !== "true";
    if (!lost && error.retryAfterMs === undefined && !["PLAN_STALE", "TEMPLATE_STALE"].includes(error.reason)) {
      return error;
    }
    const { urls } = this.nodes;
    if (this.nodes.current === this.#index) this.nodes.current = (this.#index + 1) % urls.length;
    if (this.uncertain && !this.repeatable) return error;
    this.#errors.set(urls[this.#index]!, error.message);
    this.#declined ||= this.canFailOver && error.reason === "INDEX_BUILDING";
    this.#count++;
    let pauseMs = 0;
    if (this.#count % urls.length === 0) {
      this.rounds = this.#count / urls.length;
      const ceiling = Math.min(firstPauseMs * 2 ** this.rounds, maxPauseMs);
      const returning = this.#declined && this.rounds === 1;
      pauseMs = returning ? 0 : Math.max((ceiling * (1 + Math.random())) / 2, error.retryAfterMs ?? 0);
    }
    if (performance.now() + pauseMs >= this.#deadline) {
      error.message = `no time is left to retry [${[...this.#errors].map((tried) => tried.join(": ")).join("; ")}]`;
      return error;
    }
    await sleep(pauseMs, this.signal);
    this.signal?.throwIfAborted();
    return undefined;
  }
}

export function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, ms);
    signal?.addEventListener("abort", wake);
  });
}

/** One HTTP exchange. It is aborted with the caller's signal, by `close`, or when a step takes too long. */
export class Exchange {
  readonly #controller = new AbortController();
  readonly signal = this.#controller.signal;

  constructor(private readonly outer?: AbortSignal) {
    outer?.throwIfAborted();
    outer?.addEventListener("abort", this.close);
  }

  readonly close = (): void => {
    this.outer?.removeEventListener("abort", this.close);
    this.#controller.abort();
  };

  async within<T>(ms: number, step: Promise<T>): Promise<T> {
    const timer = setTimeout(() => this.#controller.abort(new DOMException("no answer in time", "TimeoutError")), ms);
    try {
      return await step;
    } finally {
      clearTimeout(timer);
    }
  }
}
