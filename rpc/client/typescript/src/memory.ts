// The option `memory` of wrap: recalls the user's profile before a model call. A failure costs the call only its memory.
import type { Schemas } from "./api.js";
import type { ModelRequest } from "./capture.js";
import { type Json, object, objects, sha256, wellFormed } from "./json.js";
import type { Queue } from "./queue.js";
import { type Call, isApplications, isPrivate, openSessionUsers } from "./session.js";
import { type Bodies, previousId, Turn } from "./turn.js";

const maxBlocks = 5000;
const blockIdleMs = 600_000;
const maxResponses = 5000;
const maxQueryChars = 8000;
const maxEarlierMessages = 2;
/** The reasons of CheckRecall for which a tool loop gives up its block. A superseded fact may still be shown. */
const withdrawn: unknown[] = ["not_found", "out_of_scope", "withheld"];

/** The fields of Recall that `wrap` takes as `memory`. */
export interface MemoryOptions {
  maxChars?: number;
  limit?: number;
  namespace?: string[];
  memoriesOnly?: boolean;
}

/** Where the calls of a wrapped client go, their default fields, and their memory. */
export interface Target {
  queue: Queue;
  fields: Call;
  /** The time for the recall before each call. Undefined if the calls get no memory. */
  memoryTimeoutMs?: number;
  /** The fields of that recall which the application has chosen. */
  memoryOptions?: Schemas["RecallRequest"];
}

/** A recalled block, and its items. */
interface Profile extends Pick<Schemas["RecallResponse"], "text" | "items"> {
  /** If it has replaced a block during a tool loop, the number of messages at that time. */
  replacedAt?: number;
}

/** Each queue has its own, so no block is found under another cluster or tenant. */
interface State {
  /** The blocks of recent turns, oldest first. */
  blocks: Map<string, { block: Profile; expiry: number }>;
  /** For each response that a call may continue, digests of the items of the latest block in its chain. */
  chains: Map<string, string[]>;
}

const states = new WeakMap<Queue, State>();

function stateOf(queue: Queue): State {
  if (!states.has(queue)) states.set(queue, { blocks: new Map(), chains: new Map() });
  return states.get(queue)!;
}

/** Returns a copy of the options, as fields of Recall. */
export function recallOptions({ maxChars, limit, namespace, memoriesOnly, ...others }: MemoryOptions): Schemas["RecallRequest"] {
  const [unknown] = Object.keys(others);
  if (unknown) throw new TypeError(`memory takes maxChars, limit, namespace and memoriesOnly, not ${unknown}; only a session names the user`);
  if (namespace && !Array.isArray(namespace)) throw new TypeError("memory.namespace must be an array of strings");
  return { max_chars: maxChars, limit, namespace: namespace?.slice(), memories_only: memoriesOnly };
}

/** Returns the request of a call with the user's memories, or undefined if it is to be sent as it is. */
export async function addMemory(target: Target, request: ModelRequest, init?: RequestInit): Promise<Bodies | undefined> {
  try {
    const user = request.kind === "chat" && !isPrivate(request.fields) && !isApplications(request.fields) && userOf(target, init);
    if (!user) return undefined;
    const call = object(JSON.parse(request.body));
    const turn = Turn.of(request.path, call);
    if (turn?.hasBlock) return undefined;
    const chain = followChain(target.queue, request, call); // a call with only tool results continues it too
    if (!turn) return undefined;
    const { session_key } = request.fields;
    const key = await sha256(JSON.stringify([user, session_key, turn.text, target.memoryOptions]));
    // Without a key, the server could not leave out the turns of this conversation.
    const scope = session_key ? { exclude_session: session_key } : { memories_only: true };
    const kept = turn.isInToolLoop ? find(target.queue, key) : undefined;
    const earlier = turn.earlierTexts(maxEarlierMessages).map(queryOf);
    const optional = { recent_messages: true, omit_uuid_keys: true, earlier_messages: earlier.length > 0 ? earlier : undefined };
    const body = { ...target.memoryOptions, q: queryOf(turn.text), user, profile: true, ...scope, ...optional };
    const signal = init?.signal ?? undefined;
    let block = kept ?? (await recall(target, body, signal));
    if (kept && (await hasWithdrawnItem(target, kept, user, signal))) {
      block = { ...(await recall(target, body, signal)), replacedAt: turn.messageCount };
    }
    keep(target.queue, key, block);
    const bodies = await addBlock(turn, block, chain);
    const { sent, recorded } = bodies ?? { sent: request.body, recorded: request.body };
    const cleared = turn.withoutStaleThinking(sent, block.replacedAt);
    return cleared ? { sent: cleared, recorded } : bodies;
  } catch (error) {
    warnOfFailure(target.queue, error);
    return undefined;
  }
}

