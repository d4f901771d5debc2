// Finds the newest user message in the body of a model call, and adds a block of recalled text to it.
import { type Json, object, objects } from "./json.js";

const lists = { chat: "messages", responses: "input", anthropic: "messages", gemini: "contents", interactions: "input" };
/** The types of the parts of a step in Gemini's Interactions API. */
export const contentTypes: unknown[] = ["text", "image", "audio", "video", "document"];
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
    const messages = messagesOf(api, body[lists[api]] ?? []);
    const index = messages.map((message) => isFromUser(api, message)).lastIndexOf(true);
    return index < 0 ? undefined : new Turn(api, body, messages, index);
  }

  get text(): string {
    return textOf(this.messages[this.index]!);
  }

  /** Returns the user's earlier messages that have words, newest first, without blocks of recalled text. */
  earlierTexts(limit: number): string[] {
    const texts: string[] = [];
    for (let i = this.index - 1; i >= 0 && texts.length < limit; i--) {
      const message = this.messages[i]!;
      const text = isFromUser(this.api, message) && withoutBlocks(textOf(message)).trim();
      if (text) texts.push(text);
    }
    return texts;
  }

  /** The application has added a block itself. */
  get hasBlock(): boolean {
    return this.text.trimEnd().endsWith(`</${blockName}>`);
  }

  get messageCount(): number {
    return this.messages.length;
  }

  get isInToolLoop(): boolean {
    const resumesAnswer = Boolean(this.body.continuation_token);
    return resumesAnswer || this.messages.slice(this.index + 1).some(isToolResult);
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

  /**
   * Returns a request without the thinking that Anthropic would refuse because the text before it has changed, or undefined if it has none.
   * That is the thinking of earlier turns, which are resent without their blocks, and the thinking from before a block was replaced.
   */
  withoutStaleThinking(request: string, replacedAt = 0): string | undefined {
    const stale = Math.max(this.index, replacedAt);
    const hasStaleThinking = this.api === "anthropic" && this.messages.slice(0, stale).some(({ content }) => objects(content).some(isThinking));
    if (!hasStaleThinking) return undefined;
    const body = object(JSON.parse(request));
    const messages = objects(body.messages).map((message, index) => {
      const content = objects(message.content).filter((part) => !isThinking(part));
      return index < stale && content.length > 0 ? { ...message, content } : message;
    });
    return JSON.stringify({ ...body, messages });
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
  if (path.endsWith("/interactions")) return "interactions";
  return path.endsWith("Content") ? "gemini" : "anthropic";
}

function messagesOf(api: Api, input: unknown): Json[] {
  if (typeof input === "string") return [{ role: "user", content: input }];
  if (api !== "interactions") return input as Json[];
  const list = [input].flat() as Json[];
  return isContent(list) ? [{ type: "user_input", content: list }] : list;
}

/** Reports whether an input lists the parts of one message, which an interaction takes in place of steps. */
export function isContent(input: unknown): boolean {
  return Array.isArray(input) && input.length > 0 && input.every((item) => contentTypes.includes(object(item).type));
}

/** Returns the id of the response or interaction that a request continues. */
export const previousId = (body: Json): unknown => body.previous_response_id ?? body.previous_interaction_id;

function partsOf(message: Json): Json[] {
  const content = message.content ?? message.parts;
  return typeof content === "string" ? [{ type: "text", text: content }] : objects(content);
}

function textOf(message: Json): string {
  return partsOf(message).flatMap(({ text }) => (typeof text === "string" ? [text] : [])).join("\n");
}

function withoutBlocks(text: string): string {
  const [first, ...others] = text.split(`<${blockName}>`);
  return [first, ...others.map((other) => other.split(`</${blockName}>`).at(-1))].join(" ");
}

function isFromUser(api: Api, message: Json): boolean {
  const defaultRole = api === "gemini" ? "user" : undefined;
  const isUser = (message.role ?? defaultRole) === "user" || message.type === "user_input";
  return isUser && !isToolResult(message);
}

function isToolResult(message: Json): boolean {
  const type = String(message.type);
  const isResultItem = type === "function_result" || (type.endsWith("_output") && type !== "model_output");
  if (message.role === "tool" || message.role === "function" || isResultItem) return true;
  return partsOf(message).some((part) => part.type === "tool_result" || part.functionResponse);
}

function isThinking({ type }: Json): boolean {
  return type === "thinking" || type === "redacted_thinking";
}
