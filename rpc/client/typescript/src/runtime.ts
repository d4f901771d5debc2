// What recording uses of Node.js. Nothing is imported, so the package also loads in browsers, workers and bundlers.

export interface Storage<T> {
  getStore(): T | undefined;
  run<R>(store: T, body: () => R): R;
}

interface AsyncHooks {
  AsyncLocalStorage?: new <T>() => Storage<T>;
}

interface Process {
  env?: Record<string, string | undefined>;
  on?(event: "beforeExit" | "exit", listener: () => void): void;
  getBuiltinModule?(name: "node:async_hooks"): AsyncHooks | undefined;
}

export function nodeProcess(): Process | undefined {
  return (globalThis as { process?: Process }).process;
}

/** Returns a new AsyncLocalStorage, or undefined if the runtime has none. */
export function newStorage<T>(): Storage<T> | undefined {
  const Class =
    (globalThis as AsyncHooks).AsyncLocalStorage ??
    nodeProcess()?.getBuiltinModule?.("node:async_hooks")?.AsyncLocalStorage;
  return Class && new Class<T>();
}

/** Starts a timer that does not keep the process alive. */
export function backgroundTimer(run: () => void, ms: number): ReturnType<typeof setTimeout> {
  const timer = setTimeout(run, ms);
  (timer as { unref?(): void }).unref?.();
  return timer;
}
