// Runs a task and its evaluators on the items of a dataset, in the application's process.
import type { Schemas } from "./api.js";
import type { Client } from "./client.js";
import { MemoryGraphError } from "./error.js";
import { randomHex, repair, wellFormed } from "./json.js";
import { evaluatorsSuffix } from "./recall.js";
import { currentFields, withFields } from "./session.js";
import { flush } from "./wrap.js";

type Item = Schemas["DatasetItem"];
type Result = Schemas["DatasetRunItem"];
type Score = number | boolean | string | null | undefined;

export interface Experiment<Output> {
  dataset: string;
  /** The name of the run, which must be new in the dataset. */
  name: string;
  /** The calls of wrapped clients count for the item. Give other calls `traceId` and the environment `experiment`. */
  task: (item: Item, context: { traceId: string }) => Output | Promise<Output>;
  /** By the name of their score. */
  evaluators?: Record<string, (output: Output, item: Item) => Score | Promise<Score>>;
  /** The default is 4. */
  concurrency?: number;
  /** How often each item runs, 1 (the default) to 1,000. A comparison averages its scores. */
  repetitions?: number;
  description?: string;
  metadata?: unknown;
}

const maxErrorChars = 1000;
const maxScore = 1e12;
const maxRepetitions = 1000;

/** Stores a new run, and returns it with its summary and the first page of results. An exception becomes the error of its item. */
export async function runExperiment<Output>(client: Client, experiment: Experiment<Output>): Promise<Schemas["DatasetRunResponse"]> {
  const { dataset, name, description, metadata, concurrency = 4, repetitions = 1 } = experiment;
  if (!dataset || !(concurrency >= 1)) throw new TypeError("an experiment needs a dataset, and a concurrency of at least 1");
  if (!Number.isInteger(repetitions) || repetitions < 1 || repetitions > maxRepetitions) {
    throw new TypeError(`repetitions must be a whole number from 1 to ${String(maxRepetitions)}`);
  }
  const items = await readItems(client, dataset);
  const read = () => client.get("/v1/dataset-runs/{run}", { path: { run: name }, query: { dataset } });
  if (await read().catch((error: unknown) => expect(error, "NOT_FOUND"))) {
    throw new MemoryGraphError("ALREADY_EXISTS", `the dataset ${dataset} has a run ${name}: choose another name`);
  }
  await client.post("/v1/dataset-runs", { body: { run: { dataset, name, description, metadata } } });
  const remaining = executions(items, repetitions);
  const work = async () => {
    // A failure closes the generator, so the other workers start no further item.
    for (const { item, repetition } of remaining) {
      const result = await runItem(experiment, item);
      await store(client, { dataset, name }, { ...result, repetition });
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length * repetitions) }, work));
  if (!(await flush())) console.warn("llm-memory-graph: the summary of the experiment lacks the cost of calls that are still queued");
  return read();
}

/** Yields a copy of each item for each repetition. A single execution has no number. */
function* executions(items: Item[], repetitions: number): Generator<{ item: Item; repetition?: number }> {
  for (let repetition = 1; repetition <= repetitions; repetition++) {
    for (const item of items) yield repetitions > 1 ? { item: structuredClone(item), repetition } : { item };
  }
}

/** Throws an error again unless it has one of the statuses. */
function expect(error: unknown, ...statuses: string[]): undefined {
  if (!(error instanceof MemoryGraphError && statuses.includes(error.status))) throw error;
}

/** The values travel as text, which keeps the order of their keys. */
async function readItems(client: Client, dataset: string): Promise<Item[]> {
  const items: Item[] = [];
  const value = (text?: string): unknown => JSON.parse(text || "null");
  for await (const page of client.pages("get", "/v1/dataset-items", { query: { dataset, as_json: true } })) {
    for (const { json, ...item } of page.items ?? []) {
      items.push({
        ...item,
        input: value(json?.input),
        expected_output: value(json?.expected_output),
        metadata: value(json?.metadata),
        variables: value(json?.variables),
      });
    }
  }
  return items;
}

function fail(result: Result, step: string, error: unknown): void {
  console.warn(`llm-memory-graph: experiment item ${result.item_id ?? ""}: ${step} failed: ${String(error)}`);
  result.error ??= wellFormed(`${step}: ${String(error)}`.slice(0, maxErrorChars));
}

async function runItem<Output>({ task, evaluators = {} }: Experiment<Output>, item: Item): Promise<Result> {
  const [traceId, began] = [randomHex(16), performance.now()];
  const result: Result = { item_id: item.id, item_as_of: item.updated_at, trace_id: traceId };
  const { environment = "experiment" } = currentFields({});
  let output: Output;
  try {
    output = await withFields({ trace_id: traceId, environment }, () => task(item, { traceId }));
    result.output = JSON.parse(JSON.stringify(output ?? null, repair));
  } catch (error) {
    fail(result, "task", error);
    return result;
  } finally {
    result.latency_ms = performance.now() - began;
  }
  for (const [name, evaluate] of Object.entries(evaluators)) {
    try {
      // The server erases this trace with the item, but does not add it to the task's cost.
      const score = await withFields({ trace_id: traceId + evaluatorsSuffix, environment }, () => evaluate(output, item));
      if (score === undefined || score === null) continue;
      if (typeof score === "number" ? !(Math.abs(score) <= maxScore) : !["string", "boolean"].includes(typeof score)) {
        throw new TypeError(`a score is a finite number, a boolean or a label, not ${String(score)}`);
      }
      result.scores = { ...result.scores, [name]: score };
    } catch (error) {
      fail(result, `evaluator ${name}`, error);
    }
  }
  return result;
}

/** If the server refuses a result, it is stored with that error and without its output, or also without its scores. */
async function store(client: Client, run: Schemas["DatasetRun"], result: Result): Promise<unknown> {
  const put = () => client.post("/v1/dataset-runs", { body: { run, items: [result] } });
  for (const part of ["output", "scores"] as const) {
    try {
      return await put();
    } catch (error) {
      expect(error, "INVALID_ARGUMENT", "RESOURCE_EXHAUSTED");
      fail(result, "storing the result", error);
      result[part] = undefined;
    }
  }
  return put();
}
