/** Yields the server-sent events of a body, each as its fields. A comment is a field with an empty name. */
export async function* frames(
  read: () => Promise<ReadableStreamReadResult<Uint8Array>>,
): AsyncGenerator<Map<string, string>> {
  const decoder = new TextDecoder();
  let rest = "";
  let fields = new Map<string, string>();
  for (let chunk = await read(); !chunk.done; chunk = await read()) {
    const lines = decoder.decode(chunk.value, { stream: true }).split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop()!;
    for (const line of lines) {
      if (line) {
        const colon = line.indexOf(":");
        fields.set(line.slice(0, colon), line.slice(colon + 1).trim());
      } else {
        yield fields;
        fields = new Map();
      }
    }
  }
}
