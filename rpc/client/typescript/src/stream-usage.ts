// Gets the tokens of a streamed chat completion, which OpenAI reports only if the request asks for them.
//
// The report is an extra chunk without choices, which would break `chunk.choices[0].delta` in a program that did not ask.
// So the request asks, the capture reads that chunk, and the application gets the stream without it.
//
// Only OpenAI's own hosts are asked. Others, such as Databricks and some of Azure's deployments, refuse the option.
import { isObject, object } from "./json.js";

const openAIChat = /^https?:\/\/([\w-]+\.)*api\.openai\.com(:\d+)?\/.*chat\/completions$/;
const eventEnd = /(?<=\n\r?\n)/;
const endsEvent = /\n\r?\n$/;
// These cannot match the model's text, because a JSON string escapes its quotes.
const noChoices = /"choices":\s*\[\s*\]/;
const usage = /"usage":\s*\{/;
const nullUsage = /,\s*"usage":\s*null/;
const finishReason = /"finish_reason":\s*"/;

/** Returns the next bytes of a response, or undefined at its end. */
export type Read = () => Promise<Uint8Array | undefined>;

/** Returns the body of a request with `include_usage`, or undefined if it is to be sent as it is. */
export function askForUsage(path: string, body: string): string | undefined {
  if (!openAIChat.test(path)) return undefined;
  try {
    const request = object(JSON.parse(body));
    const options = request.stream_options ?? {};
    if (request.stream !== true || !isObject(options) || typeof options.include_usage === "boolean") return undefined;
    return JSON.stringify({ ...request, stream_options: { ...options, include_usage: true } });
  } catch {
    return undefined; // the provider reports a malformed request
  }
}

/** Reads a response as it would be without `include_usage`, also up to a failure. */
export function hideUsage(read: Read): Read {
  const encoder = new TextEncoder();
  const events = withoutUsage(read);
  return async () => {
    const { done, value } = await events.next();
    return done ? undefined : encoder.encode(value);
  };
}

/** Many programs stop reading at the finish reason. So that chunk is held until the next, with the usage, has arrived. */
async function* withoutUsage(read: Read): AsyncGenerator<string, void> {
  const decoder = new TextDecoder();
  let held = "";
  let incomplete = "";
  try {
    for (let chunk = await read(); chunk; chunk = await read()) {
      const events = (incomplete + decoder.decode(chunk, { stream: true })).split(eventEnd);
      incomplete = endsEvent.test(events.at(-1)!) ? "" : events.pop()!;
      let ready = "";
      for (const event of events) {
        ready += held;
        held = "";
        if (finishReason.test(event)) held = event.replace(nullUsage, "");
        else if (!(noChoices.test(event) && usage.test(event))) ready += event.replace(nullUsage, "");
      }
      if (ready) yield ready;
    }
  } finally {
    if (held || incomplete) yield held + incomplete;
  }
}
