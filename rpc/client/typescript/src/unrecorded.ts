// Recognizes the model calls that wrap does not record.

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

type Methods = Partial<Record<"buildRequest" | "buildURL", (this: { fetch: object }, ...args: unknown[]) => unknown>>;
const observed = new WeakSet<Methods>();
const socketPath = /^\/(responses$|live\b|realtime\/translations$)/;

/**
 * Calls `report` with the client's fetch function when a ResponsesWS or a LiveWS opens. Such a socket asks its client for a URL, with a
 * query that belongs to no HTTP request. This changes the client's class, so that copies of the client are observed too.
 *
 * A Realtime socket cannot be noticed: it builds its own URL, needs no client, and may be wrapped after it is created.
 */
export function observeWebSockets(client: object, report: (fetch: object) => void): void {
  const methods = Object.getPrototypeOf(client) as Methods;
  const { buildRequest, buildURL } = methods;
  if (!buildRequest || !buildURL || !("responses" in client) || observed.has(methods)) return;
  observed.add(methods);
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
