// LangChain.js models of three providers. A bundle of this file is a second copy of LangChain.
import { ChatAnthropic } from "@langchain/anthropic";
import { ChatGoogleGenerativeAI } from "@langchain/google-genai";
import { ChatOpenAI } from "@langchain/openai";

export function models(baseURL, fetch, maxConcurrency) {
  const fields = { model: "m", apiKey: "mock", maxRetries: 0, maxConcurrency };
  return {
    openai: new ChatOpenAI({ ...fields, configuration: { baseURL, fetch } }),
    anthropic: new ChatAnthropic({ ...fields, anthropicApiUrl: baseURL, clientOptions: { fetch } }),
    google: new ChatGoogleGenerativeAI({ ...fields, baseUrl: baseURL }),
  };
}
