// Recognizes the model calls that wrap does not record.
import { backgroundTimer } from "./runtime.js";

/** Their names, and the paths to which they are posted. */
export const unrecorded = Object.entries({
  batches: /(\/batches|:batchGenerateContent|:asyncBatchEmbedContent|\/batchPredictionJobs)$/,
  "predict requests": /:predict\w*$/,
  "legacy completions": /\/(completions|complete)$/,
  decisions: /\/decisions$/,
  "Bedrock calls": /\/(invoke(-with-response-stream)?|model\/.+\/converse(-stream)?)$/,
  "calls through Vercel's AI Gateway": /\/(language|embedding|image|video|speech|transcription|reranking)-model$/,
  "video calls": /\/videos(\/.+)?$/,
  "the runs of hosted agents": /\/(threads\/([^/]+\/)?runs|agents\/sessions|sessions\/[^/]+\/events)$/,
});

type Methods = Partial<Record<"buildRequest" | "buildURL" | "_buildWebSocketHeaders", (this: { fetch: object }, ...args: unknown[]) => unknown>>;
const observed = new WeakSet<Methods>();
const socketPath = /^\/(responses$|live\b|realtime\/translations$)/;

/** The timers that will report the sockets which have just been created, oldest first. */
const pendingReports: ReturnType<typeof backgroundTimer>[] = [];
/** The recorded connections that are about to open another socket. */
const reconnecting = new Set<object>();

/** Withdraws the report of a Realtime connection that has just been created, and prevents those of its reconnections. */
export function markRecorded(connection: { on(type: string, listener: () => void): unknown }): void {
  clearTimeout(pendingReports.pop());
  connection.on("reconnecting", () => reconnecting.add(connection));
  connection.on("reconnected", () => reconnecting.delete(connection));
  connection.on("close", () => reconnecting.delete(connection));
}

/** A Realtime socket builds its own URL, but asks its client for headers. It may still be wrapped, so its report waits. */
function observeHandshakes(methods: Methods, report: (fetch: object) => void): void {
  const buildHeaders = methods._buildWebSocketHeaders;
  if (!buildHeaders) return;
  methods._buildWebSocketHeaders = function (...args) {
    const reportUnwrapped = (): void => {
      void pendingReports.shift();
      report(this.fetch);
    };
    if (reconnecting.size === 0) pendingReports.push(backgroundTimer(reportUnwrapped, 0));
    return buildHeaders.apply(this, args);
  };
}

/**
 * Calls `report` with the client's fetch function when an unrecorded socket opens. A ResponsesWS or a LiveWS asks its client for a URL,
 * with a query that belongs to no HTTP request. This changes the client's class, so that copies of the client are observed too.
 */
export function observeWebSockets(client: object, report: (fetch: object) => void): void {
  const methods = Object.getPrototypeOf(client) as Methods;
  const { buildRequest, buildURL } = methods;
  if (!buildRequest || !buildURL || !("responses" in client) || observed.has(methods)) return;
  observed.add(methods);
  observeHandshakes(methods, report);
  const httpQueries = new WeakSet<object>();
  methods.buildRequest = function (options, ...rest) {
    const { query } = options as { query?: unknown };
    if (query instanceof Object) httpQueries.add(query);
    return buildRequest.call(this, options, ...rest);
  };
  methods.buildURL = function (path, query, ...rest) {
    const isOutsideRequest = query instanceof Object && !httpQueries.has(query);
    if (isOutsideRequest && socketPath.test(String(path))) report(this.fetch);
    return buildURL.call(this, path, query, ...rest);
  };
}
