/** A JSON object of a provider, whose shape is not trusted. */
export type Json = Record<string, unknown>;

export function isObject(value: unknown): value is Json {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns the value if it is an object, and else an empty one. */
export function object(value: unknown): Json {
  return isObject(value) ? value : {};
}

/** Returns the objects in a list. */
export function objects(value: unknown): Json[] {
  return Array.isArray(value) ? value.filter(isObject) : [];
}

/** Returns the value if it is a string, and else an empty one. */
export function textOf(value: unknown): string {
  return typeof value === "string" ? value : "";
}

/** Returns the members that pass a test and are not null. */
export function pick(members: Json, keeps: (name: string, value: unknown) => boolean): Json {
  return Object.fromEntries(Object.entries(members).filter(([name, value]) => value !== null && keeps(name, value)));
}

const unpairedSurrogate = /\p{Surrogate}/gu;

/** Replaces unpaired surrogates, which the server would refuse. */
export function wellFormed(text: string): string {
  return text.replace(unpairedSurrogate, "\ufffd");
}

/** A reviver or a replacer of JSON that makes its strings well-formed. */
export function repair(_name: string, value: unknown): unknown {
  return typeof value === "string" ? wellFormed(value) : value;
}

/** Parses JSON into well-formed strings. Returns undefined if the text is not JSON. */
export function parse(text: string): unknown {
  try {
    return JSON.parse(text, /\\ud[89a-f]/i.test(text) ? repair : undefined);
  } catch {
    return undefined;
  }
}

export async function sha256(text: string): Promise<string> {
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(text));
  return hex(new Uint8Array(digest));
}

export function randomHex(bytes: number): string {
  return hex(crypto.getRandomValues(new Uint8Array(bytes)));
}

function hex(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
