// Reads the messages of Google's Live API, which have no ids and no fixed order.
//
// A response begins with the model's first output, and ends with its turn or with the results of its tool calls.
// A piece of the user's transcript continues her last speech until that is finished or answered. If a turn ends before
// any of her words have arrived, those of the next `waitMs` belong to it.
import { isObject, type Json, object, objects, pick, randomHex, textOf } from "./json.js";
import { Connection, Item, type VoiceResponse } from "./voice.js";

/** Reports whether a part is audio or video, which is not stored. */
const isStream = (part: Json): boolean => /^(audio|video)\//.test(textOf(object(part.inlineData).mimeType));
const transcriptOf = (speech: Item): string => textOf(objects(speech.message.parts)[0]?.transcript);

export class Live extends Connection {
  protected readonly messagesMember = "contents";
  /** With a longer wait, the user's next question would count as a late transcript. */
  protected readonly waitMs = 2000;
  #setup: Json = {};
  #speech?: Item;
  #interrupted = false;
  // These three describe the input since the last response began.
  #hasAudio = false;
  #hasMessage = false; // a text, a transcript or the result of a tool
  #askedAt?: number; // its end, from which the first token is timed

  protected request(): Json {
    const { model, systemInstruction, tools } = this.#setup;
    const generationConfig = pick(object(this.#setup.generationConfig), (name) => name !== "speechConfig"); // it may have a sample of a voice
    return { model: textOf(model).split("/").at(-1), systemInstruction, tools, generationConfig };
  }

  protected onSent({ setup, contextUpdate, clientContent, realtimeInput, toolResponse }: Json): void {
    if (isObject(setup)) this.#setup = setup;
    if (isObject(contextUpdate)) {
      const tools = contextUpdate.tools ? object(contextUpdate.tools).tools : this.#setup.tools;
      this.#setup = { ...this.#setup, ...contextUpdate, tools };
    }
    for (const { role = "user", parts } of objects(object(clientContent).turns)) {
      this.add(new Item({ role, parts: objects(parts).map((part) => (isStream(part) ? { type: "input_audio" } : part)) }));
    }
    const { text, audio, mediaChunks, activityEnd, audioStreamEnd } = object(realtimeInput);
    if (text) this.add(new Item({ role: "user", parts: [{ text }] }));
    if (audio || mediaChunks) this.#hasAudio = true;
    if (activityEnd || audioStreamEnd) this.#askedAt = Date.now();
    if (isObject(toolResponse)) {
      this.#endResponse();
      this.add(new Item({ role: "tool", parts: objects(toolResponse.functionResponses).map((functionResponse) => ({ functionResponse })) }));
    }
    if (text || toolResponse || object(clientContent).turnComplete) this.#noteRequest();
  }

  #noteRequest(): void {
    this.#hasMessage = true;
    this.#askedAt = Date.now();
  }

  protected onReceived(event: Json): void {
    const content = object(event.serverContent);
    if (Object.values(object(event.voiceActivity)).includes("ACTIVITY_END")) this.#askedAt = Date.now();
    this.#addTranscript(object(content.inputTranscription));
    for (const part of objects(object(content.modelTurn).parts)) this.#addOutput(isStream(part) ? { type: "output_audio", transcript: "" } : part);
    const transcript = object(content.outputTranscription).text;
    if (transcript) this.#addOutput({ type: "output_audio", transcript });
    for (const functionCall of objects(object(event.toolCall).functionCalls)) this.#addOutput({ functionCall });
    if (Object.keys(object(event.usageMetadata)).length > 0) this.#addUsage(object(event.usageMetadata));
    if (content.interrupted && this.open.size > 0) {
      this.#interrupted = true;
      if (this.#speech && !this.#hasMessage) this.#speech.awaited = false; // her next words are the interruption
    }
    if (content.turnComplete) this.#completeTurn(content);
  }

  #addTranscript({ text, finished }: Json): void {
    if (text) {
      if (!this.#speech?.awaited) {
        this.#speech = this.#addSpeech();
        this.#hasMessage = true;
      }
      this.#speech.message = { role: "user", parts: [{ type: "input_audio", transcript: transcriptOf(this.#speech) + textOf(text) }] };
      if (this.#hasMessage) this.#askedAt = Date.now();
    }
    if (finished && this.#speech) this.#speech.awaited = false;
  }

  #addSpeech(): Item {
    if (this.#speech) this.#speech.awaited = false;
    return this.add(new Item({ role: "user", parts: [{ type: "input_audio" }] }, true));
  }

  #currentResponse(): VoiceResponse {
    const [current] = this.open.values();
    if (current) return current;
    if (this.#hasAudio && !this.#hasMessage) {
      this.#speech = this.#addSpeech();
      this.#speech.awaited = "inputAudioTranscription" in this.#setup;
    }
    const response = this.begin(randomHex(16), this.#askedAt);
    response.output.set("", this.add(new Item({ role: "model", parts: [] })));
    response.awaitsUsage = true;
    response.isUntimed = this.#askedAt === undefined;
    this.#hasAudio = false;
    this.#hasMessage = false;
    this.#interrupted = false;
    this.#askedAt = undefined;
    return response;
  }

  #addOutput(part: Json): void {
    const response = this.#currentResponse();
    response.end = Date.now(); // the turn ends only when its audio has been played
    if (!part.transcript && !part.thought) response.firstToken ??= response.end;
    const item = response.output.get("")!;
    const parts = objects(item.message.parts);
    const member = "transcript" in part ? "transcript" : "text";
    const last = parts.at(-1) ?? {};
    const continues = member in part && member in last && part.thought === last.thought;
    parts.push(continues ? { ...part, [member]: textOf(parts.pop()![member]) + textOf(part[member]) } : part);
    item.message = { role: "model", parts };
  }

  #addUsage(usage: Json): void {
    const [current] = this.open.values();
    const response = current ?? this.waiting.findLast(({ awaitsUsage }) => awaitsUsage);
    // Without one, the model has listened, and said nothing.
    if (!response) return this.bill({ model: textOf(this.request().model), input: [], output: "", usage });
    response.fields.usage = usage;
    response.awaitsUsage = false;
  }

  #completeTurn(content: Json): void {
    const answersSpeech = this.open.size > 0 && !this.#hasMessage;
    if (answersSpeech && this.#speech && transcriptOf(this.#speech)) this.#speech.awaited = false;
    this.#endResponse();
    if (content.interactionStatus === "IN_PROGRESS") this.#noteRequest(); // the model goes on by itself
  }

  #endResponse(): void {
    for (const [name, { output }] of this.open) {
      const callsTool = objects(output.get("")?.message.parts).some((part) => part.functionCall);
      const reason = callsTool ? "tool_calls" : "stop";
      this.end(name, this.#interrupted ? "cancelled" : reason);
    }
  }
}
