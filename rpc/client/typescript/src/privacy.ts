// Export and erasure, which take several calls.
import type { AnyInput, CallOptions, Schemas } from "./api.js";
import { MemoryGraphError } from "./error.js";
import { sleep } from "./retry.js";

/** Sends one call of the HTTP API. */
export type Send = (method: string, route: string, input: AnyInput, minTimeoutMs?: number) => Promise<unknown>;

export interface ExportOptions extends Omit<CallOptions, "idempotencyKey"> {
  /** First restores the selected sessions that are archived. */
  includeArchives?: boolean;
  /** Accepts archived sessions without their contents. */
  omitArchives?: boolean;
  /** Accepts that the export of a user or a metadata value lacks the sessions with several users. */
  omitShared?: boolean;
}

export interface Export {
  nodes: Schemas["Node"][];
  edges: Schemas["Edge"][];
  sessions_archived: number;
  /** The sessions that were left out because their user is masked beyond comparison. */
  sessions_unmatched: number;
  /** The sessions whose contents were left out because they have several users. */
  shared_session_ids?: string[];
}

export interface EraseOptions extends CallOptions {
  /** `false` returns as soon as the erasure has begun. */
  wait?: boolean;
  /** After this time the call throws DEADLINE_EXCEEDED, and the erasure goes on. The default is 10 minutes. */
  waitTimeoutMs?: number;
}

/** It has ended when it has `finished_at`. `receipt` is then the signed JSON text. */
export type Erasure = Schemas["Erasure"] & { erasure_id: string; receipt: string };

const longCallMs = 300_000;
const firstPauseMs = 50;
const maxPauseMs = 1000;

export async function exportSelected(send: Send, body: Schemas["ExportRequest"], options: ExportOptions): Promise<Export> {
  const { includeArchives, omitArchives, omitShared, ...call } = options;
  // A missing user must not get everyone's data.
  if (!(body.user || body.metadata_key || body.session_ids?.length || body.session_keys?.length)) {
    throw new TypeError("export needs one of user, metadata_key, session_ids, session_keys");
  }
  if (includeArchives && omitArchives) throw new TypeError("export takes includeArchives or omitArchives, not both");
  let result = await read(send, { ...call, body });
  if (result.sessions_archived > 0 && includeArchives) {
    await restore(send, result.nodes, call);
    result = await read(send, { ...call, body });
  }
  if (result.sessions_archived > 0 && !omitArchives) {
    const remedy = includeArchives ? "repeat it" : "pass includeArchives, or accept it with omitArchives";
    throw new MemoryGraphError("FAILED_PRECONDITION", `the export is incomplete, because sessions are archived: ${remedy}`);
  }
  if (result.shared_session_ids?.length && !omitShared) {
    const sessions = result.shared_session_ids.join(", ");
    const remedy = "accept it with omitShared, and add the person's own messages from them";
    throw new MemoryGraphError("FAILED_PRECONDITION", `the export lacks the sessions with several users, ${sessions}: ${remedy}`);
  }
  return result;
}

async function read(send: Send, input: AnyInput): Promise<Export> {
  const { messages } = (await send("POST", "/v1/export", input, longCallMs)) as { messages: Schemas["ExportResponse"][] };
  const last = messages.at(-1);
  return {
    nodes: messages.flatMap((message) => message.nodes ?? []),
    edges: messages.flatMap((message) => message.edges ?? []),
    sessions_archived: Number(last?.sessions_archived ?? 0),
    sessions_unmatched: Number(last?.sessions_unmatched ?? 0),
    shared_session_ids: messages.flatMap((message) => message.shared_session_ids ?? []),
  };
}

async function restore(send: Send, nodes: Schemas["Node"][], call: CallOptions): Promise<void> {
  let ids = nodes.filter((node) => node.session?.metadata?.archive_id).map((node) => node.id!);
  // An edge between two archived sessions is left out until both are back.
  for (let pass = 0; pass < 2; pass++) {
    const again = [];
    for (const session_id of ids) {
      const restored = await send("POST", "/v1/sessions/{session_id}/restore", { ...call, path: { session_id }, body: {} }, longCallMs);
      if (Number((restored as Schemas["RestoreSessionResponse"]).edges_left_out ?? 0) > 0) again.push(session_id);
    }
    ids = again;
  }
}

export async function erase(send: Send, body: Schemas["EraseRequest"], options: EraseOptions): Promise<Erasure> {
  const { wait = true, waitTimeoutMs = 600_000, idempotencyKey, ...call } = options;
  if (!(waitTimeoutMs > 0)) throw new TypeError("waitTimeoutMs must be positive");
  const deadline = performance.now() + waitTimeoutMs;
  let erasure = decode(await send("POST", "/v1/erasures", { ...call, idempotencyKey, body }));
  for (let pauseMs = firstPauseMs; wait && !erasure.finished_at; pauseMs = Math.min(pauseMs * 2, maxPauseMs)) {
    if (performance.now() >= deadline) throw unfinished(erasure);
    await sleep(pauseMs, call.signal);
    erasure = await getErasure(send, erasure.erasure_id, call);
  }
  return erasure;
}

export async function getErasure(send: Send, erasure_id: string, options: CallOptions): Promise<Erasure> {
  return decode(await send("GET", "/v1/erasures/{erasure_id}", { ...options, path: { erasure_id } }));
}

function decode(reply: unknown): Erasure {
  const erasure = reply as Schemas["Erasure"] & { erasure_id: string };
  const bytes = Uint8Array.from(atob(erasure.receipt ?? ""), (byte) => byte.charCodeAt(0));
  return { ...erasure, receipt: new TextDecoder().decode(bytes) };
}

function unfinished({ erasure_id, problem, state }: Erasure): MemoryGraphError {
  const error = new MemoryGraphError("DEADLINE_EXCEEDED", `erasure ${erasure_id} goes on after waitTimeoutMs: ${problem || `it is ${state}`}`);
  error.metadata.erasure_id = erasure_id;
  return error;
}
