package otlp

// This file decides what a span is about.

import (
	"slices"
	"strings"
)

type kind int

const (
	otherSpan kind = iota
	modelSpan
	toolSpan
	agentSpan
)

// kinds has the attributes by which a convention says what a span is about. The first that a span has decides. Libraries
// invent values for an open one, so there a value that is not listed leaves the decision to the evidence.
var kinds = []struct {
	key    string
	open   bool
	values map[string]kind
}{
	{"openinference.span.kind", false, map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan}},
	{"gen_ai.operation.name", true, map[string]kind{
		"chat": modelSpan, "text_completion": modelSpan, "generate_content": modelSpan, "call_llm": modelSpan, "responses": modelSpan,
		"completion": modelSpan, "chat.completions": modelSpan, "execute_tool": toolSpan, "invoke_agent": agentSpan,
	}},
	{"langfuse.observation.type", false, map[string]kind{"generation": modelSpan, "tool": toolSpan, "agent": agentSpan}},
	{"llm.request.type", true, map[string]kind{"chat": modelSpan, "completion": modelSpan}},
	{"traceloop.span.kind", false, map[string]kind{"llm": modelSpan, "tool": toolSpan, "agent": agentSpan}},
}

// stepWords are in the names of operations around or beside model calls, which repeat their messages and add up their tokens.
var stepWords = []string{
	"agent", "workflow", "task", "chain", "cycle", "step", "graph", "team", "crew", "swarm", "plan", "tool", "retriev", "vector",
	"memory", "guard", "eval", "moderation", "count_tokens",
}

var (
	modelKeys        = []string{"gen_ai.request.model", "gen_ai.response.model", "llm.model_name", "langfuse.observation.model.name"}
	inputMessageKeys = []string{
		"gen_ai.input.messages", "gen_ai.prompt", "gen_ai.prompt.0.content", "gen_ai.prompt.0.role", "llm.input_messages.0.message.role",
		"llm.prompts", "request_data",
	}
	outputMessageKeys = []string{
		"gen_ai.output.messages", "gen_ai.completion", "gen_ai.completion.0.content", "gen_ai.completion.0.role",
		"llm.output_messages.0.message.role",
	}
	// resultKeys show that a model answered, if the span also names a model or an operation.
	resultKeys = []string{
		"gen_ai.usage.input_tokens", "gen_ai.usage.output_tokens", "gen_ai.usage.prompt_tokens", "gen_ai.usage.completion_tokens",
		"gen_ai.usage.total_tokens", "llm.token_count.prompt", "llm.token_count.completion", "langfuse.observation.usage_details",
		"langfuse.observation.output", "gen_ai.response.id", "gen_ai.response.finish_reasons", "gcp.vertex.agent.llm_request",
	}
)

func containsAny(name string, words ...string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(name, word) })
}

func (s *span) kind() kind {
	k := s.statedKind()
	if k == modelSpan && (s.isEmbedding() || s.isInfrastructure() && !s.hasMessages() && s.attributes.value(resultKeys...) == nil) {
		return otherSpan
	}
	return k
}

func (s *span) statedKind() kind {
	a := s.attributes
	if s.isPreliminary() || s.isWrapper() {
		return otherSpan
	}
	if operation := a.text("ai.operationId"); operation == "ai.toolCall" {
		return toolSpan
	} else if strings.HasSuffix(operation, ".doGenerate") || strings.HasSuffix(operation, ".doStream") {
		return modelSpan
	} else if operation != "" {
		return otherSpan
	}
	hasOperation := false
	for _, k := range kinds {
		value := strings.ToLower(a.text(k.key))
		if value == "" || value == "unknown" {
			continue
		}
		if stated, listed := k.values[value]; listed || !k.open || containsAny(value, stepWords...) {
			return stated
		}
		hasOperation = true
	}
	switch {
	case !hasOperation && a["gen_ai.tool.name"] != nil:
		return toolSpan
	case !hasOperation && containsAny(s.name, "embed", "rerank", "agent"), !s.showsCall(hasOperation):
		return otherSpan
	}
	return modelSpan
}

// showsCall reports whether a span of no known kind has the evidence of a model call. The name of a model is none:
// baggage copies it to every span of a request.
func (s *span) showsCall(hasOperation bool) bool {
	a := s.attributes
	model, hasResult := a.text(modelKeys...), a.value(resultKeys...) != nil
	switch {
	case s.hasInput(): // OpenLIT gives any decorated function an output message
		// LangChain's span of a prompt template has the messages that it formatted.
		return model != "" || hasResult || !hasOperation && (a["llm.prompt_template.template"] == nil || s.hasOutput())
	case hasResult:
		return model != "" || hasOperation
	}
	// A call without content that failed, or whose content is in log records.
	return model != "" && (hasOperation && (s.failed || s.hasOutput()) || strings.HasSuffix(s.name, " "+model) ||
		s.failed && a.value("gen_ai.provider.name", "gen_ai.system") != nil)
}

func (s *span) hasMessages() bool { return s.hasInput() || s.hasOutput() }

func (s *span) hasInput() bool {
	return s.attributes.value(inputMessageKeys...) != nil || slices.ContainsFunc(s.events, func(e event) bool { return eventRoles[e.name] != "" })
}

func (s *span) hasOutput() bool {
	return s.attributes.value(outputMessageKeys...) != nil || slices.ContainsFunc(s.events, func(e event) bool { return e.name == choiceEvent })
}

// isEmbedding reports whether a span embeds or reranks. Some libraries give those the kind of a model call.
func (s *span) isEmbedding() bool {
	a := s.attributes
	for _, k := range kinds {
		if containsAny(a.text(k.key), "embed", "rerank") {
			return true
		}
	}
	return a.value("embedding.model_name", "reranker.model_name", "gen_ai.embeddings.dimension.count") != nil ||
		!s.hasOutput() && containsAny(a.text(modelKeys...), "embed", "rerank")
}

func (s *span) isInfrastructure() bool {
	return s.attributes.value("db.system", "db.system.name", "http.request.method", "http.method", "messaging.system") != nil
}
