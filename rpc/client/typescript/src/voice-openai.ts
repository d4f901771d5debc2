// Reads the events of OpenAI's Realtime API. Its items have the form of those of the Responses API.
import { isObject, type Json, object, objects, pick, textOf } from "./json.js";
import { Connection, Item, ofApplication, type VoiceResponse } from "./voice.js";

const settingNames = ["model", "instructions", "tools", "tool_choice", "max_output_tokens", "reasoning"];
/** The most requests that the server has not yet answered. */
const maxRequests = 100;

function settingsOf(given: Json): Json {
  return pick(given, (name, value) => settingNames.includes(name) && !(name === "max_output_tokens" && value === "inf"));
}

/** Returns an item without its audio, and without what changes while it is in the conversation. */
function messageOf(item: Json): Json {
  const message = pick(item, (name) => !["id", "object", "status"].includes(name));
  if (Array.isArray(item.content)) message.content = objects(item.content).map((part) => pick(part, (name) => name !== "audio"));
  return message;
}

const canonical = (metadata: unknown): string => JSON.stringify(Object.entries(object(metadata)).sort());

export class Realtime extends Connection {
  protected readonly messagesMember = "input";
  /** An event reports even a failed transcription, so this is rarely reached. */
  protected readonly waitMs = 10_000;
  #session: Json = {};
  readonly #requests: { eventId: unknown; asked: Json; start: number }[] = [];

  protected request(): Json | undefined {
    return this.#session.type === "transcription" ? undefined : settingsOf(this.#session);
  }

  #transcription(): unknown {
    return object(object(this.#session.audio).input).transcription ?? this.#session.input_audio_transcription;
  }

  protected onSent(event: Json): void {
    if (event.type !== "response.create") return;
    this.#requests.push({ eventId: event.event_id, asked: object(event.response), start: Date.now() });
    if (this.#requests.length > maxRequests) this.#requests.shift();
  }

  protected onReceived(event: Json): void {
    const type = textOf(event.type);
    const item = object(event.item);
    const response = this.open.get(textOf(event.response_id));
    switch (type) {
      case "session.created":
      case "session.updated":
        this.#session = structuredClone(object(event.session));
        return;
      case "conversation.item.added":
      case "conversation.item.created":
        return this.#insert(item, textOf(event.previous_item_id));
      case "conversation.item.deleted":
        return void this.items.delete(textOf(event.item_id));
      case "conversation.item.input_audio_transcription.completed":
        return this.#transcribed(event);
      case "conversation.item.input_audio_transcription.failed":
        return void this.#stopAwaiting(event);
      case "response.created":
        return void this.#created(object(event.response));
      case "response.output_item.done":
      case "conversation.item.done":
        return item.role === "user" ? undefined : this.#update(response, item);
      case "response.done":
        return this.#done(object(event.response));
      case "error":
        return this.#refused(object(event.error));
      default:
        if (response && type.endsWith(".delta")) this.#delta(response, type, event);
    }
  }

  #insert(item: Json, previous: string): void {
    const id = textOf(item.id);
    if (this.items.has(id)) return;
    const lacksTranscript = objects(item.content).some((part) => part.type === "input_audio" && typeof part.transcript !== "string");
    const last = [...this.items.keys()].at(-1);
    this.add(new Item(messageOf(item), lacksTranscript && Boolean(this.#transcription())), id);
    if (previous === last || (previous !== "root" && !this.items.has(previous))) return;
    const entries = [...this.items]; // the new item belongs before the end
    entries.splice(entries.findIndex(([name]) => name === previous) + 1, 0, entries.pop()!);
    this.items = new Map(entries);
  }

  #stopAwaiting(event: Json): Item | undefined {
    const item = this.items.get(textOf(event.item_id));
    if (item) item.awaited = false;
    return item;
  }

  #transcribed(event: Json): void {
    const { transcript, usage, content_index: index = 0 } = event;
    const item = this.#stopAwaiting(event);
    if (item) {
      const { message } = item;
      item.message = { ...message, content: objects(message.content).toSpliced(Number(index), 1, { type: "input_audio", transcript }) };
    }
    // If the connection gives responses, the transcript is already stored as the input of one.
    const text = this.request() ? undefined : transcript;
    if (usage || text) this.bill({ operation: "transcription", input: { model: object(this.#transcription()).model }, output: { usage, text } });
  }

  /** Forgets a request that gets no response, so that the next response does not take its settings. */
  #refused(error: Json): void {
    const isOfResponse = error.code === "conversation_already_has_active_response" || textOf(error.param).startsWith("response");
    const index = this.#requests.findIndex(({ eventId }) => (error.event_id ? eventId === error.event_id : isOfResponse));
    if (index >= 0) this.#requests.splice(index, 1);
  }

  /** Returns the settings and the time of a response's request. One that the end of speech caused has none. */
  #takeRequest(created: Json): { asked: Json; start?: number } {
    const index = this.#requests.findIndex(({ asked }) => {
      const hasOtherConversation = asked.conversation === "none" && created.conversation_id;
      return !hasOtherConversation && canonical(asked.metadata) === canonical(created.metadata);
    });
    return index < 0 ? { asked: {} } : this.#requests.splice(index, 1)[0]!;
  }

  #created(created: Json): VoiceResponse {
    const { asked, start } = this.#takeRequest(created);
    const response = this.begin(textOf(created.id), start);
    Object.assign(response.request, settingsOf(asked));
    const prompt = asked.prompt ?? this.#session.prompt;
    if (prompt) response.fields.parameters = { prompt };
    if (asked.input) response.input = objects(asked.input).map((item) => this.#given(item));
    // Such as a classification, which the user does not hear.
    if (asked.conversation === "none") Object.assign(response.fields, ofApplication);
    return response;
  }

  #given(item: Json): Item {
    return item.type === "item_reference" ? (this.items.get(textOf(item.id)) ?? new Item(item)) : new Item(messageOf(item));
  }

  #update(response: VoiceResponse | undefined, item: Json): void {
    const message = messageOf(item);
    response?.output.set(textOf(item.id), new Item(message));
    const known = this.items.get(textOf(item.id));
    if (known) known.message = message;
  }

