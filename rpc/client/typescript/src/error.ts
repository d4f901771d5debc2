/** A call failed. docs/reference/errors.md lists the reasons. */
export class MemoryGraphError extends Error {
  override name = "MemoryGraphError";
  /** The server's stable reason, such as MEMORY_CHANGED. Empty if no server answered. */
  reason = "";
  /** The path of the request field at fault, if there is one. */
  field = "";
  metadata: Record<string, string> = {};
  /** Set if a retry can succeed after this time. */
  retryAfterMs?: number;
  /** A write may have taken effect. Repeat it with `idempotencyKey`, and it takes effect once. */
  mayHaveHappened = false;
  idempotencyKey?: string;

  /** @param status The name of the gRPC code, such as NOT_FOUND. */
  constructor(
    readonly status: string,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

interface Status {
  status?: string;
  reason?: string;
  field?: string;
  message?: string;
  details?: { metadata?: Record<string, string>; retry_delay?: string }[];
}

const proxyFailures = [408, 429, 502, 503, 504];

/** Decodes an error reply, which may come from a proxy or another service instead of the server. */
export function fromReply(httpStatus: number, text: string): MemoryGraphError {
  let body: Status | null;
  try {
    body = JSON.parse(text) as Status | null;
  } catch {
    body = null;
  }
  if (!body?.status || !body.reason) {
    const status = proxyFailures.includes(httpStatus) ? "UNAVAILABLE" : "UNKNOWN";
    return new MemoryGraphError(status, `HTTP ${httpStatus}, not a reply of memory-graph: ${text.slice(0, 200)}`);
  }
  const { field = "", message = "" } = body;
  const error = new MemoryGraphError(body.status, message.includes(field) ? message : `${field}: ${message}`);
  error.reason = body.reason;
  error.field = field;
  for (const detail of body.details ?? []) {
    Object.assign(error.metadata, detail.metadata);
    if (detail.retry_delay) error.retryAfterMs = parseFloat(detail.retry_delay) * 1000;
  }
  return error;
}

const unsentCodes = ["ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "UND_ERR_CONNECT_TIMEOUT"];

/** Classifies what fetch has thrown. Only Node.js gives a cause; without one, the request may have been sent. */
export function fromTransport(failure: unknown): MemoryGraphError {
  if (failure instanceof MemoryGraphError) return failure;
  const { name, message, cause } = failure as Error & { cause?: { code?: string; message?: string } };
  const code = cause?.code ?? "";
  const status = name === "TimeoutError" ? "DEADLINE_EXCEEDED" : /CERT|SIGNATURE/.test(code) ? "UNKNOWN" : "UNAVAILABLE";
  const error = new MemoryGraphError(status, cause?.message || code || message, { cause: failure });
  if (unsentCodes.includes(code)) error.metadata.not_proposed = "true";
  return error;
}
