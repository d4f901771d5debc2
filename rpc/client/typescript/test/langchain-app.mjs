// An application whose users share LangChain.js models. langchain.test.mjs runs it as it is, and in a bundle.
// Arguments: the cluster, the provider, and the options as JSON. It prints the memory that each request had.
import Anthropic from "@anthropic-ai/sdk";
import { GoogleGenAI } from "@google/genai";
import OpenAI from "openai";
import { bindLangChain, Client, flush, Recorder, session, wrap, wrapFetch } from "llm-memory-graph";
import * as installed from "./langchain-models.mjs";

const [address, baseURL] = process.argv.slice(2);
const { name, users, apiKey, binds, copy } = JSON.parse(process.argv[4]);
const platformFetch = globalThis.fetch;
const warnings = [];
const graph = new Client(address, { apiKey, fetch: platformFetch, timeoutMs: 120_000, attemptTimeoutMs: 120_000 });
const recorder = new Recorder(graph, { warn: (text) => warnings.push(text) });
const options = { memory: true, memoryTimeoutMs: 120_000 };
const settings = { apiKey: "mock", baseURL, maxRetries: 0 };
const results = {};

/** The provider answers with the codes in its request. Without an await a session stays open, as in Express. */
async function askAll(label, ask, count = 3) {
  const ids = Array.from({ length: count }, (_, n) => `user${n}`);
  const inSession = (user) =>
    new Promise((resolve) => session({ key: `${name}-${user}`, metadata: { user_id: user } }, () => resolve(ask(`${user} asks ${name}: ${label}`))));
  const answers = await Promise.all([...ids.map(inSession), ask(`anonymous asks ${name}: ${label}`)]);
  results[label] = answers.map((answer) => /codes=([\w,]*)/.exec(JSON.stringify(answer))[1]);
}

async function askModels(langchain, prefix) {
  const fetches = { wrapFetch: wrapFetch(platformFetch, recorder, options), wrap: wrap(new OpenAI({ ...settings, fetch: platformFetch }), recorder, options).fetch };
  for (const [way, fetch] of Object.entries(fetches)) {
    globalThis.fetch = fetch; // ChatGoogleGenerativeAI has no such option
    for (const maxConcurrency of [undefined, 2]) {
      for (const [provider, model] of Object.entries(langchain.models(baseURL, fetch, maxConcurrency))) {
        if (binds && langchain === installed) bindLangChain(model);
        const llm = way === "wrap" ? model.bindTools([]) : model;
        await askAll(`${prefix} ${provider} ${way} ${maxConcurrency}`, async (text) => (await llm.invoke(text)).content, way === "wrap" ? 3 : users);
      }
    }
  }
  globalThis.fetch = platformFetch;
}

async function askClients() {
  const request = (text) => ({ model: "m", max_tokens: 9, messages: [{ role: "user", content: text }] });
  const openai = wrap(new OpenAI({ ...settings, defaultHeaders: { "User-Agent": "app" } }), recorder, options);
  const anthropic = wrap(new Anthropic(settings), recorder, options);
  const google = wrap(new GoogleGenAI({ apiKey: "mock", httpOptions: { baseUrl: baseURL } }), recorder, options);
  await askAll("client openai", (text) => openai.chat.completions.create(request(text)));
  await askAll("client copy", (text) => openai.withOptions({ timeout: 120_000 }).chat.completions.create(request(text)));
  await askAll("client anthropic", (text) => anthropic.messages.create(request(text)));
  await askAll("client google", (text) => google.models.generateContent({ model: "m", contents: text }));
  const fetching = new OpenAI({ ...settings, fetch: wrapFetch(platformFetch, recorder, options) });
  await askAll("fetching client", (text) => fetching.chat.completions.create(request(text)));
}

/** Each job of a bound queue uses the second copy's queue, and stays open until all of them have their answer. */
async function askNested(second) {
  const fetch = wrapFetch(platformFetch, recorder, options);
  const { caller } = installed.models(baseURL, fetch).openai;
  const inner = second.models(baseURL, fetch, 1).openai;
  const answers = [];
  const job = async (text) => {
    const answer = inner.invoke(text);
    answers.push(answer);
    await answer;
    await Promise.all(answers);
    return (await answer).content;
  };
  await askAll("nested", (text) => caller.call(job, text));
  answers.length = 0;
  await askAll("nested, equal questions", () => caller.call(job, "anyone asks"));
}

async function main() {
  await askModels(installed, "installed");
  if (copy) {
    const second = await import(copy);
    await askModels(second, "second");
    await askNested(second);
  }
  await askClients();
  const { openai } = installed.models(baseURL, wrapFetch(platformFetch, recorder, options), 1);
  await askAll("retried", async (text) => (await openai.invoke(text, { maxRetries: 1 })).content, 1);
  await flush(120_000);
  process.stdout.write(JSON.stringify({ results, warnings }));
}

main();
