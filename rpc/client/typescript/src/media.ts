// Transcription, speech and image calls. The server reads the provider's own forms, so this only leaves out audio.
import { type Assembled, errorOf, eventsOf } from "./assemble.js";
import { isObject, type Json, object, objects, parse, pick, textOf } from "./json.js";

export const operations = ["transcription", "speech", "image"] as const;
export type Operation = (typeof operations)[number];

export const isOperation = (kind: string): kind is Operation => operations.includes(kind as Operation);

/** The limit for all images of one edit. The server refuses more, and the call's cost would be lost with them. */
const maxUploadBytes = 11 << 20;
/** Only this much of the end of a speech response is kept: its last event has the usage, and the rest is audio. */
export const speechTailBytes = 4096;
const audioMembers = ["known_speaker_references", "input_audio"];
const lastEvents = ["transcript.text.done", "speech.audio.done", "image_generation.completed", "image_edit.completed"];

/** Returns the fields of a form as JSON, with uploaded images in OpenAI's JSON form. Of audio it has the file's name. */
export async function readForm(form: FormData, operation: string): Promise<string> {
  const entries: [string, FormDataEntryValue][] = [];
  form.forEach((value, name) => entries.push([name, value]));
  const fields = new Map<string, unknown>();
  const append = (name: string, value: unknown) => fields.set(name, [...((fields.get(name) ?? []) as unknown[]), value]);
  let bytes = 0;
  for (const [name, value] of entries) {
    if (typeof value === "string") {
      if (name.endsWith("[]")) append(name.slice(0, -2), value);
      else fields.set(name, value);
    } else if (operation !== "image") {
      fields.set(name, value.name);
    } else if (bytes + value.size <= maxUploadBytes) {
      bytes += value.size;
      const data = (new Uint8Array(await value.arrayBuffer()) as unknown as { toBase64(): string }).toBase64();
      const image = { image_url: `data:${value.type.startsWith("image/") ? value.type : "image/png"};base64,${data}` };
      if (name === "mask") fields.set(name, image);
      else append("images", image);
    }
  }
  return JSON.stringify(Object.fromEntries(fields));
}

export function withoutAudio(request: Json): Json {
  return pick(request, (name) => !audioMembers.includes(name));
}

/** Returns the output of a whole response. A transcript may be plain text or subtitles. */
export function outputOf(text: string): unknown {
  const whole = parse(text);
  return isObject(whole) ? whole : text;
}

export function assembleOperation(text: string): Assembled {
  const events = eventsOf(text);
  const error = errorOf(events);
  const last = events.filter((event) => lastEvents.includes(textOf(event.type)));
  if (last.length > 1) return { body: { ...last.at(-1), data: last, b64_json: undefined }, complete: true, error }; // one for each image
  if (last.length === 1) return { body: last[0], complete: true, error };
  const words = events.map((event) => (event.type === "transcript.text.delta" ? textOf(event.delta) : "")).join("");
  return { body: words ? { text: words } : undefined, complete: false, error };
}

export function isGeminiSpeech(body: string): boolean {
  if (!/"responseModalities"\s*:\s*\[\s*"audio"\s*\]/i.test(body)) return false; // spares most bodies the parsing
  return /^\["audio"\]$/i.test(JSON.stringify(object(object(parse(body)).generationConfig).responseModalities));
}

export function dropGeminiAudio(output: Json | undefined): void {
  for (const { content } of objects(output?.candidates)) {
    if (isObject(content)) content.parts = objects(content.parts).filter((part) => !part.inlineData);
  }
}
