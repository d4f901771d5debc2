package message

// This file reads who served a call: a provider's name, or the address that the client called.

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// LocalHost is the [Provider] of a loopback or private address, which may be a proxy or a model server.
const LocalHost = "local"

// providers maps the names and domains of a provider to its prefix in LiteLLM's price file. It maps to "" the names
// that say nothing about the host: frameworks, and the two APIs that other hosts implement too.
var providers = func() map[string]string {
	all := map[string]string{}
	for provider, names := range map[string]string{
		"": `openai anthropic models unknown _other langchain langgraph llamaindex llama_index litellm litellm_proxy spring_ai
			strands-agents gcp.vertex.agent pydantic_ai crewai autogen haystack dspy agno mastra semantic_kernel
			microsoft.agent_framework openai_agents openai-codex openai-chat openai-responses text-completion-openai`,
		"openai":    `openai.com chatgpt.com`,
		"anthropic": `anthropic.com`,
		"azure": `azure_ai azure_openai azure-openai azure.ai.openai azure.ai.inference az.ai.openai az.ai.inference azure.com
			azure.us azure-api.net cognitive.microsoft.com`,
		"bedrock": `aws aws.bedrock aws_bedrock amazon amazon_bedrock amazon-bedrock bedrock_converse amazonaws.com api.aws`,
		"gemini": `google google_genai google_ai_studio google-gla google-gemini-cli google.generative-ai gcp.gemini gcp.gen_ai
			generativelanguage.googleapis.com`,
		"vertex_ai": `vertex vertexai vertex_ai_beta vertex.anthropic gcp.vertex_ai google.vertex google-vertex google_vertexai
			projects publishers googleapis.com`,
		"cohere":            `cohere_chat cohere.com cohere.ai`,
		"deepseek":          `deepseek.com`,
		"mistral":           `mistralai mistral_ai codestral mistral.ai`,
		"voyage":            `voyageai voyageai.com`,
		"xai":               `x_ai x-ai x.ai`,
		"openrouter":        `openrouter.ai`,
		"vercel_ai_gateway": `gateway ai-gateway.vercel.sh`,
		"fireworks_ai":      `fireworks fireworks.ai`,
		"groq":              `groq.com`,
		"ollama":            `ollama_chat`,
		"together_ai":       `together togetherai together.ai together.xyz`,
	} {
		for name := range strings.FieldsSeq(names) {
			all[name] = provider
		}
	}
	return all
}()

// Provider returns the usual name of a [Host], or "" if the host does not identify a provider.
func Provider(host string) string {
	if provider, known := providers[host]; known {
		return provider
	}
	domain := host
	for strings.Contains(domain, ".") {
		if provider, known := providers[domain]; known {
			return provider
		}
		_, domain, _ = strings.Cut(domain, ".")
	}
	address, _ := netip.ParseAddr(host) // the zero address is none of these
	isLocalAddress := address.IsLoopback() || address.IsPrivate() || address.IsUnspecified()
	if isLocalAddress || slices.Contains([]string{"localhost", "local", "internal", "svc"}, domain) {
		return LocalHost
	}
	return host
}

// Host returns the most specific of some providers, host names and URLs, or "": a public host name, else a provider,
// else a private address. Of a URL it keeps only the host name.
func Host(names ...string) (host string) {
	best := 0
	for _, name := range names {
		name = hostName(name)
		if rank := hostRank(name); rank > best {
			host = name
			best = rank
		}
	}
	return host
}

func hostRank(name string) int {
	if name == "" || len(name) > maxHostBytes {
		return 0
	}
	switch provider := Provider(name); {
	case provider == "":
		return 0
	case provider == LocalHost:
		return 1
	case !strings.Contains(name, "."):
		return 2
	}
	return 3
}

const maxHostBytes = 253

func hostName(name string) string {
	name = strings.ToLower(strings.TrimSpace(name))
	if !strings.ContainsAny(name, ":/@") {
		// The Vercel AI SDK appends the API to the provider.
		for _, api := range []string{".chat", ".responses", ".messages", ".completion", ".embedding", ".embeddings"} {
			name = strings.TrimSuffix(name, api)
		}
		return name
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return name
	}
	if !strings.Contains(name, "://") {
		name = "//" + name
	}
	u, err := url.Parse(name)
	if err != nil {
		return ""
	}
	return strings.ToValidUTF8(u.Hostname(), "")
}

// HostIn returns the [Host] that the members of a log entry, of parameters or of metadata name.
func HostIn(text func(members ...string) string) string {
	return Host(text("api_base", "base_url", "baseURL", "openai_api_base", "azure_endpoint"),
		text("custom_llm_provider", "ls_provider", "model_provider", "provider"))
}
