// What the client checks and adds in a recall.
import type { AnyInput, Schemas } from "./api.js";
import { currentFields } from "./session.js";

/** Follows the task's trace id in that of its evaluators. */
export const evaluatorsSuffix = "-evaluators";

const field = "experiment_trace_ids";

/** Throws if a recall has an unset user and no other scope. JSON would drop that user, and it would read all visitors' chats. */
export function refuseUnsetUser(method: string, input: AnyInput): void {
  const fields = ((method === "GET" ? input.query : input.body) ?? {}) as Schemas["RecallRequest"];
  const isUnset = (value: unknown): boolean => value === undefined || value === null;
  if (!isUnset(fields.user) || fields.namespace?.length) return;
  const metadata = fields.metadata ?? {};
  const isUnsetInMetadata = ["user_id", "user"].some((key) => key in metadata && isUnset(metadata[key]));
  const isOnlyScope = "user" in fields && Object.values(metadata).every(isUnset);
  if (isUnsetInMetadata || isOnlyScope) {
    throw new TypeError("the user of a recall is undefined or null; name a user, or leave it out to read what has no user");
  }
}

/** Returns a recall with the trace of the running task, unless it names traces. The server hides its turns from any other. */
export function withTaskTrace(method: string, input: AnyInput): AnyInput {
  const traceId = currentFields({}).trace_id?.replace(evaluatorsSuffix, "");
  const part = method === "get" ? "query" : "body";
  const fields = input[part] as Record<string, unknown> | undefined;
  if (!traceId || fields?.[field]) return input;
  return { ...input, [part]: { ...fields, [field]: [traceId] } };
}
