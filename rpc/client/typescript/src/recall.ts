// Lets the task of an experiment recall its own turns, which the server hides from every other recall.
import type { AnyInput } from "./api.js";
import { currentFields } from "./session.js";

/** Follows the task's trace id in that of its evaluators. */
export const evaluatorsSuffix = "-evaluators";

const field = "experiment_trace_ids";

/** Returns a recall with the trace of the running task, unless it names traces. */
export function withTaskTrace(method: string, input: AnyInput): AnyInput {
  const traceId = currentFields({}).trace_id?.replace(evaluatorsSuffix, "");
  const part = method === "get" ? "query" : "body";
  const fields = input[part] as Record<string, unknown> | undefined;
  if (!traceId || fields?.[field]) return input;
  return { ...input, [part]: { ...fields, [field]: [traceId] } };
}
