// The types of messages, routes and calls, derived from the OpenAPI document.
import type { components, paths } from "./schema.js";

/** The messages of the API by name: `Schemas["RecordCallRequest"]`. */
export type Schemas = components["schemas"];

export interface CallOptions {
  /** Makes repeats of a write within 24 hours take effect once. By default each call has a new key. */
  idempotencyKey?: string;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** Replaces that of the client for this call. */
  timeoutMs?: number;
}

export type Method = "get" | "post" | "put" | "patch" | "delete";
export type Reply<Op> = Op extends { responses: { 200: { content: { "application/json": infer R } } } } ? R : never;
/** The routes of a method that have one JSON reply. */
type Route<M extends Method> = { [P in keyof paths]: [Reply<paths[P][M]>] extends [never] ? never : P }[keyof paths];
type Body<Op> = Op extends { requestBody?: { content: { "application/json": infer B } } } ? B : never;
type Input<Op> = CallOptions & { body?: Body<Op> } & (Op extends { parameters: infer P }
    ? Omit<P, "header" | "cookie">
    : never);
export type Arguments<M extends Method, P extends keyof paths> = P extends `${string}{${string}`
  ? [Input<paths[P][M]>]
  : [Input<paths[P][M]>?];
export type Call<M extends Method> = <P extends Route<M>>(
  route: P,
  ...input: Arguments<M, P>
) => Promise<Reply<paths[P][M]>>;
export type AnyInput = CallOptions & { body?: unknown; path?: Record<string, string>; query?: object };

type Paged<R> = [R] extends [never] ? never : keyof R & ("next_page_token" | "next_offset");
/** The routes of a method whose reply is a page of a list. */
export type ListRoute<M extends Method> = { [P in keyof paths]: [Paged<Reply<paths[P][M]>>] extends [never] ? never : P }[keyof paths];
