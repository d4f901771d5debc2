// Keeps the credentials of a request out of its recorded error, as the Go transport does.

const credentialName = /auth|(key|token|secret)$/i;
/** It excludes placeholders such as "none", which are also ordinary words. */
const minChars = 8;

/** Returns the credentials in the URL and the headers of a request, without a scheme such as `Bearer`. */
export function credentialsOf(address: string, headers?: HeadersInit): string[] {
  const found = [/^\w+:\/\/[^/?#:]*:([^/?#]*)@/.exec(address)?.[1] ?? ""];
  const collect = (value: string, name: string): void => {
    if (credentialName.test(name)) found.push(value.trim().split(" ").at(-1)!);
  };
  new Headers(headers).forEach(collect);
  new URLSearchParams(/\?([^#]*)/.exec(address)?.[1]).forEach(collect);
  return found.filter((value) => value.length >= minChars).sort((a, b) => b.length - a.length);
}

/** Replaces the credentials that a text quotes, also as part of a URL. */
export function redact(text: string, credentials: string[]): string {
  const forms = credentials.flatMap((credential) => [credential, encodeURIComponent(credential)]);
  return forms.reduce((masked, form) => masked.replaceAll(form, "[credential]"), text);
}

/** Returns a reply with its `error` and `errors` members redacted, because the server reads a call's error from them. */
export function redactErrors<T extends object>(reply: T, credentials: string[]): T {
  const inText = (_: string, value: unknown): unknown => (typeof value === "string" ? redact(value, credentials) : value);
  const inErrors = (name: string, value: unknown): unknown => (/^errors?$/.test(name) ? JSON.parse(JSON.stringify(value), inText) : value);
  const text = JSON.stringify(reply);
  return redact(text, credentials) === text ? reply : (JSON.parse(text, inErrors) as T);
}
