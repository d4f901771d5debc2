// Lets the task of an experiment recall its own turns, which the server hides from every other recall.
import type { AnyInput } from "./api.js";
import { MemoryGraphError } from "./error.js";
import { currentFields } from "./session.js";

/** Follows the task's trace id in that of its evaluators. */
export const evaluatorsSuffix = "-evaluators";

const field = "experiment_trace_ids";
let hasWarned = false;

/** Sends a recall with the trace of the running task, unless it names traces or the server does not know the field. */
export async function recall(method: string, input: AnyInput, send: (input: AnyInput) => Promise<unknown>): Promise<unknown> {
  const traceId = currentFields({}).trace_id?.replace(evaluatorsSuffix, "");
  const part = method === "get" ? "query" : "body";
  const fields = input[part] as Record<string, unknown> | undefined;
  if (!traceId || fields?.[field]) return send(input);
  try {
    return await send({ ...input, [part]: { ...fields, [field]: [traceId] } });
  } catch (error) {
    if (!(error instanceof MemoryGraphError && error.field === field)) throw error;
  }
  if (!hasWarned) console.warn(`llm-memory-graph: the server refused ${field}; with release 0.5.0, recall in a task needs include_experiments`);
  hasWarned = true;
  return send(input);
}