/** Returns undefined if the block is empty, or the provider already has its items. */
async function addBlock(turn: Turn, block: Profile, chain?: { items: string[] }): Promise<Bodies | undefined> {
  if (!block.text) return undefined;
  if (chain && block.items?.length) {
    const items = await Promise.all(block.items.map((item) => sha256(JSON.stringify(item))));
    if (items.every((item) => chain.items.includes(item))) return undefined;
    chain.items = items;
  }
  return turn.withBlock(block.text);
}

/** Asks whether the block of a tool loop has an item that a model may no longer get. */
async function hasWithdrawnItem(target: Target, block: Profile, user: string, signal?: AbortSignal): Promise<boolean> {
  if (!block.items?.length) return false;
  const { queue, memoryOptions, memoryTimeoutMs } = target;
  const body = { node_ids: block.items.map(({ id }) => id!), user, namespace: memoryOptions?.namespace };
  try {
    const { restrictions = {} } = await queue.client.post("/v1/recall/check", { body, timeoutMs: memoryTimeoutMs, signal });
    return Object.values(restrictions).some(({ reason }) => withdrawn.includes(reason));
  } catch (error) {
    if (!signal?.aborted) queue.warnRarely("check", `a tool loop keeps its memories without checking them: ${String(error)}`);
    return false;
  }
}

/** Returns the items of the latest block that the provider keeps for a call, unless it may drop earlier input. */
function followChain(queue: Queue, request: ModelRequest, call: Json): { items: string[] } | undefined {
  const mayTruncate = call.truncation === "auto" || objects(call.context_management).length > 0;
  if (!/\/(responses|interactions)$/.test(request.path) || mayTruncate) return undefined;
  const { chains } = stateOf(queue);
  const chain = { items: chains.get(previousId(call) as string) ?? [] };
  request.onId = (id) => {
    chains.set(id, chain.items);
    if (chains.size > maxResponses) chains.delete(chains.keys().next().value!);
  };
  return chain;
}

/** Returns the user of the open session. */
function userOf({ queue }: Target, init?: RequestInit): string | undefined {
  const [user, other] = openSessionUsers();
  const isSigned = new Headers(init?.headers).get("authorization")?.startsWith("AWS4-");
  if (typeof user !== "string") warnOnce(queue, "no open session names a user; use session({ key, metadata: { user_id } }, ...)");
  else if (other) warnOnce(queue, "their session names different users as `user_id` and `user`");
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
async function recall(target: Target, body: Schemas["RecallRequest"], signal?: AbortSignal): Promise<Profile> {
  const { queue, memoryTimeoutMs = 0 } = target;
  try {
    const reply = await queue.client.post("/v1/recall", { body, timeoutMs: memoryTimeoutMs, signal });
    for (const warning of reply.warnings ?? []) queue.warnRarely("recall warning", `recalled with a warning: ${warning}`);
    return { text: reply.text, items: reply.items?.map(({ id, text }) => ({ id, text })) };
  } catch (error) {
    if (!signal?.aborted) warnOfFailure(queue, error);
    return {};
  }
}

function find(queue: Queue, key: string): Profile | undefined {
  const kept = stateOf(queue).blocks.get(key);
  return kept && performance.now() < kept.expiry ? kept.block : undefined;
}

/** A turn keeps its block, or its lack of one, for the rest of a tool loop. */
function keep(queue: Queue, key: string, block: Profile): void {
  const { blocks } = stateOf(queue);
  blocks.delete(key);
  blocks.set(key, { block, expiry: performance.now() + blockIdleMs });
  if (blocks.size > maxBlocks) blocks.delete(blocks.keys().next().value!);
}

function warnOfFailure(queue: Queue, error: unknown): void {
  queue.warnRarely("recall", `a call goes on without memory: ${String(error)}`);
}

function warnOnce(queue: Queue, cause: string): void {
  queue.warnRarely(cause, `calls get no memory, because ${cause}`, Infinity);
}
