// Sends calls when Node.js ends without another turn of its event loop: in process.exit(), or by a signal.
import type { Endpoint } from "./client.js";
import { builtin, nodeProcess } from "./runtime.js";
import type { Call } from "./session.js";

/** Calls `last` before SIGTERM ends the process, or a stop signal that the application raises after its own handler. */
export function beforeTermination(last: () => void): void {
  const process = nodeProcess();
  if (!process?.kill || !builtin("node:worker_threads")?.isMainThread) return;
  const kill = process.kill.bind(process);
  process.kill = (pid, signal = "SIGTERM") => {
    const stops = pid === process.pid && ["SIGTERM", "SIGINT"].includes(signal);
    if (stops) process.off(signal, terminate);
    if (stops && process.listenerCount(signal) === 0) last();
    return kill(pid, signal);
  };
  const terminate = (): void => {
    if (process.listenerCount("SIGTERM") === 1) process.kill?.(process.pid, "SIGTERM");
  };
  // This listener exists only while the application has none, because libraries count them to decide whether to exit.
  if (process.listenerCount("SIGTERM") > 0) return;
  process.on?.("SIGTERM", terminate);
  process.on?.("newListener", (event) => {
    // Not at once: without any listener, Node.js would stop receiving the signal.
    if (event === "SIGTERM") process.nextTick?.(() => process.off("SIGTERM", terminate));
  });
}

// It is text, so that bundlers and coverage tools leave it as it is. `state` has: ended, the number of calls recorded.
const sender = `
  const { urls, headers, batches, state, attemptMs } = process.getBuiltinModule("node:worker_threads").workerData;
  async function post(route, body) {
    for (const url of [...urls]) {
      try {
        const signal = AbortSignal.timeout(attemptMs);
        const response = await fetch(url + route, { method: "POST", headers, body: JSON.stringify(body), redirect: "error", signal });
        if (response.status < 500) return response.ok ? await response.json() : undefined;
      } catch {}
      urls.push(urls.shift());
    }
    throw new Error("no node answers");
  }
  async function send() {
    for (const calls of batches) {
      const reply = await post("/v1/calls:batch", { calls });
      for (const [i, call] of calls.entries()) {
        if (reply?.results[i]?.call || (await post("/v1/calls", call))) Atomics.add(state, 1, 1);
      }
    }
  }
  send().catch(() => {}).then(() => {
    Atomics.store(state, 0, 1);
    Atomics.notify(state, 0);
  });`;

/** Blocks while a thread sends the calls, and returns how many are recorded. */
export function sendBlocking({ nodes, headers }: Endpoint, batches: Call[][], timeoutMs: number): number {
  const threads = builtin("node:worker_threads");
  if (!threads || timeoutMs <= 0) return 0;
  const urls = [...nodes.urls.slice(nodes.current), ...nodes.urls.slice(0, nodes.current)];
  const attemptMs = Math.ceil(Math.min(urls.length > 1 ? timeoutMs / 2 : timeoutMs, 2 ** 31 - 1));
  const state = new Int32Array(new SharedArrayBuffer(8));
  const workerData = { urls, headers, batches, state, attemptMs };
  const worker = new threads.Worker(sender, { eval: true, execArgv: [], env: {}, workerData });
  Atomics.wait(state, 0, 0, timeoutMs);
  void worker.terminate();
  return Atomics.load(state, 1);
}