  /** Keeps the words so far, in case the connection ends. A spoken response counts from its first audio. */
  #delta(response: VoiceResponse, type: string, event: Json): void {
    const isTranscript = type.endsWith("transcript.delta");
    if (!isTranscript) response.firstToken ??= Date.now();
    if (!isTranscript && !type.endsWith("text.delta")) return;
    const [part, member] = isTranscript ? ["output_audio", "transcript"] : ["output_text", "text"];
    const id = textOf(event.item_id);
    const words = textOf(objects(response.output.get(id)?.message.content)[0]?.[member]) + textOf(event.delta);
    response.output.set(id, new Item({ type: "message", role: "assistant", content: [{ type: part, [member]: words }] }));
  }

  #done(done: Json): void {
    const id = textOf(done.id);
    const response = this.open.get(id) ?? this.#created(done);
    const output = objects(done.output);
    if (output.length > 0) response.output.clear();
    for (const item of output) this.#update(response, item);
    if (isObject(done.usage)) response.fields.usage = structuredClone(done.usage);
    const { reason, error } = object(done.status_details);
    switch (done.status) {
      case "failed":
        return this.end(id, "error", textOf(object(error).message ?? object(error).code) || "the response failed");
      case "cancelled":
        return this.end(id, "cancelled");
      case "incomplete":
        return this.end(id, reason === "max_output_tokens" ? "length" : textOf(reason) || "incomplete");
      default:
        return this.end(id, output.some((item) => item.type === "function_call") ? "tool_calls" : "stop");
    }
  }
}
