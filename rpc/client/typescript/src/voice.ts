// Turns the events of a Realtime or Live connection into one call for each response.
//
// The provider keeps the conversation, so a connection keeps a copy without the audio, and gives it to each call as input.
// A transcript may arrive after the response to it. The call then waits for it, and later calls wait their turn:
//
//     response.created, response.done, transcript "Is it raining?"  ->  one call, whose input ends with those words
import { redact } from "./credentials.js";
import { type Json, object, randomHex, repair } from "./json.js";
import { Queue, unfinished } from "./queue.js";
import { backgroundTimer } from "./runtime.js";
import { applicationRole, type Call, roleKey, withoutPrompt } from "./session.js";
import { withVariables } from "./variables.js";

/** The most items that a conversation keeps. The oldest are forgotten. */
const maxItems = 5000;
const maxErrorChars = 4096;

export const ofApplication: Call = { metadata: { [roleKey]: applicationRole } };

/** A message of the conversation. It is kept as text, because the application may change the event that it came in. */
export class Item {
  json = "";

  /** @param awaited Its transcript is still to come. */
  constructor(
    message: Json,
    public awaited = false,
  ) {
    this.message = message;
  }

  get message(): Json {
    return JSON.parse(this.json) as Json;
  }

  set message(message: Json) {
    this.json = JSON.stringify(message, repair);
  }
}

export interface VoiceResponse {
  fields: Call;
  /** A request body without its messages. */
  request: Json;
  input: Item[];
  output: Map<string, Item>;
  start: number;
  /** It is unknown when the user stopped speaking. */
  isUntimed?: boolean;
  firstToken?: number;
  end?: number;
  awaitsUsage?: boolean;
  /** When it stops waiting, by `performance.now`. */
  due: number;
}

const time = (ms: number): string => new Date(ms).toISOString();

/** A subclass reads one provider's events. No public method throws. */
export abstract class Connection {
  /** The member of a request body that has the messages, and how long a finished response waits for what is late. */
  protected abstract readonly messagesMember: string;
  protected abstract readonly waitMs: number;
  agentFields = (): Call => ({});
  protected items = new Map<string, Item>();
  protected readonly open = new Map<string, VoiceResponse>();
  protected readonly waiting: VoiceResponse[] = [];
  readonly #fields: Call;
  /** The newest item, unless a response has begun since it was added. */
  #unanswered?: Item;
  #timer?: ReturnType<typeof setTimeout>;

  constructor(
    private readonly queue: Queue,
    fields: Call,
    private readonly credentials: string[],
  ) {
    // A connection is one conversation, and untranscribed ones cannot be told apart by their history.
    this.#fields = { ...fields, session_key: fields.session_key ?? `voice-${randomHex(16)}` };
    Queue.watchSignals();
    unfinished.add(this);
  }

  protected abstract onSent(event: Json): void;
  protected abstract onReceived(event: Json): void;
  /** Returns the settings of the next response as a request body, or undefined if the connection gives no responses. */
  protected abstract request(): Json | undefined;

  sent(event: unknown): void {
    this.#guarded(() => this.onSent(object(event)));
  }

  received(event: unknown): void {
    this.#guarded(() => this.onReceived(object(event)));
  }

  /** Records what is left. Without a failure, the application has ended the connection. */
  finish(failure?: string): void {
    this.#guarded(() => {
      const awaitsResponse = this.#unanswered?.message.role === "user" && this.open.size === 0;
      if (awaitsResponse && this.request()) this.begin(randomHex(16));
      const error = failure && `the connection ended before the response was complete: ${failure}`;
      for (const name of this.open.keys()) this.end(name, failure ? "error" : "abandoned", error);
    }, Infinity);
    unfinished.delete(this);
  }

  /** Runs a step unless the connection has ended, then submits the responses that are ready. Errors are logged. */
  #guarded(step: () => void, until = 0): void {
    if (!unfinished.has(this)) return;
    try {
      step();
      this.#release(until);
    } catch (error) {
      this.queue.warnRarely("frame", `skipped an event of a voice connection: ${String(error)}`);
    }
  }

  protected add(item: Item, name = randomHex(16)): Item {
    this.items.set(name, item);
    if (this.items.size > maxItems) this.items.delete(this.items.keys().next().value!);
    this.#unanswered = item;
    return item;
  }

  protected begin(name: string, start = Date.now()): VoiceResponse {
    const fields = { ...this.agentFields(), ...this.#fields, call_id: name };
    const response = { fields, request: this.request() ?? {}, input: [...this.items.values()], output: new Map(), start, due: 0 };
    this.open.set(name, response);
    this.#unanswered = undefined;
    return response;
  }

  protected end(name: string, reason: string, error?: string): void {
    const response = this.open.get(name)!;
    this.open.delete(name);
    response.fields.finish_reason = reason;
    response.fields.error = error && redact(error, this.credentials).slice(0, maxErrorChars).toWellFormed();
    response.end ??= Date.now();
    response.due = performance.now() + this.waitMs;
    this.waiting.push(response);
  }

  /** Records a charge that belongs to no response, such as a transcription, as a call of its own. */
  protected bill(fields: Call): void {
    const now = time(Date.now());
    const call = { ...withoutPrompt(this.#fields), ...ofApplication, ...fields, call_id: randomHex(16), start_time: now, end_time: now };
    const json = JSON.stringify(call, repair);
    this.queue.submit({ label: "of a voice connection", bytes: json.length, build: () => JSON.parse(json) as Call });
  }

  /** Submits responses in order, up to the first that is incomplete and may wait beyond `until`. */
  #release(until: number): void {
    for (let response = this.waiting[0]; response; response = this.waiting[0]) {
      const { due } = response;
      const isIncomplete = response.awaitsUsage || response.input.some((item) => item.awaited);
      if (isIncomplete && due > until) {
        this.#timer ??= backgroundTimer(() => this.#guarded(() => {}, due), due - performance.now());
        return;
      }
      clearTimeout(this.#timer);
      this.#timer = undefined;
      this.#submit(this.waiting.shift()!);
    }
  }

  #submit({ fields, request, input, output, start, end = start, firstToken, isUntimed }: VoiceResponse): void {
    for (const item of input) item.awaited = false;
    const settings = JSON.stringify(request, repair);
    const asked = input.map((item) => item.json);
    const said = [...output.values()].map((item) => item.json);
    const parsed = (json: string): Json => JSON.parse(json) as Json;
    const build = (): Call => {
      const body = { ...parsed(settings), [this.messagesMember]: asked.map(parsed) };
      return {
        ...fields,
        template: fields.template && withVariables(fields.template, body),
        input: body,
        output: said.length > 0 ? said.map(parsed) : "",
        start_time: time(start),
        end_time: time(Math.max(end, start)),
        first_token_time: firstToken && !isUntimed ? time(Math.max(firstToken, start)) : undefined,
      };
    };
    const bytes = [settings, ...asked, ...said].reduce((sum, json) => sum + json.length, 0);
    this.queue.submit({ label: fields.call_id!, bytes, build });
  }
}
