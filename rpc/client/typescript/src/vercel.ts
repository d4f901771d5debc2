// Observes the tools of Vercel's AI SDK 7, because OpenAI's messages have no mark for a failed one.
import { type Json, object, objects, wellFormed } from "./json.js";
import { builtin, newStorage, type Storage } from "./runtime.js";
import { currentFields } from "./session.js";
import { type Execution, maxExecutions, ToolRuns } from "./tools.js";

/** One model call of the SDK. `runs` belongs to its latest attempt. */
interface Step {
  failures: Execution[];
  seen: Set<unknown>;
  runs?: ToolRuns;
}

const maxRemembered = 10_000;
const maxErrorChars = 4096;

let current: Storage<Step | undefined> | undefined;
/** The latest step of each generateText or streamText. */
const steps = new Map<unknown, Step>();
/** The failures that are reported. The server would count a second report as a retry. */
const reported = new Map<unknown, true>();

/** Neither hook suffices: a call's own integrations replace the global ones, and `recordOutputs: false` hides results from the channel. */
export function watchVercel(): void {
  const channels = builtin("node:diagnostics_channel");
  if (current || !channels?.channel) return;
  current = newStorage();
  if (!current) return;
  const [start, end] = [channels.channel("tracing:ai:telemetry:start"), channels.channel("tracing:ai:telemetry:asyncEnd")];
  start.bindStore?.(current, ({ type, event }) => (type === "languageModelCall" ? beginStep(object(event)) : undefined));
  end.subscribe(({ type, event, result }) => {
    if (type !== "executeTool") return; // other results have getters that throw
    const { output, toolExecutionMs } = object(result);
    onToolExecutionEnd({ ...object(event), toolOutput: output, toolExecutionMs });
  });
  const registry = globalThis as { AI_SDK_TELEMETRY_INTEGRATIONS?: object[] };
  (registry.AI_SDK_TELEMETRY_INTEGRATIONS ??= []).push({ onToolExecutionEnd });
}

/** Returns the collector of tool runs for a request that begins now, if the SDK makes it. */
export function beginToolRuns(): ToolRuns | undefined {
  const step = current?.getStore();
  return step && (step.runs = new ToolRuns(step.failures));
}

/** The newest results also have the failures that no tool raised here, such as invalid arguments or a browser's tool. */
function beginStep({ callId, messages }: Json): Step {
  const history = objects(messages);
  const newest = history.slice(history.map(({ role }) => role).lastIndexOf("assistant") + 1);
  const results = newest.flatMap(({ role, content }) => (role === "tool" ? objects(content) : []));
  const failed = results.filter((result) => String(object(result.output).type).startsWith("error-") && !reported.has(keyOf(result)));
  const step = { failures: failed.slice(0, maxExecutions).map((result) => ({ ...namesOf(result), failed: true })), seen: new Set() };
  remember(steps, callId, step);
  return step;
}

function onToolExecutionEnd({ callId, toolOutput, toolExecutionMs }: Json): void {
  const step = steps.get(callId);
  const output = object(toolOutput);
  if (!step?.runs || !output.type || step.seen.has(output.toolCallId)) return;
  step.seen.add(output.toolCallId);
  const failed = output.type === "tool-error";
  if (failed) remember(reported, keyOf(output), true);
  const end = Date.now();
  step.runs.add({
    ...namesOf(output),
    failed,
    error: failed ? describe(output.error) : undefined,
    start_time: new Date(end - (Number(toolExecutionMs) || 0)).toISOString(),
    end_time: new Date(end).toISOString(),
  });
}

function namesOf({ toolCallId, toolName }: Json): Execution {
  return { tool_call_id: wellFormed(String(toolCallId)), name: wellFormed(String(toolName)) };
}

/** Some providers repeat their ids, so the key has the session too. */
function keyOf(result: Json): string {
  const { session_key, session_metadata } = currentFields({});
  return JSON.stringify([session_key ?? session_metadata, namesOf(result)]);
}

/** A tool may throw any value. */
function describe(error: unknown): string | undefined {
  const { name = "Error", message } = object(error);
  const text = typeof message === "string" ? `${String(name)}: ${message}` : error;
  return typeof text === "string" ? wellFormed(text.slice(0, maxErrorChars)) : undefined;
}

function remember<V>(map: Map<unknown, V>, key: unknown, value: V): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > maxRemembered) map.delete(map.keys().next().value);
}
