export { Client, type CallOptions, type ClientOptions, type EventOptions, type Schemas } from "./client.js";
export { MemoryGraphError } from "./error.js";
export type { components, operations, paths } from "./schema.js";
