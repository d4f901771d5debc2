// Compiled against the installed package, and not run.
import { Client, flush, Recorder, runExperiment, type Schemas, session, wrap } from "llm-memory-graph";

const graph = new Client("http://127.0.0.1:1");
const body: Schemas["RecordCallRequest"] = { input: [{ role: "user", content: "Hi" }], usage: { prompt_tokens: 1 } };
export const id: string | undefined = (await graph.post("/v1/calls", { body })).response_id;
await graph.get("/v1/usage", { query: { group_by: ["model"], metadata: { user: "ada" } } });
await graph.get("/v1/responses/{response_id}/context", { path: { response_id: "r" } });
await graph.post("/v1/sessions");
await graph.post("/v1/calls", { body: { documents: [{ text: "t", score: 1 }], environment: "e", release: "r", tags: ["t"] } });
const context = await graph.get("/v1/responses/{response_id}/context", { path: { response_id: "r" } });
export const seen: boolean | null | undefined = context.documents?.[0]?.in_context;
export const trace: Schemas["Trace"] = await graph.get("/v1/traces/{trace_id}", { path: { trace_id: "t" } });
for await (const event of graph.events({ event_types: ["EVENT_TYPE_NODE_CREATED"] })) event.id?.trim();

const model = wrap({ ask: async () => "text" }, new Recorder(graph, { maxCalls: 1 }), { sessionKey: 7, metadata: { shop: 1 } });
export const answer: string = await session({ key: "ticket-42", tags: ["t"] }, () => model.ask());
wrap({}, graph, { memory: true, memoryTimeoutMs: 500 });
await graph.post("/v1/memories", { body: { text: "Likes tea", user: "ada" } });
await graph.post("/v1/recall", { body: { q: "Drinks?", user: "ada", profile: true } });
export const nodes: Schemas["Node"][] = (await graph.export({ user: "ada" }, { includeArchives: true })).nodes;
export const receipt: string = (await graph.erase({ user: "ada" }, { waitTimeoutMs: 1000 })).receipt;
export const sent: boolean = await flush();

// @ts-expect-error: no such route
await graph.get("/v1/nothing");
// @ts-expect-error: no such field
await graph.post("/v1/calls", { body: { sesion_key: "a" } });
// @ts-expect-error: the path is missing
await graph.get("/v1/sessions/{session_id}");
// @ts-expect-error: a stream has no single reply
await graph.get("/v1/events");
// @ts-expect-error: no such member of the reply
export const nothing = (await graph.get("/v1/health")).nothing;
const prompt = await graph.getPrompt("greeting", { label: "staging", fallback: "Hi {{name}}" });
export const text: string = session({ prompt }, () => prompt.compile({ name: "Ada" }));
await graph.score({ name: "helpful", value: true, call_id: "c" });
await runExperiment(graph, { dataset: "d", name: "v1", task: () => Promise.resolve(text), evaluators: { size: (output) => output.length } });

for await (const page of graph.pages("get", "/v1/traces", { query: { user: "ada", session_key: "k" } })) page.traces?.[0]?.question?.trim();
for await (const page of graph.pages("post", "/v1/search", { body: { q: "rain" } })) page.hits?.[0]?.snippet?.trim();
graph.pages("get", "/v1/namespaces");
// @ts-expect-error: not a list
graph.pages("post", "/v1/calls");
// @ts-expect-error: no such field
graph.pages("get", "/v1/calls", { query: { usr: "ada" } });
// @ts-expect-error: the path is missing
graph.pages("get", "/v1/traces/{trace_id}");
