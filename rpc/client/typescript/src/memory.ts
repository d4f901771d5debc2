// The option `memory` of wrap: recalls the user's profile before a model call. A failure costs the call only its memory.
import type { Schemas } from "./api.js";
import type { ModelRequest } from "./capture.js";
import { MemoryGraphError } from "./error.js";
import { sha256, wellFormed } from "./json.js";
import type { Queue } from "./queue.js";
import { openSessionUsers } from "./session.js";
import type { Target } from "./targets.js";
import { type Bodies, Turn } from "./turn.js";

const maxBlocks = 5000;
const blockIdleMs = 600_000;
const maxQueryChars = 8000;

/** The blocks of recent turns, oldest first. Each queue has its own, so none is found under another cluster or tenant. */
const blocksByQueue = new WeakMap<Queue, Map<string, { block: string; expiry: number }>>();

/** Returns the request of a call with the user's memories, or undefined if it is to be sent as it is. */
export async function addMemory(target: Target, request: ModelRequest, init?: RequestInit): Promise<Bodies | undefined> {
  try {
    const user = request.kind === "chat" && userOf(target, init);
    const turn = user && Turn.of(request.path, request.body);
    if (!turn || turn.hasBlock) return undefined;
    const { session_key } = request.fields;
    const key = await sha256(JSON.stringify([user, session_key, turn.text]));
    // Without a key, the server could not leave out the turns of this conversation.
    const scope = session_key ? { exclude_session: session_key } : { memories_only: true };
    const kept = turn.isInToolLoop ? find(target.queue, key) : undefined;
    const block = kept ?? (await recall(target, { q: queryOf(turn.text), user, profile: true, ...scope }, init?.signal));
    keep(target.queue, key, block);
    return block ? turn.withBlock(block) : undefined;
  } catch (error) {
    warnOfFailure(target.queue, error);
    return undefined;
  }
}

/** Returns the user of the open session. The options of `wrap` may be those of another request. */
function userOf({ queue, unknownTenant }: Target, init?: RequestInit): string | undefined {
  const [user, other] = openSessionUsers();
  const isSigned = new Headers(init?.headers).get("authorization")?.startsWith("AWS4-");
  if (typeof user !== "string") warnOnce(queue, "no open session names a user; use session({ key, metadata: { user_id } }, ...)");
  else if (other) warnOnce(queue, "their session names different users as `user_id` and `user`");
  else if (unknownTenant) warnOnce(queue, "concurrent requests wrap their client for different clusters or tenants");
  else if (isSigned) warnOnce(queue, "their requests are signed with AWS credentials, and so cannot be changed");
  else return user;
  return undefined;
}

/** Returns a text that the server accepts. The question in a long message is usually at one of its ends. */
function queryOf(text: string): string {
  const ends = text.length > maxQueryChars ? `${text.slice(0, maxQueryChars / 2)}\n${text.slice(-maxQueryChars / 2)}` : text;
  return wellFormed(ends).trim() || "?";
}

/** Returns the block, which is empty after a failure. */
async function recall({ queue, memoryTimeoutMs }: Target, body: Schemas["RecallRequest"], signal?: AbortSignal | null): Promise<string> {
  try {
    const reply = await queue.client.post("/v1/recall", { body, timeoutMs: memoryTimeoutMs, signal: signal ?? undefined });
    for (const warning of reply.warnings ?? []) queue.warnRarely("recall warning", `recalled with a warning: ${warning}`);
    return reply.text ?? "";
  } catch (error) {
    if (!signal?.aborted) warnOfFailure(queue, error);
    return "";
  }
}

function find(queue: Queue, key: string): string | undefined {
  const kept = blocksByQueue.get(queue)?.get(key);
  return kept && performance.now() < kept.expiry ? kept.block : undefined;
}

/** A turn keeps its block, or its lack of one, for the rest of a tool loop. */
function keep(queue: Queue, key: string, block: string): void {
  if (!blocksByQueue.has(queue)) blocksByQueue.set(queue, new Map());
  const blocks = blocksByQueue.get(queue)!;
  blocks.delete(key);
  blocks.set(key, { block, expiry: performance.now() + blockIdleMs });
  if (blocks.size > maxBlocks) blocks.delete(blocks.keys().next().value!);
}

function warnOfFailure(queue: Queue, error: unknown): void {
  const isOldServer = error instanceof MemoryGraphError && error.status === "INVALID_ARGUMENT" && error.field === "profile";
  if (isOldServer) warnOnce(queue, `the option memory needs a server of release 0.6.0 or later (${error.message})`);
  else queue.warnRarely("recall", `a call goes on without memory: ${String(error)}`);
}

function warnOnce(queue: Queue, cause: string): void {
  queue.warnRarely(cause, `calls get no memory, because ${cause}`, Infinity);
}
