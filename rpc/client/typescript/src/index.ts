export type { CallOptions, Schemas } from "./api.js";
export { Client, type ClientOptions, type EventOptions } from "./client.js";
export { MemoryGraphError } from "./error.js";
export { type Experiment, runExperiment } from "./experiment.js";
export { Prompt, type PromptMessage, type PromptOptions } from "./prompts.js";
export type { components, operations, paths } from "./schema.js";
export type { RecorderOptions } from "./queue.js";
export { session, type SessionOptions } from "./session.js";
export { flush, Recorder, wrap, type WrapOptions } from "./wrap.js";
