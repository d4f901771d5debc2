// What recording uses of Node.js. Nothing is imported, so the package also loads in browsers, workers and bundlers.

export interface Storage<T> {
  getStore(): T | undefined;
  run<R>(store: T, body: (...args: unknown[]) => R, ...args: unknown[]): R;
}

interface AsyncHooks {
  AsyncLocalStorage?: new <T>() => Storage<T>;
}

interface Channel {
  subscribe(listener: (message: Record<string, unknown>) => void): void;
  bindStore?<T>(storage: Storage<T>, transform: (message: Record<string, unknown>) => T): void;
}

interface Builtins {
  "node:async_hooks": AsyncHooks;
  "node:diagnostics_channel": { channel?(name: string): Channel };
  "node:module": { createRequire(path: string): { cache?: Record<string, { exports?: { default?: unknown } }> } };
  "node:stream": { finished(stream: object, listener: () => void): void };
  "node:worker_threads": { isMainThread: boolean; Worker: new (source: string, options: object) => { terminate(): Promise<number> } };
}

interface Process {
  env?: Record<string, string | undefined>;
  execPath: string;
  pid: number;
  on?(event: string, listener: (detail: unknown) => void): void;
  off(event: string, listener: () => void): void;
  listenerCount(event: string): number;
  kill?(pid: number, signal?: string): boolean;
  nextTick?(run: () => void): void;
  getBuiltinModule?<N extends keyof Builtins>(name: N): Builtins[N] | undefined;
}

export function nodeProcess(): Process | undefined {
  return (globalThis as { process?: Process }).process;
}

/** Returns a module of Node.js, or undefined in other runtimes. */
export function builtin<N extends keyof Builtins>(name: N): Builtins[N] | undefined {
  return nodeProcess()?.getBuiltinModule?.(name);
}

/** Returns a new AsyncLocalStorage, or undefined if the runtime has none. */
export function newStorage<T>(): Storage<T> | undefined {
  const Class = (globalThis as AsyncHooks).AsyncLocalStorage ?? builtin("node:async_hooks")?.AsyncLocalStorage;
  return Class && new Class<T>();
}

/** Starts a timer that does not keep the process alive. */
export function backgroundTimer(run: () => void, ms: number): ReturnType<typeof setTimeout> {
  const timer = setTimeout(run, ms);
  (timer as { unref?(): void }).unref?.();
  return timer;
}
