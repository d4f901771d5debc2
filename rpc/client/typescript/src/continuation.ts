// Shortens a call that continues a recorded one to its new messages. It remembers digests and tokens, never text.
import { type Json, isObject, object, sha256 } from "./json.js";
import type { Call } from "./session.js";
import { isContent, previousId } from "./turn.js";

const maxConversations = 10_000;
/** The calls that are remembered of a conversation, which may branch, or be shared by several agents. */
const maxCallsOfConversation = 8;
const systemMembers = ["system", "instructions"];
const toolMembers = ["tools", "functions"];

/** A recorded call: the number of its messages after the system prompt, and digests of its parts. */
interface Recorded {
  count: number;
  messages: string;
  system: string;
  tools: string;
  token: string;
}

/** A call that is about to be sent. */
export interface Prepared {
  /** Set if a recorded call lets it leave out messages. */
  shortened?: Call;
  /** Call it if the server refuses `shortened`. */
  forget(): void;
  /** Call it with the token of the reply. */
  remember(token?: string): void;
}

function isSystem(message: unknown): boolean {
  const { role } = object(message);
  return role === "system" || role === "developer";
}

function without(body: Json, members: string[]): Json {
  return Object.fromEntries(Object.entries(body).filter(([name]) => !members.includes(name)));
}

export class Continuations {
  /** The latest calls of each conversation, latest first. The least recently used conversation comes first. */
  readonly #conversations = new Map<string, Recorded[]>();

  /** Returns undefined for a call that has no list of messages, or whose conversation the provider keeps. */
  async prepare(call: Call): Promise<Prepared | undefined> {
    const body = call.input;
    // A page that is not served over TLS has no crypto.subtle.
    if (!isObject(body) || previousId(body) || call.previous_call_id || !crypto.subtle) return undefined;
    if (isContent(body.input)) return undefined;
    const member = body.messages ? "messages" : "input";
    const list: unknown[] = Array.isArray(body[member]) ? body[member] : [];
    const first = list.findIndex((message) => !isSystem(message));
    if (first < 0) return undefined;
    const messages = list.slice(first);
    const texts = messages.map((message) => JSON.stringify(message));
    const digestOf = (count: number): Promise<string> => sha256(texts.slice(0, count).join("\n"));
    const [name, all, system, tools] = await Promise.all([
      sha256(JSON.stringify([member, call.session_key || [call.session_metadata, call.service, texts[0]]])),
      digestOf(texts.length),
      sha256(JSON.stringify([list.slice(0, first), systemMembers.map((name) => body[name])])),
      sha256(JSON.stringify(toolMembers.map((name) => body[name]))),
    ]);
    const prepared: Prepared = {
      forget: () => this.#conversations.delete(name),
      remember: (token) => token && this.#add(name, { count: texts.length, messages: all, system, tools, token }),
    };
    for (const known of this.#conversations.get(name) ?? []) {
      if (known.count >= texts.length || isSystem(messages[known.count])) continue;
      if (known.messages !== (await digestOf(known.count))) continue;
      const same_system = known.system === system;
      const same_tools = known.tools === tools && toolMembers.some((name) => Array.isArray(body[name]) && body[name].length);
      const input = without(body, [...(same_system ? systemMembers : []), ...(same_tools ? toolMembers : [])]);
      input[member] = [...list.slice(0, same_system ? 0 : first), ...messages.slice(known.count)];
      const continuation = { token: known.token, input, same_system, same_tools };
      return { ...prepared, shortened: { ...call, input: undefined, continuation } };
    }
    return prepared;
  }

  #add(name: string, recorded: Recorded): void {
    const earlier = this.#conversations.get(name) ?? [];
    this.#conversations.delete(name);
    this.#conversations.set(name, [recorded, ...earlier.slice(0, maxCallsOfConversation - 1)]);
    if (this.#conversations.size > maxConversations) this.#conversations.delete(this.#conversations.keys().next().value!);
  }
}
