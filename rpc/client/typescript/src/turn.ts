// Finds the newest user message in the body of a model call, and adds a block of recalled text to it.
import { type Json, objects } from "./json.js";

const lists = { chat: "messages", responses: "input", anthropic: "messages", gemini: "contents" };
const blockName = "recalled-context";
/** Anthropic's limit, which includes the automatic one. */
const maxCacheBreakpoints = 4;

type Api = keyof typeof lists;

/** A request as JSON text: for the provider, and for the record. */
export interface Bodies {
  sent: string;
  recorded: string;
}

/** A request, and the index of its newest user message. */
export class Turn {
  private constructor(
    private readonly api: Api,
    private readonly body: Json,
    private readonly messages: Json[],
    private readonly index: number,
  ) {}

  /** Returns undefined if the request has no user message, as when the provider keeps the conversation. */
  static of(path: string, body: Json): Turn | undefined {
    const api = apiOf(path);
    const list = body[lists[api]] ?? [];
    const messages = typeof list === "string" ? [{ role: "user", content: list }] : (list as Json[]);
    const defaultRole = api === "gemini" ? "user" : undefined;
    const index = messages.map((message) => (message.role ?? defaultRole) === "user" && !isToolResult(message)).lastIndexOf(true);
    return index < 0 ? undefined : new Turn(api, body, messages, index);
  }

  get text(): string {
    return partsOf(this.messages[this.index]!).flatMap(({ text }) => (typeof text === "string" ? [text] : [])).join("\n");
  }

  /** The application has added a block itself. */
  get hasBlock(): boolean {
    return this.text.trimEnd().endsWith(`</${blockName}>`);
  }

  get isInToolLoop(): boolean {
    return this.messages.slice(this.index + 1).some(isToolResult);
  }

  /**
   * The block follows the user's words, so that the provider's cached prefix includes them. It is recorded as a named
   * system message, which the server keeps outside the conversation and joins to the user's in the context.
   */
  withBlock(block: string): Bodies {
    const message = this.#withCacheBreakpoint(this.messages[this.index]!);
    const extended = this.#append(message, block);
    const isString = typeof this.body[lists[this.api]] === "string";
    return {
      sent: JSON.stringify(isString ? { ...this.body, input: extended.content } : this.#replace(extended)),
      recorded: JSON.stringify(this.#replace(message, { role: "system", name: blockName, content: block })),
    };
  }

  #replace(...messages: Json[]): Json {
    return { ...this.body, [lists[this.api]]: [...this.messages.slice(0, this.index), ...messages, ...this.messages.slice(this.index + 1)] };
  }

  #append(message: Json, block: string): Json {
    if (this.api === "gemini") return { ...message, parts: [...partsOf(message), { text: block }] };
    // Some compatible servers take no parts.
    if (this.api !== "anthropic" && typeof message.content === "string") return { ...message, content: `${message.content}\n${block}` };
    const type = this.api === "responses" ? "input_text" : "text";
    return { ...message, content: [...partsOf(message), { type, text: block }] };
  }

  /** Anthropic's automatic breakpoint follows the block, which the next turn lacks. This adds one before the block. */
  #withCacheBreakpoint(message: Json): Json {
    const { cache_control } = this.body;
    if (this.api !== "anthropic" || !cache_control || this.index !== this.messages.length - 1) return message;
    const breakpoints = JSON.stringify(this.body).split('"cache_control":').length - 1;
    if (breakpoints >= maxCacheBreakpoints) return message;
    const parts = partsOf(message);
    return { ...message, content: [...parts.slice(0, -1), { cache_control, ...parts.at(-1) }] };
  }
}

function apiOf(path: string): Api {
  if (path.endsWith("/completions")) return "chat";
  if (path.endsWith("/responses")) return "responses";
  return path.endsWith("Content") ? "gemini" : "anthropic";
}

function partsOf(message: Json): Json[] {
  const content = message.content ?? message.parts;
  return typeof content === "string" ? [{ type: "text", text: content }] : objects(content);
}

function isToolResult(message: Json): boolean {
  if (message.role === "tool" || message.role === "function" || String(message.type).endsWith("_output")) return true;
  return partsOf(message).some((part) => part.type === "tool_result" || part.functionResponse);
}
